"""A source commit is compared with the tip of its own branch, as of the state that the run read."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.prepare.environments.invocation import open_invocation
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.source_commit.branch_tips import newer_tip
from nyl.engine.source_commit.source_checks import check_source
from tests.git.building import PatientClock
from tests.support.process.git_processes import GitRecorder
from tests.support.worlds.world import World


def find(
    world: World,
    clone: Path,
    *,
    while_waiting: Callable[[], object] | None = None,
    override: str | None = None,
    is_local: bool = False,
    **variables: str,
) -> tuple[str | None, int]:
    """Return the newer tip, and the round trips that finding it took."""
    recorder = GitRecorder.install(clone / ".git" / "recorder")
    environ = {**world.environ, **recorder.environ(world.environ["PATH"]), **variables}
    workspace = Workspace.open(clone, environ, PatientClock(), lambda event: None, is_local=is_local)
    invocation = open_invocation(workspace, Selection(names=("dev",)), SourceChoice(override=override))
    prepared = invocation.prepare("dev")
    store = invocation.states.store(prepared.environment)
    snapshot = store.read()
    if while_waiting:
        while_waiting()
        snapshot = store.read()
    check_source(workspace, prepared, store, snapshot)
    before = len(recorder.round_trips())
    return newer_tip(workspace, prepared, snapshot), len(recorder.round_trips()) - before


def start(world: World, **spec: Any) -> str:
    return world.environment(**spec).unit("web").initialise().git("rev-parse", "HEAD")


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--depth=1",), ("--depth=1", "--filter=blob:none")])
@pytest.mark.parametrize("source", [{}, {"source": {"revision": "main"}}])
def test_a_commit_is_overtaken_while_it_waits(world: World, options: tuple[str, ...], source: dict[str, Any]) -> None:
    start(world, **source)
    world.git("config", "uploadpack.allowFilter", "true", cwd=world.origin)
    clone = world.clone("ci", *options)
    tip, round_trips = find(world, clone, while_waiting=lambda: (world.commit(), world.write("new", "text").commit()))
    assert (tip, round_trips) == (world.git("rev-parse", "HEAD"), 0)
    world.git("remote", "remove", "origin", cwd=clone)
    assert world.git("show", f"{tip}:new", cwd=clone) == "text"


@pytest.mark.slow
@pytest.mark.parametrize(
    "spec",
    [{}, {"protectedRefs": ["ma*"]}, {"protectedRefs": ["refs/tags/v*"]}, {"source": {"revision": "v1"}}],
)
def test_a_detached_tip_needs_no_round_trip(world: World, spec: dict[str, Any]) -> None:
    start(world, **spec)
    world.git("tag", "-am", "Release", "v1")
    world.git("push", "-q", "origin", "v1")
    clone = world.clone("ci", "--depth=1")
    world.git("checkout", "-q", "--detach", cwd=clone)
    assert find(world, clone, while_waiting=lambda: None) == (None, 0)


@pytest.mark.slow
def test_a_separate_state_repository_needs_no_further_round_trip(world: World) -> None:
    world.git("init", "-q", "--bare", world.tmp / "state.git")
    start(world, state={"repository": {"repoURL": f"file://{world.tmp}/state.git"}})
    assert find(world, world.clone("tip")) == (None, 0)
    assert find(world, world.clone("late"), while_waiting=world.commit) == (world.git("rev-parse", "HEAD"), 0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("branch", "is_release_ahead", "expected"),
    [
        ("release/1", False, None),
        ("release/1", True, "release/1"),
        ("main", False, "main"),
        ("", False, None),
        ("", True, "main"),
        ("feature", True, "main"),
    ],
)
def test_a_checkout_follows_its_own_protected_branch(
    world: World, branch: str, is_release_ahead: bool, expected: str | None
) -> None:
    old = start(world, protectedRefs=["main", "release/*"])
    clone = world.clone("ci", "--depth=1")
    world.git("checkout", "-q", "--detach", cwd=clone)
    world.git("push", "-q", "origin", f"{old}:refs/heads/release/1")
    world.commit()
    if is_release_ahead:
        world.commit(branch="release/1")
    tip, _ = find(world, clone, CI_COMMIT_BRANCH=branch)
    assert tip == (expected and world.git("rev-parse", expected, cwd=world.origin))


@pytest.mark.slow
def test_explicit_and_unprotected_commits_follow_no_branch(world: World) -> None:
    old = start(world)
    clone = world.clone("override")
    for name, spec in (
        ("pin", {"source": {"revision": "main", "commit": old}}),
        ("any", {"allowUnprotectedSource": True}),
    ):
        world.environment(**spec).commit()
        assert find(world, world.clone(name), while_waiting=world.commit) == (None, 0)
    assert find(world, clone, override=old) == (None, 0)


def test_a_local_run_uses_the_fetched_tip(world: World) -> None:
    start(world)
    clone = world.clone("laptop")
    tip = world.commit()
    world.git("fetch", "-q", cwd=clone)
    assert find(world, clone, is_local=True) == (tip, 0)
