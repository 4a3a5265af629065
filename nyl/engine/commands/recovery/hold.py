"""`nyl hold` and `nyl resume`: keep runs from changing units during an incident, and allow it again.

`nyl hold -e prod --unit db` normally takes the lease and marks the unit as held in its *document*, its entry in the
desired state. If another command has the lease, there are three cases:

* A live run that executes units receives the hold. That run does not start `db`, and writes the hold with its results.
* A command that runs no units reads no holds, so `nyl hold` waits for the lease.
* A dead run is imported first. If a person has broken its lease, `nyl hold` fails instead.
"""

from collections.abc import Iterable, Sequence
from datetime import timedelta

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import NAME_RULE, did_you_mean, is_name
from nyl.engine.commands.recovery.run_import import Imported, operate_after_import
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.model.selectors import named_units, no_such_unit
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.environment_lookup import environment_named, state_of
from nyl.engine.promotion.held_changes import check_resumable
from nyl.engine.rules.executions.exec_repairs import repair_approval_warning, repair_of
from nyl.engine.rules.executions.holds import DeclaredKinds, ensure_held, lift_hold
from nyl.engine.rules.executions.rollback_holds import held_together, is_rolled_back_unit
from nyl.engine.rules.rollbacks.pauses import as_partial
from nyl.engine.rules.rollbacks.remaining_stops import stops_after_resume
from nyl.engine.run.state_operations import Actor, DraftTransition, StateChange, StateOperation
from nyl.state.model.documents import EnvironmentRecord, Hold, LifecycleState
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.errors import LeaseUnavailable
lazy from nyl.engine.commands.recovery.unfixed_units import check_fixed

_MINIMUM_LEASE_WAIT = timedelta(seconds=30)
"""The minimum wait for the lease if the holds cannot be sent to the command that has it."""

_TRIES = 3
"""How often `hold` handles an unavailable lease. It then makes one last attempt, and raises any error."""

_NO_COMMIT = "0" * 40
"""Stands for HEAD in a repository that has no commit yet."""

_MAX_SHOWN_NAME_LENGTH = 64


class _HoldRequest(Struct, frozen=True):
    """The units to hold. `kinds` and `head` are used to create the document of a unit that the state lacks."""

    units: tuple[str, ...]
    reason: str
    kinds: dict[str, tuple[str, str]]
    """The apiVersion and kind of each unit that the working tree declares for the environment."""
    head: str
    """The source commit for a new document, if the environment has not recorded one yet."""

    def state_change(self, snapshot: StateSnapshot, actor: Actor, _imported: Imported) -> StateChange:
        """Return the change that marks the units as held. Existing holds are unchanged."""
        new_hold = self.hold_by(actor)
        record = snapshot.environment_record
        source_commit = record.source_commit if record else self.head
        declared = DeclaredKinds(source_commit, self.kinds)
        documents = {}
        for unit in self.units:
            before = snapshot.desired.get(unit)
            after = ensure_held(snapshot.environment, unit, before, new_hold, declared)
            if after is not before:  # A unit that is already held keeps the same object.
                documents[unit] = after
        entries = {unit: _summary_entry("held", self.reason) for unit in documents}
        return StateChange(
            DraftTransition(desired=documents, summary={"units": entries}),
            headline_note=f"{len(documents)} held",
            details={"held": sorted(self.units)},
            diagnostics=self.unknown_unit_warnings(snapshot.environment, frozenset(snapshot.desired)),
        )

    def hold_by(self, actor: Actor) -> Hold:
        """Return the hold record."""
        return Hold(str(actor.identity), actor.at, self.reason)

    def unknown_unit_warnings(self, environment: str, recorded: frozenset[str]) -> tuple[Diagnostic, ...]:
        """Return a warning for each unit that is neither declared nor recorded."""
        known = recorded | self.kinds.keys()
        return tuple(_unknown_unit_warning(environment, unit, known) for unit in self.units if unit not in known)


def hold(workspace: Workspace, operation: StateOperation, units: Sequence[str], reason: str) -> Report:
    """Hold units, even if they were never deployed or are being removed.

    Raises NYL-UNIT-UNKNOWN for an invalid name, and the errors of `operate_after_import`.
    """
    request = _hold_request(workspace, operation, units, reason)
    # The first attempt ignores --wait-lease, so that a run in progress receives the holds immediately. If they cannot
    # be sent, the next attempt waits for the lease. A run that has taken the lease meanwhile may then receive them.
    wait: timedelta | None = None
    for _ in range(_TRIES):
        try:
            return operate_after_import(workspace, replace(operation, wait_lease=wait), request.state_change)
        except LeaseUnavailable as occupied:
            run_may_be_alive = occupied.held  # False if the lease belongs to a dead run.
            next_wait = operation.wait_lease or timedelta(0)
            if run_may_be_alive:
                report = _send(workspace, operation, request, occupied)
                if report is not None:
                    return report
                next_wait = max(next_wait, _MINIMUM_LEASE_WAIT)
            has_already_waited = next_wait == wait
            may_wait = next_wait > timedelta(0)
            if has_already_waited or not may_wait:
                raise
            wait = next_wait
    return operate_after_import(workspace, replace(operation, wait_lease=wait), request.state_change)


def resume(
    workspace: Workspace, operation: StateOperation, units: Sequence[str], reason: str, *, ends_rollback: bool = False
) -> Report:
    """Lift holds. Each unit continues as before its hold, or with a deletion that was waiting for the hold to end.

    With `ends_rollback`, a rolled-back unit is resumed even if the source has no fix. Raises NYL-UNIT-UNKNOWN for an
    unrecorded unit, and the errors of `check_resumable`, `check_fixed` and `operate_after_import`.
    """
    named = named_units(operation.environment, units)
    environment = environment_named(workspace, operation.environment)

    def decide(snapshot: StateSnapshot, actor: Actor, _imported: Imported) -> StateChange:
        check_resumable(workspace, environment, snapshot, held_together(snapshot.desired, named))
        remaining = stops_after_resume(environment, snapshot, actor.at)
        try:
            if not ends_rollback:
                check_fixed(workspace, environment, snapshot, named)
            change = _resumption(snapshot, named, reason)
        except NylError as error:
            error.warnings = remaining
            raise
        return replace(change, diagnostics=(*change.diagnostics, *remaining))

    return operate_after_import(workspace, operation, decide)


def _hold_request(workspace: Workspace, operation: StateOperation, units: Sequence[str], reason: str) -> _HoldRequest:
    environment = environment_named(workspace, operation.environment)
    declared = workspace.worktree.selected(environment)
    kinds = {unit.name: (unit.api_version, unit.kind) for unit in declared}
    head = workspace.head or _NO_COMMIT
    named = named_units(operation.environment, units)
    for unit in named:
        if not is_name(unit):
            raise _invalid_name(operation.environment, unit)
    return _HoldRequest(named, reason, kinds, head)


def _invalid_name(environment: str, unit: str) -> NylError:
    shown = unit if len(unit) <= _MAX_SHOWN_NAME_LENGTH else f"{unit[:_MAX_SHOWN_NAME_LENGTH]}…"
    message = f"Cannot hold {shown!r} in {environment}: it is not a valid unit name."
    return NylError(Code.UNIT_UNKNOWN, message, NAME_RULE, environment=environment)


def _send(
    workspace: Workspace, operation: StateOperation, request: _HoldRequest, occupied: LeaseUnavailable
) -> Report | None:
    """Send the holds to the run that has the lease. Return None if that run does not read holds, or has ended."""
    run = occupied.holder.run
    identity = commit_identity(workspace, operation.author)
    new_hold = request.hold_by(Actor(identity, run, workspace.clock.now()))
    store = state_of(workspace, operation.environment)
    if not store.send_holds(run, dict.fromkeys(request.units, new_hold), identity, occupied.fetched):
        return None
    details = {"held": sorted(request.units), "writtenBy": f"run {run}, which holds {operation.environment} now"}
    section = EnvironmentReport(operation.environment)
    return Report(ReportKind.OPERATION, (section,), operation=operation.name, details=details)


def _resumption(snapshot: StateSnapshot, units: tuple[str, ...], reason: str) -> StateChange:
    documents = {}
    for unit in held_together(snapshot.desired, units):
        before = snapshot.desired.get(unit)
        if before is None:
            raise _nothing_to_resume(snapshot, unit)
        after = lift_hold(before)
        if after is not before:  # A unit that is not held keeps the same object.
            documents[unit] = after
    entries = {unit: _summary_entry("resumed", reason) for unit in documents}
    # A repair is a change with `nyl exec` during the hold. The unit's next execution then requires approval.
    approval_warnings = tuple(
        repair_approval_warning(snapshot.environment, unit, repair)
        for unit in sorted(documents)
        if (repair := repair_of(snapshot.observed.get(unit))) is not None
    )
    return StateChange(
        DraftTransition(
            desired=documents, environment=_record_after_resume(snapshot, documents), summary={"units": entries}
        ),
        headline_note=f"{len(documents)} resumed",
        details={"resumed": sorted(documents)},
        diagnostics=approval_warnings,
    )


def _record_after_resume(snapshot: StateSnapshot, resumed: Iterable[str]) -> EnvironmentRecord | None:
    """Return the environment's new record, or None if it does not change."""
    record = snapshot.environment_record
    if record is None or snapshot.override is None:
        return None
    if not any(is_rolled_back_unit(snapshot.desired[unit]) for unit in resumed):
        return None
    # The commit of the pause or the hotfix may have the unit's bug, from which only the hold has protected it.
    return replace(record, override=as_partial(snapshot.override))


def _nothing_to_resume(snapshot: StateSnapshot, unit: str) -> NylError:
    held = sorted(name for name, document in snapshot.desired.items() if document.lifecycle is LifecycleState.HELD)
    fix = f"choose a held unit: {', '.join(held)}"
    if not held:
        fix = f"no action is needed: no unit of {snapshot.environment} is held"
    return no_such_unit(snapshot.environment, unit, held, fix)


def _summary_entry(result: str, reason: str) -> dict[str, str]:
    return {"result": result, **({"reason": reason} if reason else {})}


def _unknown_unit_warning(environment: str, unit: str, known: frozenset[str]) -> Diagnostic:
    suggestion = did_you_mean(unit, known, "if it was mistyped,")
    return Diagnostic(
        Code.UNIT_UNKNOWN,
        f"unit {unit} was not found in environment {environment}; it is held anyway, so no run will create it",
        Sentence(f"{suggestion} lift the hold with ", command("resume", environment, unit=unit)),
        Severity.WARNING,
        environment,
        unit,
    )
