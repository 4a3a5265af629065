"""The manual's unit for a Terragrunt stack file, with Terragrunt, OpenTofu and the generated workflows."""

import json
import re

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds import terragrunt

pytestmark = pytest.mark.tools

STACK = "live/prod/terragrunt.stack.hcl"


def block(name, value):
    source = f'source = "${{get_repo_root()}}/catalog/{name}"'
    return f'unit "{name}" {{\n{source}\npath = "{name}"\nvalues = {{ value = "{value}" }}\n}}\n'


def deployed(world):
    """Return the value of each resource in the Terraform states."""
    states = {path.stem: json.loads(path.read_text()) for path in (world.tmp / "states").rglob("*.tfstate")}
    return {name: state["outputs"]["value"]["value"] for name, state in states.items() if state["resources"]}


@pytest.fixture
def github(world):
    tools.tofu()
    tools.tool("terragrunt")
    world.environment("prod").write(".gitignore", ".terragrunt-*/\n").write("modules/value/main.tf", terragrunt.MODULE)
    world.write("root.hcl", terragrunt.local_root(world.tmp / "states").replace("/module", "/modules/value"))
    world.write("catalog/network/terragrunt.hcl", terragrunt.stack("${values.value}"))
    app = terragrunt.stack("${values.value}", "../network")
    world.write(
        "catalog/app/terragrunt.hcl", app.replace('"../network"', '"../network"\nmock_outputs = { value = "" }')
    )
    world.nyl("init", "--github")
    world.initialise("prod")
    with serve_git_host(world) as host:
        yield Hosting(host, reviewed=("prod",))


def propose(github):
    assert github.propose(), github.log
    comment = github.api.comments[-1].body
    assert "NYL-ROOT-UNPLANNED" not in comment
    return comment


def test_a_stack_is_deployed(world, github):
    terragrunt.declare_from_stack(world, "network").write(STACK, block("network", "n1"))
    assert "1 to execute" in propose(github)
    assert github.merge(), github.log
    assert deployed(world) == {"network": ":n1"}


@pytest.mark.long
def test_dependent_units_are_deployed_and_edited(world, github):
    terragrunt.declare_from_stack(world, "network")
    terragrunt.declare_from_stack(world, "app").write(STACK, block("network", "n1") + block("app", "a1"))
    propose(github)
    assert github.merge(), github.log
    assert deployed(world) == {"network": ":n1", "app": ":a1+:n1"}

    world.write(STACK, block("network", "n2") + block("app", "a1"))
    assert '":n1" -> ":n2"' in propose(github)
    assert github.merge(), github.log
    assert deployed(world) == {"network": ":n2", "app": ":a1+:n2"}


@pytest.mark.long
def test_a_unit_that_is_deleted_with_its_block_is_torn_down_after_an_approval(world, github):
    terragrunt.declare_from_stack(world, "network").write(STACK, block("network", "n1")).commit()
    world.reconcile("-e", "prod")

    world.write(STACK, "").remove("units/network.yaml")
    assert "`network`: **tear down**, **1 to destroy**" in propose(github)
    github.merge()
    assert deployed(world) == {"network": ":n1"}

    [digest] = set(re.findall(r"network=sha256:\w+", github.api.comments[-1].body))
    assert github.dispatch("nyl-approve", environment="prod", digests=digest), github.log
    assert deployed(world) == {}


@pytest.mark.long
def test_a_unit_without_its_block_names_the_stack_file(world, github):
    terragrunt.declare_from_stack(world, "network").write(STACK, block("app", "a1")).commit()
    assert "restore its block there or remove the unit" in world.plan("-e", "prod", exits=None).stdout
