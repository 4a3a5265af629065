"""Current code protects the unmerged hotfix that record_hotfix_units.py left."""

import json
from pathlib import Path

import pytest

from tests.compatibility.recording import dispatched_step
from tests.compatibility.snapshot import FIXTURE, restore, since, use_fixed_url
from tests.support.worlds.world import World

pytestmark = pytest.mark.parametrize("release", since("0.14.0"))


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/hotfix-units")


@pytest.mark.every_release
def test_a_reconcile_stops_until_the_hotfix_is_merged(world: World) -> None:
    assert world.reconcile(exits=2).codes == {"NYL-HOTFIX-UNMERGED"}

    world.git("pull", "-q", "--no-rebase", "--no-edit", "origin", "hotfix")
    world.commit()

    assert world.reconcile().verdicts() == {"app": "current", "db": "current"}
    assert world.ran() == []


def test_a_plan_file_removes_the_hotfix_that_the_approval_names(world: World, release: str) -> None:
    plan = FIXTURE / release / "hotfix-units/plan.json"
    use_fixed_url(world)

    [hotfix] = json.loads(plan.read_bytes())["environments"]["dev"]["unmergedHotfixes"]
    inputs = {"plan_file": str(plan), "on_pause": "resume", "approve": f"hotfix:{hotfix}"}

    step = dispatched_step(world, command="reconcile", environment="dev", **inputs)

    assert (step.failed, world.ran()) == (False, ["app", "v1"]), step.text
