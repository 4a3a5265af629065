"""Decide what becomes of the result that a dead run has recorded for a unit.

If a run was killed while it executed `app`, `decide_import` returns UNCERTAIN. These are the main cases:

    The dead run has                                  Outcome
    a start record, but no result                     UNCERTAIN
    a receipt for the present inputs                  IMPORTED
    a receipt for other inputs                        UNCERTAIN, or DROPPED if the execution changed nothing
    a failure                                         FAILED
    a teardown's result                               REMOVED, TEARING_DOWN, PENDING, FAILED or UNCERTAIN
    a result, but the state has a newer change        DROPPED, or LATE if that change made the unit uncertain
"""

from collections.abc import Mapping
from enum import Enum

from msgspec import Struct

from nyl.engine.rules.executions.decision import is_uncertain
from nyl.engine.rules.recovery.dead_run_entries import DeadRunEntry
from nyl.engine.rules.removal.lifecycle import is_requested_or_started
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import ConditionState, DesiredUnit, ObservedUnit, Work
from nyl.state.model.snapshot import RunRef


class ImportOutcome(Enum):
    """The outcome of importing an entry."""

    IMPORTED = "imported"
    """Its receipt becomes the unit's."""
    FAILED = "failed"
    """Its failure becomes the unit's condition."""
    UNCERTAIN = "uncertain"
    """The unit's effects are unknown."""
    TEARING_DOWN = "tearing-down"
    """Its teardown has recorded its progress, and continues."""
    PENDING = "pending"
    """Its teardown failed before it started."""
    REMOVED = "removed"
    """Its teardown is complete."""
    DROPPED = "dropped"
    """The unit runs again, or the state has a newer result."""
    LATE = "late"
    """The unit was marked uncertain first. The result is kept, and `nyl recover --accept` can adopt a receipt."""


class ImportDecision(Struct, frozen=True):
    """How to import an entry."""

    fate: ImportOutcome
    reason: str = ""
    """Why the import makes the unit uncertain. It is empty otherwise, even if the run itself recorded `uncertain`."""
    superseded: bool = False
    """Whether the unit's inputs have changed since the result was recorded."""

    @property
    def needs_uncertain_condition(self) -> bool:
        """Whether the import must record that the unit is uncertain, because the dead run has not."""
        return self.fate is ImportOutcome.UNCERTAIN and bool(self.reason)


def decide_import(
    entry: DeadRunEntry, key: str | None, recorded: ObservedUnit | None, is_outdated: bool
) -> ImportDecision:
    """Decide how to import an entry: what one dead run has recorded for one unit.

    `key` is the unit's current execution key, or None if the unit is blocked, held or deselected. `recorded` is the
    unit's observed document in the state. `is_outdated` is whether the unit's state changed after the dead run read it.
    """
    if is_outdated:
        return _decide_outdated(entry, recorded)
    if entry.checkpoint is None and _awaits_allow_teardown(entry.document):
        return ImportDecision(ImportOutcome.DROPPED)  # the run only planned a teardown that it could not apply
    # With a start record but no result, the tool may have done all, some or none of its work.
    if entry.checkpoint is None:
        return ImportDecision(ImportOutcome.UNCERTAIN, _interruption_reason(entry))
    if entry.work is Work.TEARDOWN:
        return _decide_teardown(entry.checkpoint)
    return _decide_execution(entry, entry.checkpoint, key)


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
        # New inputs replace only a retryable failure. Any other waits for `nyl recover`, whatever its inputs are.
        is_superseded = condition.retryable and key not in (None, condition.execution_key)
        return ImportDecision(ImportOutcome.FAILED, superseded=is_superseded)
    if receipt is None or key is None or key == receipt.execution_key:
        return ImportDecision(ImportOutcome.IMPORTED)
    # Suppose that one --local run deployed `app`, and a second tried the current inputs but failed before any effect.
    # The entry is then that of the first run, with the second one's key in `attempted_keys`. Its receipt still
    # describes the resources, and the unit may run again.
    if key in entry.attempted_keys:
        return ImportDecision(ImportOutcome.IMPORTED)
    # The receipt is for earlier inputs. It can be discarded only if the execution changed nothing.
    if not checkpoint.effects:
        return ImportDecision(ImportOutcome.DROPPED, superseded=True)
    return ImportDecision(
        ImportOutcome.UNCERTAIN, f"run {entry.run} executed it with inputs that have since changed", superseded=True
    )


def contradicts(checkpoint: Checkpoint | None, observed: ObservedUnit | None) -> bool:
    """Return whether a result may have changed the resources, and differs from the one that is recorded."""
    if checkpoint is None:  # The run was interrupted, so it may have changed anything.
        return True
    if checkpoint.removed:
        return observed is not None
    condition = checkpoint.observed.condition
    failed_before_effects = condition is not None and condition.unstarted
    return checkpoint.effects and not failed_before_effects and observed != checkpoint.observed


def runs_needed(runs: Mapping[str, RunRef], observed: Mapping[str, ObservedUnit | None]) -> frozenset[str]:
    """Return the dead runs to keep for `nyl recover`, because they have a result for a unit that is now uncertain."""
    return frozenset(
        run
        for run, ref in runs.items()
        if any(_resolves_uncertainty(checkpoint, observed.get(unit)) for unit, checkpoint in ref.checkpoints.items())
    )


def _awaits_allow_teardown(document: DesiredUnit | None) -> bool:
    return document is not None and document.deletion is not None and not is_requested_or_started(document)


def _resolves_uncertainty(checkpoint: Checkpoint | None, observed: ObservedUnit | None) -> bool:
    """Return whether a unit's execution or teardown is uncertain, and a checkpoint has a definite result for that."""
    condition = observed.condition if observed else None
    if checkpoint is None or not is_uncertain(observed) or is_uncertain(checkpoint.observed):
        return False
    return condition is not None and checkpoint.work is condition.work


def _interruption_reason(entry: DeadRunEntry) -> str:
    doing = "tearing it down" if entry.work is Work.TEARDOWN else "executing it"
    return f"run {entry.run} was {doing} {entry.ending.value}"
