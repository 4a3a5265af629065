"""The annotation of a failing step whose diagnostics do not give the cause."""

import pytest

from nyl.action.results.failures import unexplained_failure
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.engine.model.results import (
    Action,
    EnvironmentReport,
    Leaving,
    LeavingEffect,
    LeavingReason,
    Report,
    ReportKind,
    Result,
    UnitReport,
)
from nyl.report.documents import report_document

UNITS = (UnitReport("a", "Command", Result.CURRENT), UnitReport("b", "Command", Result.BLOCKED, detail="c is pending"))
BLOCKED = "nyl run exited with code 2: dev/b has the result blocked (c is pending)."
LEAVING = EnvironmentReport(
    "dev",
    (UnitReport("a", "Command", Action.EXECUTE), UnitReport("b", "Command", Action.TEARDOWN)),
    leaving=(Leaving("b", LeavingReason.REMOVED, LeavingEffect.TEARDOWN),),
    exit_hints=(Exit.ERROR,),
)


def warned(code):
    return EnvironmentReport("dev", UNITS, diagnostics=(Diagnostic(code, "message", "fix", Severity.WARNING),))


@pytest.mark.parametrize(
    ("section", "exit", "expected"),
    [
        (EnvironmentReport("dev", UNITS), Exit.WAITING, BLOCKED),
        (warned(Code.UNIT_OUTPUT), Exit.WAITING, BLOCKED),
        (warned(Code.UNIT_HELD), Exit.WAITING, None),
        (EnvironmentReport("dev", diagnostics=(Diagnostic(Code.USAGE, "message", "fix"),)), Exit.ERROR, None),
        (EnvironmentReport("dev", UNITS), Exit.ERROR, None),
        (LEAVING, Exit.ERROR, "nyl run exited with code 1: dev/b leaves the environment (removed)."),
        (None, Exit.ERROR, "nyl run exited with code 1. See the step's log for details."),
    ],
)
def test_a_failure_without_a_diagnostic_lists_the_units_that_cause_it(section, exit, expected):
    kind = ReportKind.PLAN if section is LEAVING else ReportKind.RECONCILE
    document = section and report_document(Report(kind, (section,)))
    assert unexplained_failure("run", document, exit) == expected
