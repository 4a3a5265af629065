"""Users' `workflow_run` triggers select the generated workflows by name, and silently stop after a rename."""

from pathlib import Path

import pytest
import yaml

from tests.compatibility.snapshot import FIXTURE, since
from tests.support.actions.notifications import recipe
from tests.support.actions.runner import ACTION, load


def unmatched_names(directory: Path) -> set[str]:
    """Return the names in the notification recipe that no workflow in the directory has."""
    listed = yaml.load(recipe(), yaml.CBaseLoader)["on"]["workflow_run"]["workflows"]
    return set(listed) - {load(file)["name"] for file in directory.iterdir()}


def test_the_notification_recipe_matches_the_current_workflows() -> None:
    assert unmatched_names(ACTION / "workflows") == set()


@pytest.mark.parametrize("release", since("0.13.0"))
def test_the_notification_recipe_matches_the_releases_workflows(release: str) -> None:
    assert unmatched_names(FIXTURE / release / "workflows") == set()
