"""`nyl state delete`: delete an environment's state once all of its units are torn down.

With --teardown, `decommission` tears them down first.
"""

from collections.abc import Sequence
from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Problems
from nyl.core.exits import Exit
from nyl.core.sentences import Sentence, command, map_commands
from nyl.core.structs import replace
from nyl.core.text import counted, enumerated
from nyl.engine.commands.state.forget_units import has_incarnation
from nyl.engine.commands.teardown.teardown import tear_down_environment
from nyl.engine.model.requests import TeardownRequest
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.dead_runs import read_state_or_wait_for_import
from nyl.engine.prepare.states.environment_lookup import declared_environment, for_deletion, state_of
from nyl.engine.removal.teardowns.coordinator import DeletionCoordinator
from nyl.engine.rules.executions.rollback_holds import is_rolled_back_unit
from nyl.engine.rules.removal.teardown import TeardownStatus
from nyl.engine.run.state_operations import DraftTransition, StateChange, StateOperation, operate, take_lease
from nyl.state.model.documents import LifecycleState
from nyl.state.model.snapshot import Consumption, StateSnapshot

_MAX_LISTED = 8


def delete_state(workspace: Workspace, operation: StateOperation) -> Report:
    """Take the lease, and remove the state's files in a final commit. Its history is kept.

    Raises NYL-STATE-IN-USE if an incarnation remains, and the errors of `operate`.
    """
    # Reject a preview or an unknown name. `for_deletion` suggests no similar name, which the user might delete next.
    with for_deletion(operation.environment, "delete its state"):
        declared_environment(workspace, operation.environment)
    return operate(workspace, operation, lambda snapshot, _actor: _deletion_change(snapshot))


def decommission(workspace: Workspace, operation: StateOperation) -> Report:
    """Tear down every unit, then delete the state if all teardowns succeeded (`--teardown`).

    Raises the errors of `_check_before_decommission` and `_check_deletable` before the first teardown.
    """
    _check_before_decommission(workspace, operation)
    request = TeardownRequest(
        operation.environment,
        everything=True,
        reason="decommission",
        author=operation.author,
        wait_lease=operation.wait_lease,
    )
    teardown = tear_down_environment(workspace, request, precondition=_check_deletable)
    if teardown.exit is not Exit.OK:
        return _incomplete_deletion(operation, _with_own_command(teardown))
    try:
        report = delete_state(workspace, operation)
    except NylError as error:
        # A hold or another run may have arrived since. Raising the error would hide the finished teardowns.
        diagnostics = (*teardown.diagnostics, *error.diagnostics)
        return _incomplete_deletion(operation, replace(teardown, diagnostics=diagnostics))
    # Any holds have been deleted with the state, so drop the teardown's warnings about them.
    warnings = (each for each in teardown.diagnostics if each.code is not Code.UNIT_HELD)
    deletion = report.environments[0]
    return replace(report, environments=(replace(deletion, diagnostics=(*warnings, *deletion.diagnostics)),))


def _check_before_decommission(workspace: Workspace, operation: StateOperation) -> None:
    """Reject an unknown environment, a preview, or an environment with a dead run that is not imported yet."""
    with for_deletion(operation.environment, "delete its state"):
        identity = commit_identity(workspace, operation.author)
        store = state_of(workspace, operation.environment)  # raises for an unknown name, but accepts a preview
    declared_environment(workspace, operation.environment)  # raises for a preview
    # A dead run may have left units uncertain, which a person must review before they are destroyed. This raises
    # NYL-LEASE-BROKEN or NYL-RUN-UNIMPORTED unless another command imports that run in time.
    acquire_lease = partial(take_lease, workspace, store, operation, identity)
    read_state_or_wait_for_import(store, workspace.clock.now(), acquire_lease)


def _check_deletable(coordinator: DeletionCoordinator) -> None:
    """Raise an error for each unit that would keep the state from being deleted, before any teardown starts."""
    ledger = coordinator.ledger
    environment = ledger.snapshot.environment
    recorded_units = ledger.documents
    problems = Problems()
    for unit, document in sorted(recorded_units.items()):
        # An earlier `nyl teardown --all` holds torn-down units, so that no reconcile recreates them. Ignore those.
        if has_incarnation(document) and ledger.is_held(unit):
            problems.add(_held_error(environment, unit, is_rolled_back=is_rolled_back_unit(document)))
    # Suppose that `app` has Retain, and uses `db` of another environment. nyl rejects a teardown of `db` only as long
    # as this state records `app` as its consumer. Deleting the state would remove that protection.
    for unit, decision in coordinator.decide_and_apply().items():
        if decision.status is not TeardownStatus.PROTECTS_PRODUCERS:
            continue
        producers = decision.others
        producers_elsewhere = [name for name in producers if name not in recorded_units]
        if producers_elsewhere:
            problems.add(_retained_error(environment, unit, producers_elsewhere))
    # Some units cannot be torn down: Terragrunt excludes them, or their driver is missing. `record` has their errors.
    for unit, error in coordinator.record.errors.items():
        problems.add(error.about(environment=environment, unit=unit))
    problems.raise_any()


def _held_error(environment: str, unit: str, *, is_rolled_back: bool) -> NylError:
    message = f"Unit {unit} of {environment} is held, so the state cannot be deleted. No unit was torn down."
    resume = command("resume", environment, unit=unit, end_rollback=is_rolled_back)  # It needs no fix to be deleted.
    fix = Sentence("lift the hold with ", resume, ", then run this command again")
    return NylError(Code.STATE_IN_USE, message, fix, environment=environment, unit=unit)


def _retained_error(environment: str, unit: str, producers: Sequence[str]) -> NylError:
    used = enumerated(producers)
    message = f"Unit {unit} of {environment} is retained, and its record protects {used}. No unit was torn down."
    # --allow-dependents applies to every retained unit of the environment, so it also destroys their producers here.
    fix = Sentence(
        f"deploy `deletionPolicy: Retain` for {used}, then run this command again; or, to release {unit} and also "
        f"destroy the units of {environment} that are still in use, run ",
        command("teardown", environment, all=True, allow_dependents=True),
        f", then `nyl state delete -e {environment}`",
    )
    return NylError(Code.STATE_IN_USE, message, fix, environment=environment, unit=unit)


def _with_own_command(teardown: EnvironmentReport) -> EnvironmentReport:
    """Make the fixes of pending teardowns repeat this command, because `nyl teardown --all` would keep the state."""
    teardown_all = command("teardown", teardown.environment, all=True)
    delete = command("state delete", teardown.environment, teardown=True)

    def adapted(warning: Diagnostic) -> Diagnostic:
        if warning.code is not Code.TEARDOWN_PENDING:
            return warning
        return replace(warning, fix=map_commands(warning.fix, lambda line: delete if line == teardown_all else line))

    return replace(teardown, diagnostics=tuple(map(adapted, teardown.diagnostics)))


def _incomplete_deletion(operation: StateOperation, section: EnvironmentReport) -> Report:
    results = {row.unit: str(row.verdict) for row in section.units}
    return Report(ReportKind.OPERATION, (section,), operation=operation.name, details={"left": results})


def _deletion_change(snapshot: StateSnapshot) -> StateChange:
    """Return the change that deletes a state. Raises NYL-STATE-IN-USE if an incarnation remains."""
    remaining = sorted(name for name, document in snapshot.desired.items() if has_incarnation(document))
    if remaining:
        raise _state_in_use(snapshot, remaining)
    summary = {"deleted": {"environment": snapshot.environment, "unitsWithoutIncarnation": sorted(snapshot.desired)}}
    # Also delete the *evidence refs*, on which nyl keeps the results of dead runs for `nyl recover --accept`.
    refs_to_delete = Consumption(evidence=frozenset(snapshot.evidence_refs))
    final_transition = DraftTransition(summary=summary, consumes=refs_to_delete, ends=True)
    return StateChange(final_transition, details={"history": "kept on the state refs"})


def _state_in_use(snapshot: StateSnapshot, units: list[str]) -> NylError:
    environment = snapshot.environment
    shown = ", ".join(units[:_MAX_LISTED])
    if len(units) > _MAX_LISTED:
        shown += f" and {len(units) - _MAX_LISTED} more"
    message = f"The state of {environment} still has {counted(len(units), 'unit')}: {shown}."
    teardown = command("teardown", environment, all=True)
    fix_parts: list[object] = ["run ", teardown, f" first, or use `nyl state delete -e {environment} --teardown`"]
    tombstones = [name for name in units if snapshot.desired[name].lifecycle is LifecycleState.RETAINED]
    if tombstones:
        forget_first = command("state forget", environment, unit=tombstones[0])
        fix_parts.append(Sentence(f", or drop the tombstone {tombstones[0]} with ", forget_first))
    return NylError(Code.STATE_IN_USE, message, Sentence(*fix_parts), environment=environment)
