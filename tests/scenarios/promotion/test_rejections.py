"""A failed attestation or a rollback rejects a commit, and a plain promotion never goes back."""

import shutil

import pytest

from tests.support.faults.crashes import open_gate, start_until, waits
from tests.support.faults.gates import Gate, wait_until
from tests.support.worlds import declarations
from tests.support.worlds.ci_clones import serve_origin
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.repositories import new_bare_repository
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

REASON = ("--reason", "Checked")
REAPPLY = ("--unit", "web", "--reapply", *REASON)
PAGE = [f"line {number}" for number in range(20)]


def declare_path(world: World, source: str, target: str, **spec) -> World:
    """Declare a path with its target's name."""
    route = {"from": {"environment": source}, "to": {"environment": target}}
    return world.write(f"{target}.yaml", resource("gitops.nyl/v1", "PromotionPath", target, route | spec))


def stages(world: World) -> World:
    """dev leads to staging, and staging to prod. Each build of `web` has another output. staging runs the tag v1."""
    world.environment(attestations=["qa"], allowUnprotectedSource=True)
    for source, target in (("dev", "staging"), ("staging", "prod")):
        declare_path(world, source, target, values={"build": {"select": {"unit": "web", "output": "build"}}})
        world.environment(target, source={"fromPromotion": {"path": target}}, allowUnprotectedSource=True)
    build = """echo "{\\"build\\": \\"$$\\"}" > "$NYL_OUTPUTS" """
    world.write("page.txt", "\n".join(PAGE))
    world.unit("web", script=build, outputs={"build": {"type": "string"}}, idempotent=True)
    world.unit("docs", files=["scripts/docs.sh", "page.txt"], idempotent=True)
    world.initialise("dev", "staging", "prod").reconcile()
    world.git("tag", "v1")
    attest(world, "pass")
    promote(world)
    world.reconcile("-e", "staging")
    return world.forget()


@pytest.fixture
def world(tmp_path) -> World:
    return copied(tmp_path, stages)


def release(world: World, *edited_lines: int, ends_rollback: bool = False, **options) -> str:
    world.write("page.txt", "\n".join(f"{line}!" if n in edited_lines else line for n, line in enumerate(PAGE)))
    commit = world.commit()
    world.reconcile(*["--end-rollback"] * ends_rollback, **options)
    return commit


def shallow_clone(world: World):
    world.git("clone", "-q", "--depth=1", "--no-tags", f"file://{world.origin}", world.tmp / "shallow")
    return world.tmp / "shallow"


def attest(world: World, result: str, *arguments: str, **options):
    return world.report("attest", "-e", "dev", "--name", "qa", "--result", result, *arguments, **options)


def promote(world: World, *arguments: str, path: str = "staging", **options):
    return world.report("promote", path, *arguments, **options).json["details"]["record"]


def refusal(world: World, *arguments: str, path: str = "staging", exits: int = 2, **options):
    return world.report("promote", path, *arguments, exits=exits, **options).diagnostics[0]


def follow(world: World, diagnostic) -> dict:
    """Run the last command in a fix."""
    return world.report(*diagnostic["fix"].split("`")[-2].split()[1:]).json["details"]["record"]


def test_a_failure_stands_until_the_name_passes_or_is_no_longer_declared(world):
    bad = release(world, 1)
    attest(world, "pass")
    world.reconcile(*REAPPLY)
    attest(world, "fail")
    world.reconcile(*REAPPLY)
    assert "environment/qa failed" in refusal(world)["message"]
    release(world, 1, 10)
    assert f"failed at commit {bad[:12]}" in refusal(world, cwd=shallow_clone(world))["message"]
    attest(world, "pass")
    assert promote(world)["sequence"] == 2
    attest(world, "fail")
    world.environment(allowUnprotectedSource=True)
    undeclared = release(world, 1, 10)
    assert promote(world)["sourceCommit"] == undeclared


def test_a_failure_is_recorded_while_the_environment_runs_and_after_it_has_moved_on(world):
    first, second = release(world, 1), release(world, 1, 2)
    world.forget().unit("slow", script=waits(world)).commit()
    run = start_until(world, ["slow"])
    recorded = attest(world, "fail", "--expect-revision", second, cwd=shallow_clone(world))
    assert (recorded.json["details"]["outcome"], recorded.codes) == ("recorded", {"NYL-LEASE-HELD"})
    assert promote(world, "--dry-run")["sourceCommit"] == first
    open_gate(world)
    run.communicate(timeout=60)
    assert (run.returncode, world.stored("observed/units/slow.yaml")["receipt"]["run"] != "") == (0, True)

    outcomes = [attest(world, "fail", "--expect-revision", first[:8]).json["details"]["outcome"] for _ in range(2)]
    assert outcomes == ["recorded", "unchanged"]
    assert "environment/qa failed" in refusal(world)["message"]
    assert world.nyl("get", "states", "-e", "dev").stdout.count("qa=fail") == 2
    typo = ("attest", "-e", "dev", "--name", "q", "--result", "fail", "--expect-revision", first)
    assert world.report(*typo, exits=1).codes == {"NYL-ATTESTATION-UNDECLARED"}
    world.nyl("state", "check", "-e", "dev", cwd=world.clone("fresh"))


def test_the_fix_for_a_pending_or_failed_attestation_is_the_command_that_records_a_pass(world):
    declare_path(world, "dev", "staging", evidence="attested")
    commit = release(world, 1)
    command = f"nyl attest -e dev --name qa --result pass --expect-revision {commit[:12]}"
    assert refusal(world)["fix"].split("`")[1] == command
    attest(world, "fail")
    assert refusal(world)["fix"].split("`")[1] == command


def test_verify_is_not_suggested_for_a_script_without_a_verify_step(world):
    script = """echo '{"smoke": "fail"}' > "$NYL_ATTESTATIONS" """
    world.unit("smoke", labels={"in": "dev"}, script=script, attestations=[{"name": "smoke"}])
    world.commit()
    world.reconcile(exits=3)
    (failed,) = world.report("status", "-e", "dev", exits=3).diagnostics
    for fix in (failed["fix"], refusal(world)["fix"]):
        assert ("--unit smoke --reapply" in fix, "nyl verify" in fix) == (True, False)


def roll_back_a_failed_test(world: World, depends_on: list) -> None:
    """Deploy an `app` that fails its smoke test, and return to the one that passes."""
    live = world.tmp / "live"
    script = f"""printf '{{"smoke": "%s"}}' $(cat {live}) > "$NYL_ATTESTATIONS" """
    live.write_text("pass")
    world.unit(
        "smoke", script=script, verify=script, idempotent=True, attestations=[{"name": "smoke"}], dependsOn=depends_on
    )
    good, bad = (world.unit("app", script=f"echo {result} > {live}").commit() for result in ("pass", "fail"))
    for commit in (bad, good):
        world.reconcile("--source", commit, exits=(0, 3))
        world.nyl("verify", "-e", "dev", "--unit", "smoke", exits=(0, 3))


@pytest.mark.parametrize("dependency", ["app", {"unit": "app", "rerun": True}], ids=["plain", "rerun"])
def test_the_deployed_commit_is_promoted_after_a_rollback_and_a_revert(world, dependency):
    roll_back_a_failed_test(world, [dependency])
    world.git("revert", "--no-edit", "HEAD")
    for line in (1, 2):
        assert release(world, line, ends_rollback=True) == promote(world)["sourceCommit"]
    world.reconcile("-e", "staging")


def test_a_pass_that_outlives_the_return_of_the_bad_change_clears_nothing(world):
    roll_back_a_failed_test(world, [])
    assert "has not passed since" in refusal(world, "--revision", release(world, 1, ends_rollback=True))["message"]


def test_a_pass_is_recorded_again_after_a_late_failure(world):
    commit = world.commit()
    world.reconcile()
    attest(world, "fail", "--expect-revision", "v1")
    refusal(world)
    assert attest(world, "pass").json["details"]["outcome"] == "recorded"
    assert promote(world)["sourceCommit"] == commit


def test_a_late_failure_in_the_first_stage_blocks_the_last_until_it_is_overridden(world):
    release(world, 1)
    attest(world, "fail", "--expect-revision", "v1")
    refused = refusal(world, path="prod")
    assert "environment/qa failed in dev" in refused["message"]
    assert follow(world, refused)["ignoredAttestations"] == [{"scope": "environment", "name": "qa", "reason": "TEXT"}]

    overridden = promote(world, "--ignore-attestation", "environment/qa=Flaky")
    world.reconcile("-e", "staging")
    assert promote(world, path="prod")["sourceCommit"] == overridden["sourceCommit"]


def test_a_promotion_that_is_rejected_before_it_is_applied_waits_for_a_rollback_or_an_override(world):
    first, bad = promote(world)["sourceCommit"], release(world, 1)
    promote(world)
    attest(world, "fail", "--expect-revision", bad)
    status = world.nyl("status", "-e", "staging", exits=2).stdout
    assert ("has since been rejected" in " ".join(status.split()), "`nyl reconcile" in status) == (True, False)
    assert "NYL-PROMOTE-NO-EVIDENCE" in world.plan("-e", "staging").codes
    (refused,) = world.reconcile("-e", "staging", exits=2).diagnostics
    assert f"withdraw it with `nyl promote staging --revision {first[:12]} --reason TEXT`" in refused["fix"]
    assert promote(world, "--revision", first[:12], *REASON, "--dry-run")["rollback"]
    assert [follow(world, refused)["sequence"] for _ in range(2)] == [3, 3]
    assert not world.reconcile("-e", "staging").codes


def test_a_withdrawn_promotion_stays_rejected_but_does_not_pause_the_path(world):
    first = promote(world)["sourceCommit"]
    release(world, 1)
    promote(world)
    assert promote(world, "--revision", first, *REASON)["withdraws"]
    assert "was rolled back from" in refusal(world)["message"]
    world.reconcile("-e", "staging")
    fixed = release(world, 2)
    assert promote(world)["sourceCommit"] == fixed

    world.reconcile("-e", "staging")
    assert "withdraws" not in promote(world, "--revision", first, *REASON)
    release(world, 3)
    assert "was a rollback" in refusal(world)["message"]


def test_a_rollback_restores_the_earlier_record_and_rejects_the_commit_that_it_leaves(world):
    first, bad = promote(world), release(world, 1)
    promote(world)
    world.reconcile("-e", "staging")
    world.reconcile("--source", "v1", *REAPPLY)
    world.reconcile("--source", "v1")
    assert "would move staging back" in refusal(world)["message"]

    restored = promote(world, "--revision", "v1", *REASON)
    assert (restored["rollback"], restored["restores"], restored["values"]) == (True, 1, first["values"])
    assert promote(world, "--revision", "v1", *REASON) == restored
    assert promote(world, path="prod", cwd=shallow_clone(world))["sourceCommit"] == first["sourceCommit"]
    assert refusal(world, "--revision", bad, *REASON)["code"] == "NYL-PROMOTE-ROLLBACK"
    overridden = follow(world, refusal(world, "--revision", bad, *REASON, path="prod"))
    assert overridden["overriddenRejections"] == [{"environment": "staging", "reason": "TEXT", "sequence": 3}]

    fixed = release(world, 1, 2, ends_rollback=True)
    promote(world, "--revision", fixed, *REASON)
    world.reconcile("-e", "staging")
    assert promote(world, path="prod")["sourceCommit"] == fixed
    world.nyl("state", "check", "-e", "prod")


def test_a_rollback_needs_no_evidence_that_the_earlier_promotion_waived(world):
    declare_path(world, "dev", "staging", evidence="attested")
    waived = release(world, 1)
    promote(world, "--evidence", "published", *REASON)
    release(world, 2)
    attest(world, "pass")
    promote(world)
    preview = promote(world, "--revision", waived, *REASON, "--dry-run")
    record = promote(world, "--state-revision", preview["from"]["desiredCommit"], *REASON)
    assert (record["sourceCommit"], record["rollback"], record["restores"]) == (waived, True, 2)


@pytest.mark.parametrize(
    ("later", "is_undone"),
    [((), True), ((10,), True), ((1, 10), False)],
    ids=["reverted", "reverted beside another change", "changed again"],
)
def test_a_plain_promotion_skips_a_commit_that_the_source_has_undone(world, later, is_undone):
    declare_path(world, "dev", "staging", evidence="attested")
    passed = release(world, 1)
    attest(world, "pass")
    release(world, *later)
    if is_undone:
        assert refusal(world)["code"] == "NYL-PROMOTE-NO-EVIDENCE"
    assert promote(world, *(("--revision", passed) if is_undone else ()))["sourceCommit"] == passed


def test_an_outdated_clone_cannot_skip_the_rules_of_the_default_branch(world):
    release(world, 1)
    outdated = world.clone("outdated")
    world.write("units/broken.yaml", "apiVersion: units.gitops.nyl/v1\nkind: Command\n").commit()
    promote(world, "--dry-run", cwd=outdated)
    declare_path(world, "dev", "staging", requiredSoakTime="6h").commit()
    refused = refusal(world, exits=1, cwd=outdated)
    assert (refused["code"], "git pull origin main" in refused["fix"]) == ("NYL-SOURCE-SUPERSEDED", True)


def test_a_failure_that_lands_during_a_promotion_fails_the_command(world):
    release(world, 1)
    hook, marker = world.origin / "hooks/pre-receive", world.tmp / "pushing"
    hook.write_text(f"#!/bin/sh\ngrep -q staging/desired || exit 0\ntouch {marker}\n{Gate(world).close().script}\n")
    hook.chmod(0o755)
    promotion = world.start("promote", "staging", cwd=world.clone("other"))
    wait_until(marker.exists)
    attest(world, "fail")
    Gate(world).open()
    assert ("has since been rejected" in promotion.communicate(timeout=60)[1], promotion.returncode) == (True, 2)


def test_soak_time_ends_at_drift_and_starts_again_when_it_is_cleared(world):
    declare_path(world, "dev", "staging", requiredSoakTime="6h")
    drift = world.tmp / "drift"
    world.unit("disk", verify=["sh", "-c", f"[ ! -e {drift} ] || exit 2"]).commit()
    world.reconcile()
    drift.touch()
    world.nyl("verify", "-e", "dev", exits=3)
    assert "drift was recorded" in refusal(world)["message"]
    assert (
        "NYL-UNIT-DRIFTED" in world.report("promote", "staging", "--evidence", "published", *REASON, "--dry-run").codes
    )
    drift.unlink()
    world.nyl("verify", "-e", "dev")
    assert "wait until" in refusal(world)["fix"]


@pytest.mark.parametrize("environment", ["dev", "staging"])
def test_plan_and_reconcile_list_the_units_that_lose_a_hotfix(world, environment):
    world.git("switch", "-qc", "hotfix")
    hotfix = world.write("page.txt", "fixed").unit("patch").commit(branch="hotfix")
    world.git("switch", "-q", "main")
    world.reconcile("-e", environment, "--source", hotfix)
    chosen = world.plan("-e", environment, "--source", "main", "--report", f"markdown:{world.tmp}/plan.md")
    assert (world.tmp / "plan.md").read_text().split("> [!CAUTION]")[1].startswith("\n> - **NYL-SOURCE-OVERRIDE-ENDED")
    for result in (chosen, world.plan("-e", environment), world.reconcile("-e", environment)):
        (warning,) = (each for each in result.diagnostics if each["code"] == "NYL-SOURCE-OVERRIDE-ENDED")
        assert warning["message"].endswith("These units go back: docs, patch (leaves).")
    assert not world.plan("-e", environment).codes


@pytest.mark.parametrize(("fix", "listed"), [("true", []), ("echo fixed", ["db (renamed to database)."])])
def test_a_unit_that_was_renamed_since_a_hotfix_goes_back_only_if_it_differs(world, fix, listed):
    world.write("units/db.yaml", declarations.command("db", ["true"])).commit()
    world.git("switch", "-qc", "hotfix")
    world.write("note.txt", "fixed").write("units/db.yaml", declarations.command("db", fix.split()))
    hotfix = world.commit(branch="hotfix")
    world.git("switch", "-q", "main")
    world.reconcile("-e", "dev", "--source", hotfix)
    world.write("units/db.yaml", declarations.command("database", ["true"], movedFrom="db")).commit()
    ended = [each for each in world.plan("-e", "dev").diagnostics if each["code"] == "NYL-SOURCE-OVERRIDE-ENDED"]
    assert [each["message"].partition("go back: ")[2] for each in ended] == listed


@pytest.mark.parametrize(("branch", "goes_back"), [("hotfix", False), ("main", True)])
def test_an_uncommitted_edit_takes_back_a_hotfix_only_if_its_branch_lacks_it(world, branch, goes_back):
    world.write("units/db.yaml", declarations.command("db", ["true"])).commit()
    world.git("switch", "-qc", "hotfix")
    hotfix = world.write("units/db.yaml", declarations.command("db", ["echo", "fixed"])).commit(branch="hotfix")
    world.git("switch", "-q", "main")
    world.reconcile("-e", "dev", "--source", hotfix)
    world.git("switch", "-q", branch)
    world.write("units/db.yaml", declarations.command("db", ["echo", "edited"]))
    codes = [each["code"] for each in world.plan("-e", "dev", "--worktree").diagnostics]
    assert ("NYL-SOURCE-OVERRIDE-ENDED" in codes) is goes_back


def test_a_summarized_failure_survives_a_state_move(world):
    bad = release(world, 1)
    attest(world, "fail")
    (summary,) = promote(world, "--revision", bad, "--allow-rejected", *REASON)["failureSummaries"]
    assert [result["commit"] for result in summary["attestations"][0]["results"]] == [bad]
    one_ref = {"desiredRef": "refs/heads/state", "observedRef": "refs/heads/state", "path": "dev"}
    world.environment(attestations=["qa"], allowUnprotectedSource=True, state=one_ref).commit()
    world.nyl("state", "move", "-e", "dev", "--from", world.origin)
    release(world, 1, 10)
    assert f"failed at commit {bad[:12]}" in refusal(world, cwd=shallow_clone(world))["message"]


def test_a_blobless_clone_fetches_the_files_of_earlier_states_together(world):
    world.git("config", "uploadpack.allowFilter", "true", cwd=world.origin)
    trips = []
    with serve_origin(world) as server:
        for line in (1, 2):
            release(world, line)
            clone = world.tmp / f"blobless-{line}"
            world.git("clone", "-q", "--filter=blob:none", server.url("origin.git"), clone)
            server.reset()
            world.nyl("get", "states", "-e", "dev", cwd=clone)
            trips.append(server.round_trips())
    assert trips[0] == trips[1]


def test_a_promotion_deploys_without_access_to_either_earlier_stage(tmp_path):
    world = World(tmp_path).unit("web")
    states = tmp_path / "states.git"
    new_bare_repository(states)
    state = {"repository": {"repoURL": f"file://{states}"}}
    world.environment(state=state).environment("staging", state=state, source={"fromPromotion": {"path": "staging"}})
    world.environment("prod", source={"fromPromotion": {"path": "prod"}})
    declare_path(declare_path(world, "dev", "staging"), "staging", "prod").commit()
    for name in ("dev", "staging", "prod"):
        world.nyl("state", "init", "-e", name)
    for source, target in (("dev", "staging"), ("staging", "prod")):
        world.reconcile("-e", source)
        promote(world, path=target)
    shutil.rmtree(states)

    assert world.reconcile("-e", "prod", cwd=world.clone("job"), hurries=True).verdicts("prod") == {"web": "executed"}
