"""A plan predicts the results of the roots that read the Terraform state of `db`."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Severity
from nyl.core.structs import replace
from nyl.engine.model.requests import Proposal
from nyl.engine.model.results import OutputRemoval
from nyl.engine.model.stops import Cause
from nyl.project.units import UnitAddress
from nyl.units.commands.driver import CommandDriver
from nyl.units.outcomes import Failed, FailureCategory, OutputLoss, Succeeded
from nyl.units.terraform.driver import OpenTofuDriver
from tests.engine.planning.forecasting import PLAN, rows
from tests.engine.projects import initialised, planned, reconciled
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.policies import policy
from tests.support.worlds.remote_states import declare_root
from tests.support.worlds.terragrunt import environments

EMPTY = replace(PLAN, text="")
FAILURE = Failed(FailureCategory.EXECUTION, retryable=True, message="no such output")
LOSS = OutputLoss("ips", is_whole=False)
DB = UnitAddress("db")
TAG = from_unit("build", "tag")
DEV = {"environment": "dev"}


@pytest.fixture
def plans(world, monkeypatch):
    """Declare roots in which `web` reads `app`, and `app` reads `db`. Return their plans, which a test can replace."""
    plans = dict.fromkeys(("db", "app", "web"), PLAN)
    monkeypatch.setattr(OpenTofuDriver, "plan", lambda _driver, unit, *_: plans[unit.name])
    declare_root(environments(world, "dev"), "dev/db")
    declare_root(world, "dev/app", "dev/db")
    declare_root(world, "dev/web", "dev/app")
    initialised(world)
    return plans


def test_a_removal_is_announced_to_all_readers_and_their_plans_cover_no_new_outputs(world, plans):
    plans["db"] = replace(PLAN, output_losses=(LOSS,), removes_output=True)
    units = rows(world, preview=True)
    for reader in ("app", "web"):
        assert units[reader].forecast.removals == (OutputRemoval(DB, stops_readers=True, loss=LOSS),)
        assert units[reader].forecast.outputs_runs == {}


def test_a_scale_down_is_announced_to_the_direct_reader_whose_plan_covers_the_new_outputs(world, plans):
    plans["db"] = replace(PLAN, output_losses=(LOSS,))
    units = rows(world, preview=True)
    assert units["app"].forecast.removals == (OutputRemoval(DB, stops_readers=False, loss=LOSS),)
    assert units["app"].forecast.outputs_runs == {"db": None}
    assert units["app"].changes == PLAN.text
    assert units["web"].forecast.removals == ()


def test_a_script_that_runs_after_a_root_is_not_a_reader(world, plans):
    plans["db"] = replace(PLAN, output_losses=(LOSS,), removes_output=True)
    spec = {"command": "true", "dependsOn": [{"unit": "db", "rerun": True}]}
    world.write("units/smoke.yaml", resource("units.gitops.nyl/v1", "Command", "smoke", spec, DEV))
    world.commit()
    smoke = rows(world, preview=True)["smoke"]
    assert smoke.forecast.removals == ()
    assert smoke.changes is None
    plans["db"] = PLAN
    assert rows(world, preview=True)["smoke"].forecast.outputs_runs == {}


def test_the_readers_of_a_denied_plan_stay_blocked(world, plans):
    plans["db"] = replace(PLAN, document=b"{}")
    policy(world, command="false").commit()
    units = rows(world, preview=True)
    assert units["db"].stop.cause is Cause.POLICY_DENIED
    assert not units["app"].may_run


def apply_with(monkeypatch, outcome):
    def execute(_driver, unit, context):
        return context.claim({unit.name: f"lineage {unit.name}"}) or outcome

    monkeypatch.setattr(OpenTofuDriver, "execute", execute)


@pytest.fixture
def deployed(world, plans, monkeypatch):
    """Deploy the roots, whose plans then keep their outputs."""
    apply_with(monkeypatch, Succeeded())
    assert not reconciled(world).all_diagnostics
    plans.update({name: replace(PLAN, same_outputs_as=f"lineage {name}") for name in plans})
    return declare_root(world, "dev/db", value="v2")


def test_readers_get_work_from_a_new_output_or_a_replacement(deployed, plans):
    def readers():
        units = rows(deployed, preview=True)
        return {(units[name].forecast.unchanged, units[name].forecast.if_outputs_change) for name in ("app", "web")}

    deployed.commit()
    assert readers() == {(True, False)}
    plans["db"] = PLAN
    assert readers() == {(False, True)}
    plans["db"] = replace(PLAN, keeps_resources=False)
    assert readers() == {(False, False)}


def test_readers_that_missed_a_replacement_run_although_the_next_plan_keeps_the_outputs(deployed):
    deployed.commit()
    reconciled(deployed, units=("db",))
    declare_root(deployed, "dev/db", value="v3").commit()
    units = rows(deployed, preview=True)
    assert not units["app"].forecast.unchanged
    assert not units["web"].forecast.unchanged


def test_a_root_that_runs_after_a_script_reads_no_state_from_it(deployed, plans, monkeypatch):
    disruptive = replace(PLAN, keeps_resources=False, output_losses=(LOSS,), removes_output=True)
    monkeypatch.setattr(CommandDriver, "plan", lambda *_: disruptive)
    deployed.unit("build", plan="true", labels=DEV)
    declare_root(deployed, "dev/app", "dev/db", dependsOn=[{"unit": "build", "rerun": True}]).commit()

    units = rows(deployed, preview=True)

    assert units["app"].forecast.outputs_runs.keys() == {"db"}
    assert units["app"].forecast.removals == ()
    assert units["web"].forecast.unchanged
    plans["app"] = PLAN
    assert rows(deployed, preview=True)["web"].forecast.removals == ()


def test_a_root_that_runs_after_another_may_pass_on_its_new_outputs(deployed, plans):
    plans["db"] = PLAN
    declare_root(deployed, "dev/app", dependsOn=[{"unit": "db", "rerun": True}]).commit()
    assert rows(deployed, preview=True)["web"].forecast.if_outputs_change


def test_a_readers_own_edit_runs_whatever_its_producer_outputs(deployed, plans):
    plans["db"] = PLAN
    declare_root(deployed, "dev/app", "dev/db", value="v2").commit()
    units = rows(deployed, preview=True)
    assert not units["app"].forecast.if_outputs_change
    assert units["app"].forecast.outputs_runs == {"db": units["db"].run}

    plans["db"] = replace(PLAN, same_outputs_as="lineage db")
    web = rows(deployed, preview=True)["web"]
    assert web.forecast.unchanged
    assert web.changes == ""


def test_a_plan_with_an_assumed_value_does_not_prove_that_readers_stay_current(deployed, plans):
    deployed.unit("build", writes={"tag": "a"}, labels=DEV).commit()
    reconciled(deployed)
    deployed.unit("build", writes={"tag": "b"}, labels=DEV)
    declare_root(deployed, "dev/db", extra='variable "tag" {}\n', variables={"tag": TAG}).commit()

    forecast = rows(deployed, preview=True)["app"].forecast

    assert forecast.if_outputs_change
    assert forecast.assumed == ("spec.dependsOn (result of db)",)

    # Once `db` is deployed with that value, it is not expected to apply its plan.
    reconciled(deployed)
    deployed.unit("build", writes={"tag": "c"}, labels=DEV).commit()
    plans["db"] = replace(PLAN, keeps_resources=False)
    assert rows(deployed, preview=True)["app"].forecast.unchanged


def test_a_backend_conflicts_only_if_its_path_is_planned_and_not_assumed(deployed, monkeypatch):
    def has_conflict():
        return "claims" in (rows(deployed, preview=True)["web"].plan_error or "")

    def plan(_driver, unit, context, _receipt):
        path = unit.spec.get("backend", {}).get("path", unit.name)
        return context.claim({path: f"lineage {path}"}) or PLAN

    monkeypatch.setattr(OpenTofuDriver, "plan", plan)
    taken = {"path": "db"}
    deployed.unit("store", writes=taken, labels=DEV).commit()
    reconciled(deployed)
    deployed.unit("store", script=": 2", plan="echo change", writes=taken, labels=DEV)
    declare_root(deployed, "dev/web", backend={"path": from_unit("store", "path")}).commit()
    assert not has_conflict()
    monkeypatch.setattr(CommandDriver, "plan", lambda *_: replace(PLAN, outputs=taken))
    assert has_conflict()


def test_a_deployed_removal_reaches_indirect_readers_only_through_changed_outputs(deployed, plans, monkeypatch):
    def removals():
        return rows(deployed, preview=True)["web"].forecast.removals

    apply_with(monkeypatch, Succeeded(removes_output=True, same_resources_as="lineage db"))
    deployed.commit()
    reconciled(deployed, units=("db",))
    assert removals() == ()
    plans["app"] = PLAN
    assert removals() == (OutputRemoval(DB, stops_readers=True),)
    declare_root(deployed, "dev/db", value="v3").commit()
    assert removals() == (OutputRemoval(DB, stops_readers=True),)


def test_a_current_producer_without_a_removal_announces_none(deployed, plans):
    plans["app"] = plans["new"] = PLAN
    declare_root(deployed, "dev/db")
    declare_root(deployed, "dev/new", "dev/db")
    declare_root(deployed, "dev/app", "dev/db", "dev/new").commit()
    assert rows(deployed, preview=True)["web"].forecast.removals == ()


def test_a_root_whose_first_apply_failed_gives_its_readers_work(world, plans, monkeypatch):
    apply_with(monkeypatch, FAILURE)
    reconciled(world)
    assert not rows(world, preview=True)["app"].forecast.unchanged


@pytest.fixture
def severity(world, plans, monkeypatch):
    """Fail the plan of `web`, which a pull request edits. Return a function that plans and returns the severity."""

    def severity(*environments, **request):
        report = planned(world, *environments, preview=True, **request)
        [failure] = (each for each in report.all_diagnostics if each.code is Code.PLAN_FAILED and each.unit == "web")
        return failure.severity

    monkeypatch.setattr("nyl.engine.planning.module_checks.edited_units", lambda *_: {"web"})
    monkeypatch.setattr(OpenTofuDriver, "find_source_error", lambda *_: None)
    plans.update({name: replace(plan, text="") for name, plan in plans.items()}, web=FAILURE)
    declare_root(world, "dev/web", "dev/app", value="v2").commit()
    return severity


def test_a_readers_failed_plan_is_an_error_only_if_no_producer_can_fix_it(deployed, severity, plans):
    assert severity() is Severity.ERROR
    assert rows(deployed, preview=True)["web"].forecast is not None
    plans["db"] = replace(plans["db"], text="changes")
    assert severity() is Severity.WARNING


@pytest.mark.parametrize("plan", [FAILURE, replace(EMPTY, assumed=("mock",))], ids=["failed", "mocked"])
def test_a_producer_without_a_reliable_plan_may_fix_its_reader(severity, plans, plan):
    plans["db"] = plan
    assert severity() is Severity.WARNING


def test_a_script_with_an_empty_plan_may_fix_a_reader_until_it_has_run(world, severity):
    world.unit("build", plan="true", labels=DEV)
    declare_root(world, "dev/db", dependsOn=[{"unit": "build", "rerun": True}]).commit()
    assert severity() is Severity.WARNING
    reconciled(world, units=("build",))
    assert severity() is Severity.ERROR


def test_a_producer_in_an_environment_that_is_not_planned_may_fix_its_readers(world, severity, plans, monkeypatch):
    plans["network"] = EMPTY
    declare_root(environments(world, "shared"), "shared/network")
    initialised(declare_root(world, "dev/db", "shared/network"), "shared")
    assert severity("dev") is Severity.WARNING
    assert severity("dev", "shared") is Severity.ERROR

    apply_with(monkeypatch, Succeeded())
    reconciled(world, units=("db",))
    assert severity("dev") is Severity.WARNING


def test_a_reader_is_planned_without_a_producer_that_the_command_does_not_deploy(world, plans, monkeypatch):
    plans["db"] = replace(PLAN, values={})
    monkeypatch.setattr(CommandDriver, "plan", lambda *_: replace(PLAN, outputs={"tag": "a"}))
    declare_root(environments(world, "shared"), "shared/network")
    world.unit("build", plan="true", writes={"tag": "a"}, labels=DEV)
    declare_root(world, "dev/db", "shared/network", extra='variable "tag" {}\n', variables={"tag": TAG})
    assert rows(initialised(world, "shared"), preview=True)["db"].resource_values == {}


def test_a_pull_request_fails_on_an_invalid_module_that_stays_blocked(world, severity, monkeypatch):
    monkeypatch.setattr(OpenTofuDriver, "find_source_error", lambda *_: FAILURE)
    environments(world, "shared").unit("network", labels={"environment": "shared"})
    declare_root(world, "dev/db", dependsOn=[{"environment": "shared", "unit": "network"}])
    proposal = Proposal(initialised(world, "shared").commit(), "main")
    assert severity(proposal=proposal) is Severity.ERROR
