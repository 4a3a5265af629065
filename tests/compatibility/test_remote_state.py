"""Current code follows the derived dependency that record_remote_state.py left."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.proxied_states import SERVER, backend, proxied_states, restore_states
from tests.compatibility.record_remote_state import NETWORK
from tests.compatibility.snapshot import FIXTURE, restore, since
from tests.support.servers.state_server import StateServer
from tests.support.tools import tofu
from tests.support.worlds.world import World

pytestmark = pytest.mark.tools


@pytest.fixture(params=since("0.5.0"))
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/remote-state")


@pytest.fixture
def states(world: World, release: str) -> Iterator[StateServer]:
    tofu()
    with proxied_states(world) as server:
        restore_states(server, FIXTURE / release / "remote-state")
        yield server


@pytest.mark.every_release
def test_a_reader_stays_current_because_its_receipt_names_the_producers_run(world: World, states: StateServer) -> None:
    # For a receipt that names no run, nyl compares times. After this edit, they suggest that `app` missed a run.
    world.edit_state("observed/units/app.yaml", r"(startedAt: '?)\d{4}", r"\g<1>2001")
    world.commit("Upgrade nyl")

    assert world.reconcile().verdicts() == {"network": "current", "app": "current"}
    assert states.requests == []


def test_a_reader_stays_current_if_no_output_changes(world: World, states: StateServer) -> None:
    world.write("network/main.tf", f"{NETWORK}# a comment\n").commit()

    assert world.reconcile().verdicts() == {"network": "executed", "app": "current"}


def test_a_reader_runs_after_an_output_changes(world: World, states: StateServer) -> None:
    world.write("network/main.tf", NETWORK.replace("subnet-1", "subnet-2")).commit()

    assert world.reconcile().verdicts() == {"network": "executed", "app": "executed"}
    assert json.loads(states.states[f"{SERVER}/app"])["outputs"]["subnet"]["value"] == "subnet-2"


@pytest.mark.parametrize("release", since("0.14.0"))
def test_the_change_that_stops_reading_a_managed_state_shows_its_output(world: World, states: StateServer) -> None:
    # Without the `terraform_remote_state` block, only the receipt shows that the state is not another team's.
    world.write("app/main.tf", backend("app")).commit()

    assert '"subnet-1" -> null' in world.nyl("plan", "-e", "dev").stdout
