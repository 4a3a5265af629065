"""Reconciles maintain `settled`, and `nyl get states` reads its history."""

import pytest

from nyl.core.ids import new_id
from tests.support.faults.crashes import die_in
from tests.support.worlds.ci_clones import serve_origin, shallow_clone
from tests.support.worlds.declarations import command, resource
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

ONE_REF = {"desiredRef": "refs/heads/state", "observedRef": "refs/heads/state", "path": "dev"}
REVIEW = [{"name": "review", "from": "external"}]


def deploy(world: World, **spec) -> World:
    world.environment(attestations=["qa"], allowUnprotectedSource=True, **spec).unit("web", attestations=REVIEW)
    world.initialise().reconcile()
    return world


def settled(world: World):
    return world.stored("desired/environment.yaml", "desired").get("settled")


def states(world: World, environment: str = "dev", **options):
    return world.report("get", "states", "-e", environment, **options).json["details"]["states"]


def results(state) -> dict[str, str]:
    return {entry["name"]: entry["result"] for entry in state["attestations"]}


def attest(world: World, name: str, result: str) -> None:
    world.nyl("attest", "-e", "dev", "--name", name, "--result", result, *(["--unit", "web"] if name != "qa" else []))


def test_a_new_source_commit_is_one_desired_commit_that_keeps_since(world):
    first, observed = settled(deploy(world)), world.state()
    commit = world.commit()
    assert world.plan().json["environments"]["dev"]["stateChanges"]
    world.reconcile()
    assert (settled(world), world.state()) == (first | {"sourceCommit": commit}, observed)
    assert not world.plan().json["environments"]["dev"].get("stateChanges")
    before = world.state_refs()
    world.reconcile()
    assert world.state_refs() == before
    assert [(state["observedCommit"], state["current"]) for state in states(world)] == [
        (observed, True),
        (observed, False),
    ]


@pytest.mark.parametrize("cause", ["failure", "approval", "unselected", "worktree", "local"])
def test_an_incomplete_or_unreproducible_run_removes_settled(world, cause):
    deploy(world)
    spec = {"failure": {"script": "exit 1"}, "approval": {"approval": "manual"}}.get(cause, {})
    world.unit("web", arguments=["2"], idempotent=True, **spec).unit("docs", idempotent=True).commit()
    options = {"unselected": ["--unit", "docs"], "worktree": ["--worktree"], "local": ["--local", "--approve-all"]}.get(
        cause, []
    )
    world.reconcile(*options, exits=(0, 2, 3))
    if cause == "local":
        world.nyl("state", "publish", "-e", "dev")
    assert settled(world) is None
    assert [state["current"] for state in states(world)] == [False]
    if options:
        world.reconcile()
        assert settled(world)


def test_a_run_of_one_unit_settles_with_the_declarations_of_all(world):
    deploy(world).unit("web", attestations=[{"name": "smoke"}]).unit("docs").commit()
    world.reconcile("--unit", "docs")
    assert results(states(world)[0]) == {"qa": "pending", "smoke": "pending"}


@pytest.mark.parametrize("spec", [{}, {"state": ONE_REF}], ids=["two refs", "one ref"])
def test_a_state_keeps_its_last_attestations_until_a_receipt_changes(world, spec):
    attest(deploy(world, **spec), "qa", "fail")
    world.unit("docs").commit()
    world.reconcile()
    attest(world, "qa", "pass")
    attest(world, "review", "pass")
    world.unit("web", arguments=["2"], attestations=REVIEW).commit()
    world.reconcile()
    attest(world, "review", "fail")
    with serve_origin(world) as server:
        listed = states(world, cwd=shallow_clone(world, server))
        assert server.round_trips() == 2
    assert [(results(state), bool(state["endedAt"])) for state in listed] == [
        ({"qa": "pending", "review": "fail"}, False),
        ({"qa": "pass", "review": "pass"}, True),
        ({"qa": "fail", "review": "pass"}, True),
    ]


def test_clearing_a_condition_does_not_revive_the_state_that_it_ended(world):
    first = settled(deploy(world))
    reapply = ("--unit", "web", "--reapply", "--reason", "test", "--approve", "web")
    die_in(world, "after work on web", "reconcile", "-e", "dev", *reapply)
    world.nyl("recover", "-e", "dev", exits=None)
    world.nyl("recover", "-e", "dev", "--unit", "web", "--retry", "--reason", "checked")
    world.reconcile()
    assert settled(world)["since"] != first["since"]
    assert [bool(state["endedAt"]) for state in states(world)] == [False, True]


def test_states_and_attestations_survive_a_move_and_a_rename(world):
    attest(deploy(world), "qa", "pass")
    world.unit("web", arguments=["2"], attestations=REVIEW).commit()
    world.reconcile()
    attest(world, "review", "pass")
    before = states(world)
    world.environment(attestations=["qa"], state=ONE_REF).commit()
    world.nyl("state", "move", "-e", "dev", "--from", world.origin)
    world.remove("environments/dev.yaml").environment("test", attestations=["qa"], state=ONE_REF).commit()
    world.nyl("state", "move", "-e", "test", "--from-environment", "dev")
    after, ignored = states(world, "test", cwd=world.clone("ci", "--depth=1")), {"environment": "", "ageSeconds": 0}
    assert [state | ignored for state in after] == [state | ignored for state in before]
    world.nyl("state", "check", "-e", "test")


def test_a_deleted_state_leaves_no_attestations_or_states(world):
    attest(deploy(world), "qa", "pass")
    attest(world, "review", "pass")
    world.unit("web", teardown=["true"]).commit()
    world.reconcile()
    world.nyl("state", "delete", "-e", "dev", "--teardown")
    assert not world.git("ls-tree", "-r", world.state(), cwd=world.origin)
    world.nyl("state", "init", "-e", "dev", "--fresh")
    assert states(world) == []


def test_a_renamed_and_moved_unit_keeps_its_attestations(world):
    attest(deploy(world), "review", "fail")
    world.remove("units/web.yaml")
    spec = {"files": ["scripts/web.sh"], "attestations": REVIEW, "movedFrom": "web"}
    world.write("units/site.yaml", command("site", ["./scripts/web.sh"], **spec)).commit()
    world.reconcile(exits=3)
    world.environment(unitSelector={"matchLabels": {"tier": "none"}}).environment("test", attestations=["qa"])
    world.initialise("test").nyl("state", "move", "-e", "test", "--from-environment", "dev", "--unit", "site")
    world.reconcile("-e", "test", exits=3)
    assert results(states(world, "test")[0]) == {"qa": "pending", "review": "fail"}
    world.nyl("state", "check", "-e", "dev")


def test_history_and_state_commands_cover_promotion_records(world):
    route = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
    world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", route))
    world.environment().environment("prod", source={"fromPromotion": {"path": "release"}}).unit("web")
    world.initialise("dev", "prod").reconcile()
    world.nyl("promote", "release")
    world.reconcile("-e", "prod")
    assert world.nyl("history", "-e", "prod").stdout.count("promotion 1") == 2
    assert "desired/promotions/release.yaml" in world.nyl("state", "show", "-e", "prod").stdout
    world.nyl("state", "check", "-e", "prod")
    edited = world.clone("edited", "--branch=nyl/prod/desired")
    world.git("mv", "desired/promotions/release.yaml", "desired/promotions/other.yaml", cwd=edited)
    world.git("commit", "-qm", "Rename a record", cwd=edited)
    world.git("push", "-q", cwd=edited)
    assert "does not match its file name" in world.report("state", "check", "-e", "prod", exits=1).stdout


@pytest.mark.parametrize("ref", ["desired", "observed"])
def test_settled_counts_as_absent_after_a_write_that_did_not_maintain_it(world, ref):
    deploy(world)
    if ref == "desired":
        world.edit_state("desired/environment.yaml", "\nsourceCommit: .*", f"\nsourceCommit: '{world.commit()}'")
    else:
        world.edit_state("observed/units/web.yaml", world.stored("observed/units/web.yaml")["receipt"]["run"], new_id())
    assert [state["current"] for state in states(world)] == [False]
    stale = world.report("attest", "-e", "dev", "--name", "qa", "--result", "pass", exits=2)
    assert stale.codes == {"NYL-ATTESTATION-STALE"}
    world.forget().reconcile()
    assert ([state["current"] for state in states(world)], world.ran()) == ([True, False], [])


def test_a_hold_does_not_hide_a_failed_attestation(world):
    attest(deploy(world), "qa", "fail")
    world.nyl("hold", "-e", "dev", "--unit", "web")
    world.commit()
    world.reconcile(exits=2)
    assert results(states(world)[0])["qa"] == "fail"
    assert "NYL-ATTESTATION-FAILED" in world.report("status", "-e", "dev", exits=2).codes
