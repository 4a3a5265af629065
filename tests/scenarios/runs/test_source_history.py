"""A depth-1 clone fetches only the source history that a command needs."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.servers.http_git import HttpGit
from tests.support.worlds.ci_clones import actions_checkout, serve_origin, shallow_clone
from tests.support.worlds.source_history import add_branches, add_commits
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

COMMITS = 300
PULLS = ["main", "refs/pull/*/head"]


@pytest.fixture
def server(world: World) -> Iterator[HttpGit]:
    with serve_origin(world) as running:
        yield running


def grow(world: World, commits: int) -> list[str]:
    added = add_commits(world.origin, world.environ, commits)
    world.git("pull", "-q", "--ff-only", world.origin, "main")
    return added


def start(world: World, **spec: Any) -> list[str]:
    world.environment(**spec).unit("web", teardown=["true"], verify=["true"]).initialise()
    return grow(world, COMMITS)


def fetched(world: World, clone: Path, commits: list[str]) -> int:
    return world.git("cat-file", "--batch-check", cwd=clone, stdin="\n".join(commits)).count(" commit ")


@pytest.mark.parametrize(
    ("ahead", "changes", "operations", "commits"),
    [(COMMITS, False, 3, 4), (1, True, 6, 4), (4, True, 6, 4), (30, True, 7, 4)],
)
def test_a_reconcile_at_the_tip_fetches_history_only_for_changes_far_ahead(
    world: World, server: HttpGit, ahead: int, changes: bool, operations: int, commits: int
) -> None:
    history = start(world)
    world.reconcile()
    history += grow(world, ahead - 1)
    history.append((world.unit("cache") if changes else world).commit())
    clone = actions_checkout(world, server)
    world.reconcile(cwd=clone)
    assert (server.round_trips(), fetched(world, clone, history)) == (operations, commits)


def test_only_a_changed_forward_only_unit_fetches_history_and_without_files(world: World, server: HttpGit) -> None:
    world.git("config", "uploadpack.allowFilter", "true", cwd=world.origin)
    world.environment().unit("migrate", forwardOnly=True).initialise().reconcile()
    history = grow(world, 25)
    clone = actions_checkout(world, server)
    world.plan(cwd=clone)
    unchanged = server.round_trips()
    world.unit("migrate", forwardOnly=True, writes={"schema": "2"}).commit()
    clone = actions_checkout(world, server)
    world.plan(cwd=clone)
    assert server.round_trips() == unchanged + 1
    assert fetched(world, clone, history) < 4


def test_a_branch_named_main_is_not_protected_unless_it_is_the_default(world: World, server: HttpGit) -> None:
    world.git("branch", "stable", start(world)[-2], cwd=world.origin)
    world.git("symbolic-ref", "HEAD", "refs/heads/stable", cwd=world.origin)
    before = world.refs()
    assert world.reconcile(cwd=actions_checkout(world, server), exits=1).codes == {"NYL-SOURCE-UNREACHABLE"}
    assert (world.ran(), world.refs()) == ([], before)


def test_a_teardown_fetches_only_the_recorded_commit(world: World, server: HttpGit) -> None:
    history = start(world)
    world.reconcile()
    history += grow(world, COMMITS * 3 // 4)
    for command in (["verify"], ["teardown", "--unit", "web"]):
        clone = actions_checkout(world, server)
        world.report(*command, "-e", "dev", cwd=clone)
        assert fetched(world, clone, history) <= 2
        assert server.bytes_sent() < 30_000


def test_a_revision_is_fetched_without_history(world: World, server: HttpGit) -> None:
    history = start(world, source={"revision": "main"})
    world.git("branch", "feature", history[10], cwd=world.origin)
    clone = actions_checkout(world, server, "feature")
    world.plan(cwd=clone)
    assert (server.round_trips(), fetched(world, clone, history)) == (2, 2)
    world.plan("--source", "main~40", cwd=clone)


def test_a_pin_behind_the_tip_fetches_recent_history_only(world: World, server: HttpGit) -> None:
    history = start(world)
    world.environment(source={"revision": "main", "commit": history[-100]}).commit()
    world.reconcile()
    world.environment(source={"revision": "main", "commit": history[-10]}).commit()
    clone = actions_checkout(world, server)
    world.plan(cwd=clone)
    assert server.round_trips() == 3
    assert fetched(world, clone, history) < 10


def test_refs_that_match_a_pattern_are_fetched_last(world: World, server: HttpGit) -> None:
    history = start(world, protectedRefs=PULLS)
    pulls = add_branches(world.origin, world.environ, "refs/pull/{}/head", history)
    # A checkout behind its branch also fetches the tip, to check that its work is still wanted.
    for branch, commit, operations, expected in (("tip", pulls[5], 3, 1), ("ancestor", history[-9], 6, 0)):
        world.git("branch", branch, commit, cwd=world.origin)
        clone = actions_checkout(world, server, branch)
        world.plan(cwd=clone)
        assert (server.round_trips(), fetched(world, clone, pulls)) == (operations, expected)
        assert fetched(world, clone, history) < 50


def test_every_matching_ref_is_searched_before_a_commit_is_rejected(world: World, server: HttpGit) -> None:
    history = start(world, protectedRefs=PULLS)
    proposed, _ = add_branches(world.origin, world.environ, "refs/heads/topic{}", history[-2:])
    add_branches(world.origin, world.environ, "refs/pull/{}/head", [proposed, *history])
    world.plan(cwd=actions_checkout(world, server, "topic0"))
    assert world.plan(cwd=actions_checkout(world, server, "topic1"), exits=1).codes == {"NYL-SOURCE-UNREACHABLE"}
    assert server.round_trips() <= 7


def test_an_unprotected_commit_is_rejected_at_its_fork_point(world: World, server: HttpGit) -> None:
    history = start(world)
    add_branches(world.origin, world.environ, "refs/heads/topic{}", [history[-10]])
    clone = actions_checkout(world, server, "topic0")
    assert world.plan(cwd=clone, exits=1).codes == {"NYL-SOURCE-UNREACHABLE"}
    assert fetched(world, clone, history) < 50


def test_an_outdated_clone_is_rejected_and_can_still_pull(world: World, server: HttpGit) -> None:
    history = start(world)
    clone = shallow_clone(world, server)
    grow(world, 50)
    world.reconcile()
    grow(world, 5)
    assert world.plan(cwd=clone, exits=1).codes == {"NYL-SOURCE-SUPERSEDED"}
    assert fetched(world, clone, history) < 150
    world.git("pull", "-q", "--ff-only", cwd=clone)
