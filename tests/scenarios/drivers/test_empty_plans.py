"""An empty plan is not read with `show`, but still forecasts its consumers and checks its state."""

import pytest

from tests.support import tools
from tests.support.servers.state_server import state_server
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.policies import policy

pytestmark = [pytest.mark.tools, pytest.mark.long]

BACKEND = 'terraform {\n  backend "http" {}\n}\n'
MODULE = BACKEND + 'resource "terraform_data" "db" {}\noutput "id" { value = terraform_data.db.id }\n'


@pytest.fixture
def server():
    tools.tofu()
    with state_server() as server:
        yield server


def declare(world, server, **fields):
    spec = {"source": {"path": "db"}, "backend": server.backend("db"), **fields}
    world.write("units/db.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "db", spec))
    return world.environment().write("db/main.tf", MODULE)


def test_a_refactoring_runs_no_consumer_and_no_policy(world, server):
    declare(world, server, outputs={"id": {"type": "string"}}).unit("app", values={"db": from_unit("db", "id")})
    world.initialise().reconcile()
    policy(world, command=["false"])
    world.write("db/locals.tf", "locals { unused = 1 }\n").commit()

    plan = world.plan("--preview")
    assert plan.unit("app")["preview"]["unchanged"]

    file = world.tmp / "plan.json"
    file.write_text(plan.stdout)
    assert world.reconcile("--plan", file).verdicts() == {"db": "executed", "app": "current"}


def test_a_lost_state_fails_although_the_plan_is_empty(world, server):
    declare(world, server).initialise().reconcile()
    server.states.clear()
    world.write("db/main.tf", BACKEND).commit()

    assert "state" in world.plan(exits=None).unit("db")["planError"]
