"""Import the results of dead runs into a new run.

Suppose that a run is killed after it has deployed `db`, and while it executes `app`. Its run ref has a checkpoint for
`db`, and only a start record for `app`. The next run imports the receipt of `db`, and marks `app` as uncertain.

1. `take_over` creates a `Takeover`, with a `DeadRunEntry` for each unit in each dead run.
2. The new run imports each unit with `Takeover.settle`. The name is unrelated to a settled environment.
3. `settle` asks `decide_import` for the outcome, and returns the unit's *documents*: its desired and observed records.

An entry is *outdated* if the state has a newer change to the unit than the dead run read. Its result is then not
applied. If that change marked the unit uncertain, the result is *late*. A late result is kept as *evidence* on a
separate Git ref, where `rules.evidence` lists it for `nyl recover`.

See docs/operations/recovery.md.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from enum import Enum

from msgspec import Struct, field

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.structs import replace
from nyl.engine.rules.attempts import start_record, without_start, without_void_attempts
from nyl.engine.rules.decision import is_uncertain
from nyl.engine.rules.holds import repair_of
from nyl.engine.rules.lifecycle import is_permitted, mark_pending
from nyl.state.model.coordination import Break, Checkpoint, RunState
from nyl.state.model.documents import (
    Condition,
    ConditionState,
    Data,
    DesiredUnit,
    LifecycleState,
    ObservedUnit,
    TeardownWait,
    UnitIdentity,
    Work,
)
from nyl.state.model.snapshot import RunRef, StateSnapshot


class DeadRunCause(Enum):
    """How a dead run ended. The value is part of an uncertain condition's reason."""

    BROKEN = "when its lease was broken"
    EXPIRED = "when its lease expired"
    CANCELLED = "when it was cancelled"


class DeadRunEntry(Struct, frozen=True):
    """A dead run's record of one unit. If `checkpoint` is None, the unit was still executing."""

    unit: str
    run: str
    ending: DeadRunCause
    key: str
    """The execution key that the run started the unit with."""
    document: DesiredUnit | None = None
    """The start record: the unit's desired document, as the run pushed it before it started the unit."""
    checkpoint: Checkpoint | None = None
    approval: Data | None = None
    wait: TeardownWait | None = None
    """The last recorded progress of a teardown that has started and continues in a later run."""
    is_local: bool = False
    """Whether the run used --local. It held no lease on the remote, so its order among the remote's runs is unknown."""
    attempted_keys: frozenset[str] = frozenset()
    """The execution keys of later --local attempts, which knew this result and failed before their first effect."""

    @property
    def work(self) -> Work:
        """Whether the run was executing the unit or tearing it down."""
        if self.checkpoint is not None:
            return self.checkpoint.work
        torn_down = self.document is not None and self.document.lifecycle is LifecycleState.DELETING
        return Work.TEARDOWN if torn_down else Work.EXECUTION

    @property
    def is_receipt(self) -> bool:
        """Whether the execution completed."""
        return self.checkpoint is not None and is_success(self.checkpoint)

    @property
    def failure_before_effects(self) -> Condition | None:
        """The recorded failure, if it came before the first effect, as when the plan failed."""
        condition = self.checkpoint.observed.condition if self.checkpoint else None
        return condition if condition is not None and condition.unstarted else None

    @property
    def waits_for_key(self) -> bool:
        """Whether the import must wait for the unit's current key, which decides if this result still applies."""
        if self.checkpoint is None or self.work is Work.TEARDOWN:
            return False
        condition = self.checkpoint.observed.condition
        return condition is None or (condition.state is ConditionState.FAILED and condition.retryable)


class ImportOutcome(Enum):
    """The outcome of importing an entry."""

    IMPORTED = "imported"
    """Its receipt becomes the unit's."""
    FAILED = "failed"
    """Its failure becomes the unit's condition."""
    UNCERTAIN = "uncertain"
    """The unit's effects are unknown."""
    TEARING_DOWN = "tearing-down"
    """Its teardown continues."""
    PENDING = "pending"
    """Its teardown failed before it started."""
    REMOVED = "removed"
    """Its teardown is complete."""
    DROPPED = "dropped"
    """The unit runs again, or the state has a newer result."""
    LATE = "late"
    """It is kept as evidence. An operator can accept it if it is a receipt."""


class ImportDecision(Struct, frozen=True):
    """How to import an entry."""

    fate: ImportOutcome
    reason: str = ""
    """Why the import makes the unit uncertain. It is empty otherwise, even if the run itself recorded `uncertain`."""
    superseded: bool = False
    """Whether the unit's inputs have changed since the result was recorded.

    An entry is *outdated* for a different reason: the state has a newer change to the unit.
    """


_LEAVES_UNCERTAINTY = frozenset({ImportOutcome.LATE, ImportOutcome.UNCERTAIN, ImportOutcome.DROPPED})
"""If the newest entry has one of these outcomes, an uncertain unit stays uncertain.

A late result of an earlier run may then still help the operator, so `settle` warns about it.
"""


class ImportedDocuments(Struct, frozen=True):
    """A dead run's documents that replace a unit's stored ones."""

    document: DesiredUnit | None = None
    checkpoint: Checkpoint | None = None


class Takeover(Struct, dict=True):
    """Imports each entry of the dead runs once, and collects what the new run reports about them."""

    environment: str = ""
    at: Instant | None = None
    """The time of the takeover."""
    runs: Mapping[str, RunRef] = {}
    """The dead runs."""
    breaks: tuple[Break, ...] = ()
    """The records of operators who broke a run's lease."""
    newer: Mapping[str, frozenset[str]] = {}
    """Dead run -> the units that have a newer change in the state, so that the run's entries are outdated."""

    # `settle` fills in the remaining fields.
    imported: set[str] = field(default_factory=set)
    """Units whose receipt comes from a dead run."""
    recovered: set[str] = field(default_factory=set)
    """Units that a dead run left uncertain, even if a later one finished them. Reports list them as `recovered`."""
    removed: set[str] = field(default_factory=set)
    """Units whose teardown a dead run completed."""
    incomplete: dict[str, str] = {}
    """Unit -> resources that its teardown may have left behind."""
    confirmed: dict[str, str] = {}
    """Unit -> how its waiting teardown was confirmed to be complete."""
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
    def settled_at_once(self) -> tuple[str, ...]:
        """The pending units that can be imported without an execution key."""
        return tuple(unit for unit in self.pending if not self._entries[unit][0].waits_for_key)

    def kind_left(self, unit: str) -> tuple[str, str] | None:
        """Return the apiVersion and kind that a dead run started for a pending unit."""
        document = next((entry.document for entry in self._entries.get(unit, ())[:1]), None)
        return (document.unit.api_version, document.unit.kind) if document else None

    def settle(self, unit: str, key: str | None, snapshot: StateSnapshot) -> ImportedDocuments | None:
        """Import a pending unit, and return its new documents, if any. `key` is its current execution key, or None."""
        entries = self._entries.pop(unit, ())
        if not entries:
            return None
        # The newest entry alone decides the outcome.
        newest, *earlier = entries
        observed = snapshot.observed.get(unit)
        is_outdated = self._is_outdated(newest)
        decision = decide_import(newest, key, observed, newer=is_outdated)
        self._note_for_report(newest, decision)
        if decision.fate in _LEAVES_UNCERTAINTY:
            self._warn_late(earlier, key, observed)
        # An outdated entry changes the state only if it is a --local result that contradicts the remote one.
        if is_outdated and decision.fate is not ImportOutcome.UNCERTAIN:
            return None

        desired = snapshot.desired.get(unit)
        # Build the documents. If the newest execution failed before its first effect, they come partly from earlier
        # entries. Use outdated entries for that only if there are no others.
        up_to_date = [each for each in entries if not self._is_outdated(each)]
        entry = _entry_to_import(up_to_date or entries, desired, observed)
        documents: ImportedDocuments | None
        if is_outdated:
            documents = self._contested_documents(entry, decision, desired, observed)
        else:
            documents = self._imported_documents(entry, decision, desired, observed)
        if documents is None:
            return None
        self.touched.add(unit)
        if entry.approval is not None and decision.fate is not ImportOutcome.DROPPED:
            self.approvals[unit] = entry.approval
        return documents

    def _is_outdated(self, entry: DeadRunEntry) -> bool:
        return entry.unit in self.newer.get(entry.run, ())

    def _note_for_report(self, entry: DeadRunEntry, decision: ImportDecision) -> None:
        unit = entry.unit
        was_interrupted = unit in self._unfinished and not self._is_outdated(entry)
        if decision.fate is ImportOutcome.UNCERTAIN or was_interrupted:
            self.recovered.add(unit)
        if decision.fate is ImportOutcome.IMPORTED:
            self.imported.add(unit)
        if decision.fate is ImportOutcome.REMOVED:
            self.removed.add(unit)
            if entry.checkpoint is not None and entry.checkpoint.incomplete:
                self.incomplete[unit] = entry.checkpoint.incomplete
            if entry.checkpoint is not None and entry.checkpoint.confirmed:
                self.confirmed[unit] = entry.checkpoint.confirmed
        if decision.superseded:
            self.warnings.append(_superseded_warning(self.environment, entry, decision))
        if decision.fate is ImportOutcome.LATE:
            self.warnings.append(_late_warning(self.environment, entry))

    def _warn_late(self, earlier: Iterable[DeadRunEntry], key: str | None, observed: ObservedUnit | None) -> None:
        for entry in earlier:
            if decide_import(entry, key, observed, newer=self._is_outdated(entry)).fate is ImportOutcome.LATE:
                self.warnings.append(_late_warning(self.environment, entry))

    def _imported_documents(
        self, entry: DeadRunEntry, decision: ImportDecision, desired: DesiredUnit | None, observed: ObservedUnit | None
    ) -> ImportedDocuments | None:
        document = _with_stored_hold(entry.document, desired)
        if decision.fate is ImportOutcome.DROPPED:
            # If the dead run created the unit, import its document anyway, so that the unit keeps its uid.
            is_new = desired is None or desired.unit.uid is None
            return ImportedDocuments(document) if is_new and document is not None else None
        if decision.fate is ImportOutcome.UNCERTAIN and decision.reason:
            # The dead run did not record this uncertainty, so a new checkpoint replaces any that it has.
            if document is not None:
                document = _with_attempts_since_stored_receipt(document, desired, observed)
            return ImportedDocuments(document, self._uncertain_checkpoint(entry, decision.reason, observed))
        return ImportedDocuments(document, entry.checkpoint)

    def _contested_documents(
        self, entry: DeadRunEntry, decision: ImportDecision, desired: DesiredUnit | None, observed: ObservedUnit | None
    ) -> ImportedDocuments:
        """Make a unit uncertain because a --local result contradicts the remote's. Prefer the remote's documents."""
        remote_has_unit = desired is not None and desired.unit.uid
        document = desired if remote_has_unit else _with_stored_hold(entry.document, desired)
        unfinished = replace(entry, document=document, checkpoint=None, key=document.execution_key if document else "")
        return ImportedDocuments(document, self._uncertain_checkpoint(unfinished, decision.reason, observed))

    def _uncertain_checkpoint(
        self, entry: DeadRunEntry, reason: str, observed: ObservedUnit | None
    ) -> Checkpoint | None:
        identity = _identity(entry, observed)
        if identity is None or self.at is None:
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
        teardown = entry.wait or (observed.teardown if observed else None)
        claims = observed.claims if observed else {}
        return Checkpoint(ObservedUnit(identity, receipt, condition, teardown, repair_of(observed), claims=claims))


def take_over(
    snapshot: StateSnapshot,
    runs: Mapping[str, RunRef],
    breaks: Iterable[Break],
    newer: Mapping[str, frozenset[str]],
    at: Instant,
) -> Takeover:
    """Create the takeover of an environment's dead runs."""
    return Takeover(snapshot.environment, at, runs, tuple(breaks), newer)


def inherited_entries(runs: Mapping[str, RunRef], breaks: Iterable[Break]) -> dict[str, tuple[DeadRunEntry, ...]]:
    """Return the entries of dead runs by unit, newest first. The newest entry takes precedence."""
    broken = {lease_break.run for lease_break in breaks}
    entries: dict[str, tuple[DeadRunEntry, ...]] = {}
    for run in sort_runs(runs):
        ref = runs[run]
        for unit in sorted(ref.checkpoints.keys() | ref.record.executing.keys()):
            entry = _entry(unit, run, ref, is_broken=run in broken)
            entries[unit] = _with_newer_entry(entries.get(unit, ()), entry)
    return entries


def sort_runs(runs: Mapping[str, RunRef]) -> list[str]:
    """Sort runs oldest first, placing each after the runs that it took over from."""
    # `after` lists the runs that a run took over from. Its length orders the runs without relying on any clock.
    return sorted(runs, key=lambda run: (len(runs[run].record.after), run))


def has_later_receipt(observed: ObservedUnit | None, run: str) -> bool:
    """Return whether a unit was deployed after a --local run started."""
    # No lease has ordered such a run, so this compares the run IDs, which sort by their runners' clocks.
    return observed is not None and observed.receipt is not None and observed.receipt.run > run


def reconciled_commits(runs: Mapping[str, RunRef]) -> list[str]:
    """Return the source commits of the reconciles among these runs, oldest first."""
    return [runs[run].record.source_commit for run in sort_runs(runs) if runs[run].record.operation == "reconcile"]


def decide_import(entry: DeadRunEntry, key: str | None, recorded: ObservedUnit | None, newer: bool) -> ImportDecision:
    """Decide how to import an entry.

    `key` is the unit's current execution key, or None if the unit is blocked, held or deselected. `recorded` is the
    unit's observed document in the state. `newer` is true if the state has a newer change, so the entry is outdated.
    """
    if newer:
        return _decide_outdated(entry, recorded)
    if entry.checkpoint is None and _is_unpermitted_deletion(entry.document):
        return ImportDecision(ImportOutcome.DROPPED)  # the run only planned a teardown that it could not apply
    # With a start record but no result, the tool may have done all, some or none of its work.
    if entry.checkpoint is None:
        return ImportDecision(ImportOutcome.UNCERTAIN, _interruption_reason(entry))
    if entry.work is Work.TEARDOWN:
        return _decide_teardown(entry.checkpoint)
    return _decide_execution(entry, entry.checkpoint, key)


def contradicts(checkpoint: Checkpoint | None, observed: ObservedUnit | None) -> bool:
    """Return whether a result may have changed the resources, and differs from the one that is recorded."""
    if checkpoint is None:
        return True
    if checkpoint.removed:
        return observed is not None
    condition = checkpoint.observed.condition
    failed_before_effects = condition is not None and condition.unstarted
    return checkpoint.effects and not failed_before_effects and observed != checkpoint.observed


def runs_needed(runs: Mapping[str, RunRef], observed: Mapping[str, ObservedUnit | None]) -> frozenset[str]:
    """Return the runs to keep as evidence because they recorded the outcome of an uncertain unit."""
    return frozenset(
        run
        for run, ref in runs.items()
        if any(_resolves_uncertainty(checkpoint, observed.get(unit)) for unit, checkpoint in ref.checkpoints.items())
    )


def is_success(checkpoint: Checkpoint) -> bool:
    """Return whether a checkpoint records a successful execution."""
    observed = checkpoint.observed
    return checkpoint.work is Work.EXECUTION and observed.receipt is not None and observed.condition is None


def describe_breaks(breaks: Collection[Break]) -> dict[str, object]:
    """Build a summary's `leaseBroken` field: the last break, with previous ones under `earlier`."""
    if not breaks:
        return {}
    *earlier, last = (_describe_break(lease_break) for lease_break in breaks)
    return {"leaseBroken": {**last, "earlier": earlier} if earlier else last}


def _with_newer_entry(entries: tuple[DeadRunEntry, ...], entry: DeadRunEntry) -> tuple[DeadRunEntry, ...]:
    """Put `entry` first, unless it is a --local attempt that changed nothing and would hide an earlier entry.

    Suppose that a person deploys a fix with --local, and a second local run fails on a typo. The fix is still live, so
    its entry must decide whether the unit conflicts with the remote's state or commit. A run on the remote has already
    made that comparison when it took over, so its failure does take precedence.
    """
    failure = entry.failure_before_effects
    if failure is None or not entry.is_local or not entries:
        return (entry, *entries)
    previous, *earlier = entries
    if previous.is_local and failure.work is Work.EXECUTION:
        previous = replace(previous, attempted_keys=previous.attempted_keys | {failure.execution_key})
    return (_with_repair_of(entry, previous), *earlier)


def _with_repair_of(newer: DeadRunEntry, entry: DeadRunEntry) -> DeadRunEntry:
    """Copy a newer entry's repair. After `nyl exec --local`, that entry has both the repair and the last failure."""
    repair = newer.checkpoint.observed.repair if newer.checkpoint else None
    if repair is None or entry.checkpoint is None:
        return entry
    observed = replace(entry.checkpoint.observed, repair=repair)
    return replace(entry, checkpoint=replace(entry.checkpoint, observed=observed))


def _unfinished_units(runs: Mapping[str, RunRef]) -> frozenset[str]:
    """Return the units that any dead run was still executing, even if a later run finished them."""
    return frozenset(unit for ref in runs.values() for unit in ref.record.executing)


def _superseded_warning(environment: str, entry: DeadRunEntry, decision: ImportDecision) -> Diagnostic:
    uncertain = decision.fate is ImportOutcome.UNCERTAIN
    outcome = "the execution had effects, so the unit is uncertain" if uncertain else "the result no longer applies"
    fix = "no action is needed; the unit runs with its current inputs"
    accept = command("recover", environment, unit=entry.unit, accept=entry.run, reason=REASON)
    if uncertain and entry.is_local:
        fix = Sentence("merge the commit that the local run deployed, then adopt its result with ", accept)
    elif uncertain:
        fix = Sentence(
            "check the execution's effects; a unit whose recovery policy converges reruns automatically, otherwise "
            "adopt the result with ",
            accept,
            ", or use --retry instead of --accept to run it again",
        )
    return Diagnostic(
        Code.RUN_SUPERSEDED,
        f"run {entry.run} recorded a result for unit {entry.unit} with inputs that have since changed; {outcome}",
        fix,
        Severity.WARNING,
        environment,
        entry.unit,
    )


def _late_warning(environment: str, entry: DeadRunEntry) -> Diagnostic:
    fix = Sentence("allow a retry with ", command("recover", environment, unit=entry.unit, retry=True, reason=REASON))
    if entry.is_receipt:
        accept = command("recover", environment, unit=entry.unit, accept=entry.run, reason=REASON)
        fix = Sentence("accept its result with ", accept, ", or ", fix)
    what = "teardown" if entry.work is Work.TEARDOWN else "execution"
    return Diagnostic(
        Code.RUN_LATE_CHECKPOINT,
        f"run {entry.run} recorded {_describe_result(entry)} of unit {entry.unit} after the unit was marked "
        "uncertain; it is kept as evidence and is not applied automatically",
        Sentence(f"check the effects of the {what}, then ", fix),
        Severity.WARNING,
        environment,
        entry.unit,
    )


def _describe_result(entry: DeadRunEntry) -> str:
    if entry.is_receipt:
        return "a successful execution"
    if entry.checkpoint is not None and entry.checkpoint.observed.condition is not None:
        return "a failure"
    return "the removal" if entry.checkpoint is not None and entry.checkpoint.removed else "an unfinished teardown"


def _entry_to_import(
    entries: Sequence[DeadRunEntry], desired: DesiredUnit | None, observed: ObservedUnit | None
) -> DeadRunEntry:
    """Return the newest entry, with the unit's previous document if that execution failed before its first effect.

    Suppose that dead run A deployed the unit, and dead run B failed to start it. B changed nothing, so the result has
    B's failure and A's spec. If there is no earlier entry, the spec comes from `desired`, the document in the state.
    """
    newest, *earlier = entries
    if newest.document is None or newest.failure_before_effects is None or newest.work is Work.TEARDOWN:
        return newest
    if earlier:  # Use the documents as the earlier runs left them. Those runs may have failed to start too.
        previous = _entry_to_import(earlier, desired, observed)
        desired = previous.document
        observed = previous.checkpoint.observed if previous.checkpoint else observed
    return replace(newest, document=without_start(newest.document, desired, observed))


def _with_attempts_since_stored_receipt(
    document: DesiredUnit, desired: DesiredUnit | None, observed: ObservedUnit | None
) -> DesiredUnit:
    """Return a start record whose `attempts`, the executions since a receipt, count from the receipt in the state.

    Suppose that dead run A deployed the unit, and dead run B was interrupted in its next execution. B's start record
    counts from A's receipt. But the uncertain unit keeps the older receipt in the state, so the record is rebuilt.
    """
    # `without_void_attempts` clears the attempts if they do not count from the receipt in `observed`.
    counts_from_other_receipt = document.attempts and without_void_attempts(document, observed).attempts is None
    return start_record(document, desired, observed) if counts_from_other_receipt else document


def _is_unpermitted_deletion(document: DesiredUnit | None) -> bool:
    return document is not None and document.deletion is not None and not is_permitted(document)


def _with_stored_hold(document: DesiredUnit | None, desired: DesiredUnit | None) -> DesiredUnit | None:
    if document is None or desired is None or desired.lifecycle is not LifecycleState.HELD:
        return document
    return replace(document, lifecycle=LifecycleState.HELD, hold=desired.hold, deletion=desired.deletion)


def _identity(entry: DeadRunEntry, observed: ObservedUnit | None) -> UnitIdentity | None:
    if entry.document is not None:
        return entry.document.unit
    return observed.unit if observed else None


def _entry(unit: str, run: str, ref: RunRef, *, is_broken: bool) -> DeadRunEntry:
    executing_key = ref.record.executing.get(unit)
    document = ref.desired.get(unit)
    checkpoint = ref.checkpoints.get(unit)
    wait = None
    if executing_key is not None and checkpoint is not None:
        # The run had started the unit again. Of the earlier result, only a teardown's progress still counts.
        wait = checkpoint.observed.teardown
        checkpoint = None
    if document is not None and checkpoint is not None and checkpoint.is_unstarted_teardown:
        document = mark_pending(document)
    return DeadRunEntry(
        unit=unit,
        run=run,
        ending=_dead_run_cause(ref, is_broken=is_broken),
        key=executing_key or (document.execution_key if document else ""),
        document=document,
        checkpoint=checkpoint,
        approval=ref.record.approvals.get(unit),
        wait=wait,
        is_local=ref.record.local,
    )


def _dead_run_cause(ref: RunRef, *, is_broken: bool) -> DeadRunCause:
    if is_broken:
        return DeadRunCause.BROKEN
    # The cause is shown only for a unit that was still executing. If the run finished anyway, it counts as cancelled.
    return DeadRunCause.CANCELLED if ref.record.state is RunState.FINISHED else DeadRunCause.EXPIRED


def _resolves_uncertainty(checkpoint: Checkpoint | None, observed: ObservedUnit | None) -> bool:
    """Return whether a unit's execution or teardown is uncertain, and a checkpoint has a definite result for that."""
    condition = observed.condition if observed else None
    if checkpoint is None or not is_uncertain(observed) or is_uncertain(checkpoint.observed):
        return False
    return condition is not None and checkpoint.work is condition.work


def _interruption_reason(entry: DeadRunEntry) -> str:
    doing = "tearing it down" if entry.work is Work.TEARDOWN else "executing it"
    return f"run {entry.run} was {doing} {entry.ending.value}"


def _decide_outdated(entry: DeadRunEntry, observed: ObservedUnit | None) -> ImportDecision:
    if _resolves_uncertainty(entry.checkpoint, observed):
        return ImportDecision(ImportOutcome.LATE)
    if entry.is_local and contradicts(entry.checkpoint, observed):
        reason = f"it has a result from the local run {entry.run}, and another one from a run on the remote"
        return ImportDecision(ImportOutcome.UNCERTAIN, reason)
    return ImportDecision(ImportOutcome.DROPPED)


def _decide_teardown(checkpoint: Checkpoint) -> ImportDecision:
    condition = checkpoint.observed.condition
    if checkpoint.removed:
        return ImportDecision(ImportOutcome.REMOVED)
    if checkpoint.is_unstarted_teardown:
        return ImportDecision(ImportOutcome.PENDING)
    if condition is None:
        return ImportDecision(ImportOutcome.TEARING_DOWN)
    return ImportDecision(ImportOutcome.FAILED if condition.state is ConditionState.FAILED else ImportOutcome.UNCERTAIN)


def _decide_execution(entry: DeadRunEntry, checkpoint: Checkpoint, key: str | None) -> ImportDecision:
    condition = checkpoint.observed.condition
    receipt = checkpoint.observed.receipt
    if condition is not None and condition.state is ConditionState.UNCERTAIN:
        return ImportDecision(ImportOutcome.UNCERTAIN)
    if condition is not None:
        is_superseded = condition.retryable and key not in (None, condition.execution_key)
        return ImportDecision(ImportOutcome.FAILED, superseded=is_superseded)
    if receipt is None or key is None or key == receipt.execution_key:
        return ImportDecision(ImportOutcome.IMPORTED)
    # The person who deployed this result has already tried to replace it with the current inputs, so the unit may run.
    if key in entry.attempted_keys:
        return ImportDecision(ImportOutcome.IMPORTED)
    # The unit's inputs have changed since. The receipt can be discarded only if the execution changed nothing.
    if not checkpoint.effects:
        return ImportDecision(ImportOutcome.DROPPED, superseded=True)
    return ImportDecision(
        ImportOutcome.UNCERTAIN, f"run {entry.run} executed it with inputs that have since changed", superseded=True
    )


def _describe_break(lease_break: Break) -> dict[str, object]:
    return {"at": lease_break.at.iso(), "by": lease_break.by, "reason": lease_break.reason}
