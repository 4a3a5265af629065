from types import SimpleNamespace
from typing import Any

import pytest

import nyl
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.execution.reports.run_rows import unit_order
from nyl.engine.execution.reports.status_rows import status_row
from nyl.engine.execution.reports.unit_reports import plan_row
from nyl.engine.execution.reports.unit_warnings import condition_warnings
from nyl.engine.model.results import LeavingEffect, Result, UnitReport, UnitState
from nyl.engine.model.stops import Cause, Stop, failure_stop
from nyl.engine.rules.recovery.conditions import condition_warning, hold_stop
from nyl.engine.rules.removal.requested_teardowns import TeardownOptions, with_teardown_request
from nyl.project.resources import EnvironmentSource
from nyl.state.model.documents import LifecycleState, ObservedUnit, TeardownRequested
from tests.engine.builders import (
    BREAKS,
    DESIRED,
    EARLIER,
    HOLD,
    KEY,
    NOW,
    OTHER_KEY,
    RUN,
    Estate,
    S,
    codes,
    desired,
    failed,
    observed,
    output,
    receipt,
    uncertain,
    unit,
)

# Unit reports of a run, a plan and a status.


DB = unit("db", outputs={"host": "string"})


def built(known: ObservedUnit | None = None) -> Estate:
    """A database that has run, and of which something else may be known."""
    estate = Estate(DB)
    estate.run()
    if known is not None:
        estate.record(replace(estate.state.observed["db"], receipt=known.receipt, condition=known.condition))
    return estate


def planned(estate: Estate) -> UnitReport:
    return plan_row(estate.units["db"], estate.resolutions()["db"], estate.ledger(), S)


def status(estate: Estate, **running: str) -> UnitReport:
    return status_row(estate.units["db"], estate.resolutions()["db"], estate.ledger(), running, S)


def ran(estate: Estate, **options: Any) -> UnitReport:
    return estate.run(**options).verdicts[0]


STANDINGS = [
    (None, "current", "none", "current"),
    (observed(receipt=receipt(OTHER_KEY)), "executed", "execute", "ready"),
    (observed(condition=failed(retryable=True)), "executed", "execute", "failed"),
    (observed(condition=failed()), "failed", "blocked", "failed"),
    (observed(condition=uncertain()), "uncertain", "blocked", "uncertain"),
]


@pytest.mark.parametrize(("known", "result", "action", "state"), STANDINGS)
def test_each_status_has_a_result_an_action_and_a_state(
    known: ObservedUnit | None, result: str, action: str, state: str
) -> None:
    assert str(planned(built(known)).verdict) == action
    assert str(status(built(known)).verdict) == state
    assert str(ran(built(known)).verdict) == result


def test_a_held_unit_names_the_source_commit_whose_changes_wait() -> None:
    estate = built().hold("db").declare(unit("db", command=["./new.sh"]))
    assert (str(ran(estate).verdict), ran(estate).detail) == ("held", f"a change is pending at {S}")
    assert planned(estate).reason == status(estate).detail == f"a change is pending at {S}"
    assert ran(built().hold("db")).detail == ""


def test_a_held_unit_without_an_incarnation_names_the_source_commit_that_would_create_it() -> None:
    kept = replace(built().state.desired["db"], lifecycle=LifecycleState.HELD, hold=HOLD)
    estate = Estate(DB).record(replace(kept, unit=replace(kept.unit, uid=None)))
    assert {ran(estate).detail, planned(estate).reason, status(estate).detail} == {f"a change is pending at {S}"}
    later = plan_row(estate.units["db"], estate.resolutions()["db"], estate.ledger(), DESIRED)
    assert later.reason == f"a change is pending at {S}"


def test_a_held_unit_has_the_kind_that_runs_whatever_source_makes_of_it() -> None:
    estate = built()
    document = estate.state.desired["db"]
    estate.record(replace(document, unit=replace(document.unit, kind="Probe"))).hold("db")
    assert {ran(estate).kind, planned(estate).kind, status(estate).kind} == {"Probe"}
    assert ran(estate).detail == f"a kind change is pending at {S}"


def test_an_execution_is_reported_with_reason_outputs_and_time() -> None:
    reported = Estate(DB).run().verdicts[0]
    assert (reported.reason, reported.outputs, reported.duration_ms) == ("no receipt", {"host": "host-of-db"}, 0)
    assert reported.execution_key is not None


def test_a_failure_is_reported_with_category_detail_and_no_outputs() -> None:
    reported = Estate(DB).run({"db": BREAKS}).verdicts[0]
    assert (reported.category, reported.retryable, reported.detail, reported.outputs) == (
        "execution",
        False,
        BREAKS.message,
        None,
    )


def test_a_failure_that_still_waits_is_reported_like_the_run_that_met_it() -> None:
    reported = ran(built(observed(condition=failed())))
    assert (reported.category, reported.retryable, reported.detail, reported.run) == (
        "execution",
        False,
        "exit code 1",
        EARLIER,
    )


def test_a_plan_reports_why_a_unit_would_run_or_that_it_waits() -> None:
    assert planned(Estate(DB)).reason == "no receipt"
    assert planned(built(observed(condition=uncertain()))).detail == "uncertain, waits for an operator"


@pytest.mark.parametrize(
    ("known", "word"),
    [(observed(receipt=None), "none"), (observed(receipt=receipt(OTHER_KEY)), "outdated"), (None, "current")],
)
def test_status_shows_whether_the_receipt_is_current(known: ObservedUnit | None, word: str) -> None:
    assert status(built(known)).receipt == word


def test_status_shows_what_a_live_run_executes() -> None:
    reported = status(Estate(DB), db=RUN)
    assert (reported.verdict, reported.run) == (UnitState.RUNNING, RUN)


def test_status_without_fingerprints_reports_that_the_unit_was_not_evaluated() -> None:
    estate = built()
    estate.inputs = lambda unit, spec: None
    reported = status(estate)
    assert (reported.verdict, reported.detail) == (UnitState.READY, "not evaluated")
    assert reported.receipt != "outdated"


def test_status_of_a_held_unit_reports_a_teardown_that_was_requested() -> None:
    estate = built().hold("db")
    requested = TeardownOptions(TeardownRequested("alice", NOW, "broken"))
    estate.record(with_teardown_request(estate.state.desired["db"], requested, LeavingEffect.TEARDOWN))
    assert status(estate).detail == "a teardown requested by alice is pending"


def test_status_of_a_held_unit_that_was_not_evaluated_claims_no_change() -> None:
    estate = built().hold("db")
    estate.inputs = lambda unit, spec: None
    assert (status(estate).verdict, status(estate).detail) == (UnitState.HELD, "")


def test_a_blocked_units_receipt_is_checked_against_its_desired_document() -> None:
    estate = Estate(unit("db"), unit("web", "db"))
    estate.run()
    estate.declare(unit("db", command=["./new.sh"]), unit("web", "db"))
    reported = status_row(estate.units["web"], estate.resolutions()["web"], estate.ledger(), {}, S)
    assert (reported.verdict, reported.receipt) == (UnitState.BLOCKED, "current")


@pytest.mark.parametrize(
    ("known", "detail"),
    [
        (observed(), ""),
        (observed(condition=failed(retryable=True)), "exit code 1; the next reconcile retries it"),
    ],
)
def test_status_detail_mentions_a_retry(known: ObservedUnit, detail: str) -> None:
    assert status(built(known)).detail == detail


def test_another_nyl_version_in_the_receipt_is_shown_and_changes_nothing() -> None:
    estate = built()
    assert planned(estate).nyl_version is None
    known = estate.state.observed["db"].receipt
    assert known is not None
    estate.record(replace(estate.state.observed["db"], receipt=replace(known, nyl_version="0.0.1")))
    assert (planned(estate).nyl_version, str(planned(estate).verdict)) == ("0.0.1", "none")
    assert (status(estate).nyl_version, str(status(estate).verdict)) == ("0.0.1", "current")
    assert (ran(estate).nyl_version, str(ran(estate).verdict)) == ("0.0.1", "current")
    assert nyl.__version__ != "0.0.1"


def test_dispatched_units_come_first_then_the_others_in_dependency_order() -> None:
    assert unit_order(["c", "a"], ["a", "b", "c", "d"]) == ("c", "a", "b", "d")


def test_parallel_units_are_reported_by_name_before_what_waited_for_them() -> None:
    estate = Estate(unit("b", outputs={"x": "string"}), unit("a"), unit("c", values={"x": output("x", "b")}))
    assert [each.unit for each in estate.run().verdicts] == ["a", "b", "c"]


def test_a_document_without_an_observed_one_is_reported_too() -> None:
    estate = Estate(DB).record(desired("db", KEY))
    assert (status(estate).receipt, status(estate).run) == ("none", None)


def test_an_uncertain_unit_that_waits_for_an_approval_is_still_uncertain() -> None:
    estate = Estate(unit("db", approval="manual", idempotent=True)).record(desired(), observed(condition=uncertain()))
    found = ran(estate)
    assert (str(found.verdict), found.exit) == ("awaiting-approval", Exit.UNCERTAIN)
    assert str(planned(estate).verdict) == "await-approval"
    assert str(status(estate).verdict) == "uncertain"
    (warning,) = condition_warnings("dev", [status(estate)])
    assert "`nyl reconcile -e dev --approve db`" in warning.fix


# Warnings about failed units.


def failure(verdict=UnitState.FAILED, category="execution", retryable=True, kind="Command"):
    stop = failure_stop("x", category, retryable=retryable)
    return UnitReport("db", kind, verdict, detail="x", category=category, retryable=retryable, stop=stop)


def test_a_retryable_failure_points_to_the_next_run_and_another_to_recover() -> None:
    warnings = condition_warnings("dev", [failure(), failure(retryable=False)])
    assert codes(warnings) == ["NYL-UNIT-FAILED", "NYL-UNIT-FAILED"]
    assert "then run `nyl reconcile -e dev`" in warnings[0].fix
    assert "nyl recover -e dev --unit db" in warnings[1].fix


def test_only_a_script_that_needs_an_operator_is_told_about_idempotent() -> None:
    rows = [failure(retryable=False), failure(), failure(retryable=False, kind="Plugin")]
    assert ["`idempotent: true`" in each.fix for each in condition_warnings("dev", rows)] == [True, False, False]


@pytest.mark.parametrize(("idempotent", "step"), [(True, "`nyl reconcile -e dev`"), (False, "`nyl recover -e dev")])
def test_an_uncertain_unit_gets_only_the_step_for_its_recovery_policy(idempotent, step) -> None:
    estate = Estate(unit("db", idempotent=idempotent)).record(desired(), observed(condition=uncertain()))
    (warning,) = condition_warnings("dev", [status(estate)])
    assert (step in warning.fix, warning.fix.count("`nyl ")) == (True, 1)


def test_the_fix_depends_on_the_failure_category() -> None:
    fixes = [each.fix for each in condition_warnings("dev", [failure(), failure(category="credentials")])]
    assert [fix.partition(",")[0] for fix in fixes] == ["fix the error", "set the credentials that the error names"]


def test_a_correction_in_a_pinned_environment_needs_a_new_pin() -> None:
    rows = [failure(), failure(category="credentials")]
    warnings = condition_warnings("dev", rows, source=EnvironmentSource(commit="a" * 40))
    assert ["`spec.source.commit`" in each.fix for each in warnings] == [True, False]


def test_a_recorded_failure_is_not_reported_as_a_new_one() -> None:
    recorded = failure(Result.FAILED)
    assert [warning.message for warning in condition_warnings("dev", [recorded, replace(recorded, duration_ms=0)])] == [
        "unit db was not run; it failed in an earlier run: x",
        "unit db failed: x",
    ]


@pytest.mark.parametrize("condition", [failed(), replace(uncertain(), needs_operator=True)])
@pytest.mark.parametrize(("category", "step"), [("backend", "-- import"), ("action", "-invoke=")])
def test_the_fix_imports_or_invokes_before_it_retries(condition, category, step) -> None:
    condition = replace(condition, category=category, retryable=False)
    warning = condition_warning("dev", status(built(observed(condition=condition))))
    assert warning is not None
    assert warning.fix.index(step) < warning.fix.index("--retry")


@pytest.mark.parametrize("has_drift", [True, False])
def test_a_hold_that_keeps_drift_is_lifted_after_the_code_has_the_change(has_drift: bool) -> None:
    held = UnitReport("db", "OpenTofu", Result.HELD, stop=Stop(Cause.HELD, has_drift=has_drift))
    warning = condition_warning("dev", held)
    assert warning is not None
    assert ("first add it to the code" in warning.fix) is has_drift


@pytest.mark.parametrize(
    ("reason", "pause", "is_advised"), [("incident", None, False), ("rollback", None, True), ("incident", "yes", True)]
)
@pytest.mark.parametrize("pending", ["it changed", ""])
def test_only_a_hold_in_a_rollback_is_lifted_after_the_fix(reason, pause, is_advised, pending):
    stop = hold_stop(SimpleNamespace(pause=pause, promotions={}), reason)
    warning = condition_warning("dev", UnitReport("db", "OpenTofu", Result.HELD, detail=pending, stop=stop))
    assert ("rollback" in warning.fix) is is_advised


def test_the_run_that_starts_a_rollback_advises_merging_the_fix_before_lifting_any_hold():
    held = UnitReport("db", "OpenTofu", Result.HELD, detail="it changed", stop=Stop(Cause.HELD, hold_reason="down"))
    [warning] = condition_warnings("dev", [held], is_rollback=True)
    assert "first merge the fix" in warning.fix
