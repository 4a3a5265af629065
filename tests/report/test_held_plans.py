"""A plan appears in the progress if its unit continues, and otherwise in the report."""

import pytest

from nyl.engine.model.events import UnitEnded, UnitOutput
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind, Result, UnitReport
from nyl.report.held_plans import HeldPlans

PLAN = UnitOutput("dev", "db", "Warning: deprecated", is_plan=True)
APPLY = UnitOutput("dev", "db", "Destroying...")
OTHER = UnitOutput("dev", "web", "building")
STOPPED = UnitEnded("dev", "db", Result.AWAITING_APPROVAL, 1)
FAILED = UnitEnded("dev", "db", Result.FAILED, 1)
REPORT = Report(
    ReportKind.RECONCILE, (EnvironmentReport("dev", (UnitReport("db", "OpenTofu", Result.AWAITING_APPROVAL),)),)
)


@pytest.mark.parametrize(
    ("following", "is_confirmed", "shown", "reported"),
    [
        (APPLY, False, [PLAN, APPLY], None),
        (APPLY, True, [APPLY], None),
        (FAILED, True, [PLAN, FAILED], None),
        (STOPPED, False, [STOPPED], PLAN.line),
        (STOPPED, True, [STOPPED], PLAN.line),
        (OTHER, False, [OTHER], PLAN.line),
    ],
)
def test_a_plan_is_shown_once(following, is_confirmed, shown, reported):
    plans = HeldPlans({("dev", "db")} if is_confirmed else set())
    events = []
    plans.forward(events.append, PLAN)
    plans.forward(events.append, following)
    assert (events, plans.in_report(REPORT).environments[0].units[0].changes) == (shown, reported)
