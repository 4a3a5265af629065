"""Local results are published as runs, and imported like saved runs, if the remote state has changed since."""

import re
import shlex
from pathlib import Path

import pytest

from tests.support.process.processes import Invocation
from tests.support.worlds.world import World

APPROVED = ("--local", "--approve-all")


@pytest.fixture
def world(tmp_path: Path) -> World:
    world = World(tmp_path).environment().unit("seed", teardown=["true"]).unit("web").initialise()
    world.reconcile()
    return world.forget()


def deploy_in_ci(world: World, unit: str = "web", *environments: str) -> None:
    """Change a unit in another clone, and deploy only that unit."""
    clone = world.clone("ci")
    with (clone / f"scripts/{unit}.sh").open("a") as script:
        script.write("# changed in CI\n")
    world.git("commit", "-qam", "Change in CI", cwd=clone)
    world.git("push", "-q", cwd=clone)
    world.reconcile(*environments, "--unit", unit, cwd=clone)
    world.forget()


def publish(world: World) -> Invocation:
    return world.report("state", "publish", "-e", "dev")


def follow_fix(world: World, report: Invocation, code: str, exits: int = 0) -> Invocation:
    """Run the commands of a diagnostic's fix, and return the last one's report."""
    (fix,) = (each["fix"] for each in report.diagnostics if each["code"] == code)
    for program, *arguments in map(shlex.split, re.findall("`(.*?)`", fix)):
        if program == "git":
            world.git(*arguments)
        else:
            report = world.report(*arguments, exits=exits)
    return report


@pytest.mark.long
def test_results_of_different_units_are_all_kept(world: World) -> None:
    world.unit("seed", writes={"rows": 1}, teardown=["true"]).commit(push=False)
    world.reconcile(*APPROVED)
    world.unit("job").commit(push=False)
    world.reconcile(*APPROVED)
    deploy_in_ci(world)
    imported = follow_fix(world, publish(world), "NYL-RUN-UNIMPORTED")
    assert imported.verdicts() == {"job": "imported", "seed": "imported", "web": "current"}
    assert world.stored("observed/units/seed.yaml")["receipt"]["outputs"] == {"rows": 1}
    assert set(world.reconcile("--local").verdicts().values()) == {"current"}
    assert world.ran() == []
    assert not [ref for ref in world.refs() if ref.startswith("refs/nyl/")]
    world.nyl("state", "check", "-e", "dev")


@pytest.mark.long
def test_a_unit_that_ran_on_both_sides_is_uncertain_until_it_is_retried(world: World) -> None:
    world.reconcile(*APPROVED, "--unit", "web", "--reapply", "--reason", "outage")
    deploy_in_ci(world)
    receipt = world.stored("observed/units/web.yaml")["receipt"]
    published = publish(world)
    assert [each["unit"] for each in published.diagnostics if each["code"] == "NYL-RUN-SUPERSEDED"] == ["web"]
    assert "Nyl-Local" in world.git("log", published.json["details"]["kept"] + "^@")
    assert world.reconcile(cwd=world.tmp / "ci", exits=4).verdicts()["web"] == "uncertain"
    assert (world.stored("observed/units/web.yaml")["receipt"], world.ran()) == (receipt, [])
    assert follow_fix(world, published, "NYL-RUN-UNIMPORTED").verdicts()["web"] == "executed"


@pytest.mark.long
@pytest.mark.parametrize("remote_tears_down", [False, True])
def test_a_teardown_on_one_side_and_an_update_on_the_other_are_uncertain(world: World, remote_tears_down: bool) -> None:
    if remote_tears_down:
        world.reconcile(*APPROVED, "--unit", "seed", "--reapply", "--reason", "outage")
        world.nyl("teardown", "-e", "dev", "--unit", "seed", cwd=world.clone("ci"))
    else:
        world.nyl("teardown", "-e", "dev", "--unit", "seed", "--local")
        deploy_in_ci(world, "seed")
    published = publish(world.forget())
    assert world.report("status", "-e", "dev", exits=4).verdicts()["seed"] == "uncertain"
    retried = follow_fix(world, published, "NYL-RUN-UNIMPORTED")
    assert (retried.verdicts()["seed"], world.ran()) == ("executed", ["seed"])
    world.nyl("state", "check", "-e", "dev")


@pytest.mark.long
def test_a_run_before_the_merge_does_not_undo_a_local_result(world: World) -> None:
    world.unit("web", idempotent=True).commit()
    world.reconcile()
    world.unit("web", idempotent=True, script="true").commit(push=False)
    world.reconcile(*APPROVED)
    deploy_in_ci(world, "seed")
    publish(world)
    assert world.reconcile(cwd=world.tmp / "ci", exits=4).verdicts()["web"] == "uncertain"
    world.git("pull", "--rebase", "origin", "main")
    world.git("push", "origin", "main")
    follow_fix(world, world.report("status", "-e", "dev", exits=4), "NYL-UNIT-UNCERTAIN")
    assert (world.reconcile().verdicts()["web"], world.ran()) == ("current", [])


@pytest.mark.long
def test_a_unit_that_succeeded_on_both_sides_is_not_a_failed_deployment(world: World) -> None:
    source = ("--source", world.git("rev-parse", "HEAD"), "--unit", "web")
    world.reconcile(*APPROVED, *source, "--reapply", "--reason", "outage")
    deploy_in_ci(world)
    publish(world)
    world.git("pull", "origin", "main")
    for arguments in (("status",), ("reconcile", *source), ("status",)):
        result = world.nyl(*arguments, "-e", "dev", exits=4)
        assert "To roll" not in result.stdout + result.stderr


def test_a_rename_on_the_remote_does_not_supersede_a_local_result(world: World) -> None:
    world.remove("units/seed.yaml").unit("data", movedFrom="seed").commit()
    world.reconcile(*APPROVED)
    deploy_in_ci(world)
    imported = follow_fix(world, publish(world), "NYL-RUN-UNIMPORTED")
    assert (imported.verdicts(), world.ran()) == ({"data": "imported", "web": "current"}, [])


def test_a_failure_keeps_the_local_success_before_it(world: World) -> None:
    world.unit("seed", writes={"rows": 1}).commit()
    world.reconcile(*APPROVED)
    world.unit("seed", writes={"rows": 2}, script="exit 1").commit()
    world.reconcile(*APPROVED, exits=3)
    deploy_in_ci(world)
    assert follow_fix(world, publish(world), "NYL-RUN-UNIMPORTED", exits=3).verdicts()["seed"] == "failed"
    assert world.stored("observed/units/seed.yaml")["receipt"]["outputs"] == {"rows": 1}
    assert world.ran() == []


def deploy_fix(world: World) -> None:
    world.unit("web", script="# fix", idempotent=True).commit(push=False)
    world.reconcile(*APPROVED)


def fail_to_start(world: World) -> None:
    """Commit a change to `web` that needs a credential, and try to deploy it without one."""
    world.unit("web", idempotent=True, env={"secrets": {"TOKEN": "token"}}).commit(push=False)
    assert world.reconcile(*APPROVED, exits=3).verdicts()["web"] == "failed"


@pytest.mark.parametrize("unit_in_ci", ["web", pytest.param("seed", marks=pytest.mark.long)])
def test_a_failed_attempt_does_not_hide_the_local_fix_before_it(world: World, unit_in_ci: str) -> None:
    deploy_fix(world)
    fail_to_start(world)
    deploy_in_ci(world, unit_in_ci)
    assert ("NYL-RUN-SUPERSEDED" in publish(world).codes) is (unit_in_ci == "web")
    assert (world.reconcile(cwd=world.tmp / "ci", exits=4).verdicts()["web"], world.ran()) == ("uncertain", [])


@pytest.mark.long
@pytest.mark.parametrize("has_fix", [True, False])
def test_the_change_of_a_failed_attempt_is_deployed_once_it_is_pushed(world: World, has_fix: bool) -> None:
    if has_fix:
        deploy_fix(world)
    fail_to_start(world)
    deploy_in_ci(world, "seed")
    published = publish(world)
    world.environ["NYL_SECRET_TOKEN"] = "b4c1f09a77e2"
    assert (follow_fix(world, published, "NYL-RUN-UNIMPORTED").verdicts()["web"], world.ran()) == ("executed", ["web"])


@pytest.mark.long
def test_a_failed_attempt_alone_does_not_conflict_with_a_run_in_ci(world: World) -> None:
    fail_to_start(world)
    deploy_in_ci(world)
    assert "NYL-RUN-SUPERSEDED" not in publish(world).codes
    assert (world.reconcile(cwd=world.tmp / "ci").verdicts()["web"], world.ran()) == ("current", [])


@pytest.mark.long
def test_teardowns_and_holds_are_imported_and_other_operations_are_listed(world: World) -> None:
    world.unit("job").unit("cache").remove("units/seed.yaml").commit()
    world.reconcile(*APPROVED, "--allow-teardown")
    world.nyl("hold", "-e", "dev", "--unit", "job", "--unit", "cache", "--local")
    world.nyl("resume", "-e", "dev", "--unit", "cache", "--local")
    deploy_in_ci(world)
    published = publish(world)
    assert "NYL-STATE-UNPUBLISHED" in published.codes
    imported = follow_fix(world, published, "NYL-RUN-UNIMPORTED", exits=2)
    assert imported.verdicts() == {"cache": "imported", "job": "held", "seed": "removed", "web": "current"}
    assert world.stored("observed/units/job.yaml")["receipt"]
    assert world.ran() == []


@pytest.mark.long
def test_an_interrupted_local_run_follows_the_local_runs_before_it(world: World) -> None:
    world.unit("job", script='test "$1" = 1 || { kill -TERM $PPID; exec sleep 60; }', arguments=["1"]).commit()
    world.reconcile(*APPROVED)
    world.unit("job", script='test "$1" = 1 || { kill -TERM $PPID; exec sleep 60; }', arguments=["2"]).commit()
    assert world.start_installed("reconcile", "-e", "dev", *APPROVED).wait() == 4
    deploy_in_ci(world)
    assert follow_fix(world, publish(world), "NYL-RUN-UNIMPORTED", exits=4).verdicts()["job"] == "uncertain"


@pytest.mark.long
def test_environments_on_a_shared_branch_are_published_together(tmp_path: Path) -> None:
    world = World(tmp_path)
    for name in ("dev", "staging"):
        world.environment(name, state={"desiredRef": "nyl/state", "observedRef": "nyl/state", "path": name})
    world.unit("seed").unit("web").initialise("dev", "staging")
    for name in ("dev", "staging"):
        world.reconcile("-e", name, *APPROVED, "--unit", "seed")
    deploy_in_ci(world, "web", "-e", "staging")
    publish(world)
    world.git("pull", "-q", "origin", "main")
    assert world.reconcile("-e", "staging").verdicts("staging") == {"seed": "imported", "web": "current"}
    assert world.reconcile().verdicts() == {"seed": "imported", "web": "executed"}


@pytest.mark.long
def test_the_printed_steps_keep_a_chosen_commit_that_was_not_pushed(world: World) -> None:
    world.unit("seed", writes={"rows": 1}, teardown=["true"]).commit(push=False)
    world.reconcile(*APPROVED, "--source", "HEAD")
    deploy_in_ci(world)
    imported = follow_fix(world, publish(world), "NYL-RUN-UNIMPORTED")
    assert (imported.verdicts(), world.ran()) == ({"seed": "imported"}, [])


@pytest.mark.long
def test_several_conflicts_take_one_reconcile_which_keeps_the_other_results(world: World) -> None:
    reapply = ("--unit", "seed", "--unit", "web", "--reapply", "--reason", "outage", "--approve-all")
    world.unit("job").commit(push=False)
    world.reconcile(*APPROVED)
    world.reconcile("--local", *reapply)
    clone = world.clone("ci")
    for unit in ("seed", "web"):
        with (clone / f"scripts/{unit}.sh").open("a") as script:
            script.write("# changed in CI\n")
    world.git("commit", "-qam", "Change in CI", cwd=clone)
    world.git("push", "-q", cwd=clone)
    world.reconcile(cwd=clone)
    published = publish(world.forget())
    assert re.findall(r"`nyl (\w+)", str(published.diagnostics)) == ["recover", "recover", "reconcile"]
    follow_fix(world, published, "NYL-RUN-UNIMPORTED")
    assert sorted(world.ran()) == ["seed", "web"]
