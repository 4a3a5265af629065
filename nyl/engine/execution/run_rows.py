"""Build the rows of a finished run."""

from collections.abc import Sequence

from msgspec import Struct

from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.execution.agenda import Ended, RunOutcome
from nyl.engine.execution.unit_reports import (
    PLAIN_RECONCILE,
    base_row,
    condition_stop,
    public_outputs,
    reason_or_pending_work,
    reconcile_recovers,
    uncertain_stop,
    with_failure_fields,
)
from nyl.engine.model.results import Result, UnitReport
from nyl.engine.model.stops import Cause, Stop
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.resolution.resolver import Resolution
from nyl.engine.rules.decision import DecisionStatus, failure_stop, is_uncertain, with_category
from nyl.engine.rules.ledger import Ledger
from nyl.state.model.documents import ConditionState, ObservedUnit
from nyl.units.outcomes import Failed, Succeeded, Uncertain

_RESULTS_WITHOUT_EXECUTION = {
    DecisionStatus.CURRENT: Result.CURRENT,
    DecisionStatus.READY: Result.BLOCKED,  # it has work, but this run did not start it
    DecisionStatus.BLOCKED: Result.BLOCKED,
    DecisionStatus.FAILED: Result.FAILED,
    DecisionStatus.UNCERTAIN: Result.UNCERTAIN,
    DecisionStatus.HELD: Result.HELD,
    DecisionStatus.DRIFTED: Result.DRIFTED,
    DecisionStatus.AWAITING_APPROVAL: Result.AWAITING_APPROVAL,
}


class RunEnd(Struct, frozen=True):
    """The facts about a finished run that one unit's row needs."""

    source_commit: str
    unstarted: bool
    """Whether the unit did not start only because the run stopped."""


def run_verdict(
    unit: CheckedUnit, resolution: Resolution, outcome: RunOutcome, ledger: Ledger, end: RunEnd
) -> UnitReport:
    """Report a unit's result in a reconcile. `outcome` is the whole run's."""
    ended = outcome.ended.get(unit.name)
    if ended is not None:
        return _executed_report(unit, resolution, ledger, ended)
    report = _unexecuted_report(unit, resolution, ledger, end.source_commit)
    if end.unstarted:
        detail = why_not_started(outcome) or resolution.decision.reason
        report = replace(report, detail=detail, stop=Stop(Cause.RUN_STOPPED, detail, lifted_by=PLAIN_RECONCILE))
    if unit.name in ledger.takeover.touched:  # importing a dead run has changed the unit's records
        report = _with_dead_run_result(report, resolution.status, ledger)
    return with_stopped_plan(report, ledger)


def _executed_report(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, ended: Ended) -> UnitReport:
    """Report a unit that this run executed or inspected."""
    report = finished_report(ended, unit.rendered.kind, recovers=reconcile_recovers(unit, resolution))
    report = replace(report, execution_key=ended.started.document.execution_key, location=unit.rendered.location)
    if not isinstance(ended.outcome, Succeeded):
        # The receipt's outputs are those of an earlier execution.
        return report
    return replace(report, outputs=public_outputs(unit, ledger.observed_of(unit.name)))


def finished_report(ended: Ended, kind: str, *, recovers: bool) -> UnitReport:
    """Report an execution or teardown that finished in this run.

    Set `recovers` if the next reconcile would resolve an uncertain outcome itself, without `nyl recover`.
    """
    outcome = ended.outcome
    report = UnitReport(
        ended.unit,
        kind,
        ended.result,
        reason=ended.started.decision.reason,
        detail=ended.error,
        duration_ms=round(ended.seconds * 1000),
        changed=ended.started.changed,
    )
    if isinstance(outcome, Succeeded):
        return replace(report, tool_warnings=outcome.warnings)
    if isinstance(outcome, Failed):
        return replace(
            report,
            category=str(outcome.category),
            retryable=outcome.retryable,
            tool_error=outcome.detail,
            stop=failure_stop(ended.error, outcome.category, retryable=outcome.retryable),
        )
    if isinstance(outcome, Uncertain) and outcome.category:
        # An uncertain outcome has a category only for `_UNSAFE_TO_RETRY`. The stop keeps it, to choose the fix.
        return replace(report, stop=with_category(Stop(Cause.UNCERTAIN, ended.error), outcome.category))
    if ended.result is Result.UNCERTAIN:
        return replace(report, stop=uncertain_stop(ended.error, recovers=recovers))
    if ended.result is Result.TEARING_DOWN:
        return replace(report, stop=Stop(Cause.TEARDOWN_WAIT, ended.error))
    return report


def _unexecuted_report(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, source_commit: str) -> UnitReport:
    status = resolution.status
    observed = ledger.observed_of(unit.name)
    condition = observed.condition if observed else None
    report = base_row(unit, resolution, ledger, _RESULTS_WITHOUT_EXECUTION[status])
    report = replace(report, detail=reason_or_pending_work(unit, resolution, ledger, source_commit))
    if status in (DecisionStatus.CURRENT, DecisionStatus.DRIFTED):
        return replace(report, outputs=public_outputs(unit, observed))
    if status is DecisionStatus.FAILED and condition is not None:
        return with_failure_fields(report, condition)
    if status is DecisionStatus.AWAITING_APPROVAL and is_uncertain(observed):
        # The exit code of a pending approval would hide that an earlier execution has unknown effects.
        return replace(report, exit=Exit.UNCERTAIN)
    return report


def why_not_started(outcome: RunOutcome) -> str:
    """Return why the run stopped starting ready units, or ""."""
    if outcome.stopped_by is not None:
        return f"--fail-fast stopped the run after {outcome.stopped_by}"
    if outcome.cancelled:
        return "the run was cancelled before it started"
    if outcome.expired:
        return "the run's lease expired before the unit started"
    if outcome.interruption is not None:
        return "the run could not record the unit's start"
    return ""


def _with_dead_run_result(report: UnitReport, status: DecisionStatus, ledger: Ledger) -> UnitReport:
    """Show the receipt or condition that a dead run left, if the unit is current or ready."""
    if status not in (DecisionStatus.CURRENT, DecisionStatus.READY):
        return report
    observed = ledger.observed_of(report.unit)
    # `takeover.imported` has the units whose receipt comes from a dead run.
    is_imported = status is DecisionStatus.CURRENT and report.unit in ledger.takeover.imported
    result = _dead_run_verdict(observed, otherwise=_RESULTS_WITHOUT_EXECUTION[status], imported=is_imported)
    report = replace(report, verdict=result)
    condition = observed.condition if observed else None
    if condition is None:
        return report
    report = with_failure_fields(report, condition)
    # The unit is ready despite its condition, so the next reconcile runs it without `nyl recover`.
    return replace(report, detail=condition.reason, stop=condition_stop(condition, recovers=True))


def imported_report(
    name: str, kind: str, observed: ObservedUnit | None, otherwise: Result, *, imported: bool
) -> UnitReport:
    """Report a unit that a dead run changed and that did not run again.

    The verdict is the first of these that applies:

    1. FAILED or UNCERTAIN, if the unit has a condition.
    2. IMPORTED, if `imported` says that its receipt comes from the dead run.
    3. The caller's fallback `otherwise`, such as PENDING_TEARDOWN.
    """
    result = _dead_run_verdict(observed, otherwise, imported=imported)
    condition = observed.condition if observed else None
    receipt = observed.receipt if observed else None
    if condition is not None:
        return UnitReport(
            name,
            kind,
            result,
            detail=condition.reason,
            category=condition.category,
            retryable=condition.retryable,
            run=condition.run,
            stop=condition_stop(condition, recovers=False),
        )
    if imported and receipt is not None:
        return UnitReport(name, kind, result, execution_key=receipt.execution_key, run=receipt.run)
    return UnitReport(name, kind, result)


def _dead_run_verdict(observed: ObservedUnit | None, otherwise: Result, *, imported: bool) -> Result:
    if observed is not None and observed.condition is not None:
        return Result.UNCERTAIN if observed.condition.state is ConditionState.UNCERTAIN else Result.FAILED
    return Result.IMPORTED if imported else otherwise


def with_stopped_plan(report: UnitReport, ledger: Ledger) -> UnitReport:
    """If this run planned a unit but was not allowed to apply the plan, add that plan to the unit's row.

    If the driver found an unapproved change, only the digest is known, from `ledger.replanned`. If nyl itself stopped
    the plan, `ledger.stopped` also has the reason, and normally the whole plan.
    """
    stopped_plan = ledger.stopped.get(report.unit)
    plan = stopped_plan.planned if stopped_plan is not None else None
    if plan:
        report = replace(report, changes=plan.text, change_sections=plan.sections)
        report = replace(report, resources=plan.resources, destructions=plan.destructions)
    if stopped_plan and report.stop:
        report = replace(report, stop=stopped_plan.with_outline(report.stop))
    return replace(report, change_digest=ledger.replanned.get(report.unit))


def unit_order(dispatched: Sequence[str], order: Sequence[str]) -> tuple[str, ...]:
    """Order units by dispatch, followed by the remaining units in dependency order."""
    ran = set(dispatched)
    return (*dispatched, *(name for name in order if name not in ran))
