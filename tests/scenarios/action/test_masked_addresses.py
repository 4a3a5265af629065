"""Resources whose keys are sensitive elsewhere in the module, with the real tools and the generated workflows."""

import json
import re

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import from_unit, resource

pytestmark = pytest.mark.tools

BACKEND = 'terraform {\n  backend "local" {}\n}\n'
LOGINS = 'variable "size" {}\noutput "logins" {\n  value = local.teams\n  sensitive = true\n}\n'
DISKS = 'resource "terraform_data" "disk" {\n  for_each = toset(local.teams)\n  input = var.size\n}\n'


def teams(world, *names):
    return world.write("data/teams.tf", f"locals {{ teams = {json.dumps(names)} }}\n")


def size(world, value):
    return world.write("sizes/main.tf", BACKEND + f'output "size" {{ value = "{value}" }}\n')


def disks(world):
    resources = json.loads((world.tmp / "data.tfstate").read_text())["resources"]
    return {each["index_key"]: each["attributes"]["input"]["value"] for disk in resources for each in disk["instances"]}


@pytest.fixture
def kind():
    return "OpenTofu"


@pytest.fixture
def deployed(world, kind):
    tools.tofu()
    tools.terraform()
    specs = {
        "sizes": {"outputs": {"size": {"type": "string"}}},
        "data": {"variables": {"size": from_unit("sizes", "size")}},
    }
    for name, spec in specs.items():
        root = {"source": {"path": name}, "backend": {"path": str(world.tmp / f"{name}.tfstate")}}
        world.write(f"units/{name}.yaml", resource("units.gitops.nyl/v1", kind, name, root | spec))
    world.write("data/main.tf", BACKEND + LOGINS).write("data/disks.tf", DISKS)
    size(teams(world, "payments", "invoices"), "small").environment().nyl("init", "--github")
    world.initialise().reconcile()
    return world


@pytest.fixture
def github(deployed):
    with serve_git_host(deployed) as host:
        yield Hosting(host)


def test_an_unchanged_masked_deletion_deploys_by_its_merge_also_after_a_producer(world, github):
    size(teams(world, "payments"), "large")
    assert github.propose(), github.log
    assert github.merge(), github.log
    assert disks(world) == {"payments": "large"}
    assert not any("invoices" in comment.body for comment in github.api.comments)


@pytest.mark.parametrize("kind", ["OpenTofu", pytest.param("Terraform", marks=pytest.mark.long)])
def test_a_merge_deploys_masked_keys_although_each_job_has_another_build_time(deployed, github):
    time = deployed.tmp / "build-time"
    archive = f'resource "terraform_data" "archive" {{\n  for_each = toset(local.teams)\n  input = file("{time}")\n}}\n'
    teams(deployed, "payments").write("data/archive.tf", archive)
    time.write_text("10:00")
    assert github.propose(), github.log
    assert not any("invoices" in comment.body for comment in github.api.comments)
    time.write_text("10:05")
    assert github.merge(), github.log
    assert disks(deployed).keys() == {"payments"}


@pytest.mark.long
def test_a_disk_that_was_added_after_the_comment_is_not_deleted_by_the_merge(world, github):
    world.write("data/disks.tf", "")
    assert github.propose(), github.log
    add_disk(world, "shipping")

    assert not github.merge()
    assert len(disks(world)) == 3
    [digest] = set(re.findall(r"data=sha256:\w+", github.api.comments[-1].body))
    assert github.dispatch("nyl-approve", environment="dev", digests=digest), github.log
    assert not disks(world)


@pytest.mark.long
def test_a_disk_that_was_added_after_the_plan_file_is_not_deleted(deployed):
    deployed.write("data/disks.tf", "").commit()
    plan = deployed.tmp / "plan.json"
    plan.write_text(deployed.nyl("plan", "-e", "dev", "-o", "json").stdout)
    add_disk(deployed, "shipping")
    deployed.reconcile("--plan", str(plan), exits=2)
    assert len(disks(deployed)) == 3


def add_disk(world, team):
    """Change Terraform's state as the deployment of another team would."""
    file = world.tmp / "data.tfstate"
    state = json.loads(file.read_text())
    instances = state["resources"][0]["instances"]
    instances.append(instances[0] | {"index_key": team})
    state["outputs"]["logins"]["value"].append(team)
    state["outputs"]["logins"]["type"][1].append("string")
    file.write_text(json.dumps(state | {"serial": state["serial"] + 1}))
