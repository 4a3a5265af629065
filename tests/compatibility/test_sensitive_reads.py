"""Current code keeps and masks the sensitive outputs that a release's receipt names."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.proxied_states import backend, proxied_states, restore_states
from tests.compatibility.record_sensitive_reads import PASSWORD
from tests.compatibility.snapshot import FIXTURE, restore, since
from tests.support.servers.state_server import StateServer
from tests.support.tools import tofu
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.parametrize("release", since("0.11.0"))]


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/sensitive-reads")


@pytest.fixture(autouse=True)
def states(world: World, release: str) -> Iterator[StateServer]:
    tofu()
    with proxied_states(world) as server:
        restore_states(server, FIXTURE / release / "sensitive-reads")
        yield server


@pytest.mark.every_release
def test_an_upgrade_runs_no_unit_and_keeps_the_names(world: World, states: StateServer) -> None:
    world.commit("Upgrade nyl")
    world.nyl("state", "check", "-e", "dev")

    assert world.reconcile().verdicts() == {"db": "current", "app": "current"}

    assert states.requests == []
    assert world.stored("observed/units/app.yaml")["receipt"]["sensitiveReads"] == ["password"]


def test_the_change_that_stops_reading_a_password_masks_it(world: World) -> None:
    # Without the `terraform_remote_state` block, only the receipt identifies the password.
    world.write("app/main.tf", backend("app")).commit()

    for command in (["plan"], ["reconcile", "--yes"]):
        done = world.report(*command, "-e", "dev")
        printed = done.stdout + done.stderr
        assert "db.internal ***" in printed
        assert PASSWORD not in printed
