"""A target runs from the commit and values of its promotion record."""

import json
from pathlib import Path

import pytest

from tests.support.faults import crashes
from tests.support.faults.gates import Gate, wait_until
from tests.support.tools import tofu
from tests.support.worlds import pipeline, stacks
from tests.support.worlds.ci_clones import actions_checkout, serve_origin
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.pipeline import PATH, promote
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

STAGING = ("-e", "staging")


@pytest.fixture
def unpromoted(tmp_path: Path) -> World:
    return copied(tmp_path, pipeline.settled)


@pytest.fixture
def pending(tmp_path: Path) -> World:
    return copied(tmp_path, pipeline.pending)


def applied(world: World) -> tuple[int | None, str]:
    record = world.stored("desired/environment.yaml", "desired", "staging")
    return record.get("appliedPromotionSequence"), record["sourceCommit"]


def crash_in_slow_unit(world: World) -> None:
    """Kill a hotfix run of staging, and break its lease."""
    hotfix = world.unit("slow", labels={"in": "staging"}, script=crashes.waits(world), idempotent=True).commit()
    crashes.kill(crashes.start_until(world, ["slow"], *STAGING, "--source", hotfix, "--unit", "slow"))
    crashes.open_gate(world)
    world.forget().nyl("lease", "break", *STAGING, "--reason", "killed")


def test_a_missing_source_writes_nothing_and_other_environments_run(unpromoted: World) -> None:
    before = unpromoted.state_refs()
    for command in ("plan", "status", "reconcile"):
        call = unpromoted.report(command, *STAGING, exits=2)
        assert (call.codes, call.diagnostics[0]["fix"]) == ({"NYL-PROMOTION-MISSING"}, f"run `nyl promote {PATH}`")
    unpromoted.nyl("verify", *STAGING)
    assert unpromoted.state_refs() == before
    pipeline.commit_version(unpromoted, "v2")
    assert unpromoted.reconcile(*STAGING, "-e", "dev", exits=2).verdicts() == {"build": "executed"}


def test_a_crashed_hotfix_is_recovered_without_a_record(unpromoted: World) -> None:
    crash_in_slow_unit(unpromoted)
    assert unpromoted.report("recover", *STAGING).json["details"]["recovered"] == ["slow"]
    assert promote(unpromoted).json["details"]["outcome"] == "promoted"


def test_a_shallow_checkout_plans_and_runs_the_promoted_commit(pending: World) -> None:
    promoted, plan = pending.git("rev-parse", "HEAD^"), pending.tmp / "plan.json"
    with serve_origin(pending) as server:
        plan.write_text(pending.plan(*STAGING, "--base", "main", cwd=actions_checkout(pending, server)).stdout)
        pending.reconcile(*STAGING, "--plan", plan, cwd=actions_checkout(pending, server))
    assert (pending.ran(), applied(pending)) == (["deploy"], (1, promoted))


def test_a_dropped_hotfix_is_replaced_and_its_units_need_permission_to_leave(pending: World) -> None:
    promoted = pending.git("rev-parse", "HEAD^")
    pending.unit("patch", labels={"in": "staging"}, teardown=["true"], deletionPolicy="Teardown")
    hotfix = pipeline.commit_version(pending, "v1")
    pending.reconcile(*STAGING, "--source", hotfix)
    assert applied(pending) == (None, hotfix)
    verdicts = pending.reconcile(*STAGING, "--drop-hotfix", hotfix, exits=2).verdicts("staging")
    assert (verdicts, applied(pending)) == ({"deploy": "current", "patch": "pending-teardown"}, (1, promoted))


def test_a_checkout_from_before_the_promoted_source_cannot_replace_it(pending: World) -> None:
    pending.environment("staging", unitSelector={"matchLabels": {"in": "staging"}}).commit()
    outdated = pending.clone("outdated")
    pending.git("revert", "--no-commit", "HEAD")
    pending.commit()
    pending.reconcile(*STAGING)
    assert pending.reconcile(*STAGING, cwd=outdated, exits=1).codes == {"NYL-SOURCE-SUPERSEDED"}


def test_a_new_record_is_a_change_even_if_no_unit_runs(pending: World) -> None:
    promote(pending)
    pending.reconcile(*STAGING)
    commit = pipeline.release(pending, "v2")
    promote(pending)
    assert pending.plan(*STAGING).environment("staging")["stateChanges"]
    pending.reconcile(*STAGING)
    before = pending.state_refs()
    pending.reconcile(*STAGING)
    assert (pending.ran(), applied(pending), pending.state_refs()) == (["deploy"], (3, commit), before)


@pytest.mark.parametrize("takes_over", [False, True])
def test_a_promotion_just_before_the_lease_replaces_commit_and_values(pending: World, takes_over: bool) -> None:
    newest, gate = pending.git("rev-parse", "HEAD"), Gate(pending, "lease").close()
    hook = pending.origin / "hooks/pre-receive"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text(f"#!/bin/sh\nrm '{hook}'\n{gate.script}\n")
    hook.chmod(0o755)
    process = pending.start("reconcile", *STAGING, "-o", "json", cwd=pending.clone("runner"))
    try:
        wait_until(lambda: not hook.exists())
        promote(pending)
        if takes_over:
            crash_in_slow_unit(pending)
    finally:
        gate.open()
    section = json.loads(process.communicate(timeout=60)[0])["environments"]["staging"]
    assert (section["units"]["deploy"]["result"], section["recovered"]) == ("executed", ["slow"] * takes_over)
    assert (pending.ran(), applied(pending), crashes.runs(pending)) == (["deploy"], (2, newest), [])
    assert ("leaseBroken" in pending.message("desired", "staging")) is takes_over


def test_a_promotion_is_not_applied_while_a_hotfix_replaces_it(pending: World) -> None:
    pending.reconcile(*STAGING)
    hotfix = ("--source", pipeline.commit_version(pending, "v1"), "--unit", "deploy", "--approve", "deploy")
    for arguments in ((*hotfix, "--reapply", "--reason", "incident"), ()):
        pending.reconcile(*STAGING, *arguments)
        assert pending.report("get", "promotions").json["details"]["promotions"][0]["applied"] == (not arguments)
        assert ("merge and promote it first" in pending.nyl("status", *STAGING).stdout) == bool(arguments)


def test_a_pending_teardown_in_a_target_does_not_block_pushes(pending: World) -> None:
    pending.unit("patch", labels={"in": "staging"}, teardown=["true"], deletionPolicy="Teardown")
    pending.reconcile(*STAGING, "--source", pipeline.commit_version(pending, "v1"))
    pending.nyl("hooks", "install")
    pending.write("nyl.toml", "[hooks]\nplan = ['staging']\nblock_on_leaving = true\n").commit(push=False)
    pending.git("push", "origin", "HEAD:main")


def test_approvals_holds_and_teardown_permission_apply_after_a_rollback(unpromoted: World) -> None:
    world, labels, commits = unpromoted, {"in": "staging"}, []
    for version in ("v1", "v2"):
        world.unit("gated", labels=labels, arguments=[version], approval="manual")
        commits.append(pipeline.release(world, version))
        promote(world)
        world.reconcile(*STAGING, "--approve", "gated")
        world.unit("added", labels=labels, teardown=["./scripts/added.sh"])
    world.forget().nyl("hold", *STAGING, "--unit", "deploy")
    promote(world, "--revision", commits[0], "--reason", "v2 is broken")
    verdicts = world.reconcile(*STAGING, exits=2).verdicts("staging")
    assert (verdicts, world.ran()) == (
        {"gated": "awaiting-approval", "deploy": "held", "added": "pending-teardown"},
        [],
    )
    world.nyl("resume", *STAGING, "--unit", "deploy")
    world.reconcile(*STAGING, "--approve", "gated", "--allow-teardown")
    assert (sorted(world.ran()), applied(world)) == (["added", "deploy", "gated"], (3, commits[0]))


def test_exec_uses_the_promoted_module(unpromoted: World) -> None:
    tofu()
    spec = {"source": {"path": "stacks/a"}, "backend": {"path": str(stacks.tfstate(unpromoted, "a"))}}
    unpromoted.write("units/a.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "a", spec, {"in": "staging"}))
    pipeline.release(stacks.module(unpromoted, "a"), "v1")
    promote(unpromoted)
    stacks.module(unpromoted, "a", count=2).commit()
    unpromoted.reconcile(*STAGING)
    unpromoted.nyl("hold", *STAGING, "--unit", "a")
    assert "No changes" in unpromoted.nyl("exec", *STAGING, "--unit", "a", "--", "plan").stdout
    assert len(stacks.resource_ids(unpromoted)) == 1


def test_source_and_target_can_each_have_their_own_state_repository(world: World) -> None:
    for name, spec in (("dev", {}), ("staging", {"source": {"fromPromotion": {"path": PATH}}})):
        world.git("init", "-q", "--bare", world.tmp / f"{name}.git")
        state = {"repository": {"repoURL": f"file://{world.tmp}/{name}.git"}}
        world.environment(name, unitSelector={"matchLabels": {"in": name}}, state=state, **spec)
    pipeline.commit_version(pipeline.declare_path(world), "v1")
    world.initialise("dev", "staging").reconcile()
    pipeline.commit_version(world, "v2")
    promote(world, cwd=world.clone("promoter", "--depth=1"))
    world.reconcile(*STAGING, cwd=world.clone("runner", "--depth=1"))
    assert (world.ran(), world.state_refs()) == (["build", "deploy"], {})


def test_a_plan_explains_that_edited_values_arrive_through_promotion(pending: World) -> None:
    assert "NYL-PROMOTION-NEEDED" not in pending.plan(*STAGING).codes
    file = pending.project / "environments/staging.yaml"
    file.write_text(file.read_text().replace("spec:\n", "spec:\n  values: {size: large}\n"))
    pending.commit()
    assert "NYL-PROMOTION-NEEDED" in pending.plan(*STAGING).codes
    assert "NYL-PROMOTION-NEEDED" not in pending.plan(*STAGING, "--source", "HEAD").codes


def test_the_fixes_for_a_failed_promotion_lead_to_a_rollback(pending: World) -> None:
    first = pipeline.promoted(pending)[1]
    pending.reconcile(*STAGING)
    pending.unit("deploy", labels={"in": "staging"}, script="exit 1").commit()
    pending.reconcile()
    promote(pending)
    for command in ("reconcile", "status"):
        (failed,) = pending.report(command, *STAGING, exits=3).diagnostics
        assert failed["fix"].split("`")[1] == f"nyl promote {PATH}"

    rollback = promote(pending, "--revision", first, "--reason", "failed")
    (rerun,) = (each for each in rollback.diagnostics if each["code"] == "NYL-PROMOTE-RERUN")
    assert rerun["message"].endswith("staging: deploy.")
    assert "--no-destroy`" in rerun["fix"]
    for line in rerun["fix"].split("`")[1::2]:
        pending.forget().nyl(*line.split()[1:])
    assert pending.ran() == ["deploy"]


def shown_result(world: World) -> str:
    """Return the word for the promotion's deployment, on which all reports must agree."""
    page, comment = world.tmp / "status.html", world.tmp / "status.md"
    status = world.nyl("status", *STAGING, "--report", f"html:{page}", "--report", f"markdown:{comment}", exits=None)
    (listed,) = world.report("get", "promotions").json["details"]["promotions"]
    word = "applied" if listed["applied"] else listed["problem"]
    assert f"({word})" in status.stdout
    assert f"({word})" in comment.read_text().replace("\\", "")
    assert (">applied<" in page.read_text()) == listed["applied"]
    return word


def test_a_promotion_is_applied_only_when_every_unit_has_run_and_passed(unpromoted: World) -> None:
    world, result = unpromoted, unpromoted.tmp / "result"
    script = f"""result=$(cat {result}); printf '{{"smoke": "%s"}}' "$result" > "$NYL_ATTESTATIONS" """
    spec = {"attestations": [{"name": "smoke"}], "idempotent": True, "approval": "manual"}
    world.unit("check", labels={"in": "staging"}, script=script, **spec).commit()
    world.reconcile()
    promote(world)
    world.reconcile(*STAGING, exits=2)
    assert shown_result(world) == "incomplete"
    world.reconcile(*STAGING, "--approve", "check", exits=3)
    assert shown_result(world) == "failed"
    result.write_text("fail")
    world.reconcile(*STAGING, "--approve", "check", exits=3)
    assert shown_result(world) == "failed"
    result.write_text("pass")
    world.reconcile(*STAGING, "--unit", "check", "--approve", "check", "--reapply", "--reason", "flaky")
    world.nyl("hold", *STAGING, "--unit", "deploy", "--reason", "freeze")
    assert shown_result(world) == "applied"
