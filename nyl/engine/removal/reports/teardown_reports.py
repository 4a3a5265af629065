"""Build the report rows of removed units, for a run (`run_rows`) and for `nyl status` (`status_rows`).

Suppose that a commit removes `db`. The run makes a *decision*, whose `TeardownStatus` says whether `db` is torn down,
retained or released, or why it must wait. `deletions.record` has that decision and the unit's desired document. The row
of `db` shows a *verdict*, which is a `Result` in a run and a `UnitState` in `nyl status`. A run has these cases:

    The removed unit                                  Decision    Verdict
    had a teardown in this run                        yes         the teardown's result, such as REMOVED or FAILED
    was recorded for a deployment that never started  yes         REMOVED
    waits, or is retained or released in this run     yes         follows from the status, such as PENDING_TEARDOWN
    was already recorded as not deployed              no          REMOVED, or HELD if the unit is held
    is a tombstone                                    no          RETAINED, or RELEASED if another kind took its name
    was torn down by a *dead run*                     no          REMOVED

A dead run is an earlier one that was killed. This run has recovered its results into `deletions.ledger.takeover`.

If `db` waits, its row also has a `Stop` with the reason. `stop.lifted_by` has the options with which a reconcile would
continue, such as --allow-teardown.
"""

import shlex
from collections.abc import Mapping, Set

from nyl.core.exits import Exit
from nyl.core.sentences import Clauses
from nyl.core.structs import replace
from nyl.engine.execution.reports.run_rows import dead_run_row, finished_row, with_stopped_plan
from nyl.engine.execution.reports.unit_reports import condition_stop
from nyl.engine.execution.scheduling.agenda import Ended
from nyl.engine.model.results import Action, HeldUnit, Leaving, LeavingEffect, Result, UnitReport, UnitState
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.model.traits import traits_of
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.rules.executions.decision import is_uncertain
from nyl.engine.rules.recovery.conditions import hold_stop
from nyl.engine.rules.removal.lifecycle import is_in_progress
from nyl.engine.rules.removal.teardown import TeardownDecision, TeardownStatus
from nyl.state.model.documents import DesiredUnit, LifecycleState, ObservedUnit
from nyl.units.outcomes import Removed
lazy from nyl.core.masking import combined_masker

# A run's verdict for each status, if the run did not start the teardown. Other statuses use `_unfinished_result`.
# With PROTECTS_PRODUCERS, a retained `db` stays in the state so that `nyl teardown --all` keeps its producer `net` too.
_RESULTS_BY_STATUS = {
    TeardownStatus.FAILED: Result.FAILED,
    TeardownStatus.UNCERTAIN: Result.UNCERTAIN,
    TeardownStatus.HELD: Result.HELD,
    TeardownStatus.RETAIN: Result.RETAINED,
    TeardownStatus.PROTECTS_PRODUCERS: Result.RETAINED,
    TeardownStatus.RELEASE: Result.RELEASED,
}
# The verdicts of `nyl status`. That command releases no units, so RELEASE is shown as pending.
_STATES_BY_STATUS = {
    TeardownStatus.FAILED: UnitState.FAILED,
    TeardownStatus.UNCERTAIN: UnitState.UNCERTAIN,
    TeardownStatus.HELD: UnitState.HELD,
    TeardownStatus.RETAIN: UnitState.RETAINED,
    TeardownStatus.PROTECTS_PRODUCERS: UnitState.RETAINED,
    TeardownStatus.RELEASE: UnitState.PENDING_TEARDOWN,
}
_PLAIN_RECONCILE = NeededOptions()  # A reconcile without any option continues.
NEVER_RAN = "it never ran, so only its state files are deleted"


def run_rows(deletions: DeletionResults, unstarted: str) -> dict[str, UnitReport]:
    """Return each removed unit's row for a run. `unstarted` explains why ready teardowns did not start."""
    rows = {name: _run_row(deletions, name, unstarted) for name in deletions.decided()}
    for name in deletions.removed_while_undeployed():
        rows[name] = UnitReport(name, deletions.kind_of(name), Result.REMOVED, detail="it was not deployed")
    for name in deletions.released_tombstones():
        if not deletions.is_declared(name):  # If the unit that took the name is declared, the row describes that unit.
            rows[name] = UnitReport(name, deletions.kind_of(name), Result.RELEASED)
    for name, document in deletions.tombstones_and_holds():
        is_held = document.lifecycle is LifecycleState.HELD
        rows[name] = undecided_row(deletions, name, Result.HELD if is_held else Result.RETAINED, is_held=is_held)
    for name in sorted(deletions.ledger.torn_down_by_dead_runs - rows.keys()):
        rows[name] = UnitReport(name, deletions.kind_of(name), Result.REMOVED)
    return rows


def _run_row(deletions: DeletionResults, name: str, why_unstarted: str) -> UnitReport:
    ended = deletions.outcome.ended.get(name)
    if ended is not None:
        return _finished_row(deletions, ended, deletions.record.decisions[name])
    if deletions.never_ran(name):
        return UnitReport(name, deletions.record.documents[name].unit.kind, Result.REMOVED, detail=NEVER_RAN)
    # If this run planned the teardown but was not allowed to apply it, the row shows that plan.
    return with_stopped_plan(_unstarted_row(deletions, name, why_unstarted), deletions.ledger)


def _finished_row(deletions: DeletionResults, ended: Ended, decision: TeardownDecision) -> UnitReport:
    # The run decides on a unit again after its teardown ends. UNCERTAIN then means that a repetition is unsafe.
    next_run_recovers = decision.status is not TeardownStatus.UNCERTAIN
    row = finished_row(ended, ended.started.document.unit.kind, recovers=next_run_recovers)
    if isinstance(ended.outcome, Removed):
        row = replace(row, detail=ended.outcome.incomplete)  # the resources that may remain
    if decision.cause is Cause.INTERRUPTED:
        return replace(row, stop=decision.stop)
    # If the teardown failed before it destroyed anything, the next run may retry it without `nyl recover`.
    if row.stop is not None and ended.unit in deletions.failed_before_start:
        row = replace(row, retryable=True, stop=replace(row.stop, lifted_by=_PLAIN_RECONCILE))
    return row


def _unstarted_row(deletions: DeletionResults, name: str, why_unstarted: str) -> UnitReport:
    """Build the row of a unit whose teardown this run did not start, or that needs none."""
    status = deletions.record.decisions[name].status
    verdict = _RESULTS_BY_STATUS.get(status, _unfinished_result(deletions.record.documents[name]))
    is_ready = status is TeardownStatus.READY
    row = decided_row(deletions, name, verdict, why_unstarted if is_ready else deletions.decision_reason(name))
    # If the teardown was ready, it did not start only because the run ended early.
    if is_ready and why_unstarted:
        return replace(row, stop=Stop(Cause.RUN_STOPPED, why_unstarted, lifted_by=_PLAIN_RECONCILE))
    observed = deletions.observed_of(name)
    if row.stop is None:
        row = replace(row, stop=_wait_from_earlier_run(observed))
    condition = observed.condition if observed else None
    if verdict is Result.FAILED and condition is not None:
        return replace(row, category=condition.category, retryable=condition.retryable)
    # If an uncertain unit also awaits approval, exit as uncertain, so that its unknown effects are not hidden.
    if status is TeardownStatus.UNAPPROVED and is_uncertain(observed):
        return replace(row, exit=Exit.UNCERTAIN)
    return row


def _unfinished_result(document: DesiredUnit) -> Result:
    return Result.TEARING_DOWN if is_in_progress(document) else Result.PENDING_TEARDOWN


def dead_run_rows(deletions: DeletionResults, declared: Set[str]) -> dict[str, UnitReport]:
    """Return the rows of the units that a dead run changed, and that are no longer `declared`.

    A run with --unit deletes no units, so it reports these rows instead of `run_rows`.
    """
    changed_by_dead_runs = deletions.ledger.takeover.touched
    return {name: _dead_run_row(deletions, name) for name in sorted(changed_by_dead_runs - declared)}


def _dead_run_row(deletions: DeletionResults, name: str) -> UnitReport:
    observed = deletions.observed_of(name)
    document = deletions.ledger.desired_of(name)  # None if the dead run tore the unit down
    default_verdict = _unfinished_result(document) if document else Result.REMOVED
    has_imported_receipt = name in deletions.ledger.takeover.imported
    row = dead_run_row(name, deletions.kind_of(name), observed, default_verdict, has_new_receipt=has_imported_receipt)
    if document is None and row.verdict is not Result.IMPORTED:
        row = replace(row, verdict=Result.REMOVED)  # The unit is gone, so an earlier failure no longer matters.
    return replace(row, run=deletions.run_of(name))


def status_rows(
    deletions: DeletionResults, running: Mapping[str, str], leaving: Mapping[str, Leaving]
) -> dict[str, UnitReport]:
    """Return each removed unit's status. `running` maps the units that are being torn down to their run ID."""
    rows = {}
    for name in deletions.decided():
        if name in running:
            row = _pending_row(deletions, name)
            rows[name] = replace(row, verdict=UnitState.RUNNING, stop=None, run=running[name] or row.run)
        elif deletions.has_just_left(name):
            rows[name] = _newly_leaving_row(deletions, name, leaving.get(name))
        else:
            rows[name] = _pending_row(deletions, name)
    for name, document in deletions.tombstones_and_holds():
        is_held = document.lifecycle is LifecycleState.HELD
        rows[name] = undecided_row(deletions, name, UnitState.HELD if is_held else UnitState.RETAINED, is_held=is_held)
    return {name: replace(row, receipt=_receipt_status(deletions.observed_of(name))) for name, row in rows.items()}


def _pending_row(deletions: DeletionResults, name: str) -> UnitReport:
    """Report a unit whose deletion a run has recorded or started, but not finished."""
    decision = deletions.record.decisions[name]
    status = decision.status
    observed = deletions.observed_of(name)
    condition_reason = observed.condition.reason if observed and observed.condition else ""
    waits_regardless = status is TeardownStatus.HELD or decision.cause is Cause.INTERRUPTED
    if is_uncertain(observed) and not waits_regardless:
        return _status_row(deletions, name, UnitState.UNCERTAIN, condition_reason)
    has_started = is_in_progress(deletions.record.documents[name])
    verdict = _STATES_BY_STATUS.get(status, UnitState.TEARING_DOWN if has_started else UnitState.PENDING_TEARDOWN)
    wait_reason = observed.teardown.reason if observed and observed.teardown else ""
    return _status_row(deletions, name, verdict, deletions.decision_reason(name) or condition_reason or wait_reason)


def _newly_leaving_row(deletions: DeletionResults, name: str, leaving: Leaving | None) -> UnitReport:
    """Report a unit that has left since the last run. `leaving` says why, and is None after a change of kind."""
    observed = deletions.observed_of(name)
    condition = observed.condition if observed else None
    if condition is not None and is_uncertain(observed):
        return _status_row(deletions, name, UnitState.UNCERTAIN, condition.reason)
    is_torn_down = deletions.record.effects[name] is LeavingEffect.TEARDOWN
    effect = "it would be torn down" if is_torn_down else "its resources would be kept"
    why = leaving.why.phrase if leaving else "changed its kind"
    return _status_row(deletions, name, UnitState.PENDING_TEARDOWN, Clauses(why, effect))


def _status_row(deletions: DeletionResults, name: str, verdict: UnitState, detail: str) -> UnitReport:
    row = decided_row(deletions, name, verdict, detail)
    observed = deletions.observed_of(name)
    if row.stop is not None or observed is None:
        return row
    if observed.condition is not None and verdict is UnitState.UNCERTAIN:
        # If the unit needed `nyl recover`, its decision would have a stop. So the next reconcile recovers the unit.
        return replace(row, stop=condition_stop(observed.condition, recovers=True))
    return replace(row, stop=_wait_from_earlier_run(observed))


def _receipt_status(observed: ObservedUnit | None) -> str:
    """Return the `receipt` field of `nyl status`. Any receipt of a removed unit is shown as current."""
    return "none" if observed is None or observed.receipt is None else "current"


def decided_row(deletions: DeletionResults, name: str, verdict: Result | Action | UnitState, detail: str) -> UnitReport:
    """Build the row of a unit with a teardown decision. If a Command is torn down, the row shows its script."""
    decision = deletions.record.decisions[name]
    document = deletions.record.documents[name]
    stop = decision.stop
    row = UnitReport(name, document.unit.kind, verdict, detail=detail, run=deletions.run_of(name), stop=stop)
    if decision.status is TeardownStatus.HELD:
        stop = replace(_hold_stop(deletions, name), defers_teardown=True)
        row = replace(row, stop=stop, hold=HeldUnit(is_pending=True))
    is_torn_down = deletions.record.effects.get(name) is LeavingEffect.TEARDOWN and not deletions.never_ran(name)
    if is_torn_down and (command := _teardown_command(document)):
        return replace(row, teardown_command=command, teardown_commit=document.source_commit)
    return row


def undecided_row(
    deletions: DeletionResults, name: str, verdict: Result | Action | UnitState, *, is_held: bool
) -> UnitReport:
    """Build the row of a tombstone, or of a held unit that is not deployed."""
    stop = _hold_stop(deletions, name) if is_held else None
    hold = HeldUnit(is_pending=False) if is_held else None
    return UnitReport(name, deletions.kind_of(name), verdict, run=deletions.run_of(name), stop=stop, hold=hold)


def _hold_stop(deletions: DeletionResults, name: str) -> Stop:
    return hold_stop(deletions.ledger.snapshot, deletions.ledger.hold_reason(name))


def _wait_from_earlier_run(observed: ObservedUnit | None) -> Stop | None:
    """Return a stop if an earlier run started the teardown, which still waits for the resources to disappear."""
    if observed is None or observed.teardown is None:
        return None
    return Stop(Cause.TEARDOWN_WAIT, observed.teardown.reason)


def _teardown_command(document: DesiredUnit) -> str:
    """Return a Command's recorded teardown step as the user wrote it, or ''."""
    if not traits_of(document.unit).runs_scripts:
        return ""
    step = document.resolved_spec.get("teardown", "")
    if isinstance(step, Mapping):
        step = step.get("command", "")
    text = step.strip() if isinstance(step, str) else shlex.join(map(str, step))
    return combined_masker().mask(text)
