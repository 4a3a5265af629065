"""Build the state change for each decision of `nyl recover`, without reading or writing anything.

A unit has two documents in nyl's state: *desired*, with its spec and attempts, and *observed*, with its receipt and
condition. An *attempt* is an execution since the last success. It may have changed resources, so the unit is not
current while one is recorded.

    Function         Desired                      Observed
    retry            keeps the attempts           loses the condition
    mark_unchanged   as at the last success       loses the condition
    accept           unchanged                    gets the receipt of a late result
    abandon          as before the teardown       becomes uncertain if the teardown had started

A *late result* is a checkpoint that a run recorded after the unit was marked uncertain. nyl keeps that run on an
*evidence* ref, which a change deletes once no uncertain unit needs it.

A teardown is *pending* if the source removed the unit, *requested* after `nyl teardown`, and *started* once the driver
was called. Only the last two can be abandoned, and a teardown that `nyl teardown --all` has skipped.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.selectors import no_such_unit
from nyl.engine.rules.promotions.attestations import checkpoint_changes
from nyl.engine.rules.recovery.evidence import EvidenceCheckpoint, evidence_of, obsolete_evidence
from nyl.engine.rules.removal import lifecycle
from nyl.engine.rules.resources.attempts import attempts_of, has_attempt, with_known_attempts, without_attempts
from nyl.engine.run.state_operations import Actor, DraftTransition, StateChange
from nyl.state.model.documents import (
    AbandonedTeardown,
    Condition,
    ConditionState,
    DesiredUnit,
    LifecycleState,
    ObservedUnit,
    Work,
)
from nyl.state.model.snapshot import Consumption, StateSnapshot


def retry(snapshot: StateSnapshot, unit: str, reason: str) -> StateChange:
    """Clear a unit's condition so that the next run retries it. Keep its receipt, attempts and other records.

    This also lets an interrupted teardown continue. Raises NYL-UNIT-UNKNOWN, and NYL-RECOVER-REFUSED for any other unit
    without a condition.
    """
    summary = {"result": "retry", "reason": reason}
    if _is_interrupted_before_effects(snapshot, unit):
        # A condition can only be that of an earlier execution, which this decision does not concern.
        continued = lifecycle.with_interruption(snapshot.desired[unit], interrupted=False)
        return _unit_change(snapshot, continued, snapshot.observed.get(unit), None, summary)
    observed, condition = _require_condition(snapshot, unit)
    cleared = replace(observed, condition=None)
    has_other_content = any((cleared.receipt, cleared.teardown, cleared.repair, cleared.claims))
    new_observed = cleared if has_other_content else None  # None deletes the observed document.
    desired = lifecycle.with_interruption(snapshot.desired[unit], interrupted=False)
    # Earlier releases stored no attempts, so `attempts_of` also infers one from the condition. If clearing the
    # condition would lose such an attempt, store the attempt in the desired document.
    would_forget_attempt = attempts_of(desired, new_observed) != attempts_of(desired, observed)
    if would_forget_attempt:
        desired = with_known_attempts(desired, observed)
    return _unit_change(snapshot, desired, new_observed, condition, summary)


def mark_unchanged(snapshot: StateSnapshot, unit: str, reason: str) -> StateChange:
    """Discard a unit's attempts and condition, and restore the desired document of its last success.

    Raises NYL-UNIT-UNKNOWN, and NYL-RECOVER-REFUSED without a receipt, without an attempt, or during a teardown.
    """
    environment = snapshot.environment
    desired = snapshot.desired.get(unit)
    if desired is None:
        raise no_such_unit(environment, unit, snapshot.desired)
    observed = snapshot.observed.get(unit)
    subject = f"Unit {unit} of {environment}"
    has_teardown_started = lifecycle.is_in_progress(desired)
    if has_teardown_started:
        fix = Sentence("run ", lifecycle.abandon_command(desired.unit), " first")
        raise _refused(snapshot, unit, f"{subject} is being torn down.", fix)
    if observed is None or observed.receipt is None:
        message = f"{subject} has never succeeded, so it has no earlier result to keep."
        forget = Sentence("to drop it without a teardown, run ", command("state forget", environment, unit=unit))
        raise _refused(snapshot, unit, message, forget if desired.deletion else _retry_fix(snapshot, unit))
    if observed.condition is None and not has_attempt(desired, observed):
        fix = Sentence("check the unit's status with ", command("status", environment))
        raise _refused(snapshot, unit, f"{subject} has had no attempt since its last success.", fix)
    # An abandoned teardown counts as an attempt too, so remove its record from the receipt.
    new_observed = replace(observed, receipt=replace(observed.receipt, abandoned_teardown=None), condition=None)
    summary = {"result": "unchanged", "reason": reason}
    change = _unit_change(snapshot, without_attempts(desired, observed), new_observed, observed.condition, summary)
    return replace(change, details={**change.details, "unchanged": [unit]})


def accept(snapshot: StateSnapshot, unit: str, run: str, reason: str) -> StateChange:
    """Adopt a unit's late result: the receipt, artifacts and attestations that `run` checkpointed.

    Raises NYL-UNIT-UNKNOWN, and NYL-RECOVER-REFUSED if the unit has no condition or is held, or if the checkpoint is
    for another execution key or incarnation.
    """
    observed, condition = _require_condition(snapshot, unit)
    desired = snapshot.desired[unit]
    if desired.lifecycle is LifecycleState.HELD:
        raise _refused(
            snapshot,
            unit,
            f"Cannot accept a checkpoint while unit {unit} of {snapshot.environment} is held.",
            Sentence("run ", command("resume", snapshot.environment, unit=unit), " first, then accept the checkpoint"),
        )
    checkpoint = _require_late_result(snapshot, unit, run).checkpoint
    receipt = checkpoint.observed.receipt
    assert receipt is not None
    claims = checkpoint.observed.claims
    # Keep `repair`, the record of a manual `nyl exec`, because that happened after the checkpoint.
    new_observed = ObservedUnit(desired.unit, receipt, repair=observed.repair, extra=observed.extra, claims=claims)
    summary = {"executionKey": receipt.execution_key, "result": "accepted", "run": run, "reason": reason}
    change = _unit_change(snapshot, desired, new_observed, condition, summary)
    transition = replace(
        change.transition,
        artifacts={unit: dict(checkpoint.artifacts)},
        attestations=checkpoint_changes(snapshot, {unit: checkpoint}),
    )
    return replace(change, transition=transition)


def abandon(snapshot: StateSnapshot, units: Sequence[str], actor: Actor, reason: str) -> StateChange:
    """Restore each unit's desired document from before its teardown. A started teardown makes the unit uncertain."""
    abandonment = AbandonedTeardown(str(actor.identity), actor.at, reason)
    desired_by_unit = {unit: _require_teardown(snapshot, unit) for unit in units}
    started = [unit for unit, desired in desired_by_unit.items() if lifecycle.is_in_progress(desired)]
    only_requested = desired_by_unit.keys() - started

    observed: dict[str, ObservedUnit] = {}
    for unit in started:
        observed[unit] = _as_uncertain(desired_by_unit[unit], snapshot.observed.get(unit), abandonment, actor.run)
    removed = [unit for unit, desired in desired_by_unit.items() if lifecycle.was_removed_by_source(desired)]
    warnings = (
        *(_still_removed_warning(snapshot.environment, unit) for unit in removed),
        *(_partly_destroyed_warning(snapshot.environment, unit) for unit in started),
    )
    # A teardown that never started may still have a condition to clear. Earlier releases recorded one if the unit's
    # claim was refused.
    for unit in only_requested & snapshot.observed.keys():
        before = snapshot.observed[unit]
        after = lifecycle.without_teardown_condition(before)
        if after is not before:
            observed[unit] = after

    entry = {"result": "teardown-abandoned", "by": abandonment.by, "reason": abandonment.reason}
    return StateChange(
        DraftTransition(
            desired={unit: lifecycle.without_teardown(desired) for unit, desired in desired_by_unit.items()},
            observed=observed,
            summary={"units": dict.fromkeys(units, entry)},
            consumes=_evidence_to_delete(snapshot, observed),
        ),
        headline_note=f"{len(units)} teardown-abandoned",
        details={"abandoned": list(units)},
        diagnostics=warnings,
    )


def combine_changes(
    snapshot: StateSnapshot, changes: Mapping[str, StateChange], result: str, reason: str
) -> StateChange:
    """Combine the changes of several units into one transition."""
    if not changes:
        return StateChange()
    if len(changes) == 1:
        return next(iter(changes.values()))
    drafts = {unit: change.transition for unit, change in changes.items()}
    desired = {unit: document for draft in drafts.values() for unit, document in draft.desired.items()}
    observed = {unit: document for draft in drafts.values() for unit, document in draft.observed.items()}
    results = {unit: {"result": result, "reason": reason} for unit in changes}
    conditions = {unit: draft.summary.get("condition") for unit, draft in drafts.items()}
    return StateChange(
        DraftTransition(
            desired=desired,
            observed=observed,
            summary={"units": results, "conditions": conditions},
            consumes=_evidence_to_delete(snapshot, observed),
        ),
        headline_note=f"{len(changes)} {result}",
        details={"units": {unit: change.details for unit, change in changes.items()}},
    )


def condition_fields(condition: Condition) -> dict[str, Any]:
    """Return a condition's fields for reports and commit summaries."""
    fields: dict[str, Any] = {
        "reason": condition.reason,
        "run": condition.run,
        "since": condition.since.iso(),
        "state": str(condition.state),
    }
    if condition.state is ConditionState.FAILED:
        fields |= {"category": condition.category, "retryable": condition.retryable}
    if condition.work is not Work.EXECUTION:
        fields["work"] = str(condition.work)
    return fields


def _is_interrupted_before_effects(snapshot: StateSnapshot, unit: str) -> bool:
    desired = snapshot.desired.get(unit)
    return desired is not None and lifecycle.is_interrupted(desired) and not lifecycle.is_in_progress(desired)


def _require_teardown(snapshot: StateSnapshot, unit: str) -> DesiredUnit:
    environment = snapshot.environment
    desired = snapshot.desired.get(unit)
    if desired is None:
        raise no_such_unit(environment, unit, snapshot.desired)
    if not (lifecycle.is_requested_or_started(desired) or lifecycle.is_decommissioned(desired)):
        fix: str = Sentence("check the unit's status with ", command("status", environment))
        if desired.deletion is not None:
            fix = "restore the unit in source to cancel its pending teardown"
        raise _refused(snapshot, unit, f"Unit {unit} of {environment} has no started or requested teardown.", fix)
    return desired


def _refused(snapshot: StateSnapshot, unit: str, message: str, fix: str) -> NylError:
    return NylError(Code.RECOVER_REFUSED, message, fix, environment=snapshot.environment, unit=unit)


def _as_uncertain(
    desired: DesiredUnit, observed: ObservedUnit | None, abandonment: AbandonedTeardown, run: str
) -> ObservedUnit:
    """Make a unit uncertain, so that its driver's recovery policy decides whether it may run again.

    The receipt is kept because a later teardown needs its outputs and artifacts.
    """
    before = observed or ObservedUnit(desired.unit)
    condition = Condition(
        ConditionState.UNCERTAIN, run, abandonment.at, _abandonment_reason(abandonment), desired.execution_key
    )
    receipt = replace(before.receipt, abandoned_teardown=abandonment) if before.receipt else None
    return replace(before, receipt=receipt, condition=condition, teardown=None)


def _abandonment_reason(abandonment: AbandonedTeardown) -> str:
    return f"its resources may be partly destroyed; {abandonment.by} abandoned its teardown ({abandonment.reason})"


def _still_removed_warning(environment: str, unit: str) -> Diagnostic:
    return Diagnostic(
        Code.TEARDOWN_PENDING,
        f"a commit removed unit {unit} of {environment}; unless the source declares it again, the next reconcile with "
        "--allow-teardown destroys it",
        "to keep the unit, restore its declaration in source now, if you have not done so yet",
        Severity.WARNING,
        environment,
        unit,
    )


def _partly_destroyed_warning(environment: str, unit: str) -> Diagnostic:
    return Diagnostic(
        Code.UNIT_UNCERTAIN,
        f"the teardown of unit {unit} of {environment} had started, so its resources may be partly destroyed",
        Sentence(
            "to repair them, declare the unit and run ",
            command("reconcile", environment),
            "; if the unit is not idempotent, first check its resources and run ",
            command("recover", environment, unit=unit, retry=True, reason=REASON),
        ),
        Severity.WARNING,
        environment,
        unit,
    )


def _require_condition(snapshot: StateSnapshot, unit: str) -> tuple[ObservedUnit, Condition]:
    environment = snapshot.environment
    observed = snapshot.observed.get(unit)
    if unit not in snapshot.desired:
        raise no_such_unit(environment, unit, snapshot.desired)
    if observed is None or observed.condition is None:
        raise _refused(
            snapshot,
            unit,
            f"Unit {unit} of {environment} is neither uncertain nor failed, so there is nothing to recover.",
            Sentence("check the unit's status with ", command("status", environment)),
        )
    return observed, observed.condition


def _unit_change(
    snapshot: StateSnapshot,
    desired: DesiredUnit,
    observed: ObservedUnit | None,
    old_condition: Condition | None,
    summary: Mapping[str, str],
) -> StateChange:
    """Return the change that stores a unit's two documents. `summary` is the unit's entry in the commit message."""
    unit = desired.unit.name
    late_results = [candidate.described() for candidate in evidence_of(unit, snapshot)]
    to_delete = _evidence_to_delete(snapshot, {unit: observed})
    cleared = {"condition": condition_fields(old_condition)} if old_condition else {}
    return StateChange(
        DraftTransition(
            desired={unit: desired} if desired != snapshot.desired[unit] else {},
            observed={unit: observed} if observed != snapshot.observed.get(unit) else {},
            summary={"units": {unit: dict(summary)}, **cleared},
            consumes=to_delete,
        ),
        headline_note=f"1 {summary['result']}",
        details={"unit": unit, **cleared, "evidence": late_results},
    )


def _evidence_to_delete(snapshot: StateSnapshot, changes: Mapping[str, ObservedUnit | None]) -> Consumption:
    """Return the evidence refs that no uncertain unit needs after `changes`. A transition deletes what it consumes."""
    return Consumption(evidence=obsolete_evidence(snapshot.evidence_refs, snapshot.observed, changes))


def _require_late_result(snapshot: StateSnapshot, unit: str, run: str) -> EvidenceCheckpoint:
    late_results = evidence_of(unit, snapshot)
    late_result = next((candidate for candidate in late_results if candidate.run == run), None)
    if late_result is None:
        runs = ", ".join(candidate.run for candidate in late_results) or "none"
        raise _refused(
            snapshot,
            unit,
            f"Run {run} has no checkpoint of unit {unit}. Runs with a checkpoint: {runs}.",
            _retry_fix(snapshot, unit),
        )
    if late_result.refusal:
        raise _refused(
            snapshot,
            unit,
            f"The checkpoint of unit {unit} by run {run} cannot be adopted: {late_result.refusal}.",
            _retry_fix(snapshot, unit),
        )
    return late_result


def _retry_fix(snapshot: StateSnapshot, unit: str) -> str:
    return Sentence(
        "check the execution's effects, then allow a retry with ",
        command("recover", snapshot.environment, unit=unit, retry=True, reason=REASON),
    )
