"""Describe a unit that the command did not run, as a *row* (`UnitReport`) in the command's report.

Suppose that an earlier run left `db` uncertain. Its `Resolution` describes what a reconcile would do with it now. In a
plan, its row has the `verdict` `blocked`, and a `Stop` that explains why `db` does not run. `Stop.lifted_by` has the
options with which a reconcile would run `db`. It is None if no options would, as when `db` needs `nyl recover`.

`nyl plan` prints the result of `plan_row`. `nyl status` and `nyl reconcile` add their own fields to `base_row`.
"""

from collections.abc import Mapping

import nyl
from nyl.core.sentences import Clauses
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.record_changes import input_changes_of
from nyl.engine.model.results import Action, HeldUnit, Result, UnitReport, UnitState
from nyl.engine.model.stops import Cause, NeededOptions, Stop, failure_stop, with_terraform_failure_flags
from nyl.engine.prepare.units.units import CheckedUnit, recovery_policy
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.executions.drift import drift_of
from nyl.engine.rules.executions.holds import HeldDeclaration, apply_hold, describe_held_unit, with_pending
from nyl.engine.rules.executions.rollback_holds import describe_rollback_hold, rollback_hold
from nyl.engine.rules.recovery.conditions import hold_stop
from nyl.engine.rules.resources.attempts import is_reverted
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.attestations import declared_names
from nyl.state.model.documents import Condition, ConditionState, DesiredUnit, ObservedUnit
from nyl.units.driver import RecoveryPolicy
from nyl.units.outcomes import FailureCategory
lazy from nyl.engine.model.causes import cause_traits
lazy from nyl.engine.rules.promotions.overtaking import has_unmet_test, runs_held_version
lazy from nyl.engine.rules.recovery.evidence import adoptable_run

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
_UNSAFE_TO_RETRY = (FailureCategory.BACKEND, FailureCategory.ACTION)
"""The failures after which a person must act before a retry.

With BACKEND, Terraform could not save its state, so a retry would create the new resources again. With ACTION, a retry
would skip an unfinished Terraform action.
"""
PLAIN_RECONCILE = NeededOptions()
"""The value of `Stop.lifted_by` if a reconcile needs no options to run the unit."""


def plan_row(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, source_commit: str) -> UnitReport:
    """Return a unit's row in a plan."""
    waits_for_operator = resolution.status in (DecisionStatus.FAILED, DecisionStatus.UNCERTAIN, DecisionStatus.DRIFTED)
    reason = reason_or_pending_work(unit, resolution, ledger, source_commit)
    detail = f"{resolution.status.value}, waits for an operator" if waits_for_operator else ""
    row = base_row(unit, resolution, ledger, _ACTIONS[resolution.status])
    return replace(row, reason=reason, detail=detail)


def base_row(
    unit: CheckedUnit, resolution: Resolution, ledger: Ledger, verdict: Result | Action | UnitState
) -> UnitReport:
    """Return a row with the fields that reconcile, plan and status share."""
    observed = ledger.observed_of(unit.name)
    return UnitReport(
        unit.name,
        _displayed_kind(unit, resolution, ledger),
        verdict,
        execution_key=resolution.key,
        run=_last_run(observed),
        nyl_version=_other_nyl_version(observed),
        changed=input_changes_of(unit, resolution, ledger),
        changed_reads=tuple(file.path for file in resolution.changed_reads),
        location=unit.rendered.location,
        stop=_stop_of(unit, resolution, ledger),
        may_go_back=resolution.may_go_back,
        only_drift_waits=_lets_later_stages_deploy(unit, resolution),
        hold=held_unit(unit, resolution, ledger),
    )


def held_unit(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> HeldUnit | None:
    """Describe a declared unit's hold, or return None if no hold keeps it from running."""
    if resolution.status is not DecisionStatus.HELD or not ledger.is_held(unit.name):
        return None
    document = ledger.desired_of(unit.name)
    if document is not None and unit.name in ledger.holds:  # The hold was placed during this run.
        document = apply_hold(document, ledger.holds[unit.name])
    if document is None or document.hold is None or not runs_held_version(document, ledger.observed_of(unit.name)):
        return HeldUnit(is_pending=True)
    # The reason also covers a unit that would run again with the same key, as after a dependency with `rerun`.
    has_change = resolution.key != document.execution_key or bool(resolution.decision.reason)
    has_other_tests = declared_names(unit.rendered.spec) != declared_names(document.spec)
    is_pending = has_change or has_other_tests or has_unmet_test(ledger.snapshot, unit.name)
    return HeldUnit(is_pending, is_finished_rollback=document.hold.restores is not None)


def _lets_later_stages_deploy(unit: CheckedUnit, resolution: Resolution) -> bool:
    """Return whether a pending drift repair is the unit's only work, so that later stages may deploy before it."""
    # nyl does not enforce the attestations of a unit with drift. So if the unit declares any, later stages must wait
    # for the repair, or they would deploy without those tests.
    return resolution.decision.awaits_drift_repair and not declared_names(unit.rendered.spec)


def _displayed_kind(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> str:
    """Return the declared kind, or the deployed kind if a hold keeps the deployed unit from changing."""
    recorded = ledger.desired_of(unit.name)
    if recorded is not None and recorded.unit.uid is not None and resolution.status is DecisionStatus.HELD:
        return recorded.unit.kind
    return unit.rendered.kind


def _last_run(observed: ObservedUnit | None) -> str | None:
    if observed is None:
        return None
    if observed.condition is not None:
        return observed.condition.run
    return observed.receipt.run if observed.receipt else None


def _other_nyl_version(observed: ObservedUnit | None) -> str | None:
    """Return the version of nyl that wrote the receipt, unless it is the running one."""
    if observed is None or observed.receipt is None:
        return None
    recorded = observed.receipt.nyl_version
    return recorded if recorded != nyl.__version__ else None


def _stop_of(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> Stop | None:
    """Return why a unit does not run. For a held, failed or uncertain unit, add the facts that the advice needs."""
    if resolution.status is DecisionStatus.HELD:
        return _held_stop(unit, resolution, ledger)
    stop = resolution.decision.stop
    if stop is None or not cause_traits(stop.cause).may_be_reverted:
        return stop
    # The advice differs if a commit has reverted the failed change, and restored the inputs of the last success.
    stop = replace(stop, is_reverted=is_reverted(resolution.key, ledger.observed_of(unit.name)))
    if stop.cause is Cause.FAILED:
        return stop
    return _with_way_to_recover(stop, unit, resolution, ledger)


def _held_stop(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> Stop:
    """Explain the status HELD. Besides a hold, a setting such as Terragrunt's `exclude` block can cause that status."""
    if resolution.decision.stop is not None:  # If a setting is the cause, the decision already has the explanation.
        return resolution.decision.stop
    stop = hold_stop(ledger.snapshot, ledger.hold_reason(unit.name))
    has_drift = drift_of(ledger.observed_of(unit.name), ledger.snapshot) is not None
    rollback = rollback_hold(ledger.snapshot, unit.name)
    return replace(stop, text=resolution.decision.reason, has_drift=has_drift, rollback=rollback)


def _with_way_to_recover(stop: Stop, unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> Stop:
    observed = ledger.observed_of(unit.name)
    condition = observed.condition if observed else None
    if condition is not None and condition.category in _UNSAFE_TO_RETRY:
        return with_terraform_failure_flags(stop, condition.category)  # Sets the `Stop` field for that failure.
    needs_operator = condition is not None and condition.needs_operator
    if reconcile_recovers(unit, resolution) and not needs_operator:
        return replace(stop, lifted_by=PLAIN_RECONCILE)
    # The unit needs `nyl recover`. If a dead run has a receipt for the same inputs, that command can adopt the receipt.
    return replace(stop, adoptable_run=adoptable_run(unit.name, resolution.key, ledger.snapshot))


def reconcile_recovers(unit: CheckedUnit, resolution: Resolution) -> bool:
    """Return whether a reconcile would recover the unit from an interruption without an operator."""
    if resolution.kept_commit is not None:
        return False  # A rollback keeps this unit at its newer commit, and so does not run it.
    policy = recovery_policy(unit, resolution.resolved_spec or unit.rendered.spec)
    if policy is RecoveryPolicy.INSPECT:
        # A reconcile asks the driver whether the interrupted execution was applied. The status is UNCERTAIN only if
        # that inspection cannot recover the unit, so that an operator must decide.
        return resolution.status is not DecisionStatus.UNCERTAIN
    return policy is RecoveryPolicy.CONVERGE  # CONVERGE means that the unit is safe to run again.


def condition_stop(condition: Condition, *, recovers: bool) -> Stop:
    """Build a stop from a condition alone, without a `Resolution`. `recovers` is as in `uncertain_stop`."""
    if condition.state is ConditionState.FAILED:
        return failure_stop(condition.reason, condition.category, retryable=condition.retryable)
    if condition.category in _UNSAFE_TO_RETRY:
        return with_terraform_failure_flags(Stop(Cause.UNCERTAIN, condition.reason), condition.category)
    return uncertain_stop(condition.reason, recovers=recovers)


def uncertain_stop(reason: str, *, recovers: bool) -> Stop:
    """Return an uncertain unit's stop. Unless a reconcile `recovers` the unit, it needs `nyl recover`."""
    return Stop(Cause.UNCERTAIN, reason, lifted_by=PLAIN_RECONCILE if recovers else None)


def reason_or_pending_work(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, source_commit: str) -> str:
    """Return the reason for a unit's status or, for a held unit, the work that its hold delays."""
    if resolution.status is DecisionStatus.HELD:
        return describe_pending_work(unit, resolution, ledger, source_commit)
    return resolution.decision.reason


def describe_pending_work(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, source_commit: str) -> str:
    """Describe the work that a hold delays, such as "a teardown is pending; a change is pending at a1b2c3"."""
    document = _held_document(unit, resolution, ledger, source_commit)
    # If nyl's state has no such work, as for a unit that it has never recorded, show the decision's reason instead.
    reason = resolution.decision.reason
    has_known_inputs = resolution.key is not None
    if reason and has_known_inputs:
        reason = f"{reason} at {source_commit}"
    pending_work = describe_held_unit(document, ledger.observed_of(unit.name), reason)
    rollback = rollback_hold(ledger.snapshot, unit.name)
    return Clauses(describe_rollback_hold(unit.name, rollback), pending_work) if rollback else pending_work


def _held_document(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, source_commit: str) -> DesiredUnit | None:
    """Return a held unit's document, with the change that `source_commit` would make stored in `hold.pending`."""
    recorded = ledger.desired_of(unit.name)
    hold = ledger.holds.get(unit.name)
    if recorded is None:
        return None
    if hold is not None:  # The hold was placed during this run, and is not recorded yet.
        recorded = apply_hold(recorded, hold)
    kind = (unit.rendered.api_version, unit.rendered.kind)
    return with_pending(recorded, HeldDeclaration(source_commit, kind, resolution.key))


def public_outputs(unit: CheckedUnit, observed: ObservedUnit | None) -> Mapping[str, object] | None:
    """Return the receipt's outputs, without those that have since been marked as sensitive."""
    if observed is None or observed.receipt is None:
        return None
    sensitive = {name for name, declared in unit.rendered.outputs.items() if declared.sensitive}
    return {name: value for name, value in observed.receipt.outputs.items() if name not in sensitive}
