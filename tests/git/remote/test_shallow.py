"""Fetches of limited depth."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from nyl.core.clock import SystemClock
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.shallow import FULL_DEPTH
from tests.support.worlds.ci_clones import serve_origin, shallow_clone
from tests.support.worlds.world import World

MAIN, STATE = "refs/heads/main", "refs/heads/state"


def append(world: World, ref: str, count: int) -> None:
    commit = f"commit {ref}\ncommitter T <t@example.com> 1 +0000\ndata {len(ref)}\n{ref}\n"
    parent = f"from {ref}^0\n" if ref in world.refs() else ""
    world.git("fast-import", "--quiet", cwd=world.origin, stdin=commit + parent + commit * (count - 1))


@pytest.fixture
def world(tmp_path: Path) -> World:
    world = World(tmp_path)
    world.git("config", "uploadpack.allowFilter", "true", cwd=world.origin)
    append(world, MAIN, 10)
    append(world, STATE, 10)
    return world


def origin_of(world: World, clone: Path) -> Remote:
    return Remote(Repository.discover(clone, world.environ, SystemClock()), "origin")


def length(remote: Remote, commit: str) -> int:
    return int(remote.repository.checked("rev-list", "--count", commit))


@pytest.mark.parametrize("options", [(), ("--filter=blob:none",)])
@pytest.mark.parametrize("new_commits", [0, 1, 3])
def test_fetching_tips_keeps_other_refs_connected(world: World, new_commits: int, options: tuple[str, ...]) -> None:
    remote = origin_of(world, world.clone("clone", "--depth=3", *options))
    if new_commits:
        append(world, MAIN, new_commits)
    refs = remote.fetch_tips([STATE], [MAIN])
    assert (length(remote, refs[STATE]), length(remote, refs[MAIN])) == (1, 3 + new_commits)
    remote.repository.checked("fsck")


@pytest.mark.slow
def test_a_depth_never_removes_history_or_affects_other_refs(world: World) -> None:
    remote = origin_of(world, world.clone("clone", "--depth=1"))
    assert [length(remote, remote.fetch_depth(depth, STATE)[STATE]) for depth in (4, 2, FULL_DEPTH)] == [4, 4, 10]
    assert length(remote, "HEAD") == 1


@pytest.mark.parametrize("options", [(), ("--filter=blob:none",)])
def test_a_full_clone_stays_full(world: World, options: tuple[str, ...]) -> None:
    world.git("worktree", "add", "../linked", cwd=world.clone("clone", "--single-branch", *options))
    remote = origin_of(world, world.tmp / "linked")
    assert remote.fetch_commits([world.git("rev-parse", f"{STATE}~5", cwd=world.origin)], 1)
    assert remote.fetch_tips([STATE]) == remote.fetch_depth(1, STATE)
    assert not remote.repository.is_shallow


def test_tips_are_fetched_after_git_was_killed_with_the_boundary_locked(world: World) -> None:
    remote = origin_of(world, world.clone("clone", "--depth=1"))
    (remote.repository.common_dir / "shallow.lock").touch()
    assert remote.fetch_tips([STATE]) == {STATE: world.refs()[STATE]}


@pytest.mark.slow
def test_concurrent_fetches_need_no_retry(world: World) -> None:
    remote = origin_of(world, world.clone("clone", "--depth=1"))
    notices: list[str] = []
    remote.repository.on_wait = notices.append
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda depth: remote.fetch_depth(depth, STATE, f"refs/other/{depth}"), range(1, 7)))
    assert not [notice for notice in notices if "trying again" in notice]
    assert length(remote, world.refs()[STATE]) == 6


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["0", "2"])
def test_fetching_the_tip_of_a_missing_ref_is_not_an_error(world: World, protocol: str) -> None:
    world.git("config", "--global", "protocol.version", protocol)
    clone = world.clone("clone", "--depth=1")
    assert origin_of(world, clone).fetch_tips(["refs/heads/none"]) == {}
    with serve_origin(world) as server:
        assert origin_of(world, shallow_clone(world, server)).fetch_tips(["refs/heads/none"]) == {}
