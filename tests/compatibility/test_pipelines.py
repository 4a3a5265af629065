"""The workflows and the state of record_pipelines.py still keep a stalled team out of another team's runs."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.snapshot import restore, since
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import teams
from tests.support.worlds.world import World

pytestmark = pytest.mark.parametrize("release", since("0.13.0"))


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/pipelines")


@pytest.fixture
def github(world: World) -> Iterator[Hosting]:
    with serve_git_host(world) as host:
        yield Hosting(host, reviewed=("b-prod",))


@pytest.mark.long
def test_a_merge_reaches_production_without_the_stalled_team(world: World, github: Hosting) -> None:
    teams.release(world, "b", "v2")

    assert github.propose(), github.log
    assert github.merge(), github.log

    assert github.gates == ["b-staging", "b-prod"]
    assert world.ran() == ["b", "b"]
    assert "`a-staging` had a failed unit" in github.api.comments[-1].body


def test_an_update_needs_no_force_and_keeps_the_pipelines(world: World) -> None:
    world.nyl("update", "github")

    assert "select-pipelines" in (world.root / ".github/workflows/nyl-reconcile.yml").read_text()
