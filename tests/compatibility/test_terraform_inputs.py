"""Current code compares a `get_env` value and a provisioner's file with what record_terraform_inputs.py left."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.proxied_states import proxied_states, restore_states
from tests.compatibility.snapshot import FIXTURE, restore, since
from tests.support.servers.state_server import StateServer
from tests.support.tools import tofu, tool
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.every_release]


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    world = restore(tmp_path, f"{release}/terraform-inputs")
    world.environ["TIER"] = "small"
    return world


@pytest.fixture(autouse=True)
def states(world: World, release: str) -> Iterator[StateServer]:
    tofu()
    tool("terragrunt")
    with proxied_states(world) as server:
        restore_states(server, FIXTURE / release / "terraform-inputs")
        yield server


@pytest.mark.parametrize("release", since("0.14.0"))
def test_an_upgrade_runs_no_unit(world: World, states: StateServer) -> None:
    world.commit("Upgrade nyl")
    world.nyl("state", "check", "-e", "dev")

    assert world.reconcile().verdicts() == {"seeded": "current", "sized": "current"}
    assert states.requests == []


@pytest.mark.parametrize("release", since("0.14.0"))
def test_a_new_value_of_get_env_outdates_its_unit(world: World) -> None:
    status = world.nyl("status", "-e", "dev", environ={"TIER": "large"}, exits=2)

    assert "variable TIER changed" in status.stdout


@pytest.mark.parametrize("release", since("0.15.0"))
def test_an_edit_of_a_file_that_was_read_runs_its_unit(world: World) -> None:
    world.write("data/seed.sql", "2\n").commit()

    assert world.reconcile().verdicts() == {"seeded": "executed", "sized": "current"}
