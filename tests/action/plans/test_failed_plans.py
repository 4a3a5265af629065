import pytest

from nyl.action.plans.failed_plans import with_hold_offers
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.engine.model.results import Action, EnvironmentReport, Report, ReportKind, UnitReport

CHECK = {"NYL_ACTION_FAIL_ON_UNPLANNED": "true"}
MERGE = {"NYL_ACTION_ENVIRONMENT": "prod", "NYL_ACTION_RUN_STAGES": '[["prod"]]'}
PENDING_WARNING = {"on_base": True, "severity": Severity.WARNING}


def fix(environ, *, code=Code.PLAN_FAILED, severity=Severity.ERROR, is_uninitialized=False, **row):
    problem = Diagnostic(code, "Broken.", "repair it", severity, "prod", "a")
    units = (UnitReport("a", "Command", Action.EXECUTE, **row),)
    section = EnvironmentReport("prod", units, diagnostics=(problem,), is_uninitialized=is_uninitialized)
    return with_hold_offers(Report(ReportKind.PLAN, (section,)), environ).all_diagnostics[0].fix


@pytest.mark.parametrize(("environ", "facts"), [({}, {"on_base": True}), (CHECK, PENDING_WARNING), (MERGE, {})])
def test_merged_work_that_fails_the_step_gets_a_hold(environ, facts):
    assert "`nyl hold -e prod --unit a --reason <text>`" in fix(environ, **facts)


@pytest.mark.parametrize(
    ("environ", "facts"),
    [
        (CHECK, {}),
        (CHECK, {"on_base": True, "is_uninitialized": True}),
        (CHECK, PENDING_WARNING | {"may_run": True}),
        (CHECK | {"NYL_WITHHELD_VARIABLES": "*"}, PENDING_WARNING),
        (MERGE, {"severity": Severity.WARNING}),
        (MERGE, {"code": Code.POLICY_DENIED}),
    ],
)
def test_other_problems_keep_their_fix(environ, facts):
    assert fix(environ, **facts) == "repair it"
