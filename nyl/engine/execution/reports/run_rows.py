"""Build a unit's *row*, a `UnitReport`, in the report of a finished run.

Suppose that `db` fails and blocks `app`. `reconcile_row` describes `db` from its outcome, and `app` from its status.
Each row has a one-word `verdict`, and a `stop` that says why the unit did not succeed and what would let it continue.
"""

from collections.abc import Sequence

from msgspec import Struct

from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.execution.reports import unit_reports
from nyl.engine.execution.reports.unit_reports import PLAIN_RECONCILE
from nyl.engine.execution.scheduling.agenda import Ended, RunOutcome
from nyl.engine.model.results import Result, UnitReport
from nyl.engine.model.stops import Cause, Stop, failure_stop, with_terraform_failure_flags
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import DecisionStatus, is_uncertain
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import ConditionState, ObservedUnit
from nyl.units.outcomes import Failed, Succeeded, Uncertain


class RunEnd(Struct, frozen=True):
    """How a run ended for one unit: its commit, and whether the unit did not start only because the run stopped."""

    source_commit: str
    unstarted: bool
    """Whether the unit did not start only because the run stopped."""


def reconcile_row(
    unit: CheckedUnit, resolution: Resolution, run: RunOutcome, ledger: Ledger, end: RunEnd
) -> UnitReport:
    """Report a unit's result in a reconcile."""
    execution = run.ended.get(unit.name)
    if execution is not None:
        return _executed_row(unit, resolution, ledger, execution)
    row = _unexecuted_row(unit, resolution, ledger, end.source_commit)
    if end.unstarted:
        detail = why_not_started(run) or resolution.decision.reason
        row = replace(row, detail=detail, stop=Stop(Cause.RUN_STOPPED, detail, lifted_by=PLAIN_RECONCILE))
    if unit.name in ledger.takeover.touched:  # a dead run has changed the unit
        row = _with_dead_run_result(row, resolution.status, ledger)
    return with_stopped_plan(row, ledger)


def _executed_row(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, execution: Ended) -> UnitReport:
    """Report a unit that this run executed or inspected."""
    row = finished_row(execution, unit.rendered.kind, recovers=unit_reports.reconcile_recovers(unit, resolution))
    row = replace(row, execution_key=execution.started.document.execution_key, location=unit.rendered.location)
    if not isinstance(execution.outcome, Succeeded):
        return row  # The receipt's outputs are those of an earlier execution.
    return replace(row, outputs=unit_reports.public_outputs(unit, ledger.observed_of(unit.name)))


def finished_row(execution: Ended, kind: str, *, recovers: bool) -> UnitReport:
    """Report an execution or teardown that finished in this run.

    Set `recovers` if the next reconcile would resolve an uncertain outcome itself, without `nyl recover`.
    """
    outcome = execution.outcome
    row = UnitReport(
        execution.unit,
        kind,
        execution.result,
        reason=execution.started.decision.reason,
        detail=execution.error,
        duration_ms=round(execution.seconds * 1000),
        changed=execution.started.changed,
    )
    if isinstance(outcome, Succeeded):
        return replace(row, tool_warnings=outcome.warnings)
    if isinstance(outcome, Failed):
        return replace(
            row,
            category=str(outcome.category),
            retryable=outcome.retryable,
            tool_error=outcome.detail,
            stop=failure_stop(execution.error, outcome.category, retryable=outcome.retryable),
        )
    if isinstance(outcome, Uncertain) and outcome.category:
        # A category marks a retry as unsafe, as when Terraform could not save its state. It determines the fix.
        return replace(row, stop=with_terraform_failure_flags(Stop(Cause.UNCERTAIN, execution.error), outcome.category))
    if execution.result is Result.UNCERTAIN:
        return replace(row, stop=unit_reports.uncertain_stop(execution.error, recovers=recovers))
    if execution.result is Result.TEARING_DOWN:
        return replace(row, stop=Stop(Cause.TEARDOWN_WAIT, execution.error))
    return row


def _unexecuted_row(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, source_commit: str) -> UnitReport:
    status = resolution.status
    observed = ledger.observed_of(unit.name)
    condition = observed.condition if observed else None
    # A ready unit has work that this run did not start.
    verdict = Result.BLOCKED if status is DecisionStatus.READY else Result[status.name]
    row = unit_reports.base_row(unit, resolution, ledger, verdict)
    row = replace(row, detail=unit_reports.reason_or_pending_work(unit, resolution, ledger, source_commit))
    if status in (DecisionStatus.CURRENT, DecisionStatus.DRIFTED):
        return replace(row, outputs=unit_reports.public_outputs(unit, observed))
    if status is DecisionStatus.FAILED and condition is not None:
        return replace(row, category=condition.category, retryable=condition.retryable)
    if status is DecisionStatus.AWAITING_APPROVAL and is_uncertain(observed):
        # The exit code of a pending approval would hide that an earlier execution has unknown effects.
        return replace(row, exit=Exit.UNCERTAIN)
    return row


def why_not_started(run: RunOutcome) -> str:
    """Return why the run stopped starting ready units, or ""."""
    if run.stopped_by is not None:
        return f"--fail-fast stopped the run after {run.stopped_by}"
    if run.cancelled:
        return "the run was cancelled before it started"
    if run.expired:
        return "the run's lease expired before the unit started"
    if run.interruption is not None:
        return "the run could not record the unit's start"
    return ""


def _with_dead_run_result(row: UnitReport, status: DecisionStatus, ledger: Ledger) -> UnitReport:
    """Show the receipt or condition that a dead run left, if the unit is current or ready."""
    if status not in (DecisionStatus.CURRENT, DecisionStatus.READY):
        return row
    observed = ledger.observed_of(row.unit)
    has_new_receipt = status is DecisionStatus.CURRENT and row.unit in ledger.takeover.imported
    if verdict := _dead_run_verdict(observed, has_new_receipt=has_new_receipt):
        row = replace(row, verdict=verdict)
    condition = observed.condition if observed else None
    if condition is None:
        return row
    row = replace(row, category=condition.category, retryable=condition.retryable)
    # The unit is ready despite its condition, so the next reconcile runs it without `nyl recover`.
    return replace(row, detail=condition.reason, stop=unit_reports.condition_stop(condition, recovers=True))


def dead_run_row(
    name: str, kind: str, observed: ObservedUnit | None, fallback: Result, *, has_new_receipt: bool
) -> UnitReport:
    """Report a unit that a dead run changed and that did not run again.

    `fallback`, such as PENDING_TEARDOWN, is the verdict if the dead run left neither a receipt nor a condition.
    """
    result = _dead_run_verdict(observed, has_new_receipt=has_new_receipt) or fallback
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
            stop=unit_reports.condition_stop(condition, recovers=False),  # the unit's recovery policy is not known here
        )
    if has_new_receipt and receipt is not None:
        return UnitReport(name, kind, result, execution_key=receipt.execution_key, run=receipt.run)
    return UnitReport(name, kind, result)


def _dead_run_verdict(observed: ObservedUnit | None, *, has_new_receipt: bool) -> Result | None:
    if observed is not None and observed.condition is not None:
        return Result.UNCERTAIN if observed.condition.state is ConditionState.UNCERTAIN else Result.FAILED
    return Result.IMPORTED if has_new_receipt else None


def with_stopped_plan(row: UnitReport, ledger: Ledger) -> UnitReport:
    """If this run planned a unit but was not allowed to apply the plan, add the plan and its digest to the row."""
    unapproved_digest = ledger.unapproved_digests.get(row.unit)  # None unless the plan differs from the approved one
    row = replace(row, change_digest=unapproved_digest)
    stopped = ledger.stopped.get(row.unit)
    if stopped is None:
        return row  # Either no plan was stopped, or the driver stopped it and reported only its digest.
    if plan := stopped.planned:
        row = replace(row, changes=plan.text, change_sections=plan.sections)
        row = replace(row, resources=plan.resources, destructions=plan.destructions, resource_values=plan.values)
    if row.stop:  # add the outline's digest, so that the report can offer to approve the outline
        row = replace(row, stop=stopped.with_outline(row.stop))
    return row


def unit_order(dispatched: Sequence[str], order: Sequence[str]) -> tuple[str, ...]:
    """Order units by dispatch, followed by the remaining units in dependency order."""
    ran = set(dispatched)
    return (*dispatched, *(name for name in order if name not in ran))
