"""The comparison of a plan with its run detects each kind of disagreement, and accepts what no plan can know."""

import pytest

from tests.scenarios.convergence.model import ViolationError
from tests.scenarios.convergence.system import check_prediction
from tests.support.predictions import disagreements, plan_arguments

UNCHANGED = {"action": "none"}
EXECUTE = {"action": "execute"}
TEARDOWN = {"action": "teardown"}
CURRENT = {"result": "current"}
EXECUTED = {"result": "executed", "durationMs": 0}
REMOVED = {"result": "removed", "durationMs": 0}
FAILED = {"result": "failed", "cause": "failed", "durationMs": 0}
CLAIMED = FAILED | {"category": "ownership"}
IN_USE = {"result": "pending-teardown", "cause": "in-use"}


def report(*diagnostics, **units):
    rows = {name: row for name, row in units.items() if row}
    return {"environments": {"dev": {"units": rows}}, "diagnostics": diagnostics}


def refused(code):
    return report({"code": code, "severity": "error"})


def waiting(**forecast):
    forecast = {"assumed": [], "unknown": [], "unchanged": False} | forecast
    return {"action": "blocked", "cause": "producer", "mayRun": True, "preview": forecast}


def stopped(cause):
    return {"result": "awaiting-approval", "cause": cause, "durationMs": 0}


def kinds(plan, run):
    return [each.kind for each in disagreements(plan, run)]


@pytest.mark.parametrize(
    ("kind", "planned", "result"),
    [
        ("unannounced-work", UNCHANGED, EXECUTED),
        ("unannounced-work", UNCHANGED, FAILED),
        ("unannounced-work", waiting(unchanged=True), EXECUTED),
        ("unannounced-work", {}, REMOVED),
        ("unannounced-work", {"action": "retain"}, REMOVED),
        ("lifted-stop", {"action": "held"}, EXECUTED),
        ("lifted-stop", {"action": "blocked"}, EXECUTED),
        ("missing-work", EXECUTE, CURRENT),
        ("missing-work", waiting(), CURRENT),
        ("missing-work", TEARDOWN, {}),
        ("unannounced-stop", waiting(), stopped("destructive")),
        ("unannounced-stop", waiting(cause="local-run"), stopped("unsafe-rerun")),
        ("unannounced-stop", UNCHANGED, stopped("outside-plan")),
        ("unannounced-stop", EXECUTE | {"policies": [{"result": "pass"}]}, stopped("policy-waiver")),
        ("unannounced-stop", EXECUTE, {"result": "held", "cause": "held"}),
        ("unannounced-stop", EXECUTE, CLAIMED),
        ("unannounced-stop", TEARDOWN, IN_USE),
    ],
)
def test_a_false_plan_is_reported_with_both_rows(kind, planned, result):
    assert disagreements(report(app=planned), report(app=result)) == [(kind, "dev/app", planned, result)]


@pytest.mark.parametrize(
    ("planned", "result"),
    [
        (UNCHANGED, CURRENT),
        (EXECUTE, EXECUTED),
        (EXECUTE, FAILED),
        (EXECUTE, stopped("no-destroy")),
        (EXECUTE | {"policies": [{"result": "fail"}]}, stopped("policy-waiver")),
        (TEARDOWN, REMOVED),
        (TEARDOWN | {"cause": "in-use"}, IN_USE),
        (waiting(unchanged=True, assumed=["db.port"]), EXECUTED),
        (waiting(unknown=["db.port"]), CURRENT),
        (waiting(cause="unsafe-rerun"), stopped("unsafe-rerun")),
        (waiting() | {"needsApproval": True}, stopped("approval")),
    ],
)
def test_a_true_plan_is_accepted(planned, result):
    assert kinds(report(app=planned), report(app=result)) == []


def test_a_failed_consumer_may_keep_its_producer_in_use():
    assert kinds(report(app=EXECUTE, db=TEARDOWN), report(app=FAILED, db=IN_USE)) == []


@pytest.mark.parametrize(("unit", "expected"), [("app", []), ("db", ["unannounced-stop"])])
def test_a_warning_announces_a_refused_claim_only_for_its_unit(unit, expected):
    warning = {"code": "NYL-RESOURCE-CLAIMED", "severity": "warning", "environment": "dev", "unit": unit}

    assert kinds(report(warning, app=EXECUTE), report(app=CLAIMED)) == expected


def test_a_refusal_must_apply_to_both_commands():
    refusal = refused("NYL-TEARDOWN-UNSUPPORTED")

    assert kinds(report(app=TEARDOWN), refusal) == ["different-error"]
    assert kinds(refusal, report(app=REMOVED)) == ["different-error"]
    assert kinds(refusal, refusal) == []


def test_a_warning_announces_a_refusal():
    plan = report({"code": "NYL-PROMOTE-NO-EVIDENCE", "severity": "warning"}, app=EXECUTE)

    assert kinds(plan, refused("NYL-PROMOTE-NO-EVIDENCE")) == []


@pytest.mark.parametrize(
    ("cause", "unchecked", "checked"),
    [
        ("newer-commit", waiting(), EXECUTE),
        ("attestation", waiting(), EXECUTE),
        ("policy-denied", TEARDOWN, TEARDOWN | {"resources": []}),
    ],
)
def test_a_history_accepts_a_stop_only_if_plans_do_not_check_for_it(cause, unchecked, checked):
    run = report(app=stopped(cause))

    check_prediction(report(app=unchecked), run)
    with pytest.raises(ViolationError, match="unannounced-stop: dev/app"):
        check_prediction(report(app=checked), run)


def test_a_run_may_be_refused_for_its_own_options():
    assert kinds(report(app=EXECUTE), refused("NYL-APPROVAL-INVALID")) == []


@pytest.mark.parametrize(
    ("run", "plan"),
    [
        ("reconcile -e dev --reapply --reason Again --unit app", "plan --preview -e dev --reapply --unit app"),
        ("teardown -e dev --all --approve db", "plan --teardown -e dev --all"),
    ],
)
def test_a_plan_gets_the_options_that_it_shares_with_its_run(run, plan):
    assert plan_arguments(run.split()) == plan.split()
