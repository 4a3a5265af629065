"""A checkout at a pushed tag is a release, not a late job of the branch that has moved on."""

from pathlib import Path

import pytest

from tests.support.worlds.world import World

SUPERSEDED = {"NYL-SOURCE-SUPERSEDED"}


@pytest.fixture
def world(tmp_path: Path) -> World:
    """The commit `release` adds the unit `job`, and main has renamed it since."""
    world = World(tmp_path).environment().unit("web").initialise()
    world.reconcile()
    world.unit("job").commit()
    world.git("branch", "release")
    world.remove("units/job.yaml").unit("job2").commit()
    return world.forget()


def push_tag(world: World, *options: str) -> None:
    world.git("tag", *options, "v2", "release")
    world.git("push", "-q", "origin", "v2")


def checkout_action(world: World, ref: str) -> Path:
    """Check out a tag or commit as actions/checkout does. It stores an annotated tag as a lightweight one."""
    clone, commit = world.tmp / "runner", world.git("rev-parse", "release")
    world.git("init", "-q", clone)
    world.git("remote", "add", "origin", f"file://{world.origin}", cwd=clone)
    refspec = f"+{commit}:{ref}" if ref.startswith("refs/") else commit
    world.git("fetch", "-q", "--no-tags", "--depth=1", "origin", refspec, cwd=clone)
    world.git("checkout", "-q", "--force", ref, cwd=clone)
    return clone


@pytest.mark.parametrize(("tag", "clone"), [((), ("--depth=1",)), (("-am", "Release"), ())])
def test_a_pushed_tag_is_deployed_after_its_branch_has_moved(
    world: World, tag: tuple[str, ...], clone: tuple[str, ...]
) -> None:
    push_tag(world, *tag)
    checkout = world.clone("ci", "--branch=v2", *clone)
    assert world.plan("--local", cwd=checkout, exits=None).codes.isdisjoint(SUPERSEDED)
    assert world.reconcile(cwd=checkout).verdicts() == {"job": "executed", "web": "current"}


@pytest.mark.parametrize("trigger", ["refs/tags/v2", "refs/heads/main"])
def test_a_workflow_that_checks_out_a_tag_deploys_it(world: World, trigger: str) -> None:
    push_tag(world, "-am", "Release")
    world.reconcile(cwd=checkout_action(world, "refs/tags/v2"), environ={"GITHUB_REF": trigger})
    assert world.ran() == ["job"]


def test_a_late_job_of_a_branch_is_stopped_although_its_commit_has_a_tag(world: World) -> None:
    push_tag(world)
    clone = checkout_action(world, world.git("rev-parse", "release"))
    for variables in ({"GITHUB_REF": "refs/heads/main"}, {"CI_COMMIT_BRANCH": "main"}, {"GIT_BRANCH": "origin/main"}):
        assert world.reconcile(cwd=clone, environ=variables, exits=1).codes == SUPERSEDED
    world.git("checkout", "-q", "-B", "main", cwd=clone)
    assert world.reconcile(cwd=clone, exits=1).codes == SUPERSEDED


def test_an_unpushed_tag_is_not_a_release(world: World) -> None:
    world.git("tag", "v2", "release")
    world.git("checkout", "-q", "refs/tags/v2")
    assert world.reconcile(exits=1).codes == SUPERSEDED


def test_a_tag_does_not_roll_back_the_deployed_commit(world: World) -> None:
    push_tag(world)
    world.reconcile()
    (error,) = world.reconcile(cwd=world.clone("ci", "--depth=1", "--branch=v2"), exits=1).diagnostics
    assert error["code"] == "NYL-SOURCE-SUPERSEDED"
    assert "git pull" not in error["fix"]
