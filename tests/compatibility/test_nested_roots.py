"""0.12.0 hashed a nested root's files into the outer root's execution key. Its results stay valid."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.proxied_states import SERVER, proxied_states, restore_states
from tests.compatibility.record_nested_roots import deploy_to_staging, write_cluster
from tests.compatibility.snapshot import FIXTURE, restore, since, use_fixed_url
from tests.support.servers.state_server import StateServer
from tests.support.tools import tofu
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.parametrize("release", since("0.12.0"))]

UNCHANGED = {"vpc": "current", "eks": "current", "routes": "current"}
ONLY_CLUSTER = UNCHANGED | {"eks": "executed"}


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    world = restore(tmp_path, f"{release}/nested-roots")
    use_fixed_url(world)
    return world


@pytest.fixture(autouse=True)
def states(world: World, release: str) -> Iterator[StateServer]:
    tofu()
    with proxied_states(world) as server:
        restore_states(server, FIXTURE / release / "nested-roots")
        yield server


def test_a_nested_root_is_promoted_with_an_earlier_attestation_and_runs_alone(world: World) -> None:
    assert world.reconcile("-e", "production").verdicts("production") == UNCHANGED

    world.nyl("promote", "release")

    assert world.reconcile("-e", "production").verdicts("production") == ONLY_CLUSTER


@pytest.mark.long
def test_a_hold_and_an_attestation_remain_and_the_next_version_runs_alone(world: World, states: StateServer) -> None:
    held = world.reconcile("-e", "staging", exits=2)
    assert held.verdicts("staging") == UNCHANGED | {"vpc": "held"}
    assert "no changes are pending" in str(held.diagnostics)
    assert "qa: pass" in world.nyl("status", "-e", "staging", exits=None).stdout
    world.nyl("resume", "-e", "staging", "--unit", "vpc")

    write_cluster(write_cluster(world, "v3"), "v1", "vpc/added").commit()
    assert deploy_to_staging(world) == ONLY_CLUSTER
    world.nyl("promote", "release")

    assert world.reconcile("-e", "production").verdicts("production") == ONLY_CLUSTER
    assert b'"v3"' in states.states[f"{SERVER}/production-eks"]
