"""Which reports of a rollback say that its hold or promotion stays."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import command, commands_of
from nyl.engine.model.requests import PromotionChoice
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.rules.rollbacks.choice import RollbackSpec
from nyl.engine.rules.rollbacks.early_ends import recorded_hold_warning, recorded_promotion_warning, warn_if_ended_early

FINISH = command("rollback", "prod", revision="v1..v2")
HELD = recorded_hold_warning(["cart"], FINISH)


@pytest.mark.parametrize(
    ("severity", "written", "warning", "warns"),
    [
        pytest.param(Severity.ERROR, (), HELD, True, id="an error before the transition commit"),
        pytest.param(Severity.ERROR, (), None, False, id="no first step"),
        pytest.param(Severity.ERROR, ("desired",), HELD, False, id="a recorded failure"),
        pytest.param(Severity.WARNING, (), HELD, False, id="a unit that waits"),
    ],
)
def test_only_a_rollback_that_ends_after_its_first_step_warns(severity, written, warning, warns):
    problem = Diagnostic(Code.LEASE_HELD, "message", "fix", severity)
    section = EnvironmentReport("prod", diagnostics=(problem,), written=frozenset(written))
    assert (HELD in warn_if_ended_early(Report(ReportKind.RECONCILE, (section,)), warning).all_diagnostics) is warns


@pytest.mark.parametrize(("replaced", "offered"), [("a1", ["rollback", "promote"]), (None, ["rollback"])])
def test_a_promotion_is_withdrawn_by_promoting_the_version_that_it_replaced(replaced, offered):
    rollback = RollbackSpec("prod", "v2", 2, "v1", promotion=PromotionChoice("release", "v1", None))
    assert [line.name for line in commands_of(recorded_promotion_warning(rollback, replaced, FINISH).fix)] == offered
