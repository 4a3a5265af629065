"""Import the results of dead runs into a new run. That import is called a *takeover*.

Suppose that a run is killed after it has deployed `db`, and while it executes `app`. Its run ref has a checkpoint for
`db`, and only a start record for `app`. The next run imports the receipt of `db`, and marks `app` as uncertain.

An *entry* is what one dead run has recorded for one unit. It is *outdated* if the unit's state changed after that run
read it, and *superseded* if the unit's inputs have changed. A --local run deploys from one clone without the remote's
lease, so its entry can also contradict a result on the remote. That is a *local conflict*.

`Takeover.import_result` gets the *fate* of a unit's newest entry from `decide_import`, and acts on it:

    Outdated   Fate                 Meaning                                 Documents to store
    no         IMPORTED, REMOVED    A success, or a finished teardown.      its desired document and its checkpoint
    no         UNCERTAIN            The unit's effects are unknown.         its desired document, and a condition
    no         DROPPED              It had no effects, and is not needed.   none, unless the run created the unit
    no         any other            A failure, or an unfinished teardown.   its desired document and its checkpoint
    yes        DROPPED              The state has a newer result.           none
    yes        LATE                 The state has the unit as uncertain.    none; `nyl recover --accept` can adopt it
    yes        UNCERTAIN            A local conflict.                       the remote's documents, and a condition

An unfinished teardown is stored as *interrupted*, and waits until a person continues it.
"""

from collections.abc import Iterable, Mapping, Sequence

from msgspec import Struct, field

from nyl.core.clock import Instant
from nyl.core.diagnostics import Diagnostic
from nyl.core.structs import replace
from nyl.engine.rules.executions.exec_repairs import repair_of
from nyl.engine.rules.recovery.dead_run_entries import DeadRunEntry, inherited_entries
from nyl.engine.rules.recovery.import_decisions import ImportDecision, ImportOutcome, decide_import
from nyl.engine.rules.removal.lifecycle import is_cut_short, with_interruption
from nyl.engine.rules.resources.attempts import has_void_attempts, with_attempts, without_start
from nyl.state.model.coordination import Break, Checkpoint
from nyl.state.model.documents import Condition, ConditionState, Data, DesiredUnit, LifecycleState, ObservedUnit, Work
from nyl.state.model.snapshot import RunRef, StateSnapshot
lazy from nyl.engine.rules.recovery.import_warnings import late_warning, superseded_warning


class ImportedDocuments(Struct, frozen=True):
    """A dead run's documents that replace a unit's stored ones."""

    document: DesiredUnit | None = None
    checkpoint: Checkpoint | None = None


class Takeover(Struct, dict=True):
    """Imports each entry of the dead runs once, and collects what the new run reports about them."""

    environment: str = ""
    at: Instant | None = None
    """The time of the takeover."""
    runs: Mapping[str, RunRef] = {}  # the dead runs
    breaks: tuple[Break, ...] = ()
    """The records of operators who broke a run's lease."""
    newer: Mapping[str, frozenset[str]] = {}
    """For each dead run, the units whose entries are outdated."""

    # `import_result` fills in the remaining fields.
    imported: set[str] = field(default_factory=set)
    """Units whose receipt comes from a dead run."""
    recovered: set[str] = field(default_factory=set)
    """Units that a dead run left uncertain, even if a later dead run finished them. Reports list them."""
    removed: set[str] = field(default_factory=set)
    """Units whose teardown a dead run completed."""
    incomplete: dict[str, str] = {}
    """Unit -> resources that its teardown may have left behind."""
    confirmed: dict[str, str] = {}
    """Unit -> the confirmation that its teardown is complete, if the teardown waited for a system such as Argo CD."""
    touched: set[str] = field(default_factory=set)
    """Units whose state the import changes."""
    approvals: dict[str, Data] = {}
    """Unit -> the approval with which a dead run started it."""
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
        newest, *earlier = entries
        observed = snapshot.observed.get(unit)
        is_outdated = self._is_outdated(newest)
        decision = decide_import(newest, key, observed, is_outdated=is_outdated)
        fate = decision.fate
        self._note_for_report(newest, decision)
        # If the newest entry has no usable result, report any earlier result that `nyl recover` could still use.
        if fate in (ImportOutcome.LATE, ImportOutcome.UNCERTAIN, ImportOutcome.DROPPED):
            self._warn_about_late_results(earlier, key, observed)
        is_local_conflict = is_outdated and fate is ImportOutcome.UNCERTAIN
        if is_outdated and not is_local_conflict:
            return None

        stored = snapshot.desired.get(unit)
        # The earlier entries may supply the unit's spec. In a --local conflict, all of them may be outdated.
        up_to_date = [each for each in entries if not self._is_outdated(each)]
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
        # A preview has no operator who could continue its teardown.
        if entry.began_teardown and snapshot.record.preview is None:
            return _with_interruption(documents)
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
        if decision.superseded:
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
        # If the dead run recorded an uncertain condition itself, its checkpoint is used. Otherwise, create a condition.
        if decision.needs_uncertain_condition:
            if document is not None:
                document = _with_attempts_since_stored_receipt(document, stored, observed)
            return ImportedDocuments(document, self._uncertain_checkpoint(entry, decision.reason, observed))
        return ImportedDocuments(document, entry.checkpoint)

    def _documents_for_local_conflict(
        self, entry: DeadRunEntry, decision: ImportDecision, stored: DesiredUnit | None, observed: ObservedUnit | None
    ) -> ImportedDocuments:
        """Make a unit uncertain, because either its --local result or the remote's result may be the right one."""
        remote_has_unit = stored is not None and stored.unit.uid  # A unit gets its uid when it first starts.
        document = stored if remote_has_unit else _with_stored_hold(entry.document, stored)
        unfinished = replace(entry, document=document, checkpoint=None, key=document.execution_key if document else "")
        return ImportedDocuments(document, self._uncertain_checkpoint(unfinished, decision.reason, observed))

    def _uncertain_checkpoint(
        self, entry: DeadRunEntry, reason: str, observed: ObservedUnit | None
    ) -> Checkpoint | None:
        document = entry.document or observed  # Only the unit's identity is needed, which both have.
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
        teardown_progress = entry.wait or (observed.teardown if observed else None)  # how far a teardown had come
        claims = observed.claims if observed else {}
        last_exec = repair_of(observed)  # the record that `nyl exec` has changed the unit since its receipt
        return Checkpoint(ObservedUnit(document.unit, receipt, condition, teardown_progress, last_exec, claims=claims))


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
    """Return the newest entry. If its execution failed before any effect, give it the unit's previous spec.

    Suppose that dead run A deployed v1, and dead run B failed to plan v2. The resources are still those of v1, so the
    result has B's failure and A's spec. Without an earlier entry, the spec comes from `stored`, the state's document.
    """
    newest, *earlier = entries
    if newest.document is None or newest.failure_before_effects is None or newest.work is Work.TEARDOWN:
        return newest
    document_before, result_before = stored, observed
    if earlier:  # The previous run may also have failed before any effect, so the same rule applies to its entry.
        previous = _entry_to_import(earlier, stored, observed)
        document_before = previous.document
        result_before = previous.checkpoint.observed if previous.checkpoint else observed
    as_if_never_started = without_start(newest.document, document_before, result_before)
    return replace(newest, document=as_if_never_started)


def _with_attempts_since_stored_receipt(
    document: DesiredUnit, stored: DesiredUnit | None, observed: ObservedUnit | None
) -> DesiredUnit:
    """Return `document` with `attempts`, the record of the unsuccessful executions since a receipt, corrected.

    If an earlier dead run wrote that receipt, the state lacks it, and nyl would ignore the attempts as *void*. The unit
    keeps its stored receipt, so the attempts are counted from that receipt instead.
    """
    return with_attempts(document, stored, observed) if has_void_attempts(document, observed) else document


def _with_interruption(imported: ImportedDocuments) -> ImportedDocuments:
    """Make a dead run's unfinished teardown wait, because a person may have stopped the run to save the unit.

    A killed run counts too. GitHub Actions, for example, signals only a step's shell and then kills its processes.
    """
    if imported.document is None or imported.checkpoint is None or not is_cut_short(imported.checkpoint):
        return imported
    return replace(imported, document=with_interruption(imported.document, interrupted=True))


def _with_stored_hold(document: DesiredUnit | None, stored: DesiredUnit | None) -> DesiredUnit | None:
    """If the state has the unit on hold, keep its stored hold and deletion, because a dead run must not change them."""
    if document is None or stored is None or stored.lifecycle is not LifecycleState.HELD:
        return document
    return replace(document, lifecycle=LifecycleState.HELD, hold=stored.hold, deletion=stored.deletion)
