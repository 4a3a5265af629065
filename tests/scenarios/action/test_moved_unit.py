"""A team splits a deployed environment with pull requests and forms, with OpenTofu and the generated workflows."""

import json
import re

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import resource

pytestmark = [pytest.mark.tools, pytest.mark.long]

MODULE = """\
terraform {
  backend "local" {}
}
variable "network" { default = "" }
resource "terraform_data" "this" { triggers_replace = var.network }
output "id" { value = terraform_data.this.id }
"""


def declare_environment(world, name, team):
    return world.environment(name, unitSelector={"matchLabels": {"team": team}}, values={"stage": "prod"})


def declare_root(world, name, team, **spec):
    backend = {"path": f"{world.tmp}/{{{{ values.stage }}}}-{name}.tfstate"}
    spec |= {"source": {"path": "root"}, "backend": backend, "outputs": {"id": {"type": "string"}}}
    world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec, {"team": team}))


def declare_ledger(world, team, **producer):
    declare_root(
        world, "ledger", team, variables={"network": {"fromUnit": {"unit": "net", "output": "id", **producer}}}
    )


def resource_ids(world):
    return {path.stem: json.loads(path.read_text())["outputs"]["id"]["value"] for path in world.tmp.glob("*.tfstate")}


def advised_forms(comment):
    """Return the inputs of each `nyl-operate` run that a comment advises, in order and without repeats."""
    forms = dict.fromkeys(re.findall(r"`operation: .*?`reason: <text>`", comment))
    return [dict(re.findall(r"`([\w-]+): (.*?)`", form)) for form in forms]


@pytest.fixture
def github(world):
    tools.tofu()
    declare_environment(world, "prod", "platform").write("root/main.tf", MODULE)
    declare_root(world, "net", "platform")
    declare_ledger(world, "platform")
    world.write("nyl.toml", '[github]\ndeploy_key = "STATE_KEY"\n').nyl("init", "--github")
    world.initialise("prod").reconcile("-e", "prod")
    with serve_git_host(world) as host:
        yield Hosting(host, reviewed=("prod", "payments"), secrets={"STATE_KEY": "private-key"})


def test_the_forms_in_the_comment_move_a_root_without_replacing_its_resources(world, github):
    deployed = resource_ids(world)
    assert deployed.keys() == {"prod-net", "prod-ledger"}

    declare_environment(world, "payments", "payments").nyl("update", "github")
    declare_ledger(world, "payments", environment="prod")
    assert not github.propose()
    comment = github.api.comments[-1].body
    assert re.findall(r"Fix: follow the steps in the warning `?([\w.-]+)", comment) == ["NYL-RESOURCE-CLAIMED"] * 2
    assert "to disable the unit" not in comment
    advised = {(form["operation"], form["environment"]): form for form in advised_forms(comment)}
    world.git("reset", "--hard", "HEAD~")

    def operate(operation, environment):
        assert github.dispatch("nyl-operate", **advised[operation, environment]), github.log
        assert github.gates == [environment]

    declare_environment(world, "payments", "payments").nyl("update", "github")
    assert github.propose(), github.log
    assert github.merge(), github.log
    operate("state-init", "payments")
    operate("hold", "prod")
    operate("hold", "payments")

    declare_ledger(world, "payments", environment="prod")
    assert github.propose(), github.log
    assert github.merge(), github.log
    assert "NYL-UNIT-HELD" in github.log
    operate("state-move", "payments")
    operate("resume", "payments")
    assert github.dispatch("nyl-reconcile"), github.log

    assert resource_ids(world) == deployed
    status = world.report("status", "-e", "prod", "-e", "payments")
    assert (status.verdicts("prod"), status.verdicts("payments")) == ({"net": "current"}, {"ledger": "current"})
