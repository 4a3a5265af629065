"""A release's digests and plan files still apply an in-place update, with sensitive values and `plantimestamp()`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.proxied_states import SERVER, proxied_states, restore_states
from tests.compatibility.record_updates import KINDS, declare_size
from tests.compatibility.recording import dispatched_step
from tests.compatibility.snapshot import FIXTURE, approval, restore, since, use_fixed_url
from tests.support.servers.state_server import StateServer
from tests.support.tools import tool
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.parametrize("program", KINDS)]
since_0_13 = pytest.mark.parametrize("release", since("0.13.0"))


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    world = restore(tmp_path, f"{release}/updates")
    use_fixed_url(world)
    return world


@pytest.fixture(autouse=True)
def states(world: World, release: str, program: str) -> Iterator[StateServer]:
    tool(program)
    with proxied_states(world) as server:
        restore_states(server, FIXTURE / release / "updates")
        yield server


@pytest.fixture
def plan(release: str, program: str) -> Path:
    return FIXTURE / release / f"updates/{program}-plan.json"


@pytest.mark.every_release
@pytest.mark.parametrize("release", since("0.9.0"))
def test_an_upgrade_runs_no_unit(world: World, states: StateServer, program: str) -> None:
    declare_size(world, "small").commit()

    assert set(world.reconcile("-e", program).verdicts(program).values()) == {"current"}
    assert states.requests == []


@pytest.mark.parametrize("release", ["0.9.0"])
def test_a_unit_with_a_digest_from_before_0_13_waits_with_its_new_one(world: World, program: str, plan: Path) -> None:
    unit = f"{program}-manual"
    options = ("-e", program, "--unit", unit)

    waiting = world.reconcile(*options, "--approve", approval(plan, program, unit), exits=2)
    assert waiting.verdicts(program)[unit] == "awaiting-approval"

    digest = waiting.unit(unit, program)["changeDigest"]
    assert world.reconcile(*options, "--approve", f"{unit}={digest}").verdicts(program)[unit] == "executed"


@since_0_13
def test_a_digest_applies_its_update(world: World, states: StateServer, program: str, plan: Path) -> None:
    unit = f"{program}-manual"

    world.reconcile("-e", program, "--unit", unit, "--approve", approval(plan, program, unit))

    assert b"password-large" in states.states[f"{SERVER}/{unit}"]


@pytest.mark.long
@since_0_13
def test_the_form_accepts_a_digest_without_its_unit(
    world: World, states: StateServer, program: str, plan: Path
) -> None:
    unit, digest = approval(plan, program, f"{program}-manual").split("=")
    new_plan = world.tmp / "plan.json"
    new_plan.write_text(world.plan("-e", program).stdout)
    inputs = {"command": "reconcile", "environment": program, "plan_file": str(new_plan), "require_review": "true"}

    dispatched_step(world, approve="sha256:" + "0" * 64, **inputs)
    assert b"password-large" not in states.states[f"{SERVER}/{unit}"]

    step = dispatched_step(world, approve=digest, **inputs)
    assert b"password-large" in states.states[f"{SERVER}/{unit}"], step.text


@since_0_13
def test_a_digest_does_not_undo_a_later_resize(world: World, states: StateServer, program: str, plan: Path) -> None:
    unit = f"{program}-manual"
    address = f"{SERVER}/{unit}"
    states.states[address] = states.states[address].replace(b'"small"', b'"huge"')

    ended = world.reconcile("-e", program, "--unit", unit, "--approve", approval(plan, program, unit), exits=2)

    assert ended.verdicts(program)[unit] == "awaiting-approval"


@since_0_13
def test_a_plan_file_applies_a_manual_unit_once_it_is_approved(world: World, program: str, plan: Path) -> None:
    unit = f"{program}-manual"
    unapproved = world.reconcile("-e", program, "--plan", plan, exits=2)
    assert unapproved.verdicts(program) == {f"{program}-auto": "executed", unit: "awaiting-approval"}

    approved = world.reconcile("-e", program, "--plan", plan, "--approve", unit)
    assert approved.verdicts(program)[unit] == "executed"


@since_0_13
def test_a_plan_file_applies_with_the_digest_that_a_job_copied(world: World, program: str, plan: Path) -> None:
    unit = f"{program}-manual"
    world.environ["NYL_COPIED_DIGESTS"] = unit

    ended = world.reconcile("-e", program, "--unit", unit, "--plan", plan, "--approve", approval(plan, program, unit))

    assert ended.verdicts(program)[unit] == "executed"
