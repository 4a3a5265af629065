"""`nyl state forget`: remove units or their claims from an environment's state. Their resources remain.

For `--unit db`, `forget` calls `operate`, which takes the lease and commits the change that `forget_change` returns.
`db` must be a tombstone, wait for its teardown, or have failed before it had any effect.
"""

from collections.abc import Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import Report
from nyl.engine.model.selectors import named_units, no_such_unit
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.recovery.evidence import obsolete_evidence
from nyl.engine.rules.removal.lifecycle import abandon_command
from nyl.engine.rules.resources.attempts import may_exist
from nyl.engine.run.state_operations import DraftTransition, StateChange, StateOperation, operate
from nyl.state.model.documents import DesiredUnit, LifecycleState, TeardownProgress
from nyl.state.model.snapshot import Consumption, StateSnapshot


def forget(workspace: Workspace, operation: StateOperation, units: Sequence[str]) -> Report:
    """Remove units from an environment's state.

    Raises NYL-UNIT-UNKNOWN, NYL-STATE-IN-USE and the errors of `operate`.
    """
    named = named_units(operation.environment, units)
    return operate(workspace, operation, lambda snapshot, _actor: forget_change(snapshot, named))


def forget_claims(workspace: Workspace, operation: StateOperation, units: Sequence[str]) -> Report:
    """Remove the units' recorded claims, so that their next run accepts the resources that it finds."""
    named = named_units(operation.environment, units)
    return operate(workspace, operation, lambda snapshot, _actor: _without_claims(snapshot, named))


def forget_change(snapshot: StateSnapshot, units: Sequence[str]) -> StateChange:
    """Return the change that removes units. Raises NYL-UNIT-UNKNOWN and NYL-STATE-IN-USE."""
    for unit in units:
        _check_forgettable(snapshot, unit)
    deleted = dict.fromkeys(units)  # in a transition, None deletes a document
    results = {unit: {"result": "forgotten", "uid": snapshot.desired[unit].unit.uid} for unit in units}
    with_resources = [unit for unit in units if may_exist(snapshot.desired[unit], snapshot.observed.get(unit))]
    # nyl keeps a dead run's results on an *evidence ref* while one of its units is uncertain. Forgetting that unit
    # makes the ref obsolete.
    refs_to_delete = Consumption(evidence=obsolete_evidence(snapshot.evidence_refs, snapshot.observed, deleted))
    observed = dict.fromkeys(unit for unit in units if unit in snapshot.observed)
    return StateChange(
        DraftTransition(desired=deleted, observed=observed, summary={"units": results}, consumes=refs_to_delete),
        headline_note=f"{len(units)} forgotten",
        details={"forgotten": list(units)},
        diagnostics=tuple(_left_in_place(snapshot.environment, snapshot.desired[unit]) for unit in with_resources),
    )


def _without_claims(snapshot: StateSnapshot, units: Sequence[str]) -> StateChange:
    for unit in units:
        if unit not in snapshot.desired:
            raise no_such_unit(snapshot.environment, unit, snapshot.desired)
    desired = {unit: replace(snapshot.desired[unit], claims={}) for unit in units}
    observed = {unit: replace(snapshot.observed[unit], claims={}) for unit in units if unit in snapshot.observed}
    results = {unit: {"result": "claims-forgotten"} for unit in units}
    transition = DraftTransition(desired=desired, observed=observed, summary={"units": results})
    return StateChange(
        transition, headline_note=f"{len(units)} claims-forgotten", details={"claimsForgotten": list(units)}
    )


def _check_forgettable(snapshot: StateSnapshot, unit: str) -> None:
    document = snapshot.desired.get(unit)
    if document is None:
        raise no_such_unit(snapshot.environment, unit, snapshot.desired)
    had_no_effect = has_incarnation(document) and not may_exist(document, snapshot.observed.get(unit))
    obstacle = _forget_obstacle(document, is_preview=snapshot.record.preview is not None, had_no_effect=had_no_effect)
    if obstacle is not None:
        problem, fix = obstacle
        raise _unit_in_use(snapshot.environment, unit, problem, fix)


def has_incarnation(document: DesiredUnit) -> bool:
    """Return whether a unit was created and not torn down. A torn-down unit may remain as a record of its hold."""
    return document.unit.uid is not None


def _forget_obstacle(document: DesiredUnit, *, is_preview: bool, had_no_effect: bool) -> tuple[str, str] | None:
    """Return the problem and its fix if a unit cannot be forgotten."""
    environment = document.unit.environment
    unit = document.unit.name
    match document.lifecycle:
        case LifecycleState.RETAINED:
            return None
        case LifecycleState.HELD:
            return "is held", Sentence(
                "lift the hold with ", command("resume", environment, unit=unit), ", then check the unit's status"
            )
        case LifecycleState.DELETING:
            deletion = document.deletion
            # In a preview, even a started teardown can be forgotten. If it cannot succeed, the preview's removal would
            # otherwise retry it forever.
            if is_preview or deletion is None or deletion.teardown is TeardownProgress.PENDING:
                return None
            return (
                "is being torn down, so its remaining resources are unknown",
                Sentence(
                    "run ",
                    abandon_command(document.unit),
                    " first; or finish the teardown with ",
                    command("teardown", environment, unit=unit),
                    ", after ",
                    command("recover", environment, unit=unit, retry=True, reason=REASON),
                    " if it failed or is uncertain",
                ),
            )
        case LifecycleState.ACTIVE:
            if had_no_effect:
                return None
            return (
                "is active",
                Sentence(
                    "remove its declaration and run ",
                    command("reconcile", environment),
                    " first, or tear it down with ",
                    command("teardown", environment, unit=unit),
                ),
            )


def _unit_in_use(environment: str, unit: str, problem: str, fix: str) -> NylError:
    return NylError(
        Code.STATE_IN_USE,
        f"Unit {unit} of {environment} {problem}; only a retained tombstone or a pending teardown can be forgotten.",
        fix,
        environment=environment,
        unit=unit,
    )


def _left_in_place(environment: str, document: DesiredUnit) -> Diagnostic:
    return Diagnostic(
        Code.UNIT_RELEASED,
        f"the resources of {document.unit.kind} {document.unit.name} of {environment} were left in place",
        "if another unit now manages them, as after a rename, no action is needed; "
        "otherwise remove them manually when they are no longer needed",
        Severity.WARNING,
        environment,
        document.unit.name,
    )
