"""Reports to render."""

from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Clauses, Phrase, Sentence
from nyl.engine.model.results import Action, EnvironmentReport, LeavingReason, Report, ReportKind, Result, UnitReport
from nyl.engine.model.stops import INPUTS_CHANGED, NO_RECEIPT, Cause, NeededOptions, Stop

RUN = "01a1732a-44de-7b8d-90ca-4602a61d3a51"
NEW = Clauses(NO_RECEIPT)
CHANGED = Clauses(INPUTS_CHANGED)
REMOVED = Clauses(LeavingReason.REMOVED.phrase)
PLAN_APPROVAL = Stop(Cause.APPROVAL, "it needs an approval of this change", NeededOptions(approval=True, has_plan=True))


def reconciled(*units: UnitReport, **fields: Any) -> Report:
    """A reconcile of dev."""
    return Report(ReportKind.RECONCILE, (section(*units, **fields),))


def section(*units: UnitReport, environment: str = "dev", **fields: Any) -> EnvironmentReport:
    return EnvironmentReport(environment, units, **{"run": RUN, "source": "8400", **fields})


def unit(name: str, verdict: Any = Result.CURRENT, **fields: Any) -> UnitReport:
    return UnitReport(name, "Command", verdict, **fields)


def leaver(name: str) -> UnitReport:
    """A removed unit whose planned teardown needs --allow-teardown."""
    detail = Sentence("needs ", Phrase("--allow-teardown", in_workflow="an approval"))
    stop = Stop(Cause.TEARDOWN_NOT_ALLOWED, lifted_by=NeededOptions(teardown=True))
    return unit(name, Action.TEARDOWN, reason=REMOVED, detail=detail, stop=stop)


def warning(code: Code = Code.UNIT_UNCERTAIN, message: str = "it happened", **fields: Any) -> Diagnostic:
    return Diagnostic(code, message, "look at it", Severity.WARNING, **fields)
