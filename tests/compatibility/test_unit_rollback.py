"""Current code keeps and ends the hold that record_unit_rollback.py left."""

from pathlib import Path

import pytest

from tests.compatibility.record_paused import declare_app
from tests.compatibility.snapshot import restore, since
from tests.support.worlds.world import World

pytestmark = pytest.mark.parametrize("release", since("0.14.0"))


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/unit-rollback")


@pytest.mark.every_release
def test_an_upgrade_runs_no_unit_and_a_fix_waits_for_a_resume(world: World) -> None:
    declare_app(world, "v3").commit()

    # With a hold from `nyl hold`, the exit code would be 2.
    assert world.reconcile(exits=0).verdicts() == {"app": "held", "db": "current"}
    assert world.ran() == []

    world.nyl("resume", "-e", "dev", "--unit", "app")
    world.reconcile()
    assert world.ran() == ["app", "v3"]


def test_a_resume_waits_for_the_fix(world: World) -> None:
    refused = world.report("resume", "-e", "dev", "--unit", "app", exits=2)

    assert "still has the version that was rolled back" in refused.diagnostics[-1]["message"]


def test_a_reapply_runs_the_restored_version(world: World) -> None:
    world.reconcile("--unit", "app", "--reapply", "--reason", "Restart")

    assert world.ran() == ["app", "v1"]
