"""Decide who holds an environment, from its lease, its run refs and the time. `assess_lease` is the entry point.

Suppose that run A starts `db`, and its runner dies. The lease is `HELD` until its deadline, and then `EXPIRED`. Only a
command that imports dead runs can then take it. Had A started nothing, the lease would be `FREE` after its deadline.

A run that ends normally pushes its transition commit, which sets the lease to `LANDED`. That run and the dead runs that
it imported, `lease.consumed`, are then *recorded*: their results are in the state, and their refs only await deletion.

`nyl lease break` sets the lease to `BROKEN`, and stores a `Break` in `lease.broken`. The next lease carries it in
`lease.taken_over`. A break is *unrecorded* until a transition commit includes it.

A stored lease has a `LeaseState`, such as `LANDED`. Its assessment has a `LeaseAvailability`, such as `FREE`, which
also depends on the time and the run refs. Both have the values `HELD` and `BROKEN`.

Deadlines use the wall clock, because other machines read them.
"""

from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.state.model.coordination import Break, Lease, LeaseState, RunRecord, RunState
from nyl.state.model.snapshot import RunRef


class LeaseAvailability(StrEnum):
    """The availability of an environment's lease."""

    FREE = "free"
    """Any operation can take the lease. Refs may remain, but they have nothing to import."""
    HELD = "held"
    """A run may be alive, so no operation can take the lease."""
    EXPIRED = "expired"
    """A run passed its deadline, and left something to import."""
    BROKEN = "broken"
    """An operator broke the lease, and its run is not imported yet."""
    UNIMPORTED = "unimported"
    """A run finished, and left results to import."""


class Holder(Struct, frozen=True):
    """The run that blocks an environment, according to the lease or its run ref."""

    run: str
    operation: str
    runner: str
    deadline: Instant

    def __str__(self) -> str:
        return f"run {self.run} ({self.operation}) by {self.runner}"


class LeaseAssessment(Struct, frozen=True):
    """An environment's lease status, and the run refs that the next holder must deal with."""

    status: LeaseAvailability
    holder: Holder | None = None
    stale_runs: tuple[str, ...] = ()
    """The dead runs that have nothing left to import. The next holder deletes their refs."""
    dead_runs: tuple[str, ...] = ()
    """The other dead runs, which the next holder must import. The function `dead_runs` returns both groups."""

    @property
    def free(self) -> bool:
        """Whether any operation can take the lease now."""
        return self.status is LeaseAvailability.FREE

    @property
    def importable(self) -> bool:
        """Whether an operation that imports dead runs can take the lease now."""
        return self.status is not LeaseAvailability.HELD


def assess_lease(
    lease: Lease | None, runs: Mapping[str, RunRef], now: Instant, signalled: frozenset[str] = frozenset()
) -> LeaseAssessment:
    """Determine the lease status from a lease and the run refs fetched with it.

    While a run has the lease, `nyl hold` sends its hold to that run instead of writing it to the state. `signalled` are
    the runs that died before they wrote such a hold. They must be imported even if they started no unit.
    """
    recorded = recorded_runs(lease, _commits(runs))
    remaining = {run: ref for run, ref in runs.items() if run not in recorded}
    to_import = {run: ref for run, ref in remaining.items() if needs_import(ref) or run in signalled}
    stale = tuple(sorted(runs.keys() - to_import.keys()))

    def awaiting_import(status: LeaseAvailability, holder: Holder) -> LeaseAssessment:
        return LeaseAssessment(status, holder, stale_runs=stale, dead_runs=tuple(sorted(to_import)))

    if lease and lease.state is LeaseState.BROKEN:
        # No run is alive: the break ends the holder, and every other run had already lost the lease.
        return awaiting_import(LeaseAvailability.BROKEN, _broken_holder(lease))
    live_holder = _live_holder(lease, remaining, now)
    if live_holder:
        return LeaseAssessment(LeaseAvailability.HELD, live_holder)
    if lease:
        # The lease's holder is no longer alive. A break that it carried must still be recorded, even if no run has
        # results.
        has_unrecorded_break = bool(lease.taken_over)
        if has_unrecorded_break or lease.run in to_import:
            return awaiting_import(_dead_status(to_import.get(lease.run)), _lease_holder(lease))
    if to_import:
        oldest = to_import[min(to_import)]  # run IDs sort by time
        return awaiting_import(_dead_status(oldest), holder_of(oldest.record))
    return LeaseAssessment(LeaseAvailability.FREE, stale_runs=stale)


def recorded_runs(lease: Lease | None, runs: Mapping[str, str]) -> frozenset[str]:
    """Return the runs that a transition recorded: the run of a landed lease, and the dead runs that it imported.

    `runs` maps each run to the tip of its run ref.
    """
    if lease is None or lease.state is not LeaseState.LANDED:
        return frozenset()
    # A run that lost its lease can still push results. If its ref has moved, it has more to import.
    imported = {run for run, commit in lease.consumed.items() if runs.get(run) == commit}
    return frozenset(imported | {lease.run})


def breaks_of(lease: Lease | None) -> tuple[Break, ...]:
    """Return the breaks that the lease itself carries, oldest first. Their runs are dead whatever their deadlines."""
    if lease is None:
        return ()
    latest = (lease.broken,) if lease.state is LeaseState.BROKEN and lease.broken else ()
    return (*lease.taken_over, *latest)


def unrecorded_breaks(lease: Lease | None, runs: Mapping[str, RunRef]) -> tuple[Break, ...]:
    """Return `breaks_of(lease)` and also the breaks on the refs of runs that are not recorded, oldest first."""
    recorded = recorded_runs(lease, _commits(runs))
    on_run_refs = (break_ for run, ref in runs.items() if run not in recorded for break_ in ref.record.breaks)
    distinct = dict.fromkeys((*on_run_refs, *breaks_of(lease)))
    return tuple(sorted(distinct, key=lambda break_: break_.at))


def dead_runs(lease: Lease | None, runs: Mapping[str, RunRef], now: Instant) -> frozenset[str]:
    """Return the runs that are recorded, finished, expired or broken, whether or not they have anything to import."""
    if lease and lease.state is LeaseState.BROKEN:
        return frozenset(runs)
    broken = {break_.run for break_ in breaks_of(lease)}
    ended = broken | recorded_runs(lease, _commits(runs))
    return frozenset(run for run, ref in runs.items() if run in ended or not is_live(ref.record, now))


def live_run(lease: Lease | None, runs: Mapping[str, RunRef], now: Instant) -> Holder | None:
    """Return the run that may still be executing units, if any. A command such as `nyl hold` has no run ref."""
    live = runs.keys() - dead_runs(lease, runs, now)
    return holder_of(runs[max(live)].record) if live else None


def is_live(run: RunRecord, now: Instant) -> bool:
    """Check whether a run's record is running and within its deadline."""
    return run.state is RunState.RUNNING and run.deadline > now


def needs_import(ref: RunRef) -> bool:
    """Check whether a run has anything to import: a start record, a checkpoint or a lease break."""
    # `ref.desired` has the start records.
    has_started_units = bool(ref.record.executing or ref.desired)
    return has_started_units or bool(ref.checkpoints or ref.record.breaks)


def extend_deadline(deadline: Instant, wanted: Instant | None) -> Instant:
    """Return the later of two deadlines."""
    return max(deadline, wanted) if wanted else deadline


def successor(lease: Lease, state: LeaseState) -> Lease:
    """Return the lease with another state. Unless that state is `HELD`, the lease lists no executing units."""
    return replace(lease, state=state, executing=lease.executing if state is LeaseState.HELD else ())


def restore_broken_lease(lease: Lease, holder: Holder | None, nonce: str) -> Lease:
    """Return the broken lease that `lease` replaced, for a holder that exits without a transition commit.

    Deleting the lease instead would lose the unrecorded break. `lease.taken_over` must not be empty. `holder` comes
    from the broken run's record, if there is one. `nonce` is a new random value, which makes the lease commit unique.
    """
    *earlier_breaks, last_break = lease.taken_over
    original = holder or _lease_holder(lease)
    return replace(
        lease,
        run=last_break.run,
        operation=original.operation,
        runner=original.runner,
        deadline=original.deadline,
        nonce=nonce,
        state=LeaseState.BROKEN,
        executing=(),
        broken=last_break,
        taken_over=tuple(earlier_breaks),
    )


def holder_of(run: RunRecord) -> Holder:
    """Return the holder described by a run record."""
    return Holder(run.run, run.operation, run.runner, run.deadline)


def _live_holder(lease: Lease | None, runs: Mapping[str, RunRef], now: Instant) -> Holder | None:
    """Return a run that may be alive: the lease's holder, or else a run whose run ref alone shows that it is."""
    if lease and lease.state is LeaseState.HELD and lease.deadline > now:
        return _lease_holder(lease)
    broken = {break_.run for break_ in breaks_of(lease)}
    live = (ref.record for run, ref in runs.items() if run not in broken and is_live(ref.record, now))
    return next((holder_of(record) for record in live), None)


def _commits(runs: Mapping[str, RunRef]) -> dict[str, str]:
    return {run: ref.commit for run, ref in runs.items()}


def _dead_status(ref: RunRef | None) -> LeaseAvailability:
    finished = ref is not None and ref.record.state is RunState.FINISHED
    return LeaseAvailability.UNIMPORTED if finished else LeaseAvailability.EXPIRED


def _lease_holder(lease: Lease) -> Holder:
    return Holder(lease.run, lease.operation, lease.runner, lease.deadline)


def _broken_holder(lease: Lease) -> Holder:
    """Return the holder of a broken lease, with the run ID that the break names."""
    holder = _lease_holder(lease)
    return replace(holder, run=lease.broken.run) if lease.broken else holder
