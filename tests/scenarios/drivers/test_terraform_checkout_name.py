"""nyl 0.13.0 deployed resources that are named after its checkout, `tree`."""

import json

import pytest

from tests.compatibility.snapshot import released_code
from tests.support import tools
from tests.support.worlds.declarations import resource

pytestmark = [pytest.mark.tools, pytest.mark.long]

COMPUTED = "${basename(dirname(path.cwd))}"


def test_a_deployed_name_is_kept_and_a_rollback_restores_it(world):
    tools.tofu()
    state = world.tmp / "db.tfstate"

    def commit(name):
        backend = f'terraform {{\n backend "local" {{ path = "{state}" }}\n}}\n'
        world.write("db/main.tf", f'{backend}resource "terraform_data" "bucket" {{ input = "{name}" }}\n')
        return world.commit(name)

    def deployed():
        return json.loads(state.read_text())["resources"][0]["instances"][0]["attributes"]["input"]["value"]

    world.environment().write(
        "units/db.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "db", {"source": {"path": "db"}})
    )
    world.initialise()
    first = commit(f"{COMPUTED}-backups")
    (released := world.tmp / "released").mkdir()
    world.reconcile(environ=released_code("0.13.0", released))
    assert deployed() == "tree-backups"
    world.plan(exits=0)

    commit("shop-backups")
    world.reconcile()
    commit(f"{COMPUTED}-logs")
    for _ in range(2):  # A failed attempt is no deployment.
        run = world.nyl("reconcile", "-e", "dev", exits=None)
        assert "(db/main.tf:4)" in run.stdout + run.stderr
        assert deployed() == "shop-backups"

    world.nyl("rollback", "-e", "dev", "--revision", first, "--yes")
    assert deployed() == "tree-backups"
