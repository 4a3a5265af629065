"""An outdated checkout never rolls an environment back, and deliberate changes of the source still work."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.faults import crashes as deaths
from tests.support.worlds.world import World


def start(world: World, *clone_options: str, **spec: Any) -> tuple[str, Path]:
    """The first commit, and a clone that stays there."""
    world.environment(**spec).unit("web", teardown=["true"]).initialise()
    return world.git("rev-parse", "HEAD"), world.clone("stale", *clone_options)


def deploy(world: World, unit: str = "seed", branch: str = "main") -> str:
    commit = world.unit(unit).commit(branch=branch)
    world.reconcile()
    return commit


def assert_stopped(world: World, clone: Path, code: str = "NYL-SOURCE-SUPERSEDED") -> None:
    before = world.forget().refs()
    assert world.reconcile("--allow-teardown", cwd=clone, exits=1).codes == {code}
    assert world.plan(cwd=clone, exits=1).codes == {code}
    assert (world.ran(), world.refs()) == ([], before)


@pytest.mark.parametrize("unprotected", [False, True])
@pytest.mark.parametrize("in_ci", [False, True])
def test_an_outdated_clone_needs_source_to_roll_back(world: World, unprotected: bool, in_ci: bool) -> None:
    world.commit()
    old, stale = start(world, *(["--depth=1"] if in_ci else []), allowUnprotectedSource=unprotected)
    world.git("push", "-q", "origin", "HEAD:refs/heads/merged")
    if in_ci:
        world.environ["CI"] = "true"
        world.git("checkout", "-q", "--detach", cwd=stale)
    deploy(world)
    assert_stopped(world, stale)
    assert world.reconcile("--local", cwd=stale, exits=1).codes == {"NYL-SOURCE-SUPERSEDED"}
    assert world.reconcile("--source", old, cwd=stale).verdicts()["seed"] == "released"


def test_a_development_environment_switches_branches(world: World) -> None:
    _, stale = start(world, allowUnprotectedSource=True)
    world.git("push", "-q", "origin", "HEAD:refs/heads/older")
    world.unit("seed").commit()
    world.git("switch", "-qc", "feature")
    deploy(world, "trial", "feature")
    assert_stopped(world, stale)
    world.git("switch", "-q", "main")
    assert world.reconcile().verdicts()["trial"] == "released"
    world.git("switch", "-q", "--detach", "origin/older")
    assert world.reconcile(environ={"CI_COMMIT_BRANCH": "older"}).verdicts()["seed"] == "released"


def test_a_development_environment_runs_an_older_commit_that_a_person_checked_out(world: World) -> None:
    old, _ = start(world, allowUnprotectedSource=True)
    deploy(world)
    world.git("checkout", "-q", old)
    assert world.reconcile().verdicts()["seed"] == "released"


def test_a_local_commit_does_not_replace_a_pull_but_amending_works(world: World) -> None:
    _, stale = start(world, allowUnprotectedSource=True)
    deploy(world)
    world.git("commit", "-qm", "Local", "--allow-empty", cwd=stale)
    assert_stopped(world, stale)
    world.git("commit", "-qm", "Amended", "--amend")
    assert world.reconcile().codes == set()


def test_a_snapshot_counts_as_its_base_commit(world: World) -> None:
    _, stale = start(world, allowUnprotectedSource=True)
    world.unit("seed").commit()
    world.unit("draft").reconcile("--worktree")
    assert world.reconcile("--worktree", cwd=stale, exits=1).codes == {"NYL-SOURCE-SUPERSEDED"}
    assert world.reconcile().verdicts()["draft"] == "released"


def test_the_run_after_an_override_returns_to_its_own_source(world: World) -> None:
    start(world, protectedRefs=["main", "hotfix"])
    world.git("switch", "-qc", "hotfix")
    hotfix = world.unit("fix").commit(branch="hotfix")
    world.git("switch", "-q", "main")
    world.reconcile("--source", "hotfix")
    assert world.reconcile("--drop-hotfix", hotfix).verdicts()["fix"] == "released"


def test_only_the_newest_pin_moves_the_environment(world: World) -> None:
    old, _ = start(world)
    new = world.unit("seed").commit()
    unpinned = world.clone("unpinned")
    world.environment(source={"revision": "main", "commit": old}).commit()
    for commit, result in ((new, "executed"), (old, "released")):
        stale = world.clone(result, "--depth=1")
        world.environment(source={"revision": "main", "commit": commit}).commit()
        assert world.reconcile().verdicts()["seed"] == result
        assert_stopped(world, stale)
    assert_stopped(world, unpinned)


def test_an_outdated_clone_can_follow_a_revision(world: World) -> None:
    _, stale = start(world, source={"revision": "main"})
    deploy(world)
    world.unit("next").commit()
    assert world.reconcile(cwd=stale).verdicts()["next"] == "executed"


def test_the_results_of_a_killed_newer_run_are_protected(world: World) -> None:
    _, stale = start(world)
    world.reconcile()
    world.forget().unit("seed").unit("slow", script=deaths.waits(world), dependsOn=["seed"]).commit()
    deaths.die_at(world, "seed", "slow")
    for command in ("plan", "reconcile"):
        assert world.report(command, "-e", "dev", cwd=stale, exits=1).codes == {"NYL-SOURCE-SUPERSEDED"}
    world.nyl("teardown", "-e", "dev", "--unit", "web", exits=4)
    assert world.stored("observed/units/seed.yaml")["receipt"]
    assert_stopped(world, stale)


def test_a_force_push_neither_runs_the_dropped_commit_nor_rolls_back(world: World) -> None:
    world.commit()
    old, _ = start(world)
    deploy(world)
    dropped = world.clone("dropped", "--depth=1")
    world.git("update-ref", "refs/heads/main", old, cwd=world.origin)
    assert_stopped(world, dropped, "NYL-SOURCE-UNREACHABLE")
    assert_stopped(world, world.clone("fresh", "--depth=1"))
    world.git("gc", "-q", "--prune=now", cwd=world.origin)
    assert "NYL-SOURCE-MISSING" in world.reconcile(cwd=world.clone("later")).codes


@pytest.mark.parametrize("options", [(), ("--depth=1",)])
def test_a_force_push_to_a_future_dated_commit_does_not_roll_back(world: World, options: tuple[str, ...]) -> None:
    start(world)
    world.environ["GIT_COMMITTER_DATE"] = "2099-01-01T00:00:00Z"
    future = world.commit()
    del world.environ["GIT_COMMITTER_DATE"]
    deployed = deploy(world)
    world.git("update-ref", "refs/heads/main", future, cwd=world.origin)
    clone = world.clone("ci", *options)
    assert_stopped(world, clone)
    assert f"`git merge {deployed}`" in world.plan(cwd=clone, exits=1).stdout
    world.git("merge", "-q", deployed, cwd=clone)
    world.git("push", "-q", cwd=clone)
    assert world.reconcile(cwd=clone).codes == set()


@pytest.mark.parametrize("options", [(), ("--depth=1",)])
def test_a_merged_branch_must_contain_the_deployed_commit(world: World, options: tuple[str, ...]) -> None:
    world.commit()
    start(world)
    world.git("switch", "-qc", "feature")
    world.unit("trial").commit(branch="feature")
    world.git("switch", "-q", "main")
    deploy(world)
    world.git("merge", "-q", "--no-edit", "feature")
    world.git("push", "-q", "origin", "main")
    clone = world.clone("merged", "--branch=feature", *options)
    assert_stopped(world, clone)
    assert "`git pull origin main`" in world.plan(cwd=clone, exits=1).stdout
    world.git("pull", "-q", "origin", "main", cwd=clone)
    assert world.reconcile(cwd=clone).verdicts() == {"seed": "current", "trial": "executed", "web": "current"}


def test_a_protected_branch_may_replace_another_or_be_rewritten(world: World) -> None:
    start(world, protectedRefs=["main", "hotfix"])
    world.git("branch", "hotfix")
    deploy(world)
    world.git("switch", "-q", "hotfix")
    world.unit("fix").commit(branch="hotfix")
    assert world.reconcile().verdicts()["seed"] == "retained"
    world.git("commit", "-qm", "Amended", "--amend")
    world.git("push", "-qf", "origin", "hotfix")
    assert world.reconcile(cwd=world.clone("ci", "--depth=1", "--branch=hotfix")).codes == set()
