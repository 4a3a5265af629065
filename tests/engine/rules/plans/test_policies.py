"""Only an approval of the plan's digest waives an `approval` policy, and a `deny` policy cannot be waived."""

from nyl.engine.model.policies import PolicyOutcome, PolicyResult
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.planning.driver_plans import DriverPlans
from nyl.engine.rules.plans.policies import denial, plan_diagnostics, waiver_reason, with_waivers
from nyl.project.resources import Enforcement
from nyl.units.outcomes import Planned
from tests.engine.builders import S, codes
from tests.engine.rules.tables import table

DENIED, WARNING = "NYL-POLICY-DENIED", "NYL-POLICY-WARNING"


def results(text):
    """Parse `enforcement:outcome` pairs."""
    pairs = (word.split(":") for word in text.split())
    return [PolicyResult(level, Enforcement(level), PolicyOutcome(outcome), S, "") for level, outcome in pairs]


@table(
    "checks, denied, waits",
    {
        "all pass": ("deny:pass approval:pass warn:pass", False, False),
        "deny fails": ("deny:fail approval:pass", True, False),
        "approval fails": ("deny:pass approval:fail", False, True),
        "both fail": ("deny:fail approval:fail", True, True),
        "warn fails": ("warn:fail", False, False),
    },
)
def test_an_approval_waives_only_approval_policies(checks, denied, waits):
    checked, approved = results(checks), with_waivers(results(checks))
    assert (bool(denial(checked)), bool(waiver_reason(checked))) == (denied, waits)
    assert (bool(denial(approved)), bool(waiver_reason(approved))) == (denied, False)


def test_a_denied_unit_has_not_started_and_needs_no_recovery():
    failure = denial(results("deny:fail"))
    assert (failure.started, failure.retryable) == (False, True)


@table(
    "checks, planned, expected",
    {
        "passes": ("approval:pass", Action.EXECUTE, Action.EXECUTE),
        "needs a waiver": ("approval:fail", Action.EXECUTE, Action.AWAIT_APPROVAL),
        "a waiver would not help": ("approval:fail deny:fail", Action.EXECUTE, Action.EXECUTE),
        "blocked anyway": ("approval:fail", Action.BLOCKED, Action.BLOCKED),
    },
)
def test_a_planned_unit_awaits_approval_if_a_waiver_would_let_it_run(checks, planned, expected):
    plans = DriverPlans("dev", {"db": Planned("", "new")}, policies={"db": tuple(results(checks))})
    assert plans.with_plan(UnitReport("db", "OpenTofu", planned)).verdict is expected


@table(
    "checks, is_provisional, expected",
    {
        "passes": ("deny:pass", False, []),
        "denied": ("deny:fail", False, [DENIED]),
        "denied in a preview": ("deny:fail", True, [WARNING]),
        "passes in a preview": ("deny:pass", True, []),
        "skipped": ("deny:skipped", False, [WARNING]),
        "warns": ("warn:fail", False, [WARNING]),
    },
)
def test_only_the_denial_of_a_final_plan_is_an_error(checks, is_provisional, expected):
    assert codes(plan_diagnostics("dev", "db", results(checks), is_provisional=is_provisional)) == expected
