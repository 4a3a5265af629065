"""After each kind of failure, the printed commands restore the previous version and delete no resource."""

import json
import re
import shlex

import pytest

from tests.support import tools
from tests.support.worlds import pipeline, stacks
from tests.support.worlds.world import World

MODULE = """
terraform {
  backend "local" {}
}
variable "databases" { type = set(string) }
variable "release" {}
resource "terraform_data" "database" { for_each = var.databases }
resource "terraform_data" "task" { triggers_replace = var.release }
"""


class Shop(World):
    """`prod` has `infra <- migrate <- web` and `dns`. A script writes its version to a file, and fails for `bad`."""

    def script(self, name, version, *needs, after="", **spec):
        failure = after or 'test "$1-$NYL_ENVIRONMENT" != bad-prod'
        script = f"echo $1 > '{self.tmp}/{name}-'$NYL_ENVIRONMENT\n{failure}"
        return self.unit(name, script=script, arguments=[version], dependsOn=list(needs), **spec)

    def infra(self, *databases, release="v1"):
        state = str(self.tmp / "{{ environment.metadata.name }}.tfstate")
        variables = {"databases": list(databases), "release": release}
        return stacks.stack(self, "infra", backend={"path": state}, variables=variables)

    def web(self, version, **spec):
        return self.script("web", version, "migrate", **spec)

    def release(self, *options, exits=0):
        commit = self.commit()
        if (self.project / "path.yaml").exists():
            self.reconcile("-e", "dev", "--allow-teardown", "--approve-all")
            pipeline.promote(self)
        self.reconcile("-e", "prod", *options, exits=exits)
        return commit

    def live(self, *units):
        return [(self.tmp / f"{unit}-prod").read_text().strip() for unit in units]

    def databases(self):
        resources = json.loads(stacks.tfstate(self, "prod").read_text())["resources"]
        instances = (each for found in resources if found["name"] == "database" for each in found["instances"])
        return {each["index_key"]: each["attributes"]["id"] for each in instances}

    def rollback(self):
        section = self.report("status", "-e", "prod", exits=None).environment("prod")
        return section.get("incident", {}).get("rollback", [])

    def paste(self, lines):
        """Run commands joined with `&&`, and return the last one's report."""
        *first, last = (shlex.split(line)[1:] for line in lines)
        for arguments in first:
            self.nyl(*arguments)
        return self.report(*last, exits=(0, 2))

    def roll_back(self):
        return self.paste(self.rollback())


def advised(report, unit, alternative=0):
    """Return the commands of one alternative in the fix for a unit that waits."""
    (fix,) = (each["fix"] for each in report.diagnostics if each.get("unit") == unit and "APPROVAL" in each["code"])
    return re.findall(r"`(nyl [^`]+)`", fix.split("; otherwise ")[alternative])


def deployed(tmp_path, *, promoted=False):
    tools.tofu()
    shop = Shop(tmp_path)
    shop.write("stacks/a/main.tf", MODULE)
    shop.infra("orders").script("migrate", "v1", "infra", forwardOnly=True).web("v1").script("dns", "v1")
    shop.environment("prod", source={"fromPromotion": {"path": pipeline.PATH}} if promoted else {"revision": "main"})
    if promoted:
        pipeline.declare_path(shop.environment("dev"), to={"environment": "prod"}, values={})
    shop.initialise("prod", *["dev"] * promoted).release()
    return shop


@pytest.fixture
def shop(tmp_path):
    return deployed(tmp_path)


def failing_migration(shop):
    shop.script("migrate", "bad", "infra", forwardOnly=True).web("v2").release(exits=3)


def script_after_a_migration(shop):
    shop.script("migrate", "v2", "infra", forwardOnly=True).web("bad").release(exits=3)


def timeout(shop):
    shop.web("v2", after="sleep 60", timeout="1s").release(exits=4)


def smoke_test(shop):
    result = f"$(grep -q v1 '{shop.tmp}/web-prod' && echo pass || echo fail)"
    check = f"""printf '{{"smoke": "%s"}}' {result} > $NYL_ATTESTATIONS"""
    follows = [{"unit": "web", "rerun": True}]
    shop.unit("smoke", script=check, dependsOn=follows, idempotent=True, attestations=[{"name": "smoke"}]).release()
    shop.web("v2").release(exits=3)


def new_unit(shop):
    shop.web("v2").script("cache", "bad", teardown=["true"]).release(exits=3)


def teardown(shop):
    shop.script("cache", "v1", teardown=["rm", str(shop.tmp / "cache-prod")]).release()
    shop.remove("units/cache.yaml").web("bad").release("--allow-teardown", exits=3)


def routine_replacement(shop):
    shop.infra("orders", release="v2").web("bad").release(exits=3)


@pytest.mark.long
@pytest.mark.parametrize(
    "fail", [failing_migration, script_after_a_migration, timeout, smoke_test, new_unit, teardown, routine_replacement]
)
def test_one_paste_restores_the_previous_version(shop, fail):
    before = shop.databases()
    fail(shop)
    shop.forget().roll_back()
    assert (shop.live("web"), shop.databases(), shop.rollback()) == (["v1"], before, [])
    assert "migrate" not in shop.ran()
    assert (shop.tmp / "cache-prod").exists() is (fail in (new_unit, teardown))


@pytest.mark.long
@pytest.mark.parametrize("promoted", [False, True])
def test_a_hold_finishes_the_rollback_and_keeps_an_added_resource(tmp_path, promoted):
    shop = deployed(tmp_path, promoted=promoted)
    shop.infra("orders", "reports").web("bad").release(exits=3)
    before = shop.databases()
    stopped = shop.roll_back()
    assert (stopped.unit("infra", "prod")["cause"], shop.live("web")) == ("no-destroy", ["bad"])
    shop.roll_back()
    shop.paste(advised(stopped, "infra"))
    assert (shop.live("web"), shop.databases(), shop.rollback()) == (["v1"], before, [])


def failing_apply(shop):
    alarm = 'resource "terraform_data" "alarm" {\n  provisioner "local-exec" { command = "false" }\n}\n'
    shop.write("stacks/a/main.tf", MODULE + alarm).release(exits=3)


def failing_test_of_a_module(shop):
    result = f"$(grep -q reports '{shop.tmp}/prod.tfstate' && echo fail || echo pass)"
    check = f"""printf '{{"smoke": "%s"}}' {result} > $NYL_ATTESTATIONS"""
    follows = [{"unit": "infra", "rerun": True}, "dns"]
    shop.unit("smoke", script=check, dependsOn=follows, idempotent=True, attestations=[{"name": "smoke"}]).release()
    shop.infra("orders", "reports").release(exits=3)


@pytest.mark.long
@pytest.mark.parametrize("fail", [failing_apply, failing_test_of_a_module])
def test_the_first_advice_restores_a_broken_module_instead_of_holding_it(shop, fail):
    before = shop.databases()
    fail(shop)
    stopped = shop.roll_back()
    (approval,) = advised(stopped, "infra")
    shop.paste([approval])
    assert (stopped.unit("infra", "prod")["suspect"], shop.databases(), shop.rollback()) == (True, before, [])


@pytest.mark.long
def test_the_digest_finishes_a_rollback_whose_failed_unit_is_already_restored(shop):
    before = shop.databases()
    shop.infra("orders", "reports").script("dns", "bad").release(exits=3)
    stopped = shop.roll_back()
    assert (shop.live("dns"), len(shop.databases())) == (["v1"], 2)
    assert shop.rollback()[-1].endswith("--no-destroy")
    shop.paste(advised(stopped, "infra", 1))
    assert (shop.live("dns"), shop.databases(), shop.rollback()) == (["v1"], before, [])


@pytest.mark.long
def test_the_rollback_is_printed_until_the_failed_unit_is_approved(shop):
    good = shop.web("v2", approval="manual").release("--approve=web")
    shop.web("bad", approval="manual").release("--approve=web", exits=3)
    stopped = shop.roll_back()
    assert shop.rollback() == [f"nyl reconcile -e prod --source {good} --no-destroy"]
    shop.paste(advised(stopped, "web"))
    assert (shop.live("web"), shop.rollback()) == (["v2"], [])


@pytest.mark.long
def test_a_unit_that_waits_for_approval_does_not_undo_other_releases(shop):
    shop.script("dns", "v2", approval="manual").infra("orders", "reports").release(exits=2)
    shop.web("v3").release(exits=2)
    before = shop.databases()
    shop.web("bad").release(exits=3)
    shop.roll_back()
    assert (shop.live("web", "dns"), shop.databases(), shop.rollback()) == (["v3", "v1"], before, [])


@pytest.mark.long
def test_runs_of_single_units_are_neither_undone_nor_completed(shop):
    shop.web("v2").script("dns", "v2").release("--unit=web")
    shop.infra("orders", "reports").release("--unit=infra")
    before = shop.databases()
    shop.web("bad").release("--unit=web", exits=3)
    shop.roll_back()
    assert (shop.live("web", "dns"), shop.databases(), shop.rollback()) == (["v2", "v1"], before, [])


@pytest.mark.long
def test_a_failed_migration_has_one_rollback_that_does_not_contradict_itself(tmp_path):
    shop = deployed(tmp_path, promoted=True)
    failing_migration(shop)
    promote, recover, _ = shop.rollback()
    for name in ("status", "reconcile"):
        assert shop.nyl(name, "-e", "prod", exits=3).stderr.count(promote) == 1
    assert not shop.paste([promote, recover]).codes


@pytest.mark.parametrize("is_unprotected", [False, True])
def test_a_commit_of_the_state_is_rejected_with_its_source_commit(world, is_unprotected):
    world.environment(allowUnprotectedSource=is_unprotected).unit("web").initialise()
    run = world.reconcile().environment("dev")
    (error,) = world.reconcile("--source", run["desired"][:8], exits=1).diagnostics
    assert error["fix"].startswith(f"use its source commit {run['source']}")


def test_a_script_that_fails_in_both_versions_is_not_held(world):
    world.environment().unit("web", script="exit 1", idempotent=True).initialise()
    world.unit("web", script="exit 2", idempotent=True).commit()
    world.reconcile(exits=3)
    (failure,) = (each for each in world.reconcile("--source", "HEAD~", exits=3).diagnostics if each.get("unit"))
    assert "nyl hold" not in failure["fix"]
