"""Find the dead runs whose results are missing from nyl's state.

Suppose that a run of commit `a1` is killed after it has deployed `db`. Until the next run imports it, the state still
shows the previous deployment. The receipt of `db` and the run's `record`, which names `a1`, are only on its run ref.
"""

from collections.abc import Callable

from nyl.core.clock import Instant
from nyl.engine.rules.recovery.dead_run_entries import has_later_receipt, sort_runs
from nyl.state.model.coordination import LeaseState, RunRecord
from nyl.state.model.lease import assess_lease, is_live, needs_import, unrecorded_breaks
from nyl.state.model.snapshot import RunRef, StateSnapshot
from nyl.state.store import StateStore
lazy from nyl.state.leasing.session import Session


def importable_runs(snapshot: StateSnapshot, now: Instant) -> dict[str, RunRef]:
    """Return the runs that have something to import, and have ended, expired or been stopped by `nyl lease break`."""
    lease = snapshot.lease
    broken = {lease_break.run for lease_break in unrecorded_breaks(lease, snapshot.runs)}
    recorded_already = set()
    # A lease is "landed" once its run has written the transition commit. That run and those that it imported
    # ("consumed") are then in the state, even if their refs have not been deleted yet.
    if lease is not None and lease.state is LeaseState.LANDED:
        recorded_already = {lease.run, *lease.consumed}
    importable = {}
    for run, ref in snapshot.runs.items():
        if run in recorded_already or not needs_import(ref):
            continue
        if run in broken or not is_live(ref.record, now):
            importable[run] = ref
    return importable


def interrupted_commit(snapshot: StateSnapshot, now: Instant) -> str | None:
    """Return the source commit of the last dead reconcile, if it is more recent than the recorded deployment."""
    runs = interrupted_reconciles(snapshot, now)
    return runs[-1].source_commit if runs else None


def interrupted_reconciles(snapshot: StateSnapshot, now: Instant) -> list[RunRecord]:
    """Return the dead reconciles that are more recent than the recorded deployment, oldest first."""
    dead = importable_runs(snapshot, now)
    reconciles = (dead[run] for run in sort_runs(dead) if dead[run].record.operation == "reconcile")
    return [ref.record for ref in reconciles if _is_newer_than_state(ref, snapshot)]


def running_reconciles(snapshot: StateSnapshot, now: Instant) -> list[RunRecord]:
    """Return the reconciles that are in progress, and have started a unit."""
    dead = importable_runs(snapshot, now)
    started = (ref for run, ref in snapshot.runs.items() if run not in dead and needs_import(ref))
    # A run's ref can outlast its transition commit, but the state that it read is then outdated.
    return [
        ref.record for ref in started if ref.record.operation == "reconcile" and _is_newer_than_state(ref, snapshot)
    ]


def _is_newer_than_state(ref: RunRef, snapshot: StateSnapshot) -> bool:
    record = ref.record
    if record.read_observed in {snapshot.observed_commit, *snapshot.commits_with_same_results}:
        return True  # No results were recorded since the run read the state.
    # Having read an older state usually means that the run is outdated. An offline rollback (--local and --source) is
    # the exception: only its clone was old. It stays in effect until later runs have deployed all of its units again.
    is_offline_rollback = record.local and record.chosen_by is not None
    if is_offline_rollback:
        return any(not has_later_receipt(snapshot.observed.get(unit), record.run) for unit in ref.desired)
    # A runner that lost its lease can push results after later runs were recorded. Its commit is no longer deployed.
    return False


def read_state_or_wait_for_import(store: StateStore, now: Instant, take: Callable[[], Session]) -> StateSnapshot:
    """Read the state once it lacks no results of a dead run. A run that may still be alive is ignored.

    A command that cannot import dead runs is refused the lease until another command has imported them. `take` requests
    the lease for such a command, and so waits for that import, or raises NYL-LEASE-BROKEN or NYL-RUN-UNIMPORTED.
    """
    snapshot = store.read()
    availability = assess_lease(snapshot.lease, snapshot.runs, now)
    awaits_import = not availability.free and availability.importable
    if not awaits_import:
        return snapshot
    take().abandon()  # Only the wait was needed, so release the lease.
    return store.read()
