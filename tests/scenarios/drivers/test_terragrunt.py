"""A repository that was applied with Terragrunt is adopted, and gets the safeguards of a Terraform unit."""

import json
import subprocess

import pytest

from tests.support import tools
from tests.support.servers.s3 import serve_s3
from tests.support.worlds import previews, terragrunt
from tests.support.worlds.declarations import resource
from tests.support.worlds.terragrunt import declare, stack
from tests.support.worlds.world import World

ROOT = """
locals { env = read_terragrunt_config(find_in_parent_folders("env.hcl")).locals }
remote_state {
  backend  = "s3"
  generate = { path = "backend.tf", if_exists = "overwrite" }
  config   = merge(%s, { key = path_relative_to_include() })
}
generate "owner" {
  path      = "owner.tf"
  if_exists = "overwrite"
  contents  = "resource \\"terraform_data\\" \\"owner\\" { input = \\"%s\\" }"
}
terraform {
  source = "${get_repo_root()}/modules//service"
  before_hook "greet" {
    commands = ["plan", "apply", "show", "output", "state"]
    execute  = ["echo", "hook ran"]
  }
}
inputs = { upstream = local.env.cidr }
"""
INCLUDE = 'include "root" { path = find_in_parent_folders("root.hcl") }\n'
DEPENDENCY = """
dependency "network" {
  config_path  = "../network"
  mock_outputs = { id = "mock" }
}
inputs = { upstream = dependency.network.outputs.id }
"""
MODULE = """
variable "upstream" {}
resource "terraform_data" "this" { triggers_replace = var.upstream }
output "id" { value = terraform_data.this.id }
"""
UNITS = {"live/dev/network": "", "live/dev/db": DEPENDENCY, "live/prod/network": ""}


def test_repository_is_adopted_and_guarded(world):
    program, _ = tools.tool("terragrunt"), tools.tool("tofu")
    with serve_s3() as s3:
        world.environ |= s3.credentials
        backend = json.dumps(s3.backend(""))
        world.write("root.hcl", ROOT % (backend, "ops")).write("modules/service/main.tf", MODULE)
        for name in ("dev", "prod"):
            world.write(f"live/{name}/env.hcl", 'locals { cidr = "10.0.0.0/16" }\n')
        for directory, text in UNITS.items():
            world.write(f"{directory}/terragrunt.hcl", INCLUDE + text)
        world.commit()
        command = [program, "run", "--all", "--non-interactive", "--", "apply"]
        manual = subprocess.run(command, cwd=world.clone("manual") / "live", env=world.environ, capture_output=True)
        assert manual.returncode == 0, manual.stderr.decode()

        def inputs(name):
            found = [each for key in UNITS for each in s3.state(key)["resources"] if each["name"] == name]
            return [each["instances"][0]["attributes"] for each in found]

        def reconcile(environment, *options, exits=0):
            return world.report("reconcile", "-e", environment, *options, exits=exits).verdicts(environment)

        applied = inputs("this")
        world.nyl("discover", "--write")
        world.initialise("dev", "prod")
        assert reconcile("prod") == {"network": "executed"}
        assert inputs("this") == applied

        world.write("root.hcl", ROOT % (backend, "platform")).commit()
        assert reconcile("dev") == {"network": "executed", "db": "executed"}
        assert reconcile("prod") == {"network": "executed"}
        assert [each["input"]["value"] for each in inputs("owner")] == ["platform"] * 3

        world.write("live/prod/env.hcl", 'locals { cidr = "10.1.0.0/16" }\n').commit()
        assert reconcile("dev") == {"network": "current", "db": "current"}
        shown = world.tmp / "shown.json"
        shown.write_text('{"environments": {}}')
        assert reconcile("prod", "--shown", shown, exits=2) == {"network": "awaiting-approval"}

        policy = {"command": """! grep -q '"delete"' "$NYL_PLAN" """}
        world.write("keep.yaml", resource("gitops.nyl/v1", "Policy", "keep", policy)).commit()
        assert reconcile("prod", exits=3) == {"network": "failed"}
        assert inputs("this") == applied


LOCAL_ROOT = """
remote_state {
  backend  = "local"
  generate = { path = "backend.tf", if_exists = "overwrite" }
  config   = { path = "%s/${path_relative_to_include()}.tfstate" }
}
terraform_binary = "tofu"
terraform { source = "${get_repo_root()}/modules//service" }
"""
FREEZE = 'exclude {\n if = true\n actions = ["all"]\n exclude_dependencies = %s\n}\n'


@pytest.mark.long
def test_an_excluded_unit_is_held_and_its_consumers_still_run(world):
    tools.tool("terragrunt"), tools.tool("tofu")
    network, database = "live/dev/network/terragrunt.hcl", "live/dev/db/terragrunt.hcl"
    world.write("root.hcl", LOCAL_ROOT % world.tmp).write("modules/service/main.tf", MODULE)
    world.write(network, INCLUDE + "inputs = { upstream = 1 }\n").write(database, INCLUDE + DEPENDENCY).commit()
    world.nyl("discover", "--write")
    world.initialise("dev")

    def reconcile(exits=0):
        return world.report("reconcile", "-e", "dev", exits=exits).verdicts("dev")

    reconcile()
    state = world.tmp / "live/dev/network.tfstate"
    applied = state.read_text()

    changed = INCLUDE + "inputs = { upstream = 2 }\n"
    world.write(network, changed + FREEZE % "false").write(database, INCLUDE + DEPENDENCY + "# edited\n").commit()
    assert reconcile(exits=2) == {"network": "held", "db": "executed"}
    assert f"is held by the `exclude` block at {network}:3" in world.nyl("plan", "-e", "dev", exits=2).stderr

    world.write(network, changed).write(database, INCLUDE + DEPENDENCY + FREEZE % "true").commit()
    assert reconcile(exits=2) == {"network": "held", "db": "held"}
    assert state.read_text() == applied

    world.write(database, INCLUDE + DEPENDENCY).commit()
    assert reconcile() == {"network": "executed", "db": "executed"}


def deployed(world, **texts):
    """Deploy a unit of dev for each configuration."""
    tools.tool("terragrunt"), tools.tool("tofu")
    world.write("root.hcl", terragrunt.local_root(world.tmp)).write("module/main.tf", terragrunt.MODULE)
    for name, text in texts.items():
        declare(world, f"dev/{name}", text, env={"optional": ["FROZEN"]})
    terragrunt.environments(world, "dev").initialise("dev")
    world.nyl("reconcile", "-e", "dev")


def exclude(condition, action="all", setting=""):
    return f'exclude {{\n if = {condition}\n actions = ["{action}"]\n {setting}\n}}\n'


def values(world, name):
    resources = json.loads((world.tmp / f"dev/{name}.tfstate").read_text())["resources"]
    return [each["instances"][0]["attributes"]["input"]["value"] for each in resources]


@pytest.mark.long
def test_a_freeze_after_the_deployment_stops_a_teardown(world):
    deployed(world, db=stack("a"))

    world.write("dev/db/terragrunt.hcl", stack("a", blocks=exclude("true"))).commit()
    assert "NYL-UNIT-HELD" in world.report("teardown", "-e", "dev", "--all", exits=2).codes

    world.write("dev/db/terragrunt.hcl", stack("a")).write(".terragrunt-excludes", "dev/db\n")
    world.remove("units/dev/db.yaml").commit()
    assert "the entry at .terragrunt-excludes:1" in world.report("plan", "-e", "dev", exits=2).stdout
    assert "NYL-UNIT-HELD" in world.report("reconcile", "-e", "dev", "--allow-teardown", exits=2).codes
    world.remove("dev/db/terragrunt.hcl").commit()
    assert "NYL-UNIT-HELD" in world.report("reconcile", "-e", "dev", "--allow-teardown", exits=2).codes

    world.remove(".terragrunt-excludes")
    world.write("dev/db/terragrunt.hcl", stack("a", blocks=exclude('run_cmd("echo", "y") == "y"'))).commit()
    assert "skips `destroy`" in world.nyl("reconcile", "-e", "dev", "--allow-teardown", exits=3).stderr
    assert values(world, "db") == [":a"]


@pytest.mark.long
def test_a_freeze_in_the_checkout_stops_the_teardown_of_a_rollback(world):
    deployed(world, net=stack("a"))
    world.git("tag", "before")
    declare(world, "dev/db", stack("a")).commit()
    world.reconcile()
    rollback = ("reconcile", "-e", "dev", "--source", "before", "--allow-teardown")

    world.write("dev/db/terragrunt.hcl", stack("a", blocks=exclude("true"))).commit()
    for _ in range(2):
        assert "NYL-UNIT-HELD" in world.report(*rollback, exits=2).codes

    world.write("dev/db/terragrunt.hcl", stack("a")).commit()
    world.nyl(*rollback)
    assert values(world, "db") == []


@pytest.mark.long
def test_a_rollback_applies_its_files_to_a_frozen_unit_and_a_deleted_directory_is_not_frozen(world):
    deployed(world, db=stack("a"))
    world.git("tag", "before")
    world.write("dev/db/terragrunt.hcl", stack("b")).commit()
    world.reconcile()
    world.write("dev/db/terragrunt.hcl", stack("b", blocks=exclude("true"))).commit()
    world.reconcile("--source", "before")
    assert values(world, "db") == [":a"]

    world.reconcile("--end-rollback", exits=2)
    world.remove("units/dev/db.yaml").remove("dev/db/terragrunt.hcl").commit()
    world.reconcile("--allow-teardown")
    assert values(world, "db") == []


@pytest.mark.long
def test_a_teardown_that_a_freeze_refuses_never_says_that_it_destroys_the_unit(world):
    deployed(world, db=stack("a"), app=stack("b", "../db"))
    world.write("dev/db/terragrunt.hcl", stack("a", blocks=exclude("true"))).commit()
    refused = world.nyl("teardown", "-e", "dev", "--unit", "db", exits=2)
    assert "NYL-UNIT-HELD" in refused.stderr
    assert "destroys" not in refused.stderr


def test_discovery_holds_the_dependencies_of_an_excluded_directory(world):
    tools.tool("terragrunt"), tools.tool("tofu")
    world.write("root.hcl", LOCAL_ROOT % world.tmp).write("modules/service/main.tf", MODULE)
    world.write("live/dev/network/terragrunt.hcl", INCLUDE + "inputs = { upstream = 1 }\n")
    world.write("live/dev/db/terragrunt.hcl", INCLUDE + DEPENDENCY + FREEZE % "true").commit()
    world.nyl("discover", "--write")
    assert world.initialise("dev").reconcile(exits=2).verdicts("dev") == {"network": "held", "db": "held"}


@pytest.mark.long
def test_a_deployed_exclusion_stops_a_teardown_until_the_directory_lacks_it(world):
    deployed(world, db=stack("a", blocks=exclude("true", "destroy")))

    world.remove("units/dev/db.yaml").remove("dev/db/terragrunt.hcl").commit()
    assert "skips `destroy`" in world.nyl("reconcile", "-e", "dev", "--allow-teardown", exits=3).stderr

    world.write("dev/db/terragrunt.hcl", stack("a")).commit()
    world.nyl("reconcile", "-e", "dev", "--allow-teardown")
    assert values(world, "db") == []


@pytest.mark.long
def test_a_freeze_in_a_submodule_stops_a_teardown(world, tmp_path):
    tools.tool("terragrunt"), tools.tool("tofu")
    other = World(tmp_path / "other")
    other.write("root.hcl", terragrunt.local_root(world.tmp)).write("module/main.tf", terragrunt.MODULE)
    other.write("dev/db/terragrunt.hcl", stack("a")).commit()
    world.git("config", "--global", "protocol.file.allow", "always")
    world.git("submodule", "add", "-q", other.origin, "infra")
    spec = {"source": {"path": "infra/dev/db"}, "terragrunt": True}
    world.write("db.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "db", spec, {"environment": "dev"}))
    terragrunt.environments(world, "dev").initialise("dev").reconcile()

    other.write("dev/db/terragrunt.hcl", stack("a", blocks=exclude("true"))).commit()
    world.git("-C", "infra", "pull", "-q")
    world.commit()
    assert "NYL-UNIT-HELD" in world.report("teardown", "-e", "dev", "--all", exits=2).codes


@pytest.mark.long
def test_an_exclusion_does_not_keep_a_preview(world):
    tools.tool("terragrunt"), tools.tool("tofu")
    state = f'path = "{world.tmp}/dev/${{get_env("STATE")}}.tfstate"'
    world.write("root.hcl", terragrunt.root("local", state)).write("module/main.tf", terragrunt.MODULE)
    declare(world, "dev/db", stack("a", blocks=exclude("true", "destroy")), env={"values": {"STATE": previews.NAME}})
    previews.template(world, unitSelector={"matchLabels": {"environment": "dev"}}).commit()
    previews.up(world)
    previews.down(world)
    assert values(world, "pr-7") == []


@pytest.mark.long
def test_terragrunt_is_asked_whether_a_consumer_excludes_its_dependencies(world):
    freeze = exclude('get_env("FROZEN", "no") == "yes"', setting="exclude_dependencies = true")
    deployed(world, net=stack("a"), app=stack("b", "../net", blocks=freeze))

    world.write("dev/net/terragrunt.hcl", stack("c")).commit()
    world.environ["FROZEN"] = "yes"
    assert "skips the dependencies of app" in world.nyl("reconcile", "-e", "dev", exits=3).stderr
    assert values(world, "net") == [":a"]

    world.environ["FROZEN"] = "no"
    assert world.report("reconcile", "-e", "dev").verdicts("dev") == {"net": "executed", "app": "executed"}
