"""Build a unit's row in the report of `nyl status`.

Suppose that `db` has failed and may be retried. Its `Resolution` describes what the next reconcile would do, so
`resolution.status` is READY. The row must show what went wrong, so it has the `UnitState` FAILED, and the
error as its `detail`. `_state_of` lists the cases in which the row's state differs from the resolution's status.
"""

from collections.abc import Mapping

from nyl.core.sentences import Clauses, clauses_of
from nyl.core.structs import replace
from nyl.engine.execution.reports.unit_reports import base_row, condition_stop, describe_pending_work, public_outputs
from nyl.engine.model.results import AttestationReport, UnitReport, UnitState
from nyl.engine.prepare.units.units import CheckedUnit, needs_approval_to_rerun
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import DecisionStatus, is_uncertain
from nyl.engine.rules.executions.drift import health_of
from nyl.engine.rules.executions.exec_repairs import describe_repair, repair_of
from nyl.engine.rules.executions.retests import retriable_tests
from nyl.engine.rules.promotions.attestation_status import declared_attestation_reports, undeclared_reports
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import ConditionState, ObservedUnit


def status_row(
    unit: CheckedUnit, resolution: Resolution, ledger: Ledger, running: Mapping[str, str], source_commit: str
) -> UnitReport:
    """Return a unit's row. `running` maps executing units to their run ID."""
    observed = ledger.observed_of(unit.name)
    condition = observed.condition if observed else None
    state = UnitState.RUNNING if unit.name in running else _state_of(resolution, observed)
    if resolution.status is DecisionStatus.HELD:
        detail = describe_pending_work(unit, resolution, ledger, source_commit)
    else:
        detail = _status_detail(resolution, observed, state)
    row = base_row(unit, resolution, ledger, state)
    row = replace(
        row,
        detail=detail,
        outputs=public_outputs(unit, observed),
        receipt=_receipt_status(unit.name, resolution, ledger),
        health=health_of(observed, ledger.snapshot),
        attestations=_status_attestations(unit, ledger),
        run=running.get(unit.name) or row.run,
    )
    if condition is None or state not in (UnitState.FAILED, UnitState.UNCERTAIN):
        return row
    if state is UnitState.FAILED:
        row = replace(row, category=condition.category, retryable=condition.retryable)
    # Reports explain a failure from the row's `stop`. A unit that the next reconcile recovers has none, so add one.
    return replace(row, stop=row.stop or condition_stop(condition, recovers=True))


def _state_of(resolution: Resolution, observed: ObservedUnit | None) -> UnitState:
    """Return the state to show. A unit is failed, uncertain or drifted even if the next run would fix that."""
    status = resolution.status
    has_work = status in (DecisionStatus.READY, DecisionStatus.BLOCKED, DecisionStatus.AWAITING_APPROVAL)
    if has_work and is_uncertain(observed):
        return UnitState.UNCERTAIN
    condition = observed.condition if observed else None
    if status is DecisionStatus.READY and condition is not None:
        return UnitState.FAILED
    if resolution.decision.drifted and status in (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL):
        return UnitState.DRIFTED
    return UnitState[status.name]  # the state with the same name


def _status_detail(resolution: Resolution, observed: ObservedUnit | None, state: UnitState) -> str:
    """Explain the state of a unit that is not held. If `nyl exec` changed the unit, add a clause about that."""
    condition = observed.condition if observed else None
    repair = repair_of(observed)
    manual_change = describe_repair(repair) if repair else ""
    if condition is not None and condition.state is ConditionState.UNCERTAIN:
        return Clauses(condition.reason, manual_change)
    reason = _status_reason(resolution, observed, state)
    if resolution.status is DecisionStatus.AWAITING_APPROVAL:
        return reason  # If the unit awaits approval because of `nyl exec`, the reason already has the manual change.
    return Clauses(reason, manual_change)


def _status_reason(resolution: Resolution, observed: ObservedUnit | None, state: UnitState) -> str:
    """Return why the unit is in `state`, or "" if the state needs no explanation."""
    condition = observed.condition if observed else None
    receipt = observed.receipt if observed else None
    if state is UnitState.FAILED and condition is not None and condition.retryable:
        return f"{condition.reason}; the next reconcile retries it"
    failed_with_other_inputs = condition is not None and condition.execution_key != resolution.key
    if state is UnitState.AWAITING_APPROVAL and failed_with_other_inputs:
        # The reason's first clause has two wordings. Reports normally show "its inputs changed after the last execution
        # failed". People look for the error in a status, so use `str` to select the wording that includes the error.
        first_clause, *other_clauses = clauses_of(resolution.decision.reason)
        with_error = str(first_clause)
        return Clauses(with_error, *other_clauses)
    has_never_run = receipt is None and condition is None
    if state is UnitState.READY and has_never_run:
        return ""
    # Until a run ends, nyl's state lacks its results and approvals, so a running unit may seem blocked or unapproved.
    if state is UnitState.RUNNING and resolution.status is not DecisionStatus.READY:
        return ""
    return resolution.decision.reason


def _receipt_status(name: str, resolution: Resolution, ledger: Ledger) -> str:
    observed = ledger.observed_of(name)
    if observed is None or observed.receipt is None:
        return "none"
    recorded = ledger.desired_of(name)
    recorded_key = recorded.execution_key if recorded else None
    expected_key = resolution.key or recorded_key  # A unit that is blocked or not evaluated has no key.
    # An execution that started after the receipt may have changed the resources, even if the keys are equal again.
    if observed.receipt.execution_key == expected_key and not ledger.has_attempt(name):
        return "current"
    return "outdated"


def _status_attestations(unit: CheckedUnit, ledger: Ledger) -> tuple[AttestationReport, ...]:
    attestations = ledger.attestations.document_of(unit.name)
    declared = declared_attestation_reports(unit.rendered.spec, attestations, unit.traits)
    reports = declared or undeclared_reports(ledger.observed_of(unit.name), ledger.snapshot)
    retriable = retriable_tests(unit.traits, unit.rendered.spec, attestations, ledger.receipt_of(unit.name))
    return tuple(
        replace(report, needs_approval=needs_approval_to_rerun(unit), is_retriable=report.name in retriable)
        for report in reports
    )
