"""The recipes that CI omits. pytest collects this file only for `scripts/soak recipes`."""

import pytest

from tests.scenarios.drivers.recipes.aws import S3, Cdk
from tests.scenarios.drivers.recipes.charts import Helm
from tests.scenarios.drivers.recipes.databases import Alembic
from tests.scenarios.drivers.recipes.journey import check_recipe, finding
from tests.scenarios.drivers.recipes.recipe import declare
from tests.scenarios.drivers.recipes.servers import web_server
from tests.scenarios.drivers.recipes.sites import SMOKE_TEST, Ansible


@pytest.mark.parametrize("kind", [Cdk, Alembic, Ansible, Helm, S3])
def test_a_recipe_deploys_like_its_tool_and_distinguishes_drift_from_errors(kind, tmp_path):
    check_recipe(kind, tmp_path)


def test_a_failed_smoke_test_is_drift_unless_the_server_is_unreachable(world):
    with Ansible(world) as site:
        site.start()
        site.write(1)
        world.environment(values={"url": site.enter_context(web_server(site.root))})
        declare(world, "ansible")
        declare(world, "smoke").write("smoke/test_site.py", SMOKE_TEST)
        world.initialise().reconcile()

        assert finding(world, "smoke") == "clean"
        site.drift()
        assert finding(world, "smoke") == "drifted"
    assert finding(world, "smoke") == "error"
