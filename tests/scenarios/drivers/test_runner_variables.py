"""A new value of a runner's variable runs the Terraform units that deploy it."""

import pytest

from tests.support import tools
from tests.support.worlds import stacks, terragrunt

HEADER = 'terraform {\n backend "local" {}\n}\n'
DISK = 'variable "disk_gb" { default = 5 }\nresource "terraform_data" "disk" { input = var.disk_gb }\n'


@pytest.fixture(autouse=True)
def _tofu():
    tools.tofu()


def deploy(world, text, **variables):
    world.environment().write("stacks/a/main.tf", HEADER + text)
    stacks.stack(world, "app", env={"optional": ["TF_VAR_*"]}, variables={"fixed": "7"} if "fixed" in text else {})
    world.environ |= {f"TF_VAR_{name}": value for name, value in variables.items()}
    world.initialise().reconcile()


def hashed(world):
    return set(world.stored("observed/units/app.yaml")["receipt"].get("variableHashes", ()))


def test_a_new_value_runs_the_unit_once_and_an_unset_one_does_not(world):
    deploy(world, DISK, disk_gb="10")
    assert world.reconcile().verdicts() == {"app": "current"}

    world.environ["TF_VAR_disk_gb"] = "20"
    assert "variable TF_VAR_disk_gb changed" in world.nyl("status", "-e", "dev", exits=None).stdout
    plan = world.tmp / "plan.json"
    plan.write_text(world.plan("--preview").stdout)
    assert world.reconcile("--plan", plan).verdicts() == {"app": "executed"}
    assert '"20"' in stacks.tfstate(world, "a").read_text()
    assert world.reconcile().verdicts() == {"app": "current"}

    del world.environ["TF_VAR_disk_gb"]
    assert world.reconcile().verdicts() == {"app": "current"}


def test_a_first_value_replaces_the_default_even_with_an_empty_plan(world):
    deploy(world, DISK.replace("5", '"5"'))

    for value in ("5", "6"):
        world.environ["TF_VAR_disk_gb"] = value
        assert world.reconcile().verdicts() == {"app": "executed"}


def test_only_a_deployed_value_that_the_plan_shows_is_hashed(world):
    tools.providers()
    names = ["name", "replicas", "zones", "login", "encoded", "commit", "role", "fixed", "unused", "api_key"]
    text = "".join(f'variable "{name}" {{}}\n' for name in names if name != "zones")
    text += """
variable "zones" { type = list(string) }
variable "marked" { sensitive = true }
locals { bucket = "${var.name}-logs" }
provider "restapi" { uri = var.role }
resource "local_sensitive_file" "login" {
  filename = "login"
  content  = var.login
}
resource "terraform_data" "this" {
  count = var.replicas
  input = [local.bucket, var.zones, md5(var.encoded), var.fixed, var.api_key, var.marked, { tags = [var.commit] }]
}
"""
    values = {name: f"{name}-value" for name in (*names, "marked")}

    deploy(world, text, **values | {"replicas": "2", "zones": '["a", "b"]', "fixed": "7"})

    assert hashed(world) == {"TF_VAR_name", "TF_VAR_replicas", "TF_VAR_zones"}


def test_a_value_that_get_env_passes_to_an_input_runs_the_unit(world):
    tools.tool("terragrunt")
    world.write("root.hcl", terragrunt.local_root(world.tmp)).write("module/main.tf", terragrunt.MODULE)
    text = """
include "root" { path = find_in_parent_folders("root.hcl") }
locals { job = get_env("JOB") }
inputs = { value = get_env("TIER"), owner = tonumber(get_env("SIZE")) }
"""
    terragrunt.declare(world, "dev/app", text, env={"passthrough": ["TIER", "SIZE", "JOB"]})
    world.environ |= {"TIER": "small", "SIZE": "1", "JOB": "small"}
    terragrunt.environments(world, "dev").initialise().reconcile()
    assert hashed(world) == {"TIER", "SIZE"}

    world.environ["TIER"] = "large"

    assert world.reconcile().verdicts() == {"app": "executed"}
