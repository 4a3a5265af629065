"""A root module masks the sensitive outputs that it reads with `terraform_remote_state`."""

import json
import os
import re

import pytest
import yaml

from tests.scenarios.drivers.leaks import printed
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
BACKEND = 'terraform {\n  backend "%s" {}\n}\n'
READER = """
locals { db = data.terraform_remote_state.db.outputs }
resource "terraform_data" "first" {}
resource "terraform_data" "app" { input = "${local.db.host} ${local.db.password}" }
output "login" { value = terraform_data.app.output }
"""
ONLY_OUTPUT = """
locals { db = data.terraform_remote_state.db.outputs }
resource "terraform_data" "first" {}
output "login" { value = "${local.db.host} ${local.db.password}" }
"""
FAILURE = "locals { text = file(local.db.password) }\n"
CLUSTER = """
output "eks" {
  value     = { token = "canary-token", egress = "0.0.0.0/0", office = "203.0.113.7/32" }
  sensitive = true
}
"""
RULES = """
resource "terraform_data" "%(name)s" { input = "0.0.0.0/0" }
resource "terraform_data" "%(name)s_office" { input = "203.0.113.7/32" }
"""


@pytest.fixture(
    params=[("OpenTofu", "local"), pytest.param(("Terraform", "http"), marks=pytest.mark.long)], ids="-".join
)
def write_reader(request, world):
    """Declare `db` and its reader `app`, and return the function that writes the reader's module."""
    kind, backend = request.param
    world.environ["PATH"] = os.pathsep.join([str(tools.tofu().parent), world.environ["PATH"]])
    world.environment().write("db/main.tf", PRODUCER % "canary-one")

    def write(*settings, body=READER):
        read = remote_state("db", state_path(world, "db"), *settings) if "terraform_remote_state" in body else ""
        return world.write("app/main.tf", BACKEND % backend + body + read)

    with state_server() as server:
        backends = {name: {"path": str(state_path(world, name))} for name in ("db", "app")}
        if backend == "http":
            backends["app"] = server.backend("app")
        for name, settings in backends.items():
            spec = {"source": {"path": name}, "backend": settings}
            world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", kind, name, spec))
        yield write


def test_a_password_is_masked_in_an_error_and_in_the_teardown_of_a_removed_reader(world, write_reader):
    write_reader().initialise().reconcile()
    write_reader(body=READER + FAILURE).commit()
    assert "no file exists" in printed(world, "plan", "--unit", "app", exits=1)
    world.remove("units/app.yaml").commit()
    assert "db.internal ***" in printed(world, "reconcile", "--allow-teardown")


def test_a_password_is_masked_in_the_error_of_a_reader_s_first_plan(world, write_reader):
    write_reader(body=READER + FAILURE).initialise()
    assert 'no file exists at "***"' in printed(world, "reconcile", exits=3)


def test_the_outputs_of_a_producer_without_secrets_stay_readable_when_the_block_is_removed(world, write_reader):
    world.write("db/main.tf", (PRODUCER % "public-word").replace("true", "false"))
    write_reader().initialise().reconcile()
    write_reader(body="").commit()
    assert "db.internal public-word" in printed(world, "plan")


def test_the_backend_of_a_unit_s_state_is_not_asked_about_its_outputs(world):
    world.environ["PATH"] = os.pathsep.join([str(tools.tofu().parent), world.environ["PATH"]])
    with state_server() as server:
        world.environment().write("db/main.tf", (PRODUCER % "canary-one").replace('"local"', '"http"'))
        config = json.dumps(server.backend("db"))
        read = f'data "terraform_remote_state" "db" {{\nbackend = "http"\nconfig = {config}\n}}\n'
        world.write("app/main.tf", BACKEND % "http" + READER + read)
        for name in ("db", "app"):
            spec = {"source": {"path": name}, "backend": server.backend(name)}
            world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec))
        world.initialise()
        for command in ("reconcile", "verify"):
            log = printed(world, command, "--verbose")
            assert len(re.findall(r"tofu init -input", log)) == 2, log


def test_a_password_that_is_first_read_by_the_apply_is_masked(world, write_reader):
    # A first apply, or one with an unknown `input`, masks the new state in any case.
    write_reader(body='resource "terraform_data" "old" {}\n').initialise().reconcile()
    write_reader("depends_on = [terraform_data.first]", body=ONLY_OUTPUT).commit()
    log = printed(world, "reconcile")
    assert "will be read during apply" in log
    assert 'login = "db.internal ***"' in log


def test_a_password_is_masked_in_the_change_that_stops_reading_it(world, write_reader):
    write_reader().initialise().reconcile()
    write_reader(body="").commit()
    for command in ("plan", "reconcile"):
        assert "db.internal ***" in printed(world, command)


def test_a_range_that_is_open_to_everyone_is_shown_but_an_office_s_address_is_not(world, write_reader):
    world.write("db/main.tf", PRODUCER % "canary-one" + CLUSTER)
    write_reader().initialise().reconcile()

    world.write("db/rules.tf", RULES % {"name": "producer"}).write("app/child/main.tf", RULES % {"name": "child"})
    write_reader(body=READER + RULES % {"name": "root"} + 'module "child" { source = "./child" }\n').commit()
    printed_plans = printed(world, "plan", "--preview", exits=2)
    for name in ("producer", "root", "child"):
        assert re.search(rf'"{name}" {{[^}}]*input += "0.0.0.0/0"', printed_plans), name
    assert "203.0.113.7" not in printed_plans


def test_a_password_that_prepare_writes_into_the_module_stays_masked(world, write_reader):
    write_reader(body=READER + 'variable "copy" {}\nresource "terraform_data" "copy" { input = var.copy }\n')
    # The quotes keep the password out of the spec.
    files = """printf 'copy = "%s"' can'ary-one' > app/copy.auto.tfvars
    printf 'locals { copy = "%s" }' can'ary-one' > app/copy.tf"""
    unit = yaml.safe_load((world.root / "units/app.yaml").read_text())
    unit["spec"] |= {"prepare": files, "files": ["app/**"]}
    world.write("units/app.yaml", yaml.safe_dump(unit)).initialise()
    assert "db.internal ***" in printed(world, "reconcile")


def test_a_password_stays_masked_if_one_of_two_outputs_with_it_is_removed(world, write_reader):
    older = 'output "older" {\n  value     = "canary-one"\n  sensitive = true\n}\n'
    world.write("db/main.tf", PRODUCER % "canary-one" + older)
    write_reader().initialise().reconcile()

    world.write("db/main.tf", PRODUCER % "canary-one")
    write_reader(body=READER.replace("${local.db.host}", "login", 1)).commit()
    assert '"db.internal ***" -> "login ***"' in printed(world, "plan", "--preview", exits=2)
