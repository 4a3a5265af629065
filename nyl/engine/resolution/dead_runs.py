"""Find the results that dead runs left behind, and load them into the next run's ledger.

Suppose that a run is killed after it has deployed `db`. The receipt is on its run ref, but not in the state, so the
next run must import it or would deploy `db` again. `load_ledger` does that in three steps:

1. `importable_runs` selects the dead runs. Each is a `RunRef`, with the run's `record`, and by unit, its start records
   (`desired`) and its results (`checkpoints`).
2. `take_over` puts their results into `ledger.takeover`, where they wait.
3. `import_without_keys` imports those that need no execution key. The resolver imports each of the others with
   `ledger.import_result`, once it knows the unit's key.

`interrupted_reconciles` and `imported_state` serve commands that only need to know whether such runs exist.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from nyl.core.clock import Instant
from nyl.engine.rules.dead_run_entries import has_later_receipt, sort_runs
from nyl.state.model.coordination import LeaseState, RunRecord
from nyl.state.model.lease import assess_lease, is_live, needs_import, unrecorded_breaks
from nyl.state.model.snapshot import RunRef, StateSnapshot
from nyl.state.store import StateStore

if TYPE_CHECKING:
    from nyl.state.leasing.session import Session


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


def _is_newer_than_state(ref: RunRef, snapshot: StateSnapshot) -> bool:
    record = ref.record
    has_read_latest_state = record.read_observed == snapshot.observed_commit
    if has_read_latest_state:
        return True
    # Having read an older state usually means that the run is outdated. An offline rollback (--local and --source) is
    # the exception: only its clone was old. It stays in effect until later runs have deployed all of its units again.
    used_source_option = record.chosen_by is not None
    if record.local and used_source_option:
        return any(not has_later_receipt(snapshot.observed.get(unit), record.run) for unit in ref.desired)
    # A runner that lost its lease can push results after later runs were recorded. Its commit is no longer deployed.
    return False


def imported_state(store: StateStore, now: Instant, take: Callable[[], "Session"]) -> StateSnapshot:
    """Read the state, and make sure that it lacks no results of a dead run. The lease is not kept.

    Use this in a command that does other work before it writes. If a dead run is not imported yet, `take` requests the
    lease, only for the check that this involves: it waits until another command has imported the run, or raises
    NYL-LEASE-BROKEN or NYL-RUN-UNIMPORTED. A run that may still be alive is ignored.
    """
    snapshot = store.read()
    availability = assess_lease(snapshot.lease, snapshot.runs, now)
    awaits_import = not availability.free and availability.importable
    if not awaits_import:
        return snapshot
    session = take()
    session.abandon()  # This releases the lease.
    return store.read()
