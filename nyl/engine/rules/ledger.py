"""The *ledger* is a run's view of the state: the snapshot that it read, with its own results on top.

Suppose that a run executes `db`, whose output `app` reads. The new receipt is not on the state's branches yet, but
`Ledger.observed_of("db")` already returns it. A ledger is used in this order:

1. `find_renames` matches *leaving* units, which the source no longer has, with new ones. After `Ledger.overlay`, the
   run works with the new names.
2. `Ledger.settle` imports the results of dead runs. It is unrelated to a settled environment.
3. The run adds its own results to `desired` and `results`, and reads units with `desired_of` and `observed_of`.
4. `written_documents`, `with_renames` and `consumed_refs` supply the transition commit.

An *attempt* is an execution that has started since a unit's last receipt, and so may have changed its resources. The
desired document records the attempts until a newer receipt makes them *void*. A `uid` identifies an incarnation, also
across a rename.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Set
from functools import cached_property
from typing import TypeVar

from msgspec import Struct, field

from nyl.core.diagnostics import Problems
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.rules.attempts import has_attempt, inherit_attempts, predates_empty_secret_check, without_void_attempts
from nyl.engine.rules.attestations import Dependencies, UnitAttestations
from nyl.engine.rules.declarations import spared_since
from nyl.engine.rules.holds import DeclaredKinds, ensure_held, held_without_incarnation
from nyl.engine.rules.lifecycle import abandon_command, after_removal, is_permitted
from nyl.engine.rules.permissions import LimitExceeded
from nyl.engine.rules.takeover import Takeover, inherited_entries, reconciled_commits, runs_needed, sort_runs
from nyl.project.templating.units import move_error
from nyl.project.units import RenderedUnit, UnitAddress, moved_from
from nyl.state.model.attestations import Attestation
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import (
    ConditionState,
    Data,
    DesiredUnit,
    EnvironmentRecord,
    Hold,
    LifecycleState,
    ObservedUnit,
    Provenance,
    SourceOverride,
)
from nyl.state.model.renaming import Renaming, former_names
from nyl.state.model.snapshot import Consumption, RunRef, StateSnapshot, Transition
from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import InspectOutcome

_T = TypeVar("_T")

NamesInHistory = Callable[[DesiredUnit], Set[str] | None]
"""Returns a recorded unit's names in the source history, or None if that is unavailable."""


class LookAlike(Struct, frozen=True):
    """A unit that resembles a leaving one, as after a rename without `movedFrom`."""

    unit: RenderedUnit
    shares_resources: bool
    """Whether tearing down the leaving unit would probably destroy this unit's resources."""
    environment: str | None = None
    """Set for a unit of another environment."""

    @property
    def address(self) -> str:
        """The unit's name, or `environment/unit`."""
        return str(UnitAddress(self.unit.name, self.environment))


StoredArtifact = Callable[[StateSnapshot, str, str], Data]
"""Reads an artifact from a snapshot by unit and artifact name."""


class Ledger(Struct, dict=True):
    """Accumulates a run's results. `snapshot` is not modified, except for renames."""

    snapshot: StateSnapshot
    stored_artifact: StoredArtifact
    desired: dict[str, DesiredUnit] = {}
    """Desired documents that this run wrote or will write."""
    results: dict[str, Checkpoint] = {}
    """Each unit's newest result, if this run obtained or imported one."""
    holds: dict[str, Hold] = {}
    """The holds that `nyl hold` sent to this run, or to a dead run that it imports, while that run had the lease."""
    takeover: Takeover = field(default_factory=Takeover)
    """The dead runs that this run imports, and their results that are still to be imported."""
    dropped: set[str] = field(default_factory=set)
    """Units whose records this run deletes. One that is also in `desired` keeps that document, for its hold."""
    inspected: dict[str, InspectOutcome] = {}
    """Uncertain unit -> what its driver found when this run inspected its resources."""
    replanned: dict[str, str] = {}
    """Digests of changes planned in this run that differ from the approved ones."""
    renames: Mapping[str, str] = {}
    """Old name -> new name of the units that this run renames. `snapshot` uses the new names."""
    before_renames: StateSnapshot | None = None
    """The state as it is stored, if there are renames."""
    look_alikes: Mapping[str, LookAlike] = {}
    """Leaving unit -> the unit that it resembles."""
    rolled_back: frozenset[str] = frozenset()
    """The units that leave only because the environment runs an older commit. The checkout still declares them."""
    stopped: dict[str, LimitExceeded] = {}
    """Unit -> the plan that this run made and was not allowed to apply, and why."""
    dependencies: dict[str, Dependencies] = {}
    """The declared dependencies of the units that have been resolved."""
    rechecked: dict[str, Mapping[str, Attestation]] = {}
    """Unit -> the results of repeating its outdated attestations in this run. Empty if the check had no result."""
    restored: dict[str, ObservedUnit] = {}
    """The results that this run took from the state's history, and did not obtain itself."""
    replacements: Mapping[str, tuple[str, ...]] = {}
    """A removed script that a rollback brings back -> the newer units that may have replaced it."""

    def moved_from(self, unit: str) -> str | None:
        """Return the stored name of a unit that this run renames."""
        return self._stored_names.get(unit)

    @cached_property
    def _stored_names(self) -> Mapping[str, str]:
        return {new: old for old, new in self.renames.items()}

    def desired_of(self, unit: str) -> DesiredUnit | None:
        """Return the latest desired document of a unit."""
        known = self.desired.get(unit)
        if known is not None or unit in self.dropped:
            return known
        return self.snapshot.desired.get(unit)

    @property
    def recorded(self) -> Mapping[str, DesiredUnit]:
        """The latest desired documents of all units."""
        kept = {name: document for name, document in self.snapshot.desired.items() if name not in self.dropped}
        return {**kept, **self.desired}

    def take_back(self, units: Iterable[str], before: Mapping[str, DesiredUnit]) -> None:
        """Undo changes to the units' desired documents. `before` is an earlier copy of `self.desired`."""
        for unit in units:
            self.desired.pop(unit, None)
            if unit in before:
                self.desired[unit] = before[unit]

    def restore(self, document: DesiredUnit, result: Checkpoint) -> None:
        """Bring back a released unit's records from the state's history, so that it does not run a second time."""
        name = document.unit.name
        self.desired[name] = document
        self.results[name] = result
        self.restored[name] = result.observed

    def drop(self, unit: str, kept: DesiredUnit | None = None) -> None:
        """Delete a unit's records, optionally keeping the desired document `kept`."""
        self.dropped.add(unit)
        self.desired.pop(unit, None)
        self.results.pop(unit, None)
        if kept is not None:
            self.desired[unit] = kept

    def remove(self, unit: str) -> None:
        """Finish a unit's deletion: `drop` it, but keep a held document if its teardown request included a hold."""
        self.drop(unit, after_removal(self.desired_of(unit)))

    def observed_of(self, unit: str) -> ObservedUnit | None:
        """Return the latest observed document of a unit."""
        checkpoint = self.results.get(unit)
        if checkpoint is not None and not checkpoint.removed:
            return checkpoint.observed
        return None if unit in self.dropped else self.snapshot.observed.get(unit)

    def has_attempt(self, unit: str) -> bool:
        """Return whether an attempt has started since the unit's latest receipt."""
        return has_attempt(self.desired_of(unit), self.observed_of(unit))

    def clear_condition(self, unit: str) -> None:
        """Remove a unit's condition, and keep its receipt."""
        observed = self.observed_of(unit)
        assert observed is not None
        result = self.results.get(unit) or Checkpoint(observed)
        self.results[unit] = replace(result, observed=replace(observed, condition=None))

    @property
    def attestations(self) -> UnitAttestations:
        """The attestations of the units' latest receipts."""
        return UnitAttestations(
            self.snapshot,
            self.results,
            sort_runs(self.takeover.runs),
            self.dependencies,
            self.dropped,
            self.rechecked,
            self.restored,
        )

    def is_held(self, unit: str) -> bool:
        """Return whether a hold, recorded or sent to this run, freezes the unit."""
        document = self.snapshot.desired.get(unit)
        has_received_hold = unit in self.holds or self.moved_from(unit) in self.holds
        return has_received_hold or (document is not None and document.lifecycle is LifecycleState.HELD)

    def hold_reason(self, unit: str) -> str:
        """Return the reason of a unit's hold, or "". A recorded hold takes precedence over one sent to this run."""
        document = self.desired_of(unit)
        recorded = document.hold if document else None
        hold = recorded or self.holds.get(unit) or self.holds.get(self.moved_from(unit) or unit)
        return hold.reason if hold else ""

    def write_holds(self, declared: DeclaredKinds) -> None:
        """Apply the holds that the run received, even to units that it has already finished.

        A unit that the run removed keeps its last document, held and without a uid, so that no run recreates it.
        """
        for name, hold in self.holds.items():
            unit = self.renames.get(name, name)
            recorded = self.desired_of(unit)
            before = self.snapshot.desired.get(unit)
            if recorded is None and before is not None:
                self.desired[unit] = held_without_incarnation(before, hold)
            else:
                self.desired[unit] = ensure_held(self.snapshot.environment, unit, recorded, hold, declared)

    def settle(self, unit: str, key: str | None) -> None:
        """Import the result that a dead run left for a unit, if any.

        `key` is the unit's current execution key, or None if it has none. It decides whether the result still applies.
        """
        settled = self.takeover.settle(unit, key, self.snapshot)
        if settled is None:
            return
        if settled.document is not None:
            self.desired[unit] = settled.document
        if settled.checkpoint is not None:
            self.results[unit] = settled.checkpoint
            if settled.checkpoint.removed:
                self.remove(unit)

    def settle_rest(self) -> None:
        """Import the remaining results of dead runs, whose units have no execution key."""
        for unit in self.takeover.pending:
            self.settle(unit, None)

    def artifact(self, unit: str, name: str) -> Data:
        """Return an artifact of the unit's latest receipt."""
        checkpoint = self.results.get(unit)
        if checkpoint is not None and name in checkpoint.artifacts:
            return checkpoint.artifacts[name]
        return self.stored_artifact(self.before_renames or self.snapshot, self.moved_from(unit) or unit, name)

    def facts_of(self, unit: str) -> ReceiptFacts:
        """Return the unit's latest receipt in the form that drivers receive."""
        observed = self.observed_of(unit)
        recorded = self.desired_of(unit)
        uid = recorded.unit.uid if recorded else None
        # nyl 0.1.0 accepted empty secrets, so a unit that it deployed may have one that its spec does not allow.
        allows_empty = recorded is not None and predates_empty_secret_check(recorded, observed)
        if observed is None or observed.receipt is None:
            return ReceiptFacts(uid=uid, allows_empty_secrets=allows_empty)
        artifacts = {name: self.artifact(unit, name) for name in observed.receipt.artifacts}
        return ReceiptFacts(
            observed.receipt.outputs,
            artifacts,
            uid,
            allows_empty_secrets=allows_empty,
            secret_variables=observed.receipt.secret_variables,
            sensitive_reads=observed.receipt.sensitive_reads,
            unlisted_reads=observed.receipt.unlisted_reads,
        )

    def provenance_of(self, unit: str) -> Provenance | None:
        """Return the origin of the unit's latest receipt: a run or the snapshot."""
        observed = self.observed_of(unit)
        if observed is None or observed.receipt is None or observed.unit.uid is None:
            return None
        from_run = observed.receipt.run if unit in self.results else None
        return Provenance(
            unit,
            observed.unit.uid,
            observed.receipt.execution_key,
            observed_commit=None if from_run else self.snapshot.observed_commit,
            run=from_run,
        )

    def overlay(self, snapshot: StateSnapshot) -> "Ledger":
        """Return a ledger with the same results on top of another snapshot, whose units get their new names."""
        if not self.renames:
            return replace(self, snapshot=snapshot)
        renamed = Renaming(snapshot.environment, self.renames).snapshot(snapshot)
        new_names = self.renames.values()
        # The state may already have a record under a new name. The rename replaces it, but keeps its attempts and hold.
        renamed = with_replaced_attempts(renamed, snapshot, new_names)
        overwritten = (snapshot.desired[name] for name in new_names if name in snapshot.desired)
        kept_holds = {document.unit.name: document.hold for document in overwritten if document.hold}
        return replace(self, snapshot=renamed, before_renames=snapshot, holds=kept_holds | self.holds)


def find_renames(
    units: Mapping[str, RenderedUnit],
    state: StateSnapshot,
    dead: Mapping[str, RunRef],
    history: NamesInHistory | None = None,
) -> dict[str, str]:
    """Map old to new names for the renames that are not recorded yet. Raises NYL-MOVE-INVALID.

    `units` is the ownership set. `dead` contains the unimported runs, with their units under the stored names.
    """
    desired, observed = _documents_with_dead_runs(state, dead)
    leaving = {name: document for name, document in desired.items() if name not in units}
    if not leaving:
        return {}
    # A unit can be renamed to a name that has no record, or whose record has no result to lose.
    free_names = {name for name in units if name not in desired or is_replaceable(desired[name], observed.get(name))}

    # 1. Match by `movedFrom`: the state has `db`, and `units` has `store` with `movedFrom: db`.
    stored_names = _stored_names_of_dead_runs(state, dead, desired)
    moves = list[tuple[str, str]]()
    for name, unit in units.items():
        moves += [(old, name) for old in _declared_old_names(unit, leaving, stored_names.get(name))]

    # 2. Match the rest by former names. If the rename to `store` is reverted, `db` has no `movedFrom`, but the record
    # of `store` lists `db` as a former name.
    unmatched_new = [units[name] for name in sorted(free_names - {new for _, new in moves})]
    unmatched_old = sorted(leaving.keys() - {old for old, _ in moves})
    previous_units = state.environment_record.ownership if state.environment_record else ()
    for old in unmatched_old:
        matches = _units_sharing_a_name(leaving[old], unmatched_new, previous_units, history)
        moves += [(old, unit.name) for unit in matches]

    # 3. Reject the matches that are ambiguous or cannot be applied.
    problems = Problems()
    for old, name in moves:
        problem = _ambiguity(old, name, moves, state.environment)
        if problem is None:
            problem = _conflict(units[name], desired[old], occupied=name not in free_names)
        if problem is not None:
            problems.add(move_error(units[name], old, *problem).about(environment=state.environment))
    problems.raise_any()
    return dict(moves)


def is_replaceable(desired: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a record has no result to lose: the unit never started, or has only failed."""
    if observed is None:
        return desired.unit.uid is None
    condition = observed.condition
    return observed.receipt is None and (condition is None or condition.state is ConditionState.FAILED)


def with_replaced_attempts(moved: StateSnapshot, target: StateSnapshot, units: Iterable[str]) -> StateSnapshot:
    """Keep the attempts and failures of the records that a rename replaces. `units` are the new names.

    Suppose that `db` is renamed to `store`, which fails as a new unit until `movedFrom` is added:

    * `target` is the state before the rename is applied, in which `store` has the record of that failure.
    * `moved` is the state after the rename, in which `store` has the record of `db` instead.

    The result is `moved` with the failed attempt added to `store`, unless that attempt had the same inputs as `db`.
    """
    desired = dict(moved.desired)
    observed = dict(moved.observed)
    for unit in desired.keys() & set(units):
        replaced = target.desired.get(unit)
        failure = target.observed.get(unit)
        desired[unit], inherited = inherit_attempts(desired[unit], observed.get(unit), replaced, failure)
        if inherited is not None:
            observed[unit] = inherited
    return replace(moved, desired=desired, observed=observed)


def written_documents(
    ledger: Ledger,
) -> tuple[Mapping[str, DesiredUnit | None], Mapping[str, ObservedUnit | None]]:
    """Return the documents that differ from the snapshot, with None for deleted ones."""
    before = ledger.snapshot
    deleted = (name for name in ledger.dropped if name in before.desired and name not in ledger.desired)
    desired: dict[str, DesiredUnit | None] = dict.fromkeys(deleted)
    latest = {name: without_void_attempts(doc, ledger.observed_of(name)) for name, doc in ledger.desired.items()}
    desired |= {name: doc for name, doc in latest.items() if before.desired.get(name) != doc}

    observed: dict[str, ObservedUnit | None] = {name: None for name in ledger.dropped if name in before.observed}
    results = {name: result.observed for name, result in ledger.results.items() if not result.removed}
    for name, result in results.items():
        # A missing document counts as an empty one, so an empty result creates no file.
        empty = ObservedUnit(result.unit)
        if before.observed.get(name, empty) != result:
            observed[name] = result
    return desired, observed


def with_renames(transition: Transition, ledger: Ledger) -> Transition:
    """Extend a transition so that it also moves the files of renamed units."""
    stored = ledger.before_renames
    renamed = ledger.snapshot
    if stored is None:
        return transition
    new_names = ledger.renames.values()
    observations = {
        unit: {**renamed.observations.get(unit, {}), **transition.observations.get(unit, {})} for unit in new_names
    }
    return replace(
        transition,
        desired=changed_documents(stored.desired, {**renamed.desired, **transition.desired}),
        observed=changed_documents(stored.observed, {**renamed.observed, **transition.observed}),
        artifacts={**transition.artifacts, **{unit: ledger.facts_of(unit).artifacts for unit in new_names}},
        observations={**transition.observations, **observations},
        attestations=changed_documents(stored.attestations, {**renamed.attestations, **transition.attestations}),
    )


def changed_documents(before: Mapping[str, _T], after: Mapping[str, _T | None]) -> dict[str, _T | None]:
    """Return the documents that differ, by unit; None for a deleted one."""
    return {unit: after.get(unit) for unit in {**before, **after} if before.get(unit) != after.get(unit)}


def imported_record(ledger: Ledger, override: SourceOverride | None = None) -> EnvironmentRecord | None:
    """Return the environment's record with the source commit of the last imported reconcile, or None if unchanged.

    Pass `override` if --source has replaced the environment's usual commit. It is stored with the imported commit.
    """
    record = ledger.snapshot.environment_record
    commits = reconciled_commits(ledger.takeover.runs)
    if record is None or not commits:
        return None
    if commits[-1] == record.source_commit:
        return None
    if override is not None:
        override = replace(override, source_commit=commits[-1])
    return replace(record, source_commit=commits[-1], override=override)


def consumed_refs(ledger: Ledger, run: str) -> Consumption:
    """Return the refs of dead runs that `run` deletes with its transition commit.

    Of the imported `runs`, the `retired` ones have a result for an uncertain unit. They are kept as *evidence refs*,
    for `nyl recover --accept`. `evidence` lists the earlier evidence refs that no unit needs any longer.
    """
    snapshot = ledger.snapshot
    after = {unit: ledger.observed_of(unit) for unit in (*snapshot.observed, *ledger.results)}
    return Consumption(
        runs=frozenset(snapshot.runs) - {run},
        retired=runs_needed(ledger.takeover.runs, after),
        evidence=frozenset(snapshot.evidence) - runs_needed(snapshot.evidence, after),
    )


def _documents_with_dead_runs(
    state: StateSnapshot, dead: Mapping[str, RunRef]
) -> tuple[dict[str, DesiredUnit], dict[str, ObservedUnit | None]]:
    """Return the state's desired and observed documents, with the dead runs' newest ones on top."""
    desired = dict(state.desired)
    observed = dict[str, ObservedUnit | None](state.observed)
    for name, entries_newest_first in inherited_entries(dead, breaks=()).items():
        newest = entries_newest_first[0]
        if newest.document is not None:
            desired[name] = newest.document
            observed[name] = newest.checkpoint.observed if newest.checkpoint else None
    return desired, observed


def _stored_names_of_dead_runs(
    state: StateSnapshot, dead: Iterable[str], desired: Mapping[str, DesiredUnit]
) -> dict[str, str | None]:
    """Map each unit's name in a dead run to its name in nyl's state: `{"store": "db"}` if that run renamed `db`.

    `state.runs` has the names that the runs used, and `desired` has the stored names. The units' uids connect the two.
    """
    name_by_uid = {doc.unit.uid: name for name, doc in desired.items()}
    return {name: name_by_uid.get(doc.unit.uid) for run in dead for name, doc in state.runs[run].desired.items()}


def _declared_old_names(unit: RenderedUnit, leaving: Mapping[str, DesiredUnit], stored_name: str | None) -> list[str]:
    """Return the leaving units that a unit's `movedFrom` lists. `stored_name` is its name in the state."""
    listed = [old for old in dict.fromkeys(unit.former_names) if old in leaving]
    if listed:
        # Ignore records without an incarnation. If there are only such records, take the last one.
        with_incarnation = [old for old in listed if leaving[old].unit.uid]
        return with_incarnation or [listed[-1]]
    # A rename that a dead run started is completed even if `movedFrom` has been removed since.
    if stored_name is not None and stored_name in leaving:
        return [stored_name]
    return []


def _units_sharing_a_name(
    document: DesiredUnit, new: Iterable[RenderedUnit], previous_units: Collection[str], history: NamesInHistory | None
) -> list[RenderedUnit]:
    """Return the new units that share a former name with a leaving one, as after a revert or a skipped rename.

    `document` is the leaving unit. `previous_units` is the ownership set that the state last recorded.
    """
    candidates = [unit for unit in new if _may_be_renamed_to(document, unit, previous_units)]
    if not candidates or document.unit.uid is None:
        return []

    def candidates_with(names: Iterable[str]) -> list[RenderedUnit]:
        return [unit for unit in candidates if {unit.name, *unit.former_names}.intersection(names)]

    if found := candidates_with(former_names(document)):
        return found
    # The source history reveals a rename that the environment skipped. It is not searched for a tombstone, unless that
    # was only *spared*: a commit such as a hotfix lacks the unit, but did not remove it.
    is_permanent_tombstone = document.lifecycle is LifecycleState.RETAINED and spared_since(document) is None
    if history is None or is_permanent_tombstone:
        return []
    return candidates_with(history(document) or ())


def _may_be_renamed_to(document: DesiredUnit, unit: RenderedUnit, previous_units: Collection[str]) -> bool:
    if (unit.api_version, unit.kind) != (document.unit.api_version, document.unit.kind):
        return False
    if unit.name not in previous_units:
        return True
    # The environment already had a unit of this name. That is a different unit, unless it has a `movedFrom`, or the
    # leaving unit's `movedFrom` lists it.
    return bool(unit.former_names) or unit.name in moved_from(document.spec)


def _ambiguity(old: str, new: str, moves: Iterable[tuple[str, str]], environment: str) -> tuple[str, str] | None:
    """Return the problem and its fix if another of the `moves` has the same old or new name."""
    for other_old, other_new in moves:
        if other_old == old and other_new != new:
            return f"unit {other_new} also has one of its former names", f"add `movedFrom: {old}` to one of the two"
        if other_new == new and other_old != old:
            return (
                f"the state of {environment} also records {other_old}, which may be the same unit",
                Sentence(
                    "set `spec.movedFrom` to only one of them, run ",
                    command("reconcile", environment),
                    " without --allow-teardown, and drop the other with ",
                    command("state forget", environment, unit="<name>"),
                ),
            )
    return None


def _conflict(unit: RenderedUnit, previous: DesiredUnit, *, occupied: bool) -> tuple[str, str] | None:
    """Return the problem that prevents a rename, and its fix. `occupied` is whether the new name has already run."""
    old = previous.unit
    forget = Sentence(
        "remove `spec.movedFrom`, run ",
        command("reconcile", old.environment),
        f" without --allow-teardown, and drop {old.name} with ",
        command("state forget", old.environment, unit=old.name),
        ", which keeps its resources",
    )
    if is_permitted(previous):
        finish = command("teardown", old.environment, unit=old.name)
        return (
            f"the teardown of {old.name} has been requested or started",
            Sentence("to keep the unit, run ", abandon_command(old), "; or finish the teardown with ", finish),
        )
    if old.uid is not None and (old.api_version, old.kind) != (unit.api_version, unit.kind):
        return (
            f"{old.name} has kind {old.kind} ({old.api_version}), not {unit.kind} ({unit.api_version})",
            Sentence(f"keep kind {old.kind} for the rename; or ", forget),
        )
    if occupied:
        return f"the state of {old.environment} records both, and {unit.name} has already run", forget
    return None
