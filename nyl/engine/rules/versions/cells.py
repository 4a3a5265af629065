"""Describe each unit of one environment's state: its last success, and whether the state alone gives it a mark."""

from collections.abc import Iterator, Set

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.engine.model.versions import Mark
from nyl.engine.rules.executions.drift import drift_of
from nyl.engine.rules.executions.rollback_holds import has_restored_version, is_rolled_back_unit
from nyl.engine.rules.resources.attempts import last_success
from nyl.engine.rules.rollbacks.history import rollback_promotions
from nyl.engine.rules.runs.deployment import stored_failures
from nyl.state.model.documents import ConditionState, DesiredUnit, LifecycleState, Receipt
from nyl.state.model.lease import dead_runs
from nyl.state.model.snapshot import StateSnapshot


class UnitCell(Struct, frozen=True):
    """A unit in one environment."""

    snapshot: StateSnapshot
    unit: str
    """Its name there. A later stage keeps the old name until it deploys a rename."""
    marks: frozenset[Mark]
    """The marks that need no other environment and no source history."""
    success: DesiredUnit | None
    """The document of its last success."""
    current_at: str | None
    """The environment's commit, if the unit is known to be up to date there."""

    @property
    def receipt(self) -> Receipt | None:
        """The receipt of its last success."""
        observed = self.snapshot.observed.get(self.unit)
        return observed.receipt if observed else None


def cells_of(snapshot: StateSnapshot, current: Set[str], lagging: Set[str], now: Instant) -> Iterator[UnitCell]:
    """Yield an environment's units. Its last run has left those in `current` up to date, and those in `lagging` not."""
    record = snapshot.environment_record
    failing = {name.partition("/")[0] for name in stored_failures(snapshot) if "/" in name}
    unrecorded = _unrecorded_marks(snapshot, now)
    unrestored = _awaiting_promoted_rollback(snapshot)
    for unit in {*snapshot.desired, *(record.ownership if record else ()), *unrecorded}:
        desired, observed = snapshot.desired.get(unit), snapshot.observed.get(unit)
        if desired is not None and desired.lifecycle is LifecycleState.RETAINED:
            continue
        condition = observed.condition.state if observed and observed.condition else None
        is_held = desired is not None and desired.hold is not None
        is_restored = has_restored_version(desired, observed)
        is_unrestored = is_rolled_back_unit(desired) and not is_restored if is_held else unit in unrestored
        applies = {
            Mark.UNCERTAIN: condition is ConditionState.UNCERTAIN,
            Mark.ROLLBACK_UNFINISHED: is_unrestored,
            Mark.FAILED: condition is ConditionState.FAILED,
            Mark.FAILING: unit in failing,
            Mark.DRIFTED: drift_of(observed, snapshot) is not None,
            Mark.ROLLED_BACK: is_restored,
            Mark.HELD: is_held,
            Mark.LEAVING: desired is not None and desired.deletion is not None,
            Mark.WAITING: unit in lagging,
        }
        marks = {mark for mark, is_true in applies.items() if is_true}
        if unit in unrecorded:
            marks.add(unrecorded[unit])
        success = last_success(desired, observed) if desired else None
        current_at = record.source_commit if record and unit in current and not is_held else None
        yield UnitCell(snapshot, unit, frozenset(marks), success, current_at)


def _unrecorded_marks(snapshot: StateSnapshot, now: Instant) -> dict[str, Mark]:
    """Mark the units that a run has started, but whose results are not in the state yet."""
    dead = dead_runs(snapshot.lease, snapshot.runs, now)
    return {
        unit: Mark.UNCERTAIN if run in dead else Mark.RUNNING
        for run, ref in snapshot.runs.items()
        for unit in (*ref.record.executing, *ref.checkpoints)
    }


def _awaiting_promoted_rollback(snapshot: StateSnapshot) -> Set[str]:
    """Return the units that have yet to run, if the promotion that a reconcile last applied is a rollback."""
    record = snapshot.environment_record
    sequences = {promotion.sequence for promotion in rollback_promotions(snapshot.promotions.values())}
    if record is None or record.applied_promotion_sequence not in sequences:
        return frozenset()
    return frozenset(record.undeployed_units or ())
