"""The recipes whose tools are cheap enough for CI."""

import sys
from pathlib import Path

import pytest

from tests.scenarios.drivers.recipes.databases import Django
from tests.scenarios.drivers.recipes.journey import check_recipe
from tests.scenarios.drivers.recipes.recipe import declare
from tests.scenarios.drivers.recipes.sites import Rsync
from tests.support.worlds.world import World


@pytest.mark.long
@pytest.mark.linux
@pytest.mark.parametrize("kind", [Django, Rsync])
def test_a_recipe_deploys_like_its_tool_and_distinguishes_drift_from_errors(kind, tmp_path):
    check_recipe(kind, tmp_path)


@pytest.mark.linux
def test_the_settings_that_pytest_reads_are_inputs(tmp_path):
    world = World(tmp_path).environment(values={"url": "unused"})
    world.environ["PATH"] = f"{Path(sys.executable).parent}:{world.environ['PATH']}"
    world.write("pyproject.toml", "").write("smoke/test_site.py", "def test_site(): pass")
    assert declare(world, "smoke", dependsOn=[]).initialise().reconcile().diagnostics == []

    world.write("pyproject.toml", "# Edited\n").commit()

    assert world.reconcile().verdicts() == {"smoke": "executed"}
