"""A root module masks the sensitive outputs that it reads with `terraform_remote_state`."""

import os

import pytest

from tests.support import tools
from tests.support.servers.state_server import state_server
from tests.support.worlds.declarations import resource
from tests.support.worlds.remote_states import remote_state, state_path

PRODUCER = """
terraform {
  backend "local" {}
}
output "host" { value = "db.internal" }
output "password" {
  value     = "%s"
  sensitive = true
}
"""
READER = """
terraform {
  backend "%s" {}
}
locals { db = data.terraform_remote_state.db.outputs }
resource "terraform_data" "first" {}
resource "terraform_data" "app" { input = "${local.db.host} ${local.db.password}" }
output "login" { value = terraform_data.app.output }
"""
FAILURE = "locals { text = file(local.db.password) }\n"


@pytest.fixture(params=[("OpenTofu", "local"), ("Terraform", "http")], ids="-".join)
def write_reader(request, world):
    """Declare `db` and its reader `app`, and return the function that writes the reader's module."""
    kind, backend = request.param
    world.environ["PATH"] = os.pathsep.join([str(tools.tofu().parent), world.environ["PATH"]])
    world.environment().write("db/main.tf", PRODUCER % "canary-one")

    def write(*settings, extra=""):
        read = remote_state("db", state_path(world, "db"), *settings)
        return world.write("app/main.tf", READER % backend + read + extra)

    with state_server() as server:
        backends = {name: {"path": str(state_path(world, name))} for name in ("db", "app")}
        if backend == "http":
            backends["app"] = server.backend("app")
        for name, settings in backends.items():
            spec = {"source": {"path": name}, "backend": settings}
            world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", kind, name, spec))
        yield write


def printed(world, command, *options, exits=0):
    """Run a command, and return its log and reports, which must not have a password."""
    markdown = world.tmp / "report.md"
    done = world.report(command, "-e", "dev", *options, f"--report=markdown:{markdown}", exits=exits)
    text = done.stdout + done.stderr + markdown.read_text()
    assert "canary" not in text
    return text


@pytest.mark.long
def test_a_password_is_masked_from_the_first_read_to_the_teardown(world, write_reader):
    write_reader().initialise()
    assert "db.internal ***" in printed(world, "reconcile")

    world.write("db/main.tf", PRODUCER % "canary-two").commit()
    printed(world, "reconcile", "--unit", "db")
    assert '"db.internal ***" -> "db.internal ***"' in printed(world, "plan", "--unit", "app")
    write_reader(extra=FAILURE).commit()
    assert "no file exists" in printed(world, "plan", "--unit", "app", exits=1)
    write_reader().commit()
    printed(world, "reconcile")

    state = state_path(world, "db")
    state.write_text(state.read_text().replace("canary-two", "canary-manual"))
    assert "db.internal ***" in printed(world, "verify", "--unit", "app", exits=None)
    world.remove("units/app.yaml").commit()
    assert "db.internal ***" in printed(world, "reconcile", "--allow-teardown")


@pytest.mark.long
def test_a_password_that_is_first_read_by_the_apply_is_masked(world, write_reader):
    write_reader("depends_on = [terraform_data.first]").initialise()
    log = printed(world, "reconcile")
    assert "will be read during apply" in log
    assert 'login = "db.internal ***"' in log


@pytest.mark.long
def test_a_password_is_masked_in_the_change_that_stops_reading_it(world, write_reader):
    write_reader().initialise().reconcile()
    backend = (world.root / "app/main.tf").read_text().partition("locals")[0]
    world.write("app/main.tf", backend).commit()
    for command in ("plan", "reconcile"):
        assert "db.internal ***" in printed(world, command)
