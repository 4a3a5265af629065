"""Current code continues from the partly deployed hotfix that record_partial_override.py left."""

from pathlib import Path
from typing import Any

import pytest

from tests.compatibility.snapshot import FIXTURE, approval, restore, since, use_fixed_url
from tests.support.worlds.world import World

pytestmark = pytest.mark.parametrize("release", since("0.8.0"))

HOTFIX = ("-e", "prod", "--source", "main")


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/partial-override")


def override(world: World) -> dict[str, Any]:
    return world.stored("desired/environment.yaml", "desired", "prod")["override"]


@pytest.mark.every_release
def test_an_upgrade_runs_no_unit_and_keeps_the_override(world: World) -> None:
    recorded = override(world)
    world.nyl("state", "check", "-e", "prod")

    world.reconcile(*HOTFIX, "--unit", "app")

    assert world.ran() == []
    assert override(world) == recorded
    assert recorded["partial"] is True


def test_the_advice_for_drift_warns_that_it_replaces_the_hotfix(world: World) -> None:
    report = world.report("verify", "-e", "prod", exits=3)

    assert f"a plain reconcile stops at or replaces commit {world.git('rev-parse', 'HEAD')[:12]}" in report.stdout


def test_a_plan_file_and_its_digest_complete_the_hotfix(world: World, release: str) -> None:
    plan = FIXTURE / release / "partial-override/plan.json"
    use_fixed_url(world)

    world.reconcile(*HOTFIX, "--plan", plan, "--approve", approval(plan, "prod", "db"))

    assert world.ran() == ["db"]
    assert override(world)["partial"] is False
