"""Build the report rows of units for reconcile, plan and status.

A row comes from finished work, an imported result or the recorded state. One function builds each of the three.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

import nyl
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import Clauses, CommandLine, Sentence
from nyl.core.structs import replace
from nyl.engine.execution.agenda import Ended, RunOutcome
from nyl.engine.execution.approvals import approval_warnings
from nyl.engine.execution.records import changes_of
from nyl.engine.model.results import Action, Result, UnitReport, UnitState
from nyl.engine.model.stops import Cause, Grant, Stop
from nyl.engine.prepare.units import CheckedUnit, recovery_policy
from nyl.engine.resolution.producers import Unavailable
from nyl.engine.resolution.resolver import Resolution
from nyl.engine.rules.attempts import is_reverted
from nyl.engine.rules.attestations import declared_statuses, undeclared_reports
from nyl.engine.rules.conditions import about_teardown, condition_warning
from nyl.engine.rules.decision import DecisionStatus, failure_stop, is_uncertain
from nyl.engine.rules.drift import drift_warnings, health_of
from nyl.engine.rules.evidence import adoptable_run
from nyl.engine.rules.holds import (
    HeldDeclaration,
    apply_hold,
    describe_repair,
    held_detail,
    repair_of,
    with_pending,
)
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.next_steps import retry_command, unchanged_command
from nyl.project.resources import EnvironmentSource
from nyl.state.model.documents import Condition, ConditionState, DesiredUnit, ObservedUnit
from nyl.units.driver import RecoveryPolicy
from nyl.units.outcomes import Failed, Succeeded

_RESULTS = {
    DecisionStatus.CURRENT: Result.CURRENT,
    DecisionStatus.READY: Result.BLOCKED,
    DecisionStatus.BLOCKED: Result.BLOCKED,
    DecisionStatus.FAILED: Result.FAILED,
    DecisionStatus.UNCERTAIN: Result.UNCERTAIN,
    DecisionStatus.HELD: Result.HELD,
    DecisionStatus.DRIFTED: Result.DRIFTED,
    DecisionStatus.AWAITING_APPROVAL: Result.AWAITING_APPROVAL,
}
_ACTIONS = {
    DecisionStatus.CURRENT: Action.NONE,
    DecisionStatus.READY: Action.EXECUTE,
    DecisionStatus.BLOCKED: Action.BLOCKED,
    DecisionStatus.FAILED: Action.BLOCKED,
    DecisionStatus.UNCERTAIN: Action.BLOCKED,
    DecisionStatus.HELD: Action.HELD,
    DecisionStatus.DRIFTED: Action.BLOCKED,
    DecisionStatus.AWAITING_APPROVAL: Action.AWAIT_APPROVAL,
}
_STATES = {
    DecisionStatus.CURRENT: UnitState.CURRENT,
    DecisionStatus.READY: UnitState.READY,
    DecisionStatus.BLOCKED: UnitState.BLOCKED,
    DecisionStatus.FAILED: UnitState.FAILED,
    DecisionStatus.UNCERTAIN: UnitState.UNCERTAIN,
    DecisionStatus.HELD: UnitState.HELD,
    DecisionStatus.DRIFTED: UnitState.DRIFTED,
    DecisionStatus.AWAITING_APPROVAL: UnitState.AWAITING_APPROVAL,
}


class RunEnd(Struct, frozen=True):
    """Run details for a unit's report. `unstarted` means that it did not start only because the run stopped."""

    source_commit: str
    unstarted: bool


def run_verdict(
    unit: CheckedUnit, resolution: Resolution, outcome: RunOutcome, ledger: Ledger, end: RunEnd
) -> UnitReport:
    """Report a unit's result in a reconcile."""
    ended = outcome.ended.get(unit.name)
    observed = ledger.observed_of(unit.name)
    if ended is not None:
        return replace(
            finished_report(ended, unit.rendered.kind, recovers=_recovers(unit, resolution)),
            execution_key=ended.started.document.execution_key,
            outputs=_outputs(unit, observed) if isinstance(ended.outcome, Succeeded) else None,
            location=unit.rendered.location,
        )
    detail = resolution.decision.reason
    stop = _stop_of(unit, resolution, ledger)
    if end.unstarted:
        detail = why_not_started(outcome) or detail
        stop = Stop(Cause.RUN_STOPPED, detail, Grant())
    elif resolution.status is DecisionStatus.HELD:
        detail = _describe_pending_work(unit, resolution, ledger, end.source_commit)
    result = _RESULTS[resolution.status]
    condition = observed.condition if observed and resolution.status is DecisionStatus.FAILED else None
    if unit.name in ledger.takeover.touched and resolution.status in (DecisionStatus.CURRENT, DecisionStatus.READY):
        condition = observed.condition if observed else None
        imported = unit.name in ledger.takeover.imported and result is Result.CURRENT
        result = _imported_result(observed, result, imported=imported)
        if condition is not None:
            detail = condition.reason
            stop = condition_stop(condition, recovers=True)
    has_outputs = resolution.status in (DecisionStatus.CURRENT, DecisionStatus.DRIFTED)
    report = replace(
        _recorded_report(unit, resolution, ledger, result),
        detail=detail,
        outputs=_outputs(unit, observed) if has_outputs else None,
        category=condition.category if condition else None,
        retryable=condition.retryable if condition else None,
        exit=Exit.UNCERTAIN if result is Result.AWAITING_APPROVAL and is_uncertain(observed) else None,
        stop=stop,
    )
    return with_stopped_plan(report, ledger)


def plan_verdict(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, source_commit: str) -> UnitReport:
    """Report a unit's planned action."""
    waits = resolution.status in (DecisionStatus.FAILED, DecisionStatus.UNCERTAIN, DecisionStatus.DRIFTED)
    reason = resolution.decision.reason
    if resolution.status is DecisionStatus.HELD:
        reason = _describe_pending_work(unit, resolution, ledger, source_commit)
    detail = f"{resolution.status.value}, waits for an operator" if waits else ""
    return replace(
        _recorded_report(unit, resolution, ledger, _ACTIONS[resolution.status]), reason=reason, detail=detail
    )


def status_verdict(
    unit: CheckedUnit, resolution: Resolution, ledger: Ledger, running: Mapping[str, str], source_commit: str
) -> UnitReport:
    """Report a unit's status. `running` maps executing units to their run ID."""
    observed = ledger.observed_of(unit.name)
    receipt = observed.receipt if observed else None
    state = UnitState.RUNNING if unit.name in running else _state_of(resolution, observed)
    is_new = receipt is None and (observed is None or observed.condition is None)
    reason = "" if state is UnitState.READY and is_new else resolution.decision.reason
    condition = observed.condition if observed and state is UnitState.FAILED else None
    if condition and condition.retryable:
        reason = f"{condition.reason}; the next reconcile retries it"
    if resolution.status is DecisionStatus.HELD:
        reason = _describe_pending_work(unit, resolution, ledger, source_commit)
    retried = None
    if observed and observed.condition and state in (UnitState.FAILED, UnitState.UNCERTAIN):
        retried = condition_stop(observed.condition, recovers=True)
    return replace(
        _recorded_report(unit, resolution, ledger, state),
        detail=_status_detail(observed, resolution.status, reason),
        outputs=_outputs(unit, observed),
        category=condition.category if condition else None,
        retryable=condition.retryable if condition else None,
        receipt=_receipt_status(unit.name, resolution, ledger),
        health=health_of(observed, ledger.snapshot),
        attestations=declared_statuses(unit.rendered.spec, ledger.attestations.of(unit.name), unit.rendered.kind)
        or undeclared_reports(observed, ledger.snapshot),
        run=running.get(unit.name) or _last_run(observed),
        stop=_stop_of(unit, resolution, ledger) or retried,
    )


def unit_order(dispatched: Sequence[str], order: Sequence[str]) -> tuple[str, ...]:
    """Order units by dispatch, followed by the remaining units in dependency order."""
    ran = set(dispatched)
    return (*dispatched, *(name for name in order if name not in ran))


def finished_report(ended: Ended, kind: str, *, recovers: bool) -> UnitReport:
    """Report an execution or teardown that finished in this run. If it `recovers`, a reconcile can repeat it."""
    failed = ended.outcome if isinstance(ended.outcome, Failed) else None
    stop = None
    if failed is not None:
        stop = failure_stop(ended.error, failed.category, retryable=failed.retryable)
    elif ended.result is Result.UNCERTAIN:
        stop = Stop(Cause.UNCERTAIN, ended.error, Grant() if recovers else None)
    elif ended.result is Result.TEARING_DOWN:
        stop = Stop(Cause.TEARDOWN_WAIT, ended.error)
    return UnitReport(
        ended.unit,
        kind,
        ended.result,
        reason=ended.started.decision.reason,
        detail=ended.error,
        duration_ms=round(ended.seconds * 1000),
        category=str(failed.category) if failed else None,
        retryable=failed.retryable if failed else None,
        changed=ended.started.changed,
        tool_error=failed.detail if failed else "",
        tool_warnings=ended.outcome.warnings if isinstance(ended.outcome, Succeeded) else (),
        stop=stop,
    )


def condition_stop(condition: Condition, *, recovers: bool) -> Stop:
    """Return the stop for a recorded condition. If the unit `recovers`, a reconcile resolves an uncertain one."""
    if condition.state is ConditionState.FAILED:
        return failure_stop(condition.reason, condition.category, retryable=condition.retryable)
    return Stop(Cause.UNCERTAIN, condition.reason, Grant() if recovers else None)


def imported_report(
    name: str, kind: str, observed: ObservedUnit | None, otherwise: Result, *, imported: bool
) -> UnitReport:
    """Report a unit that a dead run changed and that did not run again.

    A failed or uncertain condition takes precedence over an `imported` receipt. `otherwise` applies with neither.
    """
    result = _imported_result(observed, otherwise, imported=imported)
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


def with_stopped_plan(report: UnitReport, ledger: Ledger) -> UnitReport:
    """Add the fresh plan of a unit that stopped because this plan was not approved or reviewed."""
    stopped = ledger.stopped.get(report.unit)
    if stopped is not None and (plan := stopped.planned):
        report = replace(report, changes=plan.text, resources=plan.resources, destructions=plan.destructions)
    return replace(report, change_digest=ledger.replanned.get(report.unit))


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


def resolution_errors(
    environment: str, resolutions: Mapping[str, Resolution], only: frozenset[str] | None
) -> tuple[Diagnostic, ...]:
    """Return the resolution errors and attestation warnings, limited to the units in `only` if given."""
    return tuple(
        diagnostic
        for name, resolution in resolutions.items()
        if only is None or name in only
        for diagnostic in _diagnostics(environment, name, resolution)
    )


def condition_warnings(
    environment: str,
    units: Iterable[UnitReport],
    teardowns: Collection[str] = (),
    source: EnvironmentSource | None = None,
    request: CommandLine | None = None,
) -> tuple[Diagnostic, ...]:
    """Return a warning for each unit that is held, uncertain, failed, drifted or awaiting approval.

    `teardowns` lists the declared units whose teardown continues. `condition_warning` gets `source` and `request`.
    """
    reports = list(units)
    if source is not None and source.is_preview:  # `nyl preview up` abandons the teardown of a declared unit
        teardowns = ()
    conditions = []
    for report in reports:
        is_teardown = report.unit in teardowns
        warning = condition_warning(environment, report, None if is_teardown else source, request)
        if warning and is_teardown:
            conditions.append(about_teardown(warning))
        elif warning:
            conditions.append(warning)
    return (*conditions, *drift_warnings(environment, reports), *approval_warnings(environment, reports))


def _outputs(unit: CheckedUnit, observed: ObservedUnit | None) -> Mapping[str, object] | None:
    """Return the receipt's outputs, without those that have since been marked as sensitive."""
    if observed is None or observed.receipt is None:
        return None
    sensitive = {name for name, declared in unit.rendered.outputs.items() if declared.sensitive}
    return {name: value for name, value in observed.receipt.outputs.items() if name not in sensitive}


def _describe_pending_work(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, source_commit: str) -> str:
    document = _held_document(unit, resolution, ledger, source_commit)
    reason = resolution.decision.reason
    if reason and resolution.key is not None:  # A unit that never ran has no recorded pending change.
        reason = f"{reason} at {source_commit}"
    return held_detail(document, ledger.observed_of(unit.name), reason)


def _held_document(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, source_commit: str) -> DesiredUnit | None:
    recorded = ledger.desired_of(unit.name)
    hold = ledger.holds.get(unit.name)
    if recorded is None:
        return None
    kind = (unit.rendered.api_version, unit.rendered.kind)
    document = apply_hold(recorded, hold) if hold is not None else recorded
    return with_pending(document, HeldDeclaration(source_commit, kind, resolution.key))


def _imported_result(observed: ObservedUnit | None, otherwise: Result, *, imported: bool) -> Result:
    if observed is not None and observed.condition is not None:
        return Result.UNCERTAIN if observed.condition.state is ConditionState.UNCERTAIN else Result.FAILED
    return Result.IMPORTED if imported else otherwise


def _recorded_report(
    unit: CheckedUnit, resolution: Resolution, ledger: Ledger, verdict: Result | Action | UnitState
) -> UnitReport:
    """Report a unit from its recorded state, with the fields that reconcile, plan and status share."""
    observed = ledger.observed_of(unit.name)
    return UnitReport(
        unit.name,
        _shown_kind(unit, resolution, ledger),
        verdict,
        execution_key=resolution.key,
        run=_last_run(observed),
        nyl_version=_other_version(observed),
        changed=changes_of(unit, resolution, ledger),
        location=unit.rendered.location,
        stop=_stop_of(unit, resolution, ledger),
    )


def _stop_of(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> Stop | None:
    stop = resolution.decision.stop
    observed = ledger.observed_of(unit.name)
    if resolution.status is DecisionStatus.HELD:
        return stop or Stop(Cause.HELD, resolution.decision.reason, hold_reason=ledger.hold_reason(unit.name))
    if stop is None or stop.cause not in (Cause.FAILED, Cause.UNCERTAIN):
        return stop
    stop = replace(stop, is_reverted=is_reverted(resolution.key, observed))
    if stop.cause is Cause.FAILED:
        return stop
    if _recovers(unit, resolution) and not (observed and observed.condition and observed.condition.needs_operator):
        return replace(stop, lifted_by=Grant())
    return replace(stop, adoptable_run=adoptable_run(unit.name, resolution.key, ledger.snapshot))


def _recovers(unit: CheckedUnit, resolution: Resolution) -> bool:
    """Return whether a reconcile resolves an uncertain execution of the unit without an operator."""
    if resolution.kept_commit is not None:
        return False
    policy = recovery_policy(unit, resolution.resolved_spec or unit.rendered.spec)
    if policy is RecoveryPolicy.INSPECT:
        return resolution.status is not DecisionStatus.UNCERTAIN
    return policy is RecoveryPolicy.CONVERGE


def _shown_kind(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> str:
    """Return the kind to display: the recorded kind for a held incarnation, otherwise the declared kind."""
    recorded = ledger.desired_of(unit.name)
    if recorded is None or recorded.unit.uid is None:
        return unit.rendered.kind
    return recorded.unit.kind if resolution.status is DecisionStatus.HELD else unit.rendered.kind


def _receipt_status(name: str, resolution: Resolution, ledger: Ledger) -> str:
    observed = ledger.observed_of(name)
    if observed is None or observed.receipt is None:
        return "none"
    recorded = ledger.desired_of(name)
    recorded_key = recorded.execution_key if recorded else None
    expected = resolution.key or recorded_key  # A unit that is blocked or not evaluated has no key.
    if observed.receipt.execution_key == expected and not ledger.has_attempt(name):
        return "current"
    return "outdated"


def _last_run(observed: ObservedUnit | None) -> str | None:
    if observed is None:
        return None
    if observed.condition is not None:
        return observed.condition.run
    return observed.receipt.run if observed.receipt else None


def _other_version(observed: ObservedUnit | None) -> str | None:
    recorded = observed.receipt.nyl_version if observed and observed.receipt else None
    return recorded if recorded != nyl.__version__ else None


def _state_of(resolution: Resolution, observed: ObservedUnit | None) -> UnitState:
    """Report a unit as failed, uncertain or drifted even if the next run would fix it."""
    status = resolution.status
    if status in (DecisionStatus.READY, DecisionStatus.BLOCKED, DecisionStatus.AWAITING_APPROVAL) and is_uncertain(
        observed
    ):
        return UnitState.UNCERTAIN
    if status is DecisionStatus.READY and observed and observed.condition:
        return UnitState.FAILED
    if resolution.decision.drifted and status in (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL):
        return UnitState.DRIFTED
    return _STATES[status]


def _status_detail(observed: ObservedUnit | None, status: DecisionStatus, otherwise: str) -> str:
    """Prefer an uncertain condition's reason, and append any repair."""
    if status is DecisionStatus.HELD:
        return otherwise
    condition = observed.condition if observed else None
    repair = repair_of(observed)
    if condition is not None and condition.state is ConditionState.UNCERTAIN:
        otherwise = condition.reason
    elif status is DecisionStatus.AWAITING_APPROVAL:
        return otherwise
    return Clauses(otherwise, describe_repair(repair) if repair else "")


def _diagnostics(environment: str, unit: str, resolution: Resolution) -> Iterator[Diagnostic]:
    if resolution.kept_commit is not None:
        message = f"unit {unit} is forward-only and keeps its receipt from commit {resolution.kept_commit[:12]}"
        fix = (
            "no action is needed, because a rollback skips this unit; if you must run its older version, for example "
            f"after restoring a backup, add `--unit {unit} --reapply --reason <text>` to the `nyl reconcile` command "
            "for this commit"
        )
        if resolution.awaits_retry:
            message += "; a later execution failed"
            check = "before you deploy a newer commit, check what that execution changed and run "
            unchanged = unchanged_command(environment, unit)
            fix = Sentence(check, retry_command(environment, unit), ", or ", unchanged, " if it changed nothing")
        yield Diagnostic(Code.UNIT_FORWARD_ONLY, message, fix, Severity.WARNING, environment, unit)
    yield from resolution.warnings
    if resolution.error is not None:
        yield from resolution.error.about(environment=environment).diagnostics
    for producer in resolution.producers.values():
        if isinstance(producer, Unavailable):
            yield from producer.warnings
