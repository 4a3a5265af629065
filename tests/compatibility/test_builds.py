"""Current code continues from the units with `prepare` and `routineReplacements` that record_builds.py left."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.proxied_states import proxied_states, restore_states
from tests.compatibility.record_builds import commit_version
from tests.compatibility.snapshot import FIXTURE, restore, since, use_fixed_url
from tests.support.servers.state_server import StateServer
from tests.support.tools import tofu
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.parametrize("release", since("0.6.0"))]


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/builds")


@pytest.fixture
def states(world: World, release: str) -> Iterator[StateServer]:
    tofu()
    with proxied_states(world) as server:
        restore_states(server, FIXTURE / release / "builds")
        yield server


@pytest.mark.every_release
def test_an_upgrade_runs_no_unit(world: World, states: StateServer) -> None:
    commit_version(world, "v2")

    assert world.reconcile().verdicts() == {"function": "current", "service": "current"}
    assert states.requests == []


def test_a_plan_file_covers_a_build_and_a_routine_replacement(world: World, states: StateServer, release: str) -> None:
    use_fixed_url(world)

    ended = world.reconcile("--plan", FIXTURE / release / "builds/plan.json")

    assert ended.verdicts() == {"function": "executed", "service": "executed"}
    assert [b'"v3' in state for state in states.states.values()] == [True, True]
