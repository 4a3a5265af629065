"""A release's outline still approves a plan whose values vary, and its digest of an empty plan still matches."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.proxied_states import SERVER, proxied_states, restore_states
from tests.compatibility.record_outlines import declare_release
from tests.compatibility.snapshot import FIXTURE, approval, restore, since, use_fixed_url
from tests.support.servers.state_server import StateServer
from tests.support.tools import tool
from tests.support.worlds.world import World

pytestmark = [
    pytest.mark.tools,
    pytest.mark.parametrize("program", ["tofu", pytest.param("terraform", marks=pytest.mark.long)]),
    pytest.mark.parametrize("release", since("0.13.0")),
]


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    world = restore(tmp_path, f"{release}/outlines")
    use_fixed_url(world)
    world.environ["TF_VAR_session"] = "upgraded"
    return world


@pytest.fixture(autouse=True)
def states(world: World, release: str, program: str) -> Iterator[StateServer]:
    tool(program)
    with proxied_states(world) as server:
        restore_states(server, FIXTURE / release / "outlines")
        yield server


@pytest.fixture
def outline(release: str, program: str) -> str:
    digest = (FIXTURE / release / f"outlines/{program}-outline.txt").read_text().strip()
    return f"--approve={program}={digest}"


def test_a_plan_file_applies_with_its_approvals(
    world: World, states: StateServer, release: str, program: str, outline: str
) -> None:
    plan = FIXTURE / release / f"outlines/{program}-plan.json"
    empty = approval(plan, program, f"{program}-empty")

    ended = world.reconcile("-e", program, "--plan", plan, outline, "--approve", empty)

    assert set(ended.verdicts(program).values()) == {"executed"}
    assert b'"v2"' in states.states[f"{SERVER}/{program}"]


@pytest.mark.long
def test_an_outline_does_not_approve_a_later_release(world: World, program: str, outline: str) -> None:
    declare_release(world, "v3").commit()

    ended = world.reconcile("-e", program, "--unit", program, outline, exits=2)

    assert ended.verdicts(program)[program] == "awaiting-approval"
