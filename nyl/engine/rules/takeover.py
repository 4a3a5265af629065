"""Import the results of dead runs into a new run.

Suppose that a run is killed after it has deployed `db`, and while it executes `app`. Its run ref has a checkpoint for
`db`, and only a start record for `app`. The next run imports the receipt of `db`, and marks `app` as uncertain.

An *entry* is what one dead run has recorded for one unit. `Takeover.import_result` asks `decide_import` for the `fate`
of a unit's newest entry, and returns the documents to store:

    Fate        Meaning                                         Documents
    UNCERTAIN   The unit was interrupted.                       the entry's desired document, and a new condition
    DROPPED     The result does not apply, and had no effects.  none, unless the run created the unit
    LATE        The state has marked the unit uncertain since.  none, but `nyl recover --accept` can adopt the result
    any other   The run recorded a success, failure or removal. the entry's desired document and checkpoint

An entry is *outdated* if the state has a newer change to the unit than the dead run read. It is then not applied. The
exception is a --local result that contradicts the remote's. Either may be right, so the unit becomes UNCERTAIN.
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct, field

from nyl.core.clock import Instant
from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.rules.attempts import has_void_attempts, with_attempts, without_start
from nyl.engine.rules.dead_run_entries import DeadRunEntry, inherited_entries
from nyl.engine.rules.exec_repairs import repair_of
from nyl.engine.rules.import_decisions import ImportDecision, ImportOutcome, decide_import
from nyl.engine.rules.import_warnings import late_warning, superseded_warning
from nyl.state.model.coordination import Break, Checkpoint
from nyl.state.model.documents import Condition, ConditionState, Data, DesiredUnit, LifecycleState, ObservedUnit, Work
from nyl.state.model.snapshot import RunRef, StateSnapshot


class ImportedDocuments(Struct, frozen=True):
    """A dead run's documents that replace a unit's stored ones."""

    document: DesiredUnit | None = None
    checkpoint: Checkpoint | None = None


class Takeover(Struct, dict=True):
    """Imports each entry of the dead runs once, and collects what the new run reports about them."""

    environment: str = ""
    at: Instant | None = None
    runs: Mapping[str, RunRef] = {}
    """The dead runs."""
    breaks: tuple[Break, ...] = ()
    """The records of operators who broke a run's lease."""
    newer: Mapping[str, frozenset[str]] = {}
    """Dead run -> the units that have a newer change in the state, so that the run's entries are outdated."""

    # `import_result` fills in the remaining fields.
    imported: set[str] = field(default_factory=set)
    """Units whose receipt comes from a dead run."""
    recovered: set[str] = field(default_factory=set)
    """The units that reports list as `recovered`: a dead run left them uncertain, even if a later one finished them."""
    removed: set[str] = field(default_factory=set)
    """Units whose teardown a dead run completed."""
    incomplete: dict[str, str] = {}
    """Unit -> resources that its teardown may have left behind."""
    confirmed: dict[str, str] = {}
    """Unit -> how its teardown was confirmed to be complete, if it had to wait, as for Argo CD."""
    touched: set[str] = field(default_factory=set)
    """Units whose state the import changes."""
    approvals: dict[str, Data] = {}
    """The approvals that those units were started with."""
    warnings: list[Diagnostic] = []

    def __post_init__(self) -> None:
        self._entries = inherited_entries(self.runs, self.breaks)
        self._unfinished = _unfinished_units(self.runs)

    @property
    def pending(self) -> tuple[str, ...]:
        """The units that are not imported yet, sorted by name."""
        return tuple(sorted(self._entries))

    @property
    def importable_without_key(self) -> tuple[str, ...]:
        """The pending units whose import does not depend on their current execution key, as for a teardown."""
        return tuple(unit for unit in self.pending if not self._entries[unit][0].is_superseded_by_new_inputs)

    def started_kind(self, unit: str) -> tuple[str, str] | None:
        """Return the apiVersion and kind that a dead run started for a pending unit."""
        entries = self._entries.get(unit)
        document = entries[0].document if entries else None
        return (document.unit.api_version, document.unit.kind) if document else None

    def import_result(self, unit: str, key: str | None, snapshot: StateSnapshot) -> ImportedDocuments | None:
        """Import a pending unit, and return its new documents, if any. `key` is its current execution key, or None."""
        entries = self._entries.pop(unit, ())
        if not entries:
            return None
        # The newest entry alone decides the fate.
        newest, *earlier = entries
        observed = snapshot.observed.get(unit)
        is_outdated = self._is_outdated(newest)
        decision = decide_import(newest, key, observed, is_outdated=is_outdated)
        fate = decision.fate
        self._note_for_report(newest, decision)
        # If the newest entry has no usable result, an earlier run's late one may still help the operator.
        if fate in (ImportOutcome.LATE, ImportOutcome.UNCERTAIN, ImportOutcome.DROPPED):
            self._warn_about_late_results(earlier, key, observed)
        is_local_conflict = is_outdated and fate is ImportOutcome.UNCERTAIN
        if is_outdated and not is_local_conflict:
            return None

        stored = snapshot.desired.get(unit)
        up_to_date = [each for each in entries if not self._is_outdated(each)]
        # Earlier entries may supply the spec. Only in a --local conflict can all entries be outdated.
        entry = _entry_to_import(up_to_date or entries, stored, observed)
        documents: ImportedDocuments | None
        if is_local_conflict:
            documents = self._documents_for_local_conflict(entry, decision, stored, observed)
        else:
            documents = self._imported_documents(entry, decision, stored, observed)
        if documents is None:
            return None
        self.touched.add(unit)
        if entry.approval is not None and fate is not ImportOutcome.DROPPED:
            self.approvals[unit] = entry.approval
        return documents

    def _is_outdated(self, entry: DeadRunEntry) -> bool:
        return entry.unit in self.newer.get(entry.run, ())

    def _note_for_report(self, entry: DeadRunEntry, decision: ImportDecision) -> None:
        unit = entry.unit
        fate = decision.fate
        was_interrupted = unit in self._unfinished and not self._is_outdated(entry)
        if fate is ImportOutcome.UNCERTAIN or was_interrupted:
            self.recovered.add(unit)
        if fate is ImportOutcome.IMPORTED:
            self.imported.add(unit)
        if fate is ImportOutcome.REMOVED:
            self.removed.add(unit)
            if entry.checkpoint is not None and entry.checkpoint.incomplete:
                self.incomplete[unit] = entry.checkpoint.incomplete
            if entry.checkpoint is not None and entry.checkpoint.confirmed:
                self.confirmed[unit] = entry.checkpoint.confirmed
        if decision.superseded:  # The unit's inputs have changed since the dead run.
            self.warnings.append(superseded_warning(self.environment, entry, decision))
        if fate is ImportOutcome.LATE:
            self.warnings.append(late_warning(self.environment, entry))

    def _warn_about_late_results(
        self, earlier: Iterable[DeadRunEntry], key: str | None, observed: ObservedUnit | None
    ) -> None:
        for entry in earlier:
            decision = decide_import(entry, key, observed, is_outdated=self._is_outdated(entry))
            if decision.fate is ImportOutcome.LATE:
                self.warnings.append(late_warning(self.environment, entry))

    def _imported_documents(
        self, entry: DeadRunEntry, decision: ImportDecision, stored: DesiredUnit | None, observed: ObservedUnit | None
    ) -> ImportedDocuments | None:
        document = _with_stored_hold(entry.document, stored)
        if decision.fate is ImportOutcome.DROPPED:
            # If the dead run created the unit, import its document anyway, so that the unit keeps its uid.
            is_new = stored is None or stored.unit.uid is None
            return ImportedDocuments(document) if is_new and document is not None else None
        if decision.needs_uncertain_condition:
            if document is not None:
                document = _with_attempts_since_stored_receipt(document, stored, observed)
            return ImportedDocuments(document, self._uncertain_checkpoint(entry, decision.reason, observed))
        return ImportedDocuments(document, entry.checkpoint)

    def _documents_for_local_conflict(
        self, entry: DeadRunEntry, decision: ImportDecision, stored: DesiredUnit | None, observed: ObservedUnit | None
    ) -> ImportedDocuments:
        """Make a unit uncertain because a --local result contradicts the remote's. Prefer the remote's documents."""
        remote_has_unit = stored is not None and stored.unit.uid
        document = stored if remote_has_unit else _with_stored_hold(entry.document, stored)
        unfinished = replace(entry, document=document, checkpoint=None, key=document.execution_key if document else "")
        return ImportedDocuments(document, self._uncertain_checkpoint(unfinished, decision.reason, observed))

    def _uncertain_checkpoint(
        self, entry: DeadRunEntry, reason: str, observed: ObservedUnit | None
    ) -> Checkpoint | None:
        document = entry.document or observed  # Either identifies the unit.
        if document is None or self.at is None:
            return None
        condition = Condition(
            ConditionState.UNCERTAIN,
            entry.run,
            self.at,
            reason,
            entry.key,
            work=entry.work,
            needs_operator=entry.is_local,
        )
        # Keep the stored receipt and claims, because the resources that they describe may still exist.
        receipt = observed.receipt if observed else None
        progress = entry.wait or (observed.teardown if observed else None)  # how far a teardown has come
        claims = observed.claims if observed else {}
        exec_change = repair_of(observed)  # the record of a `nyl exec` since the receipt
        return Checkpoint(ObservedUnit(document.unit, receipt, condition, progress, exec_change, claims=claims))


def take_over(
    snapshot: StateSnapshot,
    runs: Mapping[str, RunRef],
    breaks: Iterable[Break],
    newer: Mapping[str, frozenset[str]],
    at: Instant,
) -> Takeover:
    """Create the takeover of an environment's dead runs."""
    return Takeover(snapshot.environment, at, runs, tuple(breaks), newer)


def _unfinished_units(runs: Mapping[str, RunRef]) -> frozenset[str]:
    """Return the units that any dead run was still executing, even if a later run finished them."""
    return frozenset(unit for ref in runs.values() for unit in ref.record.executing)


def _entry_to_import(
    entries: Sequence[DeadRunEntry], stored: DesiredUnit | None, observed: ObservedUnit | None
) -> DeadRunEntry:
    """Return the newest entry, with the unit's previous document if that execution failed before its first effect.

    Suppose that dead run A deployed the unit, and dead run B failed to start it. B changed nothing, so the result has
    B's failure and A's spec. If there is no earlier entry, the spec comes from `desired`, the document in the state.
    """
    newest, *earlier = entries
    if newest.document is None or newest.failure_before_effects is None or newest.work is Work.TEARDOWN:
        return newest
    document_before, result_before = stored, observed
    if earlier:  # Those runs may have failed to start too.
        previous = _entry_to_import(earlier, stored, observed)
        document_before = previous.document
        result_before = previous.checkpoint.observed if previous.checkpoint else observed
    as_if_never_started = without_start(newest.document, document_before, result_before)
    return replace(newest, document=as_if_never_started)


def _with_attempts_since_stored_receipt(
    document: DesiredUnit, stored: DesiredUnit | None, observed: ObservedUnit | None
) -> DesiredUnit:
    """Return `document` with its `attempts`, the executions since a receipt, counted from the receipt in the state.

    Suppose that the state has the receipt of v1. Dead run A deployed v2, and dead run B was interrupted at v3. B's
    document counts from v2. The uncertain unit keeps the receipt of v1, so that count would be ignored as void.
    """
    return with_attempts(document, stored, observed) if has_void_attempts(document, observed) else document


def _with_stored_hold(document: DesiredUnit | None, stored: DesiredUnit | None) -> DesiredUnit | None:
    """Keep a held unit as frozen as the state has it: a dead run must not change its hold or its deletion."""
    if document is None or stored is None or stored.lifecycle is not LifecycleState.HELD:
        return document
    return replace(document, lifecycle=LifecycleState.HELD, hold=stored.hold, deletion=stored.deletion)
