"""The manual's switch from Terraform to OpenTofu, with both tools and the generated workflows."""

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
  backend "local" { path = "%s" }
}
resource "terraform_data" "main" {}
output "id" { value = terraform_data.main.id }
"""
DELETION_ADVICE = re.compile(r"delete (the|its) resources|state.forget|allow.teardown|nyl teardown|must be deleted")


def declare(world, kind, **spec):
    world.write("units/db.yaml", resource("units.gitops.nyl/v1", kind, "db", {"source": {"path": "db"}, **spec}))


def resource_id(world):
    return json.loads((world.tmp / "db.tfstate").read_text())["outputs"]["id"]["value"]


def reports(world):
    """Return the status and the plan, as text and as JSON."""
    runs = [
        world.nyl(name, "-e", "dev", *form, exits=(0, 2))
        for name in ("status", "plan")
        for form in ([], ["-o", "json"])
    ]
    return "".join(run.stdout + run.stderr for run in runs)


@pytest.fixture
def github(world):
    tools.terraform()
    tools.tofu()
    declare(world.environment().write("db/main.tf", MODULE % (world.tmp / "db.tfstate")), "Terraform")
    world.nyl("init", "--github")
    world.initialise().reconcile("-e", "dev")
    with serve_git_host(world) as host:
        yield Hosting(host)


def test_the_manuals_steps_pass_every_check_and_keep_the_resources(world, github):
    deployed = resource_id(world)
    declare(world, "Terraform", deletionPolicy="Retain")
    assert github.propose(), github.log
    assert github.merge(), github.log

    declare(world, "OpenTofu", deletionPolicy="Retain")
    assert github.propose(), github.log
    merge = github.start_merge()
    shown = reports(world)
    assert github.finish(merge), github.log
    assert "the next run creates the OpenTofu" in github.log
    shown += reports(world)
    assert github.dispatch("nyl-reconcile"), github.log
    assert "the new OpenTofu unit manages them" in github.log

    declare(world, "OpenTofu")
    assert github.propose(), github.log
    assert github.merge(), github.log

    texts = [shown, *(job.text for job in github.jobs), *(comment.body for comment in github.api.comments)]
    assert [line for text in texts for line in text.splitlines() if DELETION_ADVICE.search(line)] == []
    assert resource_id(world) == deployed
    assert re.search(r"db +OpenTofu +current", world.nyl("status", "-e", "dev").stdout)
    world.plan("-e", "dev", "--detailed-exitcode", exits=0)


def test_a_pull_request_without_retain_fails_and_names_the_missing_step(world, github):
    declare(world, "OpenTofu")
    assert not github.propose()
    assert "deploy `deletionPolicy: Retain` with the old kind first" in github.api.comments[-1].body
