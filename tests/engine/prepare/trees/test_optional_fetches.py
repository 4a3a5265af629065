"""A fetch that only saves work costs one attempt at most."""

import socket

from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.trees.publications import peek_publication
from nyl.git.remote.optional_fetches import OptionalFetches
from nyl.kubernetes.model.resources import Publication
from nyl.project.repositories import RepositoryLocation
from tests.engine.projects import workspace
from tests.git.building import PatientClock
from tests.support.servers.http_git import serve
from tests.support.worlds.world import World


def publication(url: str, branch: str = "main") -> Publication:
    return Publication(RepositoryLocation(url), branch, "")


def test_targets_on_one_branch_share_a_fetch(world: World) -> None:
    world.write("dev/file", "dev").write("prod/file", "prod").commit()
    with serve(world.tmp, world.environ) as server:
        world.git("remote", "set-url", "origin", server.url("origin.git"))
        opened = workspace(world)
        trees = [peek_publication(opened, Publication(None, "main", prefix)) for prefix in ("dev", "prod")]
    assert [tree and tree.read("file") for tree in trees] == [b"dev", b"prod"]
    assert server.round_trips() == 1


def test_a_local_command_reads_the_last_fetched_copy(world: World) -> None:
    world.write("dev/file", "dev").commit()
    with serve(world.tmp, world.environ) as server:
        wanted = publication(server.url("origin.git"))
        peek_publication(workspace(world), wanted)
        local = Workspace.open(world.project, world.environ, PatientClock(), lambda event: None, is_local=True)
        fetches = server.round_trips()
        tree = peek_publication(local, wanted)
    assert tree
    assert tree.read("dev/file") == b"dev"
    assert server.round_trips() == fetches


def test_a_repository_that_fails_is_contacted_once(world: World) -> None:
    world.commit()
    opened = workspace(world)
    with serve(world.tmp, world.environ) as server:
        for branch in ("dev", "prod"):
            assert peek_publication(opened, publication(server.url("missing.git"), branch)) is None
    assert server.round_trips() == 1
    assert peek_publication(opened, publication(str(world.origin))) is not None


def test_a_silent_host_uses_up_the_time_of_all_repositories(world: World) -> None:
    world.commit()
    opened = workspace(world)
    opened.optional_fetches = OptionalFetches(seconds=0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert peek_publication(opened, publication(f"http://127.0.0.1:{silent.getsockname()[1]}/deploy.git")) is None
    assert peek_publication(opened, publication(str(world.origin))) is None
