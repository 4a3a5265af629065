"""The recipes whose tools are cheap enough for CI."""

import pytest

from tests.scenarios.drivers.recipes.databases import Django
from tests.scenarios.drivers.recipes.journey import check_recipe
from tests.scenarios.drivers.recipes.sites import Rsync


@pytest.mark.long
@pytest.mark.linux
@pytest.mark.parametrize("kind", [Django, Rsync])
def test_a_recipe_deploys_like_its_tool_and_distinguishes_drift_from_errors(kind, tmp_path):
    check_recipe(kind, tmp_path)
