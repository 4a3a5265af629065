"""Read what dead runs have recorded about each unit, in the order in which they ran.

Suppose that run A deployed `db` and was killed. Run B was then killed while it executed `db` again. For `db`,
`inherited_entries` returns two *entries*: first B's, which has only a start record, and then A's, with a checkpoint.
"""

from collections.abc import Iterable, Mapping
from enum import Enum

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.rules.removal.lifecycle import is_in_progress, mark_pending
from nyl.state.model.coordination import Break, Checkpoint, RunState
from nyl.state.model.documents import (
    Condition,
    ConditionState,
    Data,
    DesiredUnit,
    LifecycleState,
    ObservedUnit,
    TeardownWait,
    Work,
)
from nyl.state.model.snapshot import RunRef


class DeadRunCause(Enum):
    """How a dead run ended. The value is part of an uncertain condition's reason."""

    BROKEN = "when its lease was broken"
    EXPIRED = "when its lease expired"
    CANCELLED = "when it was cancelled"


class DeadRunEntry(Struct, frozen=True):
    """A dead run's record of one unit. If `checkpoint` is None, the unit was still executing when the run ended."""

    unit: str
    run: str
    ending: DeadRunCause
    key: str
    """The execution key that the run started the unit with."""
    document: DesiredUnit | None = None
    """The start record: the unit's desired document, as the run pushed it before it started the unit."""
    checkpoint: Checkpoint | None = None
    approval: Data | None = None
    """The record of the --approve option with which the run started the unit."""
    wait: TeardownWait | None = None
    """How far a teardown had come, if the run saved that progress and then died while it continued the teardown."""
    is_local: bool = False
    """Whether the run used --local. It held no lease on the remote, so its order among the remote's runs is unknown."""
    attempted_keys: frozenset[str] = frozenset()
    """The execution keys with which later --local runs failed before any effect. See `_with_failed_attempt`."""
    began_teardown: bool = False
    """Whether the run called the driver to tear the unit down, rather than only to plan that."""

    @property
    def work(self) -> Work:
        """Whether the run was executing the unit or tearing it down."""
        if self.checkpoint is not None:
            return self.checkpoint.work
        is_deleting = self.document is not None and self.document.lifecycle is LifecycleState.DELETING
        return Work.TEARDOWN if is_deleting else Work.EXECUTION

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
    def is_superseded_by_new_inputs(self) -> bool:
        """Whether this is a kind of result that applies only while the unit's inputs stay the same.

        A receipt and a retryable failure are of that kind. Other conditions remain even if the inputs change.
        """
        if self.checkpoint is None or self.work is Work.TEARDOWN:
            return False
        condition = self.checkpoint.observed.condition
        return condition is None or (condition.state is ConditionState.FAILED and condition.retryable)


def inherited_entries(runs: Mapping[str, RunRef], breaks: Iterable[Break]) -> dict[str, tuple[DeadRunEntry, ...]]:
    """Return the entries of dead runs by unit, newest first. The newest entry takes precedence."""
    broken = {lease_break.run for lease_break in breaks}
    entries: dict[str, tuple[DeadRunEntry, ...]] = {}
    for run in sort_runs(runs):
        ref = runs[run]
        for unit in sorted(ref.checkpoints.keys() | ref.record.executing.keys()):
            entry = _entry(unit, run, ref, is_broken=run in broken)
            older_entries = entries.get(unit, ())
            if older_entries and entry.is_local and entry.failure_before_effects is not None:
                entries[unit] = (_with_failed_attempt(older_entries[0], attempt=entry), *older_entries[1:])
            else:
                entries[unit] = (entry, *older_entries)
    return entries


def sort_runs(runs: Mapping[str, RunRef]) -> list[str]:
    """Sort runs oldest first, placing each after the dead runs whose results it imported."""
    # `record.after` lists the dead runs that preceded a run, so a later run has a longer list. This needs no clock.
    return sorted(runs, key=lambda run: (len(runs[run].record.after), run))


def has_later_receipt(observed: ObservedUnit | None, local_run: str) -> bool:
    """Return whether a unit was deployed after a --local run started."""
    # A --local run takes no lease on the remote, so only the clocks give an order. Run IDs sort by start time.
    return observed is not None and observed.receipt is not None and observed.receipt.run > local_run


def reconciled_commits(runs: Mapping[str, RunRef]) -> list[str]:
    """Return the source commits of the reconciles among these runs, oldest first."""
    return [runs[run].record.source_commit for run in sort_runs(runs) if runs[run].record.operation == "reconcile"]


def is_success(checkpoint: Checkpoint) -> bool:
    """Return whether a checkpoint records a successful execution."""
    observed = checkpoint.observed
    return checkpoint.work is Work.EXECUTION and observed.receipt is not None and observed.condition is None


def _entry(unit: str, run: str, ref: RunRef, *, is_broken: bool) -> DeadRunEntry:
    executing_key = ref.record.executing.get(unit)
    document = ref.desired.get(unit)
    checkpoint = ref.checkpoints.get(unit)
    teardown_progress = None
    if executing_key is not None and checkpoint is not None:
        # The run had started the unit again. Of the earlier result, only a teardown's progress still counts.
        teardown_progress = checkpoint.observed.teardown
        checkpoint = None
    began_teardown = document is not None and is_in_progress(document)
    if document is not None and checkpoint is not None and checkpoint.is_unstarted_teardown:
        document = mark_pending(document)  # The teardown failed before it destroyed anything, so it has not started.
    return DeadRunEntry(
        unit=unit,
        run=run,
        ending=_dead_run_cause(ref, is_broken=is_broken),
        key=executing_key or (document.execution_key if document else ""),
        document=document,
        checkpoint=checkpoint,
        approval=ref.record.approvals.get(unit),
        wait=teardown_progress,
        is_local=ref.record.local,
        began_teardown=began_teardown,
    )


def _dead_run_cause(ref: RunRef, *, is_broken: bool) -> DeadRunCause:
    if is_broken:
        return DeadRunCause.BROKEN
    # The cause is reported only for an unfinished unit. A run that is marked FINISHED with such a unit was cancelled.
    return DeadRunCause.CANCELLED if ref.record.state is RunState.FINISHED else DeadRunCause.EXPIRED


def _with_failed_attempt(entry: DeadRunEntry, attempt: DeadRunEntry) -> DeadRunEntry:
    """Merge a --local `attempt` that failed before any effect into the unit's previous `entry`.

    1. A person deploys a fix of `db` with --local. This is `entry`.
    2. They edit `db` again, and a second --local run fails on a typo. This is `attempt`.
    3. The next run imports both. The fix is still deployed, so `entry` must remain the newest entry.

    The fix's receipt no longer matches the edited inputs, which would normally make `db` uncertain. `attempted_keys`
    prevents that: it shows that the edit was made on top of the fix.

    A run without --local needs no such merge, because it compares the earlier results with the state when it starts.
    """
    failure = attempt.failure_before_effects
    if entry.is_local and failure is not None and failure.work is Work.EXECUTION:
        entry = replace(entry, attempted_keys=entry.attempted_keys | {failure.execution_key})
    # The attempt may have recorded that `nyl exec` changed the unit between the two runs.
    exec_record = attempt.checkpoint.observed.repair if attempt.checkpoint else None
    if exec_record is None or entry.checkpoint is None:
        return entry
    observed = replace(entry.checkpoint.observed, repair=exec_record)
    return replace(entry, checkpoint=replace(entry.checkpoint, observed=observed))
