"""Partial clones do not fall back to Git's lazy fetches, which have neither a depth nor batches."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.servers.http_git import HttpGit
from tests.support.worlds.ci_clones import serve_origin
from tests.support.worlds.source_history import add_commits
from tests.support.worlds.world import World


@pytest.fixture
def server(world: World) -> Iterator[HttpGit]:
    world.environment().unit("web", teardown=["true"]).initialise()
    world.git("config", "uploadpack.allowFilter", "true", cwd=world.origin)
    with serve_origin(world) as running:
        yield running


def clone(world: World, server: HttpGit, *options: str) -> Path:
    world.git("clone", "-q", *options, server.url("origin.git"), world.tmp / "ci")
    server.reset()
    return world.tmp / "ci"


def deploy_after(world: World, commits: int) -> None:
    add_commits(world.origin, world.environ, commits)
    world.git("pull", "-q", "--ff-only", "origin", "main")
    world.reconcile()


@pytest.mark.parametrize(("omitted", "operations"), [("blob:none", 2), ("tree:0", 3)])
def test_state_files_are_fetched_together(world: World, server: HttpGit, omitted: str, operations: int) -> None:
    world.reconcile()
    world.plan(cwd=clone(world, server, f"--filter={omitted}"))
    assert server.round_trips() == operations


def test_a_teardown_fetches_no_source_history(world: World, server: HttpGit) -> None:
    deploy_after(world, 500)
    add_commits(world.origin, world.environ, 2)
    world.report("teardown", "-e", "dev", "--unit", "web", cwd=clone(world, server, "--depth=1", "--filter=blob:none"))
    assert server.bytes_sent() < 30_000


def test_an_outdated_clone_is_rejected_after_a_force_push(world: World, server: HttpGit) -> None:
    deploy_after(world, 3)
    world.git("update-ref", "refs/heads/main", "main~3", cwd=world.origin)
    outdated = clone(world, server, "--depth=1", "--filter=blob:none")
    assert world.reconcile(cwd=outdated, exits=1).codes == {"NYL-SOURCE-SUPERSEDED"}
