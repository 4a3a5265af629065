"""Keep a run's results on top of the state that it read.

Suppose that a run executes `db`, whose output `app` reads. The new receipt is not in nyl's state yet, but
`Ledger.observed_of("db")` already returns it.

The run's changes are in `changed_documents` and `results`. `desired_of` and `observed_of` look there first, and then in
`snapshot`, the state that the run read. `import_result` adds the results of dead runs.

Other modules see read-only views. They pass their decisions to `apply`, or report an event with a method such as
`receive_holds`.
"""

from collections.abc import Callable, Iterable, Mapping, Set
from functools import cached_property

from msgspec import Struct, field

from nyl.core.structs import replace
from nyl.engine.rules.executions.holds import DeclaredKinds, ensure_held, held_without_incarnation
from nyl.engine.rules.plans.stops import LimitExceeded
from nyl.engine.rules.promotions.attestations import Dependencies, UnitAttestations
from nyl.engine.rules.recovery.dead_run_entries import sort_runs
from nyl.engine.rules.recovery.takeover import Takeover
from nyl.engine.rules.removal.lifecycle import after_removal
from nyl.engine.rules.resources.attempts import has_attempt, inherit_attempts, predates_empty_secret_check
from nyl.state.model.attestations import Attestation
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Data, DesiredUnit, Hold, LifecycleState, ObservedUnit, Provenance, Receipt
from nyl.state.model.renaming import Renaming
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import AwaitingApproval, InspectOutcome

StoredArtifact = Callable[[StateSnapshot, str, str], Data]
"""Reads an artifact from a snapshot by unit and artifact name."""


class Edits(Struct, frozen=True):
    """Decided changes to a ledger. A function that decides returns them, and its caller passes them to `apply`."""

    documents: Mapping[str, DesiredUnit | None] = {}
    """Each unit's new desired document. None deletes the unit's records."""
    results: Mapping[str, Checkpoint] = {}
    removed: tuple[str, ...] = ()
    """The units whose removal is finished; see `Ledger.finish_removal`."""


class Ledger(Struct, frozen=True, dict=True):
    """The state that a run read, and what the run has done and found since. Only its own methods change it."""

    snapshot: StateSnapshot
    stored_artifact: StoredArtifact
    takeover: Takeover = field(default_factory=Takeover)
    """The dead runs that this run imports, and their results that are still to be imported."""
    renames: Mapping[str, str] = {}
    """Old name -> new name of the units that this run renames. `snapshot` uses the new names."""
    before_renames: StateSnapshot | None = None
    """The state as it is stored, if there are renames."""
    restoring: frozenset[str] = frozenset()
    """The units that run their restored version. The hold of their rollback stops every other execution."""
    kept_forward: frozenset[str] = frozenset()
    """The forward-only units that a rollback of some units holds. Its plan precedes those holds."""

    _changed_documents: dict[str, DesiredUnit] = {}
    _results: dict[str, Checkpoint] = {}
    _holds: dict[str, Hold] = {}
    _dropped: set[str] = set()
    _inspected: dict[str, InspectOutcome] = {}
    _unapproved_digests: dict[str, str] = {}
    _stopped: dict[str, LimitExceeded] = {}
    _replacements: dict[str, tuple[str, ...]] = {}
    _dependencies: dict[str, Dependencies] = {}
    _rechecked: dict[str, Mapping[str, Attestation]] = {}
    _restored: dict[str, ObservedUnit] = {}

    @property
    def changed_documents(self) -> Mapping[str, DesiredUnit]:
        """The desired documents that this run is going to write."""
        return self._changed_documents

    @property
    def results(self) -> Mapping[str, Checkpoint]:
        """Each unit's newest result, if this run obtained or imported one."""
        return self._results

    @property
    def holds(self) -> Mapping[str, Hold]:
        """The holds to record. `nyl hold` sends a hold to the run that has the lease: this run, or a dead one."""
        return self._holds

    @property
    def dropped(self) -> Set[str]:
        """The units whose records this run deletes. One that must stay held also has a changed document."""
        return self._dropped

    @property
    def inspected(self) -> Mapping[str, InspectOutcome]:
        """What the driver of an uncertain unit found when this run inspected its resources."""
        return self._inspected

    @property
    def unapproved_digests(self) -> Mapping[str, str]:
        """For a unit whose fresh plan was not approved, that plan's digest."""
        return self._unapproved_digests

    @property
    def stopped(self) -> Mapping[str, LimitExceeded]:
        """For a unit whose plan exceeded its approval or another limit, that plan and why it was stopped."""
        return self._stopped

    @property
    def replacements(self) -> Mapping[str, tuple[str, ...]]:
        """For a removed script that a rollback declares again, the newer units that may do its job now."""
        return self._replacements

    @property
    def rechecked(self) -> Mapping[str, Mapping[str, Attestation]]:
        """The results of the tests that this run repeated. Empty if they gave no result."""
        return self._rechecked

    @property
    def restored(self) -> Mapping[str, ObservedUnit]:
        """The results of the released units that `restore` has brought back."""
        return self._restored

    def copy(self) -> Ledger:
        """Return a ledger whose documents and results can change without changing this one."""
        return replace(
            self,
            _changed_documents=dict(self._changed_documents),
            _results=dict(self._results),
            _dropped=set(self._dropped),
        )

    def apply(self, edits: Edits) -> None:
        """Make the changes that a rule has decided."""
        for unit, document in edits.documents.items():
            if document is None:
                self.drop(unit)
            else:
                self._changed_documents[unit] = document
        self._results.update(edits.results)
        for unit in edits.removed:
            self.finish_removal(unit)

    def reset_document(self, unit: str, before: DesiredUnit | None) -> None:
        """Return to an earlier entry of `changed_documents`. With None, the stored document remains."""
        self._changed_documents.pop(unit, None)
        if before is not None:
            self._changed_documents[unit] = before

    def receive_holds(self, holds: Mapping[str, Hold]) -> None:
        """Add the holds that were sent to this run or to a dead one."""
        self._holds.update(holds)

    def note_unapproved_plan(self, unit: str, outcome: AwaitingApproval) -> None:
        """Keep a plan that the run may not apply, so that the unit does not start again and the report shows it."""
        self._unapproved_digests[unit] = outcome.digest
        if isinstance(outcome, LimitExceeded):
            self._stopped[unit] = outcome

    def note_inspection(self, unit: str, outcome: InspectOutcome) -> None:
        """Keep what the inspection of an uncertain unit found."""
        self._inspected[unit] = outcome

    def note_dependencies(self, unit: str, dependencies: Dependencies) -> None:
        """Keep a unit's declared dependencies, whose runs can outdate its attestations."""
        self._dependencies[unit] = dependencies

    def note_recheck(self, unit: str, attestations: Mapping[str, Attestation]) -> None:
        """Keep the results of a unit's repeated tests."""
        self._rechecked[unit] = attestations

    def note_replacements(self, scripts: Iterable[str], newer_units: tuple[str, ...]) -> None:
        """Keep the units that may now do the job of the scripts that a rollback declares again."""
        self._replacements.update(dict.fromkeys(scripts, newer_units))

    def with_new_names(self, renames: Mapping[str, str]) -> Ledger:
        """Return a copy of a new ledger, in whose snapshot the units are renamed. `renames` maps old to new names."""
        if not renames:
            return self
        snapshot = self.snapshot
        renamed = Renaming(snapshot.environment, renames).snapshot(snapshot)
        new_names = renames.values()
        # If the state already has a record under a new name, the rename overwrites it. Keep its failures and its hold.
        renamed = with_inherited_attempts(renamed, snapshot, new_names)
        overwritten = (snapshot.desired[name] for name in new_names if name in snapshot.desired)
        kept_holds = {document.unit.name: document.hold for document in overwritten if document.hold}
        return replace(
            self, snapshot=renamed, renames=renames, before_renames=snapshot, _holds=kept_holds | self._holds
        )

    def moved_from(self, unit: str) -> str | None:
        """Return the stored name of a unit that this run renames."""
        return self._stored_names.get(unit)

    @cached_property
    def _stored_names(self) -> Mapping[str, str]:
        return {new: old for old, new in self.renames.items()}

    def desired_of(self, unit: str) -> DesiredUnit | None:
        """Return the latest desired document of a unit."""
        from_this_run = self._changed_documents.get(unit)
        if from_this_run is not None or unit in self._dropped:
            return from_this_run
        return self.snapshot.desired.get(unit)

    def document(self, unit: str) -> DesiredUnit:
        """Return the latest desired document of a unit that is known to have one. Raises KeyError otherwise."""
        document = self.desired_of(unit)
        if document is None:
            raise KeyError(unit)
        return document

    @property
    def documents(self) -> Mapping[str, DesiredUnit]:
        """The latest desired documents of all units, including those that this run has not written to the state yet.

        Each access copies the whole mapping, so use `document` or `desired_of` for a single unit.
        """
        kept = {name: document for name, document in self.snapshot.desired.items() if name not in self._dropped}
        return {**kept, **self._changed_documents}

    @property
    def torn_down_by_dead_runs(self) -> set[str]:
        """The units that a dead run tore down, and whose records this run therefore deletes."""
        return self._dropped & self.takeover.removed

    def restore(self, document: DesiredUnit, result: Checkpoint) -> None:
        """Bring back a released unit's records from the state's history, so that it does not run a second time."""
        name = document.unit.name
        self._changed_documents[name] = document
        self._results[name] = result
        self._restored[name] = result.observed

    def drop(self, unit: str, kept: DesiredUnit | None = None) -> None:
        """Delete a unit's records. If `kept` is given, it remains as the unit's desired document."""
        self._dropped.add(unit)
        self._changed_documents.pop(unit, None)
        self._results.pop(unit, None)
        if kept is not None:
            self._changed_documents[unit] = kept

    def finish_removal(self, unit: str) -> None:
        """Drop a removed unit. If it has a hold or gets one, a held document remains, so that no run recreates it."""
        self.drop(unit, after_removal(self.desired_of(unit)))

    def observed_of(self, unit: str) -> ObservedUnit | None:
        """Return the latest observed document of a unit."""
        checkpoint = self._results.get(unit)
        if checkpoint is not None and not checkpoint.removed:
            return checkpoint.observed
        return None if unit in self._dropped else self.snapshot.observed.get(unit)

    def has_attempt(self, unit: str) -> bool:
        """Return whether an *attempt*, an execution that may have changed resources, followed the latest receipt."""
        return has_attempt(self.desired_of(unit), self.observed_of(unit))

    def clear_condition(self, unit: str) -> None:
        """Remove a unit's condition, and keep its receipt."""
        observed = self.observed_of(unit)
        assert observed is not None
        result = self._results.get(unit) or Checkpoint(observed)
        self._results[unit] = replace(result, observed=replace(observed, condition=None))

    @property
    def attestations(self) -> UnitAttestations:
        """The attestations of the units' latest receipts."""
        return UnitAttestations(
            self.snapshot,
            self._results,
            sort_runs(self.takeover.runs),
            self._dependencies,
            self._dropped,
            self._rechecked,
            self._restored,
        )

    def is_held(self, unit: str) -> bool:
        """Return whether the unit has a hold, either in the state or sent to this run."""
        document = self.snapshot.desired.get(unit)
        has_received_hold = unit in self._holds or self.moved_from(unit) in self._holds
        if has_received_hold or unit in self.kept_forward:
            return True
        if document is None or document.lifecycle is not LifecycleState.HELD:
            return False
        return not (unit in self.restoring and document.hold and document.hold.restores)

    def hold_reason(self, unit: str) -> str:
        """Return the reason of a unit's hold, or "". A stored hold takes precedence over one sent to this run."""
        document = self.desired_of(unit)
        stored_hold = document.hold if document else None
        hold = stored_hold or self._holds.get(unit) or self._holds.get(self.moved_from(unit) or unit)
        return hold.reason if hold else ""

    def write_holds(self, declared: DeclaredKinds) -> None:
        """Write `holds` to the units' desired documents, even for units that the run has already finished."""
        for held_name, hold in self._holds.items():
            unit = self.renames.get(held_name, held_name)
            latest = self.desired_of(unit)
            in_snapshot = self.snapshot.desired.get(unit)
            # If the run has removed the unit, its last document stays as a hold, so that no run recreates the unit.
            if latest is None and in_snapshot is not None:
                self._changed_documents[unit] = held_without_incarnation(in_snapshot, hold)
            else:
                self._changed_documents[unit] = ensure_held(self.snapshot.environment, unit, latest, hold, declared)

    def import_result(self, unit: str, key: str | None) -> None:
        """Import a dead run's result for a unit, if any. The result is checked against `key`, unless that is None."""
        imported = self.takeover.import_result(unit, key, self.snapshot)
        if imported is None:
            return
        if imported.document is not None:
            self._changed_documents[unit] = imported.document
        if imported.checkpoint is not None:
            self._results[unit] = imported.checkpoint
            if imported.checkpoint.removed:
                self.finish_removal(unit)

    def import_remaining_results(self) -> None:
        """Import all results of dead runs that are still pending, without comparing execution keys."""
        for unit in self.takeover.pending:
            self.import_result(unit, None)

    def artifact(self, unit: str, name: str) -> Data:
        """Return an artifact of the unit's latest receipt."""
        checkpoint = self._results.get(unit)
        if checkpoint is not None and name in checkpoint.artifacts:
            return checkpoint.artifacts[name]
        return self.stored_artifact(self.before_renames or self.snapshot, self.moved_from(unit) or unit, name)

    def facts_of(self, unit: str) -> ReceiptFacts:
        """Return the unit's latest receipt in the form that drivers receive."""
        observed = self.observed_of(unit)
        document = self.desired_of(unit)
        uid = document.unit.uid if document else None
        # nyl 0.1.0 accepted empty secrets, so a unit that it deployed may have one that its spec does not allow.
        allows_empty = document is not None and predates_empty_secret_check(document, observed)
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
            managed_reads=observed.receipt.managed_reads or self._states_of_producers(observed.receipt),
            unlisted_reads=observed.receipt.unlisted_reads,
            reads=observed.receipt.reads,
        )

    def _states_of_producers(self, receipt: Receipt) -> tuple[str, ...]:
        """Return the states whose sensitive outputs a receipt lists, for one that lacks `managed_reads`."""
        if not receipt.sensitive_reads:  # Its release may not have looked for any.
            return ()
        producers = filter(None, map(self.observed_of, receipt.dependency_runs or ()))
        return tuple(state for producer in producers for state in producer.claims)

    def receipt_of(self, unit: str) -> Receipt | None:
        """Return a unit's latest receipt, if it has one."""
        observed = self.observed_of(unit)
        return observed.receipt if observed else None

    def provenance_of(self, unit: str) -> Provenance | None:
        """Return the origin of the unit's latest receipt: a run or the snapshot."""
        observed = self.observed_of(unit)
        if observed is None or observed.receipt is None or observed.unit.uid is None:
            return None
        from_run = observed.receipt.run if unit in self._results else None
        return Provenance(
            unit,
            observed.unit.uid,
            observed.receipt.execution_key,
            observed_commit=None if from_run else self.snapshot.observed_commit,
            run=from_run,
        )


def with_inherited_attempts(after: StateSnapshot, before: StateSnapshot, units: Iterable[str]) -> StateSnapshot:
    """Return `after` with the failed executions of the records that renames overwrote. `units` are the new names.

    Suppose that `db` is renamed to `store` without `movedFrom`, so `store` runs as a new unit and fails. Once
    `movedFrom` is added, the record of `db` overwrites that of `store`. The failed attempt may have changed the
    resources, so it is copied from the snapshot `before` the rename, unless it had the same inputs as `db`.
    """
    desired = dict(after.desired)
    observed = dict(after.observed)
    for unit in desired.keys() & set(units):
        overwritten = before.desired.get(unit)
        overwritten_result = before.observed.get(unit)
        desired[unit], result = inherit_attempts(desired[unit], observed.get(unit), overwritten, overwritten_result)
        if result is not None:
            observed[unit] = result
    return replace(after, desired=desired, observed=observed)
