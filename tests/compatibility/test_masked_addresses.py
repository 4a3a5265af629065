"""A release's review of a masked address approves the deletion that it showed, and no other."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.proxied_states import SERVER, proxied_states, restore_states
from tests.compatibility.recording import deploy_merge
from tests.compatibility.snapshot import FIXTURE, restore, since, use_fixed_url
from tests.support.servers.state_server import StateServer
from tests.support.tools import tofu
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.parametrize("release", since("0.13.0"))]

STATE = f"{SERVER}/data"


@pytest.fixture
def recorded(release: str) -> Path:
    return FIXTURE / release / "masked-addresses"


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    world = restore(tmp_path, f"{release}/masked-addresses")
    use_fixed_url(world)
    return world


@pytest.fixture
def states(world: World, recorded: Path) -> Iterator[StateServer]:
    tofu()
    with proxied_states(world) as server:
        restore_states(server, recorded)
        yield server


def disks(states: StateServer) -> set[str]:
    (disk,) = json.loads(states.states[STATE])["resources"]
    return {each["index_key"] for each in disk["instances"]}


@pytest.mark.every_release
def test_a_plan_file_allows_its_deletion(world: World, states: StateServer, recorded: Path) -> None:
    plan = recorded / "plan.json"

    world.reconcile("--plan", plan, "--shown", plan)

    assert disks(states) == {"payments"}


def test_a_comment_allows_its_deletion(world: World, states: StateServer, recorded: Path) -> None:
    deploy_merge(world, "dev", recorded / "comment.md", recorded / "plan.json")

    assert disks(states) == {"payments"}


def test_a_plan_file_allows_no_other_deletion_with_the_same_masked_address(
    world: World, states: StateServer, recorded: Path
) -> None:
    states.states[STATE] = states.states[STATE].replace(b"invoices", b"shipping")
    plan = recorded / "plan.json"

    ended = world.reconcile("--plan", plan, "--shown", plan, exits=2)

    assert "it would also delete" in ended.stdout
    assert disks(states) == {"payments", "shipping"}
