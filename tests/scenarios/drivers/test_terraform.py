"""Terraform units through whole runs: references, approvals by digest, drift, and teardown."""

import json
import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.scenarios.drivers.leaks import objects
from tests.support import tools
from tests.support.worlds import stacks
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.world import World

_MODULE = """\
terraform {
  backend "local" {}
}
variable "parent" {}
module "box" {
  source = "../modules/box"
  input  = var.parent
}
output "id" {
  value = module.box.output
}
"""
_KEY = """\
resource "terraform_data" "key" {
}
output "key" {
  value     = terraform_data.key.id
  sensitive = true
}
"""
_BOX = """\
variable "input" {}
resource "terraform_data" "box" {
  input = var.input
}
output "output" {
  value = terraform_data.box.output
}
"""


def terraform(world: World, name: str, parent: Any, **spec: Any) -> World:
    """Declares a Terraform unit that keeps what it is given, and gives it as its output `id`."""
    fields = {
        "source": {"path": f"infra/{name}"},
        "files": [f"infra/{name}/**", "infra/modules/box/**"],
        "backend": {"path": f"{{{{ values.states }}}}/{name}.tfstate"},
        "variables": {"parent": parent},
        "outputs": {"id": {"type": "string"}},
        **spec,
    }
    world.write(f"infra/{name}/main.tf", _MODULE).write("infra/modules/box/main.tf", _BOX)
    return world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "Terraform", name, fields))


def changed(state: Path, change: Callable[[dict[str, Any]], object]) -> None:
    """Changes a resource in a state outside nyl."""
    found = json.loads(state.read_text())
    change(found["resources"][0]["instances"][0])
    found["serial"] += 1
    state.write_text(json.dumps(found))


def attributes(state: Path) -> dict[str, dict[str, Any]]:
    """What a state holds of each resource, by name."""
    resources = json.loads(state.read_text())["resources"]
    return {each["name"]: each["instances"][0]["attributes"] for each in resources}


def test_two_modules_from_nothing_to_nothing(world: World) -> None:
    tools.terraform()
    states = world.tmp / "states"
    approval = {"mode": "manual", "bind": "plan", "requireDigest": True}
    world.environment(values={"states": str(states)})
    terraform(world, "network", "10.0.0.0/8")
    outputs = {"id": {"type": "string"}, "key": {"type": "string", "sensitive": True}}
    terraform(world, "database", from_unit("network", "id"), approval=approval, outputs=outputs)
    world.write("infra/database/key.tf", _KEY).write("unrelated.txt", "not checked out\n").initialise()

    planned = world.plan()
    assert "module.box.terraform_data.box will be created" in planned.unit("network")["changes"]
    assert planned.unit("database")["action"] == "blocked"
    assert not states.exists()

    first = world.reconcile(exits=2)
    assert first.verdicts() == {"network": "executed", "database": "awaiting-approval"}
    assert "dev/network" in first.stderr
    assert "Apply complete! Resources: 1 added" in first.stderr
    receipt = world.stored("observed/units/network.yaml")["receipt"]
    assert receipt["outputs"] == {"id": "10.0.0.0/8"}
    assert receipt["versions"]["terraform"].startswith("1.")

    reviewed = world.plan(exits=2).unit("database")["changeDigest"]
    world.reconcile("--approve", "database", exits=2)
    approved = world.reconcile("--approve", f"database={reviewed}")
    assert approved.verdicts() == {"network": "current", "database": "executed"}
    assert world.stored("observed/units/database.yaml")["receipt"]["approval"]["digest"] == reviewed
    assert world.reconcile().verdicts() == {"network": "current", "database": "current"}

    key = attributes(states / "database.tfstate")["key"]["id"]
    assert key not in approved.stdout
    assert all(key.encode() not in each for each in objects(world))

    world.nyl("verify", "-e", "dev")
    changed(states / "network.tfstate", lambda box: box.update(status="tainted"))
    reported = world.nyl("verify", "-e", "dev", exits=3)
    assert "replace module.box.terraform_data.box" in reported.stdout + reported.stderr
    repaired = world.reconcile()
    assert repaired.environment()["driftRepaired"] == ["network"]
    assert repaired.unit("network")["destroyed"] == [{"address": "module.box.terraform_data.box", "action": "replace"}]

    world.remove("units/database.yaml").remove("units/network.yaml").commit()
    leaving = world.plan(exits=2).unit("database")
    assert "module.box.terraform_data.box will be destroyed" in leaving["changes"]
    assert world.reconcile("--allow-teardown", exits=2).verdicts()["database"] == "pending-teardown"
    gone = world.reconcile("--allow-teardown", "--approve", f"database={leaving['changeDigest']}")
    assert gone.verdicts() == {"database": "removed", "network": "removed"}
    assert gone.unit("network")["destroyed"] == [{"address": "module.box.terraform_data.box", "action": "delete"}]
    assert [json.loads(each.read_text())["resources"] for each in sorted(states.glob("*.tfstate"))] == [[], []]


@pytest.mark.long
def test_a_state_is_repaired_with_the_tool_and_the_change_that_results_is_reviewed(world: World) -> None:
    tools.terraform()
    world.environment(values={"states": str(world.tmp / "states")})
    terraform(world, "db", "small", varFiles=["unused.tfvars"]).write("unused.tfvars", "").initialise().reconcile()
    world.nyl("hold", "-e", "dev", "--unit", "db", "--reason", "INC-42")
    terraform(world, "db", "large").commit()

    def tool(*arguments: str) -> str:
        return world.nyl("exec", "-e", "dev", "--unit", "db", "--", *arguments).stdout

    assert tool("state", "list") == "module.box.terraform_data.box\n"
    assert json.loads(tool("show", "-json"))["values"]["outputs"]["id"]["value"] == "small"
    assert "No changes" in tool("plan", "-no-color")
    tool("state", "rm", "module.box.terraform_data.box")
    assert tool("state", "list") == ""
    repair = world.stored("observed/units/db.yaml")["repair"]
    assert repair["command"] == ["state", "rm", "module.box.terraform_data.box"]
    assert world.reconcile(exits=2).verdicts() == {"db": "held"}

    world.nyl("resume", "-e", "dev", "--unit", "db")
    assert world.reconcile("--approve", "db", exits=2).verdicts() == {"db": "awaiting-approval"}
    planned = world.plan(exits=2).unit("db")
    assert "module.box.terraform_data.box will be created" in planned["changes"]
    done = world.reconcile("--approve", f"db={planned['changeDigest']}")
    assert done.verdicts() == {"db": "executed"}
    assert world.stored("observed/units/db.yaml")["receipt"]["outputs"] == {"id": "large"}
    assert world.reconcile().verdicts() == {"db": "current"}


_LISTING = """\
terraform {
  backend "local" {}
}
variable "size" {}
output "size" {
  value = var.size
}
output "files" {
  value = sort(fileset("${path.module}/ROOT", "*/*.tf"))
}
"""


def listing(world: World, name: str, source: dict[str, str], **spec: Any) -> World:
    """Declares a unit that gives what its checkout holds."""
    fields = {
        "source": source,
        "varFiles": ["env/dev.tfvars"],
        "backend": {"path": str(world.tmp / f"{name}.tfstate")},
        "outputs": {"size": {"type": "integer"}, "files": {"type": "array"}},
        **spec,
    }
    return world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "Terraform", name, fields))


def test_modules_outside_the_project_run_when_their_inputs_change(tmp_path: Path) -> None:
    tools.terraform()
    world = World(tmp_path, folder="deploy")
    library = world.tmp / "library"
    world.git("init", "-q", "-b", "main", library, cwd=world.tmp)
    (library / "tf").mkdir()
    (library / "tf/main.tf").write_text(_LISTING.replace("ROOT", ".."))
    world.git("add", "-A", cwd=library)
    world.git("commit", "-q", "-m", "Add a module", cwd=library)
    world.environment().write("env/dev.tfvars", "size = 1\n")
    world.write("../infra/vpc/main.tf", _LISTING.replace("ROOT", "..")).write("../infra/other.tf", "")
    listing(world, "vpc", {"path": "/infra/vpc"})
    source = {"repository": {"repoURL": f"file://{library}"}, "revision": "main", "path": "tf"}
    listing(world, "remote", source, variables={"size": 2}).initialise()

    first = world.reconcile()
    assert first.unit("remote")["outputs"] == {"size": 2, "files": ["tf/main.tf"]}
    assert first.unit("vpc")["outputs"] == {"size": 1, "files": ["vpc/main.tf"]}

    world.write("../infra/other.tf", "# changed\n").commit()
    assert world.reconcile().verdicts() == {"vpc": "current", "remote": "current"}
    world.write("env/dev.tfvars", "size = 3\n").commit()
    assert world.reconcile().verdicts() == {"vpc": "executed", "remote": "executed"}


def test_exec_imports_a_resource_that_only_a_newer_commit_declares(world: World) -> None:
    tools.tofu()
    stacks.stack(stacks.module(stacks.environments(world), "a"), "db").initialise().reconcile()
    world.write("stacks/a/new.tf", 'resource "terraform_data" "new" {}\n').commit()
    world.nyl("hold", "-e", "dev", "--unit", "db", "--reason", "import")
    command, arguments = ("exec", "-e", "dev", "--unit", "db"), ("--", "import", "terraform_data.new", "existing")
    assert "--source HEAD" in world.nyl(*command, *arguments, exits=3).stderr
    world.nyl(*command, "--source", "HEAD", *arguments)
    assert "existing" in stacks.resource_ids(world)
    assert "existing" not in world.git("log", "--all", "--patch", cwd=world.origin)


def test_an_exec_that_leaves_the_state_unchanged_is_not_a_repair(world: World) -> None:
    tools.tofu()
    stacks.stack(stacks.module(stacks.environments(world), "a"), "db").initialise().reconcile()
    before = world.stored("observed/units/db.yaml")
    world.nyl("hold", "-e", "dev", "--unit", "db")
    command = ("exec", "-e", "dev", "--unit", "db", "--")

    assert world.nyl(*command, "state", "list").stdout == "terraform_data.a[0]\n"
    assert "requires approval" not in world.nyl(*command, "state", "rm", "terraform_data.typo", exits=3).stderr

    assert world.stored("observed/units/db.yaml") == before
    world.nyl("resume", "-e", "dev", "--unit", "db")
    assert world.reconcile().verdicts() == {"db": "current"}


@pytest.mark.long
def test_consumers_follow_the_outputs_of_a_manual_apply(world: World) -> None:
    program, states = tools.terraform(), world.tmp / "states"
    world.environment(values={"states": str(states)})
    terraform(world, "db", "x", outputs={"id": {"type": "string"}, "host": {"type": "string"}})
    world.write("infra/db/host.tf", _KEY + 'output "host" {\n  value = md5(terraform_data.key.id)\n}\n')
    terraform(world, "app", from_unit("db", "host"))
    terraform(world, "reader", "y", dependsOn=[{"unit": "db", "rerun": True}]).initialise().reconcile()
    state, module = states / "db.tfstate", world.clone("manual") / "infra/db"
    for arguments in (
        ("init", f"-backend-config=path={state}"),
        ("apply", "-auto-approve", "-var=parent=x", "-replace=terraform_data.key"),
    ):
        subprocess.run([program, *arguments], cwd=module, env=world.environ, capture_output=True, check=True)

    verified = world.report("verify", "-e", "dev", exits=3)
    assert verified.unit("db")["detail"] == "output host changed outside nyl"
    (world.tmp / "plan.json").write_text(world.plan("--preview").stdout)
    run = world.reconcile("--plan", world.tmp / "plan.json")
    assert run.verdicts() == {"db": "executed", "app": "executed", "reader": "executed"}
    assert run.unit("app")["outputs"]["id"] == json.loads(state.read_text())["outputs"]["host"]["value"]
    world.nyl("verify", "-e", "dev")


@pytest.mark.long
def test_a_withheld_target_stops_the_unit_until_it_lists_the_variable(world: World) -> None:
    tools.terraform()
    state = world.tmp / "states" / "app.tfstate"
    world.environment(values={"states": str(state.parent)})
    terraform(world, "app", "a").write("infra/app/extra.tf", 'resource "terraform_data" "extra" {}\n').initialise()
    targeted = {"TF_CLI_ARGS_plan": "-target=module.box"}

    assert "NYL-PLAN-FAILED" in world.plan(environ=targeted, exits=1).codes
    stopped = world.reconcile(environ=targeted, exits=3).unit("app")
    assert (stopped["category"], stopped["retryable"]) == ("variables", True)
    assert not state.exists()

    terraform(world, "app", "a", env={"optional": ["TF_CLI_ARGS_plan"]}).commit()
    world.reconcile(environ=targeted, exits=3)
    assert attributes(state).keys() == {"box"}
    world.reconcile()
    assert attributes(state).keys() == {"box", "extra"}

    world.environ["TF_WORKSPACE"] = "staging"
    assert not world.reconcile().codes
    assert "NYL-VERIFY-FAILED" in world.report("verify", "-e", "dev", exits=1).codes
    world.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "repair")
    refs = world.state_refs()
    assert "TF_WORKSPACE" in world.nyl("exec", "-e", "dev", "--unit", "app", "--", "state", "list", exits=None).stderr
    assert world.state_refs() == refs
    world.nyl("resume", "-e", "dev", "--unit", "app")
    world.nyl("teardown", "-e", "dev", "--unit", "app", exits=3)
    assert attributes(state).keys() == {"box", "extra"}


def test_a_secret_for_an_unmarked_variable_gets_a_warning_before_the_tool_starts(world: World) -> None:
    tools.terraform()
    world.environment(values={"states": str(world.tmp / "states")})
    terraform(world, "app", "a", variables={}, env={"secrets": {"TF_VAR_parent": "parent"}}).initialise()

    assert list(world.report("validate").codes) == ["NYL-SECRET-NOT-SENSITIVE"]
    printed = world.nyl("plan", "-e", "dev", environ={"NYL_SECRET_PARENT": "long-password"}, exits=(0, 2)).stderr
    assert printed.index("is not sensitive") < printed.index("Initializing")


def test_a_state_that_the_backend_rejected_survives_git_clean(world: World) -> None:
    tool, states = tools.terraform(), world.tmp / "states"
    wrapper = world.tmp / "bin/terraform"
    wrapper.parent.mkdir()
    wrapper.write_text(f"""#!/bin/sh
case $1 in
apply) {tool} "$@" && mv {states}/network.tfstate errored.tfstate; exit 1 ;;
state) [ "$2" != push ] && exec {tool} "$@" ;;
*) exec {tool} "$@" ;;
esac
""")
    wrapper.chmod(0o755)
    terraform(world.environment(values={"states": str(states)}), "network", "10.0.0.0/8").initialise()

    failed = world.reconcile(exits=3, environ={"PATH": f"{wrapper.parent}:{os.defpath}"})
    world.git("clean", "-ffdx")
    [backup] = set(re.findall(r"state push (\S+\.tfstate)", failed.stdout))
    assert attributes(Path(backup))["box"]["input"]["value"] == "10.0.0.0/8"


@pytest.mark.long
def test_a_withheld_tf_var_destroys_nothing_until_the_unit_decides(world: World) -> None:
    tools.terraform()
    state = world.tmp / "states" / "app.tfstate"
    hook = 'variable "token" { default = "" }\nresource "terraform_data" "hook" { count = var.token == "" ? 0 : 1 }\n'
    world.environment(values={"states": str(state.parent)}).write("infra/app/hook.tf", hook)
    world.environ["TF_VAR_token"] = "correct-horse"
    terraform(world, "app", "a", env={"passthrough": ["TF_VAR_token"]}).initialise().reconcile()

    terraform(world, "app", "a").commit()
    world.plan(environ={"TF_VAR_token": "", "NYL_WITHHELD_VARIABLES": "TF_VAR_token"}, exits=0)
    stopped = world.reconcile(exits=3)
    assert stopped.unit("app")["category"] == "variables"
    assert "correct-horse" not in stopped.stdout + stopped.stderr
    assert "hook" in attributes(state)

    terraform(world, "app", "a", env={"values": {"TF_VAR_token": None}}).commit()
    world.reconcile()
    assert "hook" not in attributes(state)
