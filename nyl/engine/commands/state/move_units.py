"""`nyl state move --unit`: move units from one environment's state to another's, keeping their resources.

`nyl state move -e shared --from-environment prod --unit db` changes two states, which cannot be written atomically.
It therefore writes three commits, so that running the command again completes an interrupted move:

1. `retain` turns `db` into a tombstone in `prod`, so that no run tears it down after an interruption.
2. `_receive` copies its two documents to `shared`: *desired*, with the spec, and *observed*, with the receipt.
3. `transfer`, which has called `_receive`, deletes them from `prod`.

For each commit, `operate_on` takes the state's lease, and calls the method with a snapshot to get the change.
"""

from collections.abc import Sequence
from functools import partial

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.state.move_state import check_no_late_results
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.model.results import Report
from nyl.engine.model.selectors import named_units, no_such_unit
from nyl.engine.prepare.environments.environment import RenderedEnvironment, render_environment
from nyl.engine.prepare.environments.invocation import Invocation, open_invocation
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import declared_environment
from nyl.engine.prepare.states.states import States, ledger_of
from nyl.engine.rules.executions.holds import apply_hold
from nyl.engine.rules.removal.former_units import as_moved, without_recorded
from nyl.engine.rules.removal.lifecycle import is_requested_or_started, mark_retained
from nyl.engine.rules.runs.ledger import with_inherited_attempts
from nyl.engine.rules.runs.ledger_changes import changed_documents
from nyl.engine.rules.runs.renames import is_replaceable
from nyl.engine.run.state_operations import Actor, DraftTransition, StateChange, StateOperation, operate_on
from nyl.git.partial_clones import hand_over
from nyl.git.worktree.snapshots import worktree_commit_of
from nyl.state.model.documents import DesiredUnit, EnvironmentRecord
from nyl.state.model.renaming import Renaming
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.store import StateStore


def move_units(
    workspace: Workspace, operation: StateOperation, origin: str, units: Sequence[str], *, require_hold: bool = False
) -> Report:
    """Move units from the environment `origin` to `operation.environment`.

    With `require_hold`, each unit must have a hold in `origin`.

    Raises NYL-UNIT-UNKNOWN, NYL-MOVE-INVALID and the errors of `operate_on`.
    """
    states = States(workspace)
    environments = (origin, operation.environment)
    old_store, new_store = (states.store(declared_environment(workspace, name)) for name in environments)
    invocation = open_invocation(workspace, Selection(environments), SourceChoice(), requires_promotion=False)
    if invocation.failures:
        raise next(iter(invocation.failures.values()))
    old, new = (invocation.rendered[name] for name in environments)
    old = _old_environment_after_move(invocation, old, new, units)
    names = named_units(origin, units)
    move = _UnitMove(workspace, operation, old_store, new_store, names, old, new, require_hold=require_hold)
    old_operation = replace(operation, environment=origin)
    operate_on(workspace, old_store, old_operation, move.retain)
    return operate_on(workspace, old_store, old_operation, move.transfer)


def _old_environment_after_move(
    invocation: Invocation, old: RenderedEnvironment, new: RenderedEnvironment, units: Sequence[str]
) -> RenderedEnvironment:
    """Return the old environment, rendered at the commit at which it must no longer select the units.

    That is usually its own source commit. Suppose, however, that units move from `prod`, which receives promotions, to
    `shared`, which does not. The commit that `prod` deploys still selects them, and the commit that deselects them
    cannot be promoted before they have moved. So `prod` is rendered at the commit of `shared` instead. After the move,
    `prod` skips the units even at its promoted commit.
    """
    is_old_promoted = bool(old.environment.source.promotion_path)
    is_new_promoted = bool(new.environment.source.promotion_path)
    if is_old_promoted and not is_new_promoted and old.rendering.units.keys() & set(units):
        return render_environment(invocation.workspace, old.environment, new.source, invocation.sources)
    return old


class _UnitMove(Struct, frozen=True):
    """Moves units in two operations on the old state: `retain`, then `transfer`."""

    workspace: Workspace
    operation: StateOperation
    old_store: StateStore
    new_store: StateStore
    units: tuple[str, ...]
    old_environment: RenderedEnvironment
    """Rendered at the commit that must no longer select the units."""
    new_environment: RenderedEnvironment
    require_hold: bool

    def retain(self, old_state: StateSnapshot, _: Actor) -> StateChange:
        """Turn the units into tombstones in the old state."""
        self._check(old_state, self.new_store.read())
        retained = {unit: _retained(old_state.desired[unit]) for unit in self.units}
        desired = changed_documents(old_state.desired, {**old_state.desired, **retained})
        return self._summarized("retained", DraftTransition(desired=desired))

    def transfer(self, old_state: StateSnapshot, _: Actor) -> StateChange:
        """Copy the units to the new state, and return the change that removes them from the old one."""
        environments = dict.fromkeys(self.units, self.operation.environment)
        # In a copy of the old state, name the new environment in the moving units and in the dependencies on them.
        renamed = Renaming(old_state.environment, environments=environments).snapshot(old_state)
        # Write the new state under its own lease, while the old state's lease is still held.
        operate_on(self.workspace, self.new_store, self.operation, partial(self._receive, old_state, renamed))
        deletions = dict.fromkeys(self.units)  # None deletes a document.
        desired = changed_documents(old_state.desired, {**renamed.desired, **deletions})
        observed = changed_documents(old_state.observed, {**renamed.observed, **deletions})
        transition = DraftTransition(desired=desired, observed=observed, environment=self._with_former_units(old_state))
        return self._summarized("moved", transition)

    def _with_former_units(self, old_state: StateSnapshot) -> EnvironmentRecord | None:
        """Return the old environment's record, with an entry in `former_units` for each moved unit.

        A hotfix or a rollback may deploy an older commit that still declares the unit. The entry says where it went.
        """
        record = old_state.environment_record
        if record is None:
            return None
        removed_at = self.old_environment.source.commit
        # Drop an earlier entry if that unit, or another of the same name, is in the state again.
        earlier_entries = without_recorded(record.former_units, old_state.desired)
        new_entries = (as_moved(old_state.desired[unit], removed_at, self.operation.environment) for unit in self.units)
        return replace(record, former_units=(*earlier_entries, *new_entries))

    def _receive(
        self, old_state: StateSnapshot, renamed: StateSnapshot, new_state: StateSnapshot, _: Actor
    ) -> StateChange:
        """Return the change that adds the units of `renamed` to the new state."""
        self._check(old_state, new_state)
        # Suppose that `db` has already run in the new environment with other inputs, and failed. That attempt may have
        # changed the resources, so the moved `db` inherits it.
        incoming = with_inherited_attempts(renamed, new_state, self.units)
        desired = {}
        for unit in self.units:
            moved = incoming.desired[unit]
            existing = new_state.desired.get(unit)
            if existing and existing.unit.uid == moved.unit.uid:
                continue  # The same unique ID means that an interrupted move has already copied this unit.
            # A hold on the name in the new environment applies to the moved unit.
            desired[unit] = apply_hold(moved, existing.hold) if existing and existing.hold else moved
            # A unit that ran with --worktree refers to a commit of the uncommitted files. Copy that too.
            if worktree_commit := worktree_commit_of(moved.source_revision):
                hand_over(worktree_commit, self.old_store.access.repository, self.new_store.access.repository)
        old_ledger = ledger_of(self.old_store, old_state)  # reads the units' artifacts
        observations = {unit: each for unit, each in incoming.observations.items() if unit in desired}
        attestations = {unit: each for unit, each in old_state.attestations.items() if unit in desired}
        transition = DraftTransition(
            desired=desired,
            observed={unit: incoming.observed.get(unit) for unit in desired},
            artifacts={unit: old_ledger.facts_of(unit).artifacts for unit in desired},
            observations=observations,
            attestations=attestations,
        )
        return self._summarized("moved", transition)

    def _summarized(self, result: str, transition: DraftTransition) -> StateChange:
        route = {"fromEnvironment": self.old_store.refs.environment, "toEnvironment": self.operation.environment}
        summary: dict[str, object] = {"units": {unit: {"result": result} for unit in self.units}, **route}
        details: dict[str, object] = {result: list(self.units), **route}
        return StateChange(
            replace(transition, summary=summary), headline_note=f"{len(self.units)} {result}", details=details
        )

    def _check(self, old_state: StateSnapshot, new_state: StateSnapshot) -> None:
        check_no_late_results(old_state, self.units)
        for unit in self.units:
            if unit not in old_state.desired:
                raise no_such_unit(old_state.environment, unit, old_state.desired)
            if obstacle := self._obstacle(old_state.desired[unit], new_state):
                problem, fix = obstacle
                message = f"Cannot move unit {unit} from {old_state.environment} to {new_state.environment}: {problem}."
                raise NylError(Code.MOVE_INVALID, message, fix, environment=old_state.environment, unit=unit)

    def _obstacle(self, desired: DesiredUnit, new_state: StateSnapshot) -> tuple[str, str] | None:
        """Return the problem that prevents a move, and its fix."""
        unit = desired.unit
        old_name = desired.unit.environment
        new_name = new_state.environment
        selection_fix = self._selection_fix(unit.name, old_name, new_name)
        declared_in_new = self.new_environment.rendering.units.get(unit.name)
        is_deployed = unit.uid is not None
        is_being_torn_down = is_requested_or_started(desired)
        if not is_deployed or is_being_torn_down:
            return "it is not deployed, or is being torn down", Sentence("check ", command("status", old_name))
        if declared_in_old := self.old_environment.rendering.units.get(unit.name):
            return f"{old_name} still selects it ({declared_in_old.location})", selection_fix
        if declared_in_new is None:
            return f"{new_name} does not select it", selection_fix
        if (declared_in_new.api_version, declared_in_new.kind) != (unit.api_version, unit.kind):
            problem = f"it has kind {declared_in_new.kind} in {new_name} ({declared_in_new.location})"
            return problem, f"keep kind {unit.kind} for the move"
        if _would_overwrite_result(desired, new_state):
            return (
                f"a unit of that name has already run in {new_name}",
                Sentence(
                    f"if both manage the same resources, reconcile {old_name} without --allow-teardown and run ",
                    command("state forget", old_name, unit=unit.name),
                    "; otherwise rename one with `spec.movedFrom` first",
                ),
            )
        if self.require_hold and desired.hold is None:
            hold = command("hold", old_name, unit=unit.name, reason=REASON)
            return f"it is not held in {old_name}", Sentence("run ", hold, ", then repeat the move")
        return None

    def _selection_fix(self, unit: str, old_name: str, new_name: str) -> str:
        fix = f"change the labels or unitSelector so that {new_name} selects {unit} and {old_name} does not, and commit"
        if path := self.new_environment.environment.source.promotion_path:
            again = f", and repeat this move before you reconcile {new_name}"
            return Sentence(
                fix, "; then reconcile without --allow-teardown, run ", command("promote", path=path), again
            )
        return fix


def _would_overwrite_result(desired: DesiredUnit, new_state: StateSnapshot) -> bool:
    """Return whether another unit has this name in the new state, and has a result other than a failure."""
    name = desired.unit.name
    existing = new_state.desired.get(name)
    if not existing:
        return False
    is_same_unit = existing.unit.uid == desired.unit.uid
    return not is_same_unit and not is_replaceable(existing, new_state.observed.get(name))


def _retained(desired: DesiredUnit) -> DesiredUnit:
    tombstone = mark_retained(desired)
    # `mark_retained` overwrites the lifecycle `held`, so apply the hold again.
    return apply_hold(tombstone, desired.hold) if desired.hold else tombstone
