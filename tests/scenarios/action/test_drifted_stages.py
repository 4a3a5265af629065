"""Merges after a drift check whose repair waits, with the generated workflows."""

import re

import pytest

from tests.support import tools
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.declarations import resource

ENVIRONMENT = "{{ environment.metadata.name }}"
NOTE = "Only the repair of drift in `db` is waiting"
MODULE = """
terraform {
  backend "local" {}
}
variable "live" {}
resource "terraform_data" "server" {
  input            = var.live
  triggers_replace = file(var.live)
  provisioner "local-exec" {
    when    = destroy
    command = "touch ${self.input}.destroyed"
  }
}
output "id" { value = terraform_data.server.id }
"""


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def deploy_and_drift(world, exits=0, **settings):
    """Deploy `dev` and `prod`, change the file that `db` watches in `dev`, and record that drift."""
    world.environment(**settings).environment("prod").nyl("init", "--github")
    world.initialise("dev", "prod")
    for name in ("dev", "prod"):
        (world.tmp / name).write_text("deployed")
        world.reconcile("-e", name, exits=exits)
    (world.tmp / "dev").write_text("manual")
    world.nyl("verify", "-e", "dev", exits=3)


def database(world, **spec):
    check = f"grep -q deployed {world.tmp}/{ENVIRONMENT} || exit 2"
    return world.unit("db", writes={"id": "1"}, verify=["sh", "-c", check], **spec)


def consumer(world, version):
    values = {"DB": {"fromUnit": {"unit": "db", "output": "id"}}}
    script = f"echo {version} > {world.tmp}/web-$1"
    return world.unit("web", script=script, arguments=[ENVIRONMENT], env={"values": values}, idempotent=True)


def versions(world):
    return [(world.tmp / f"web-{name}").read_text().strip() for name in ("dev", "prod")]


def merge(github):
    assert github.propose(), github.log
    return github.merge()


def server(world, kind="OpenTofu", program="tofu", **fields):
    tools.tool(program)
    live = f"{world.tmp}/{ENVIRONMENT}"
    spec = {"source": {"path": "db"}, "backend": {"path": f"{live}.tfstate"}, "variables": {"live": live}}
    spec["outputs"] = {"id": {"type": "string"}}
    world.write("db/main.tf", MODULE).write("units/db.yaml", resource("units.gitops.nyl/v1", kind, "db", spec | fields))
    return world


@pytest.mark.tools
@pytest.mark.long
def test_an_unrelated_merge_repairs_drift_with_a_routine_replacement(world, github):
    deploy_and_drift(server(world, routineReplacements=["terraform_data"]))
    assert not github.dispatch("nyl-verify")
    assert "waits for an approval" not in github.api.issues[0].body

    world.write("README.md", "Unrelated\n")
    assert merge(github), github.log
    assert (world.tmp / "dev.destroyed").exists()


@pytest.mark.tools
@pytest.mark.long
@pytest.mark.parametrize(("kind", "program"), [("OpenTofu", "tofu"), ("Terraform", "terraform")])
def test_merges_pass_while_a_destructive_repair_waits_for_its_digest(world, github, kind, program):
    deploy_and_drift(consumer(server(world, kind, program), "v1"))
    assert not github.dispatch("nyl-verify")
    assert "repairs it, even an unrelated one" in github.api.issues[0].body

    world.write("README.md", "Unrelated\n")
    assert merge(github), github.log
    comment = github.api.comments[-1].body
    assert NOTE in comment
    [digest] = set(re.findall(r"db=sha256:\w+", comment))

    consumer(world, "v2")
    assert (merge(github), versions(world)) == (True, ["v2", "v2"]), github.log
    assert not github.dispatch("nyl-approve", environment="dev", digests="db=sha256:" + "0" * 64)
    assert not github.dispatch("nyl-approve", environment="dev")
    assert not (world.tmp / "dev.destroyed").exists()

    assert github.dispatch("nyl-approve", environment="dev", digests=digest), github.log
    assert (world.tmp / "dev.destroyed").exists()
    world.nyl("verify", "-e", "dev")


@pytest.mark.parametrize("repair", ["manual", pytest.param("converge", marks=pytest.mark.long)])
def test_a_consumer_reaches_the_last_stage_and_the_drift_stays_recorded(world, github, repair):
    deploy_and_drift(consumer(database(world), "v1"), driftRepair=repair)
    github.reviewed = ("dev",)
    consumer(world, "v2")
    assert (merge(github), versions(world)) == (True, ["v2", "v2"]), github.log
    assert world.report("reconcile", "-e", "dev", exits=2).environment("dev")["onlyDriftWaits"] == ["db"]


@pytest.mark.long
def test_approving_a_manual_unit_passes_despite_other_drift(world, github):
    deploy_and_drift(database(world), driftRepair="manual")
    world.unit("migrate", approval="manual").commit()
    github.dispatch("nyl-approve", environment="dev")
    assert github.gates == ["dev", "prod"], github.log
    assert github.dispatch("nyl-approve", environment="prod"), github.log
    assert world.ran().count("migrate") == 2


@pytest.mark.long
def test_resuming_after_a_rollback_passes_despite_other_drift(world, github):
    deploy_and_drift(consumer(database(world), "v1"), driftRepair="manual")
    consumer(world, "v2").commit()
    world.reconcile(exits=2)
    world.reconcile("--source", "HEAD~", "--no-destroy", exits=2)
    consumer(world, "v3").commit()
    pause = world.plan(exits=None).environment()["pause"]["run"]

    passed = github.dispatch("nyl-approve", environment="dev", digests=f"pause:{pause}")
    assert (passed, versions(world)) == (True, ["v3", "v3"]), github.log


@pytest.mark.long
def test_a_drifted_unit_whose_rerun_waits_fails_the_job(world, github):
    world.unit("network", idempotent=True)
    deploy_and_drift(database(world, dependsOn=[{"unit": "network", "rerun": True}]))
    world.reconcile("-e", "dev", "--unit", "network", "--reapply", "--reason", "Test", exits=None)
    world.write("README.md", "Unrelated\n")
    assert (merge(github), github.gates) == (False, ["dev"]), github.log
    assert "NYL-APPROVAL-MISSING" in github.log


@pytest.mark.long
def test_a_drifted_unit_whose_test_failed_fails_the_job(world, github):
    script = """echo '{"smoke": "fail"}' > "$NYL_ATTESTATIONS" """
    deploy_and_drift(database(world, script=script, attestations=[{"name": "smoke"}]), exits=3)
    assert (merge(github), github.gates) == (False, ["dev"]), github.log
    assert "smoke" in github.api.comments[-1].body
