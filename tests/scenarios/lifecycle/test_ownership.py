"""A Terraform state belongs to one unit, and a unit stays with its state."""

import shutil

import pytest
import yaml

from tests.support.servers.state_server import state_server
from tests.support.tools import tofu
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.gadgets import DRIVER, gadget, install
from tests.support.worlds.stacks import environments, module, resource_ids, stack, tfstate

CLAIMED, CHANGED = "NYL-RESOURCE-CLAIMED", "NYL-RESOURCE-CHANGED"


@pytest.fixture
def project(world):
    tofu()
    return module(module(environments(world), "a"), "b")


@pytest.fixture
def applied(project):
    stack(project, "db").initialise("dev", "prod").reconcile()
    return project


@pytest.fixture(params=["with claims", "without claims"])
def any_version(applied, request):
    """The state as this version writes it, and as versions without claims wrote it."""
    for ref in ("desired", "observed") if request.param == "without claims" else ():
        clone = applied.clone(ref, "--branch", f"nyl/dev/{ref}")
        file = clone / ref / "units/db.yaml"
        document = yaml.safe_load(file.read_text())
        del document["claims"]
        file.write_text(yaml.safe_dump(document, sort_keys=False))
        applied.git("commit", "-a", "-C", "HEAD", cwd=clone)
        applied.git("push", cwd=clone)
    return applied


def advice(report, code=CLAIMED):
    return next(f"{found['message']} {found['fix']}" for found in report.diagnostics if found["code"] == code)


@pytest.mark.long
def test_renamed_unit_is_rejected_until_it_declares_moved_from(any_version):
    world, before = any_version, resource_ids(any_version)
    stack(world.remove("units/db.yaml"), "database").commit()
    assert CLAIMED in world.plan(exits=None).codes
    report = world.reconcile("--allow-teardown", exits=3)
    assert report.verdicts() == {"database": "failed", "db": "pending-teardown"}
    assert "movedFrom: db" in advice(report)
    stack(world, "database", movedFrom="db").commit()
    assert world.reconcile().verdicts() == {"database": "current"}
    assert resource_ids(world) == before


@pytest.mark.long
def test_rollback_past_a_rename_moves_the_unit_back(applied):
    before, rollback = resource_ids(applied), ("--source", applied.git("rev-parse", "HEAD"), "--allow-teardown")
    stack(applied.remove("units/db.yaml"), "database", movedFrom="db").commit()
    applied.reconcile()
    assert (applied.reconcile(*rollback).verdicts(), resource_ids(applied)) == ({"db": "current"}, before)


@pytest.mark.long
def test_copied_backend_does_not_touch_a_held_unit_of_another_environment(any_version):
    world, before = any_version, resource_ids(any_version)
    world.nyl("hold", "-e", "dev", "--unit", "db", "--reason", "incident")
    stack(world, "copy", source="b", environment="prod").commit()
    for report in (world.report("validate", exits=1), world.reconcile("-e", "prod", exits=3)):
        assert "dev/db" in advice(report)
        assert "prod/copy" in advice(report)
    assert resource_ids(world) == before


@pytest.mark.long
def test_rejected_copy_does_not_block_the_owner(applied):
    stack(module(applied, "a", count=2), "copy", source="b").commit()
    assert applied.reconcile(exits=3).verdicts() == {"copy": "failed", "db": "executed"}


@pytest.mark.long
def test_state_that_another_environment_declares_is_not_destroyed(applied):
    before = resource_ids(applied)
    stack(applied, "db", environment="prod").commit()
    assert applied.reconcile("--allow-teardown", exits=None).verdicts() == {"db": "pending-teardown"}
    assert CLAIMED in applied.report("teardown", "-e", "dev", "--unit", "db", exits=1).codes
    applied.nyl("state", "forget", "-e", "dev", "--unit", "db")
    applied.reconcile("-e", "prod")
    assert resource_ids(applied) == before


def test_state_is_not_destroyed_while_a_new_unit_has_an_unresolved_backend(applied):
    applied.remove("units/db.yaml").unit("bucket", labels={"env": "prod"}, writes={"path": str(tfstate(applied, "a"))})
    stack(applied, "database", environment="prod", backend={"path": from_unit("bucket", "path")}).commit()
    assert "has not run yet" in advice(applied.reconcile("--allow-teardown", exits=1))
    assert resource_ids(applied)


@pytest.mark.parametrize("migrated", [False, True])
def test_a_plan_accepts_a_new_unit_with_the_same_module_only_if_its_state_is_empty(applied, migrated):
    if migrated:
        shutil.copy(tfstate(applied, "a"), tfstate(applied, "b"))
    stack(applied.remove("units/db.yaml"), "database", state="b").commit()
    assert (CLAIMED in applied.plan(exits=1 if migrated else 2).codes) is migrated


def test_state_left_behind_by_a_migration_is_not_destroyed(applied):
    shutil.copy(tfstate(applied, "a"), tfstate(applied, "b"))
    stack(applied.remove("units/db.yaml"), "database", state="b", environment="prod").commit()
    assert "has not run yet" in advice(applied.reconcile("-e", "dev", "-e", "prod", "--allow-teardown", exits=3))
    assert resource_ids(applied)


def test_existing_state_that_two_units_declare_is_adopted_by_neither(applied):
    before = resource_ids(applied)
    applied.nyl("state", "forget", "-e", "dev", "--unit", "db", "--claims")
    stack(applied, "copy", source="b", environment="prod").commit()
    assert "both claim" in advice(applied.reconcile("-e", "prod", exits=3))
    assert resource_ids(applied) == before


def test_environment_that_is_no_longer_declared_keeps_its_claims(applied):
    stack(applied.remove("environments/dev.yaml"), "db", source="b", environment="prod").commit()
    assert "dev/db" in advice(applied.reconcile("-e", "prod", exits=3))


def test_copy_of_a_state_file_is_recognized_by_its_lineage(applied):
    shutil.copy(tfstate(applied, "a"), tfstate(applied, "b"))
    stack(applied, "copy", source="b", state="b").commit()
    assert "same lineage" in advice(applied.reconcile(exits=3))


@pytest.mark.long
def test_changed_backend_stops_the_unit_until_it_is_accepted(any_version):
    world = stack(any_version, "db", state="b")
    world.commit()
    for _ in range(2):
        assert "a.tfstate" in advice(world.reconcile(exits=3), CHANGED)
    assert not resource_ids(world, "b")
    world.nyl("state", "forget", "-e", "dev", "--unit", "db", "--claims")
    assert world.reconcile().verdicts() == {"db": "executed"}


@pytest.mark.long
def test_migrated_state_is_accepted_and_frees_its_old_location(applied):
    before = resource_ids(applied)
    tfstate(applied, "a").rename(tfstate(applied, "b"))
    stack(stack(applied, "db", state="b"), "other", source="b", dependsOn=["db"]).commit()
    assert applied.reconcile().verdicts() == {"db": "executed", "other": "executed"}
    assert resource_ids(applied, "b") == before


@pytest.mark.long
def test_older_copy_of_a_state_stops_the_unit_until_it_is_accepted(applied):
    shutil.copy(tfstate(applied, "a"), tfstate(applied, "b"))
    module(stack(applied, "db", state="b"), "a", count=2).commit()
    applied.reconcile()
    stack(applied, "db").commit()
    assert "serial 2 of its state" in advice(applied.reconcile(exits=3), CHANGED)
    assert len(resource_ids(applied)) == 1
    applied.nyl("state", "forget", "-e", "dev", "--unit", "db", "--claims")
    assert applied.reconcile().verdicts() == {"db": "executed"}


def test_claim_without_a_serial_follows_a_state_that_got_another_name(applied):
    for ref in ("desired", "observed"):
        applied.edit_state(f"{ref}/units/db.yaml", r", serial \d+|a(?=\.tfstate['\"]?:)", "")
    assert applied.reconcile("--reapply", "--unit", "db", "--reason", "test").verdicts() == {"db": "executed"}


@pytest.mark.long
def test_vanished_state_stops_execution_and_teardown(any_version):
    world = module(any_version, "a", count=2)
    world.commit()
    tfstate(world, "a").unlink()
    assert CHANGED in world.reconcile(exits=3).codes
    world.remove("units/db.yaml").commit()
    assert CHANGED in world.reconcile("--allow-teardown", exits=3).codes
    world.nyl("state", "forget", "-e", "dev", "--unit", "db")


def test_unreadable_environment_stops_only_units_with_claims(applied):
    unreachable = {"repository": {"repoURL": str(applied.tmp / "missing.git")}}
    applied.environment("prod", unitSelector={"matchLabels": {"env": "prod"}}, state=unreachable)
    module(applied, "a", count=2).unit("script", labels={"env": "dev"}).commit()
    report = applied.reconcile(exits=3, hurries=True)
    assert report.verdicts() == {"db": "failed", "script": "executed"}
    assert "environment prod" in advice(report)


def test_backend_address_from_the_runner_is_claimed_without_credentials(project):
    for name in ("a", "b"):
        stack(module(project, name, backend="http"), name, name, backend={}, env={"passthrough": ["TF_HTTP_ADDRESS"]})
    with state_server() as server:
        address = server.backend("shared")["address"]
        report = project.initialise().reconcile(exits=3, environ={"TF_HTTP_ADDRESS": address.replace("//", "//u:pw@")})
    units = {result: unit for unit, result in report.verdicts().items()}
    claims = project.stored(f"observed/units/{units['executed']}.yaml")["claims"]
    assert claims[f"Terraform state http(address={address})"].startswith("lineage ")


def test_concurrent_runs_never_both_apply_one_state(project):
    stack(stack(project, "db"), "copy", source="b", environment="prod").initialise("dev", "prod")
    clones = {name: project.clone(name) for name in ("dev", "prod")}
    runs = [project.start("reconcile", "-e", name, cwd=clone) for name, clone in clones.items()]
    assert any([CLAIMED in "".join(run.communicate()) for run in runs])  # noqa: C419 - wait for both


def test_third_party_driver_declares_claims(world):
    method = "    def claims(self, spec, source):\n        return [spec['values']['bucket']]\n\n    def inputs("
    install(world.environment(), DRIVER.replace("    def inputs(", method))
    gadget(gadget(world, "all", values={"bucket": "assets/"}), "part", values={"bucket": "assets/images/"}).initialise()
    assert CLAIMED in world.report("validate", exits=1).codes
    assert world.reconcile(exits=3).verdicts() == {"all": "executed", "part": "failed"}


def test_a_run_of_several_environments_reads_each_declared_claim_once(world, tmp_path):
    log = f"open({str(tmp_path / 'calls')!r}, 'a').write('.')"
    method = f"    def claims(self, spec, source):\n        {log}\n        return []\n\n    def inputs("
    names = ("dev", "staging", "prod")
    for name in names:
        world.environment(name)
    install(world, DRIVER.replace("    def inputs(", method))
    gadget(world, "a").initialise(*names).nyl("reconcile", *(f"--environment={name}" for name in names))
    # Each unit is read once as a declaration, and once before it executes.
    assert len((tmp_path / "calls").read_text()) == 2 * len(names)


@pytest.mark.parametrize("environment", ["dev", "prod"])
def test_a_rejection_in_an_earlier_run_protects_a_state_whose_module_also_changed(applied, environment):
    shutil.copy(tfstate(applied, "a"), tfstate(applied, "b"))
    stack(applied.remove("units/db.yaml"), "database", source="b", state="b", environment=environment).commit()
    assert CLAIMED in applied.plan("-e", environment, exits=1).codes
    assert "same lineage" in advice(applied.reconcile("-e", environment, exits=3))
    assert applied.reconcile("--allow-teardown", "--leaving", exits=1).verdicts() == {"db": "pending-teardown"}
    assert resource_ids(applied)


def test_an_unrelated_new_unit_does_not_delay_a_teardown(applied):
    stack(applied.remove("units/db.yaml"), "other", source="b", state="b").commit()
    assert applied.reconcile("--allow-teardown", "--leaving").verdicts() == {"db": "removed"}


@pytest.mark.parametrize("case", ["skipped", "blocked", "in another environment", "broken"])
def test_new_unit_that_has_not_run_protects_a_migrated_state(applied, case):
    shutil.copy(tfstate(applied, "a"), tfstate(applied, "b"))
    spec = {"environment": "prod"} if case == "in another environment" else {}
    if case == "blocked":
        applied.unit("gate", labels={"env": "dev"}, writes={"id": "1"}, approval="manual")
        spec = {"variables": {"id": from_unit("gate", "id")}}
        applied.write("stacks/b/variables.tf", 'variable "id" {}\n')
    if case == "broken":
        applied.write("stacks/b/child.tf", 'module "child" {\n  source = "./missing"\n}\n')
    stack(applied.remove("units/db.yaml"), "database", source="b", state="b", **spec).commit()
    report = applied.reconcile("--allow-teardown", *(["--leaving"] if case == "skipped" else []), exits=(1, 3))
    assert ("Cannot check" if case == "broken" else "same lineage") in advice(report)
    assert (report.verdicts()["db"], len(resource_ids(applied))) == ("pending-teardown", 1)


@pytest.mark.long
def test_unit_whose_claim_was_rejected_can_be_removed(applied):
    stack(applied, "copy", source="b").commit()
    applied.reconcile(exits=3)
    applied.nyl("state", "forget", "-e", "dev", "--unit", "copy")
    applied.reconcile(exits=3)
    stack(applied, "copy", source="b", environment="prod").commit()
    assert applied.reconcile().verdicts() == {"db": "current", "copy": "removed"}
    applied.reconcile("-e", "prod", exits=3)
    applied.nyl("state", "delete", "-e", "prod", "--teardown")
    assert resource_ids(applied)
    stack(applied, "copy", source="b").commit()
    applied.reconcile(exits=3)
    applied.nyl("state", "delete", "-e", "dev", "--teardown")
    assert not resource_ids(applied)
