"""Current code reads the approver, the causes and the plan that record_held_change.py left."""

from pathlib import Path

import pytest

from tests.compatibility.record_held_change import GATE
from tests.compatibility.snapshot import FIXTURE, restore, since, use_fixed_url
from tests.support.worlds.world import World

pytestmark = pytest.mark.every_release


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    world = restore(tmp_path, f"{release}/held-change")
    use_fixed_url(world)
    return world


def deployments(world: World) -> list[dict]:
    """Return the runs of `portal`, newest first."""
    return world.report("history", "-e", "dev", "--unit", "portal").json["details"]["transitions"]


@pytest.mark.parametrize("release", since("0.14.0"))
def test_the_plan_deploys_only_the_unit_that_is_not_held(world: World, release: str) -> None:
    run = world.reconcile("--plan", FIXTURE / release / "held-change/plan.json", exits=2)

    assert (world.ran(), run.environment()["heldChanges"]) == (["portal"], ["mailer"])


@pytest.mark.parametrize("release", since("0.14.0"))
def test_the_plan_does_not_cover_the_held_change_after_a_resume(world: World, release: str) -> None:
    world.nyl("resume", "-e", "dev", "--unit", "mailer")

    run = world.reconcile("--plan", FIXTURE / release / "held-change/plan.json", exits=2)

    assert run.verdicts() == {"mailer": "awaiting-approval", "portal": "executed"}


@pytest.mark.parametrize("release", since("0.14.0"))
def test_a_verified_approver_stays_in_the_history(world: World) -> None:
    [approver] = deployments(world)[0]["approvers"]

    assert (approver["by"], approver["identity"]) == (GATE["by"], "verified")


@pytest.mark.parametrize("release", since("0.15.0"))
def test_the_history_has_the_cause_of_each_run(world: World) -> None:
    second, first = (each["unit"] for each in deployments(world))

    assert (first["cause"], second["cause"]) == ("first-deployment", "inputs")
    assert "~spec.env.values.VERSION" in second["changed"]
