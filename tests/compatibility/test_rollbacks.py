"""The second job of the operation `rollback` applies the choice in a release's plan file."""

import json
from pathlib import Path

import pytest

from tests.compatibility.recording import dispatched_step
from tests.compatibility.snapshot import FIXTURE, restore, since, use_fixed_url
from tests.support.actions.steps import StepsRun
from tests.support.worlds import pipeline
from tests.support.worlds.world import World

pytestmark = pytest.mark.parametrize("release", since("0.13.0"))


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    world = restore(tmp_path, f"{release}/rollbacks")
    use_fixed_url(world)
    return world


def plan_file(release: str, environment: str) -> Path:
    return FIXTURE / release / f"rollbacks/{environment}-plan.json"


def roll_back(world: World, release: str, environment: str, **approval: str) -> StepsRun:
    plan = plan_file(release, environment)
    form = {"operation": "rollback", "environment": environment, "reason": "Outage"} | approval
    return dispatched_step(world, command="operate", plan_file=str(plan), on_pause="stop", **form)


@pytest.mark.parametrize(
    ("environment", "unit"), [pytest.param("dev", "build", marks=pytest.mark.long), ("staging", "deploy")]
)
def test_a_plan_file_restores_the_previous_release(world: World, release: str, environment: str, unit: str) -> None:
    # The recorded scripts set neither `idempotent` nor `forwardOnly`, so the rollback needs their digests.
    waiting = roll_back(world, release, environment)
    assert (waiting.failed, world.ran()) == (True, []), waiting.text
    planned = json.loads(plan_file(release, environment).read_text())["environments"][environment]["units"][unit]

    step = roll_back(world, release, environment, id=f"{unit}={planned['executionKey']}")

    assert (step.failed, world.ran()) == (False, [unit]), step.text
    recorded = world.stored("desired/environment.yaml", "desired", environment)
    assert recorded["sourceCommit"] == world.git("rev-parse", "HEAD~")


@pytest.mark.long
def test_a_plan_file_does_not_undo_a_later_release(world: World, release: str) -> None:
    pipeline.release(world, "v3")

    step = roll_back(world.forget(), release, "dev")

    assert (step.failed, world.ran()) == (True, [])
    assert "NYL-SOURCE-SUPERSEDED" in step.text
