"""With the same environment variables, nyl deploys what OpenTofu deploys on its own, or stops."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support import tools
from tests.support.environment import TERRAFORM_CONFIGURATION
from tests.support.worlds import stacks, terragrunt

pytestmark = pytest.mark.tools

HEADER = 'terraform {\n backend "local" {}\n}\n'
TIER = 'variable "tier" { default = "small" }\nresource "terraform_data" "db" { input = var.tier }\n'
RANDOM = 'resource "random_id" "key" { byte_length = 4 }\n'


def direct(world, module, *arguments):
    """Run OpenTofu on a copy of a module, and return its directory."""
    folder = world.tmp / "direct"
    folder.mkdir()
    (folder / "main.tf").write_text(module)
    subprocess.run([tools.tofu(), *arguments], cwd=folder, env=world.environ, check=True, capture_output=True)
    return folder


def tier(state):
    return json.loads(state.read_text())["resources"][0]["instances"][0]["attributes"]["input"]["value"]


def offline_home(world):
    """Replace the provider mirror in HOME with settings that make `init` fail without contacting a registry."""
    tools.providers()
    shutil.copyfile(Path(tools.__file__).with_name("offline.tfrc"), f"{world.environ['HOME']}/.terraformrc")


def test_an_unlisted_value_stops_the_plan_and_the_reconcile_until_the_unit_lists_it(world):
    world.environ["TF_VAR_tier"] = "large"
    expected = tier(direct(world, TIER, "apply", "-auto-approve") / "terraform.tfstate")
    stacks.stack(world.environment().write("stacks/a/main.tf", HEADER + TIER), "app").initialise()

    assert "the runner's TF_VAR_tier" in world.plan(exits=1).stdout
    assert world.reconcile(exits=3).unit("app")["category"] == "variables"
    assert not stacks.resource_ids(world)

    stacks.stack(world, "app", env={"passthrough": ["TF_VAR_tier"]}).commit()
    world.reconcile()
    assert tier(stacks.tfstate(world, "a")) == expected == "large"


@pytest.mark.long
def test_a_rollback_to_a_commit_that_does_not_list_the_variable_needs_it_unset(world):
    tools.tofu()
    stacks.stack(world.environment().write("stacks/a/main.tf", HEADER + TIER), "app").initialise().reconcile()
    world.environ["TF_VAR_tier"] = "large"
    assert world.reconcile().verdicts() == {"app": "current"}
    stacks.stack(world, "app", env={"passthrough": ["TF_VAR_tier"]}).commit()
    world.reconcile()

    assert "unset the variable" in world.report("rollback", "-e", "dev", "--yes", exits=1).stdout
    assert tier(stacks.tfstate(world, "a")) == "large"

    del world.environ["TF_VAR_tier"]
    world.nyl("rollback", "-e", "dev", "--yes")
    assert tier(stacks.tfstate(world, "a")) == "small"


@pytest.mark.parametrize(("variable", "kind"), [("TF_CLI_CONFIG_FILE", "OpenTofu"), ("TERRAFORM_CONFIG", "Terraform")])
def test_init_uses_the_mirror_in_a_relative_cli_configuration_which_is_not_an_input(world, variable, kind):
    offline_home(world)
    stacks.stack(world.environment().write("stacks/a/main.tf", HEADER + RANDOM), "app", kind=kind).initialise()
    shutil.copyfile(TERRAFORM_CONFIGURATION, world.tmp / "mirror.tfrc")
    world.environ[variable] = "../mirror.tfrc"
    direct(world, RANDOM, "init")

    world.nyl("reconcile", "-e", "dev", cwd=world.project / "stacks", environ={variable: "../../mirror.tfrc"})

    assert stacks.resource_ids(world)
    del world.environ[variable]
    assert world.reconcile().verdicts() == {"app": "current"}


@pytest.mark.long
def test_terragrunt_receives_the_cli_configuration_but_a_script_does_not(world):
    tools.tool("terragrunt")
    offline_home(world)
    world.environ["TF_CLI_CONFIG_FILE"] = str(TERRAFORM_CONFIGURATION)
    world.environment().write("module/main.tf", terragrunt.MODULE + RANDOM)
    terragrunt.declare(world.write("root.hcl", terragrunt.local_root(world.tmp)), "dev/app", terragrunt.stack("a"))
    world.unit("script", script='test -z "${TF_CLI_CONFIG_FILE-}"')

    assert world.initialise().reconcile().verdicts() == {"app": "executed", "script": "executed"}


def test_opentofu_finds_its_cli_configuration_in_the_xdg_directory(world):
    tools.tofu()
    Path(world.environ["HOME"], ".terraformrc").unlink()
    (world.tmp / "xdg/opentofu").mkdir(parents=True)
    (world.tmp / "xdg/opentofu/tofurc").write_text("misspelled {\n")  # OpenTofu names a file that it cannot parse.
    world.environ["XDG_CONFIG_HOME"] = str(world.tmp / "xdg")
    stacks.stack(world.environment().write("stacks/a/main.tf", HEADER + TIER), "app").initialise()

    result = world.nyl("reconcile", "-e", "dev", "--verbose", "--progress", "plain", exits=None)

    assert "xdg/opentofu/tofurc" in result.stdout + result.stderr
