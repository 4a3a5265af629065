"""A recorded commit is listed only if a file of `verify` or `teardown` may have changed."""

from pathlib import Path
from unittest.mock import patch

import pytest

from nyl.units.commands.named_files import NamedFiles, StepChanges
from tests.engine.projects import initialised, planned, reconciled
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import command
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow


@pytest.fixture
def deployed(tmp_path: Path) -> World:
    return copied(tmp_path, _deployed)


def _deployed(world: World) -> World:
    world.environment().write("down.sh", "cat conf/ids.txt").write("v1/ids.txt", "1")
    (world.root / "conf").symlink_to("v1")
    world.write("units/site.yaml", command("site", ["true"], files=[], teardown=["sh", "down.sh"]))
    reconciled(initialised(world))
    return world


def test_an_unrelated_edit_compares_no_listings(deployed: World) -> None:
    deployed.write("README.md", "new").commit()
    with patch.object(NamedFiles, "changes_since") as compare:
        assert not planned(deployed).all_diagnostics
    compare.assert_not_called()


def test_a_step_notices_a_deleted_file(deployed: World) -> None:
    deployed.remove("v1/ids.txt").commit()
    [warning] = planned(deployed).all_diagnostics
    assert "uses v1/ids.txt, which was deleted" in warning.message


def test_a_step_notices_a_symlink_that_points_elsewhere(deployed: World) -> None:
    (deployed.root / "conf").unlink()
    (deployed.root / "conf").symlink_to("v2")
    deployed.commit()
    with patch.object(NamedFiles, "changes_since", return_value=StepChanges()) as compare:
        planned(deployed)
    compare.assert_called()
