"""`nyl history` identifies the runs that a release marked as rollbacks, also after a run of the current code."""

from pathlib import Path

import pytest

from tests.compatibility.record_paused import declare_app
from tests.compatibility.snapshot import restore, since
from tests.support.worlds.world import World

pytestmark = [pytest.mark.slow, pytest.mark.every_release, pytest.mark.parametrize("release", since("0.11.0"))]


def marks(world: World, environment: str) -> list[bool]:
    """Return whether each reconcile was a rollback, oldest first."""
    transitions = world.report("history", "-e", environment).json["details"]["transitions"]
    return [bool(each["rollback"]) for each in reversed(transitions) if each["operation"] == "reconcile"]


def test_a_rollback_with_source_stays_marked_after_the_fix(tmp_path: Path, release: str) -> None:
    world = restore(tmp_path, f"{release}/paused")
    assert marks(world, "dev") == [False, False, True]

    declare_app(world, "v3").commit()
    world.reconcile("--end-rollback")

    assert marks(world, "dev") == [False, False, True, False]


def test_a_promoted_rollback_is_marked_and_does_not_run_again(tmp_path: Path, release: str) -> None:
    world = restore(tmp_path, f"{release}/summaries")

    assert world.reconcile("-e", "live").verdicts("live") == {"site": "current"}

    assert world.ran() == []
    assert marks(world, "live") == [False, False, True]
