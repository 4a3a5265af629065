"""The generated workflows plan with the manual's read-only login, and deploy with the environment's."""

import json
from functools import partial
from itertools import product

import pytest

from tests.clouds.accounts import ACCOUNTS
from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.terraform.blocks import dependency
from tests.support.worlds import stacks
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

KINDS = ("Terraform", "OpenTofu")
CASES = [
    pytest.param(*case, marks=() if case == ("azurerm", "OpenTofu") else pytest.mark.long)
    for case in product(ACCOUNTS, KINDS)
]


class Team(Hosting):
    """Only a job that has passed an environment's gate can write."""

    def __init__(self, host, account, kind):
        super().__init__(host)
        self.account = account
        self.kind = kind
        self._role = "read"
        start = "[runner]\nvariables = ["
        self.world.write("nyl.toml", account.settings.replace(start, f'{start}"HTTPS_PROXY", "GCE_METADATA_HOST", '))
        self.world.environment().nyl("init", "--github")
        self.world.initialise()

    def root(self, name, count=1):
        stacks.module(self.world, name, count, self.account.type)
        stacks.stack(self.world, name, name, kind=self.kind, backend=self.account.backend(name), env=self.account.env)

    def instances(self):
        states = map(self.account.state, self.account.objects())
        return {each["name"]: len(each["instances"]) for state in states for each in state["resources"]}

    @property
    def comment(self):
        return self.api.comments[-1].body

    def _pass_gate(self, environment):
        self._role = "write"
        return super()._pass_gate(environment)

    def _runner(self, event, artifacts):
        self.machine = self.account.machine | self.account.log_in(self._role)
        runner = super()._runner(event, artifacts)
        runner.run_job = partial(runner.run_job, variables=self.account.variables(self._role))
        self._role = "read"
        return runner


@pytest.fixture
def team(tmp_path, account, kind):
    tools.terraform()
    tools.tofu()
    with serve_git_host(World(tmp_path)) as host:
        yield Team(host, account, kind)


@pytest.mark.parametrize(("backend", "kind"), CASES)
def test_a_new_root_deploys_by_its_merge_and_a_lost_state_stops_it(team, account):
    team.root("queue")
    team.world.unit("script")
    team.reviewed = ("dev",)
    assert team.propose(), team.log
    assert "state is empty" in team.comment
    assert "ARM_SUBSCRIPTION_ID" not in team.comment
    assert "Error" not in team.comment
    assert any("needs no write access" in job.text for job in team.jobs) == (account.type != "s3")
    assert team.merge(), team.log
    assert team.instances() == {"queue": 1}

    team.root("queue", count=2)
    assert team.propose(), team.log
    assert "state is empty" not in team.comment

    account.delete(*account.objects())
    assert not team.merge()
    assert any("but it no longer exists" in job.text for job in team.jobs)
    assert not team.instances()


@pytest.mark.long
@pytest.mark.parametrize(("backend", "kind"), [("gcs", "Terraform"), ("azurerm", "OpenTofu")])
def test_a_state_that_appears_after_the_review_keeps_its_resources(team, account):
    database = {"mode": "managed", "type": "terraform_data", "name": "db", "instances": [{"attributes": {"id": "1"}}]}
    database["provider"] = 'provider["terraform.io/builtin/terraform"]'
    state = {"version": 4, "serial": 1, "lineage": "other", "resources": [database]}
    key = "queue/default.tfstate" if account.type == "gcs" else "queue"
    team.reviewed = ("dev",)
    team.at_gate = lambda _: account.storage.objects.update({key: json.dumps(state).encode()})
    team.root("queue")
    assert team.propose(), team.log
    team.merge()
    assert team.instances() == {"db": 1}
    assert "nyl-approve" in team.comment


@pytest.mark.long
@pytest.mark.parametrize(("backend", "kind"), [("gcs", "OpenTofu")])
def test_a_new_terragrunt_root_deploys_with_its_new_dependency(team, account, kind):
    tools.tool("terragrunt")
    reads_network = dependency() + "inputs = { id = dependency.net.outputs.id }\n"
    for name, text in {"net": "", "app": reads_network}.items():
        stacks.module(team.world, name, backend=account.type)
        team.world.write(f"stacks/{name}/outputs.tf", f'output "id" {{ value = "{name}" }}\n')
        team.world.write(f"stacks/{name}/terragrunt.hcl", account.remote_state(name) + text)
        spec = {"source": {"path": f"stacks/{name}"}, "terragrunt": True, "env": account.env}
        team.world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", kind, name, spec))
    assert team.propose(), team.log
    assert team.merge(), team.log
    assert team.instances() == {"net": 1, "app": 1}
