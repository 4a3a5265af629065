"""Push the results that a run could only save locally, so that they reach nyl's state.

Suppose that a run deploys `db`, and then cannot reach the remote. It writes a copy of its run ref, a *saved run*, to
the clone and to a file. When that copy is pushed later, there are two cases:

* If no other run has imported the run yet, `_merged_with_remote` adds the missing results to its run ref.
* Otherwise, the import found no result and made `db` uncertain. `_late_results` builds a new run ref with the *late
  result*. While `db` is uncertain, nyl keeps that ref in `snapshot.evidence_refs`, for `nyl recover --accept` to adopt.

A `RunRef` has facts about the run (`record`), each unit's start record (`desired`), and the results (`checkpoints`).
"""

from nyl.core.clock import attempts
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.config import Identity
from nyl.git.updates import RefUpdate
from nyl.state.model.coordination import LeaseState, RunState, is_foreign
from nyl.state.model.documents import ConditionState, ObservedUnit
from nyl.state.model.lease import dead_runs, recorded_runs, successor
from nyl.state.model.renaming import with_stored_names
from nyl.state.model.snapshot import Batch, RunRef, StateSnapshot
from nyl.state.storage.push_errors import contended
from nyl.state.storage.run_parts import RunLayout
from nyl.state.storage.writer import Committer
from nyl.state.store import StateStore
lazy from nyl.state.leasing.saved_runs import SavedRun, SavedRuns

_TRIES = 5
"""How often to try a push while other commands keep changing the lease or the run ref."""


def restore_saved_runs(store: StateStore, copies: SavedRuns, identity: Identity) -> None:
    """Push the clone's saved runs and delete them from the clone. Runs that belong to another state are skipped."""
    for saved in copies.load():
        snapshot = store.read()
        if _wrong_state_error(store, saved, snapshot) is not None:
            continue
        has_ended = _push_saved_run(store, saved, snapshot, identity)
        # Delete the copy only if its run has ended, because a live run may save more results in it.
        if has_ended:
            copies.discard(saved.run.record.run)


def restore_run(store: StateStore, saved: SavedRun, identity: Identity) -> None:
    """Push a saved run from a file. Raises NYL-RECOVER-REFUSED if it belongs to another state."""
    snapshot = store.read()
    error = _wrong_state_error(store, saved, snapshot)
    if error is not None:
        raise error
    _push_saved_run(store, saved, snapshot, identity)


def _wrong_state_error(store: StateStore, saved: SavedRun, snapshot: StateSnapshot) -> NylError | None:
    """Return the error for a saved run whose results belong in another state, or None."""
    record = saved.run.record
    environment = snapshot.environment
    if record.environment != environment:
        problem = f"belongs to environment {record.environment}, not to {environment}"
        fix = f"run the command with `-e {record.environment}`"
    elif saved.is_local != store.access.is_local:
        problem = "used --local" if saved.is_local else "did not use --local"
        fix = f"run the command {'with' if saved.is_local else 'without'} --local"
    elif _is_of_other_state(store, saved, snapshot):
        problem = f"belongs to another state of {environment}, initialised at {saved.state_initialized_at.iso()}"
        fix = f"run the command in the project that contains source commit {record.source_commit}"
    else:
        return None
    message = f"The saved run {record.run} {problem}. It was not imported."
    return NylError(Code.RECOVER_REFUSED, message, fix, environment=environment)


def _is_of_other_state(store: StateStore, saved: SavedRun, snapshot: StateSnapshot) -> bool:
    if saved.state_initialized_at != snapshot.record.initialized_at:
        return True
    return is_foreign(saved.run.record, store.refs.location, snapshot.record)


def _push_saved_run(store: StateStore, saved: SavedRun, snapshot: StateSnapshot, identity: Identity) -> bool:
    """Push a saved run, and return whether that run has ended."""
    store.check_project(snapshot)
    latest = _push_with_retries(store, saved.run, snapshot, identity)
    record = saved.run.record
    live_runs = latest.runs.keys() - dead_runs(latest.lease, latest.runs, store.access.clock.now())
    return record.state is RunState.FINISHED or record.run not in live_runs


def _push_with_retries(
    store: StateStore, saved_ref: RunRef, snapshot: StateSnapshot, identity: Identity
) -> StateSnapshot:
    """Push the saved results that the remote lacks, and return the state as it was last read."""
    access = store.access
    run = saved_ref.record.run
    consecutive_refusals = 0
    for _ in attempts(access.clock.sleep, _TRIES):
        updates = _prepare_push(store, saved_ref, snapshot, Committer(identity, access.clock.now()))
        if not updates:
            access.on_wait(f"the saved run {run} has no results that are missing from the state")  # prints progress
            return snapshot
        access.on_wait(f"pushing the saved run {run}")
        result = access.push(updates, "saved run")
        if result.accepted:
            return snapshot

        before_push = snapshot
        snapshot = store.read()
        remote_ref = snapshot.runs.get(run)
        # The push may have arrived although it was reported as failed.
        run_update = updates[0]
        if remote_ref is not None and remote_ref.commit == run_update.new:
            return snapshot
        # If a ref moved, the push only lost a race. Otherwise the remote refused it. Repeated refusals raise an error.
        has_ref_moved = snapshot.lease_commit != before_push.lease_commit or remote_ref != before_push.runs.get(run)
        consecutive_refusals = 0 if has_ref_moved else consecutive_refusals + 1
        access.check_refusals(consecutive_refusals, result)
    raise contended(access.refs, _TRIES)


def _prepare_push(
    store: StateStore, saved_ref: RunRef, snapshot: StateSnapshot, committer: Committer
) -> list[RefUpdate]:
    """Write the commits to push, and return the ref updates. The list is empty if the saved run adds nothing.

    The first update is the run ref's. A second one releases the lease, if the run finished without releasing it.
    """
    run = saved_ref.record.run
    remote_ref = snapshot.runs.get(run)
    # When a command records results in the state, it lists their runs in the lease (`recorded_runs`). The run is
    # therefore already imported if the lease lists it, or if its run ref has been deleted.
    if remote_ref is None or run in recorded_runs(snapshot.lease, {run: remote_ref.commit}):
        new_ref = _late_results(store, saved_ref, snapshot)
    else:
        new_ref = _merged_with_remote(saved_ref, remote_ref)
    if new_ref is None:
        return []

    parent = remote_ref.commit if remote_ref else None
    files = RunLayout().files(Batch(checkpoints=new_ref.checkpoints, starting=new_ref.desired))
    parents = (parent,) if parent else ()
    # With `from_nothing`, the commit contains only these files, and none of its parent's.
    run_commit_spec = replace(committer.run(new_ref.record, files, parents), from_nothing=True)
    ref_name = store.refs.run(run)
    lease = snapshot.lease
    holds_lease = lease is not None and lease.run == run and lease.state is LeaseState.HELD
    releases_lease = holds_lease and new_ref.record.state is RunState.FINISHED
    if not releases_lease:
        (run_commit,) = store.access.writer.write([run_commit_spec])
        return [RefUpdate(ref_name, run_commit, parent)]

    assert lease is not None
    assert snapshot.lease_commit is not None
    finished_lease = successor(lease, LeaseState.FINISHED)  # the same lease, marked as finished
    lease_commit_spec = committer.lease(finished_lease, (snapshot.lease_commit,))
    run_commit, lease_commit = store.access.writer.write([run_commit_spec, lease_commit_spec])
    return [RefUpdate(ref_name, run_commit, parent), RefUpdate(store.refs.lease, lease_commit, snapshot.lease_commit)]


def _late_results(store: StateStore, saved_ref: RunRef, snapshot: StateSnapshot) -> RunRef | None:
    """For a run that was already imported, return a run ref with the saved results that the state needs, or None."""
    run = saved_ref.record.run
    state_commit_read = saved_ref.record.read_observed
    saved_ref = with_stored_names({run: saved_ref}, snapshot)[run]  # Use the present names of any renamed units.
    # Find the units whose observed documents differ from those that the run read. If that is unknown, take all.
    changed = store.changed_since(snapshot, state_commit_read) if state_commit_read else snapshot.observed.keys()
    # Keep only the needed results, so that an old saved run cannot bring back a unit that was removed since.
    checkpoints = {
        unit: checkpoint
        for unit, checkpoint in saved_ref.checkpoints.items()
        if _is_result_needed(unit, saved_ref, snapshot, changed_since_run=unit in changed)
    }
    already_pushed = snapshot.evidence_refs[run].checkpoints if run in snapshot.evidence_refs else {}
    # There is nothing to push if no result is needed, or if an earlier push has delivered all the needed ones.
    if all(unit in already_pushed for unit in checkpoints):
        return None
    record = replace(saved_ref.record, state=RunState.FINISHED, executing={})
    start_records = {unit: document for unit, document in saved_ref.desired.items() if unit in checkpoints}
    return RunRef(commit="", record=record, desired=start_records, checkpoints=checkpoints)  # not committed yet


def _is_result_needed(unit: str, saved_ref: RunRef, snapshot: StateSnapshot, *, changed_since_run: bool) -> bool:
    start_record = saved_ref.desired.get(unit)
    desired = snapshot.desired.get(unit)
    # If the unit was removed since, or created again with a new uid, the result describes other resources.
    if start_record is None or desired is None or start_record.unit.uid != desired.unit.uid:
        return False
    run = saved_ref.record.run
    saved_result = saved_ref.checkpoints[unit].observed
    # If the unit's observed document differs from the one that the run read, the import has usually made the unit
    # uncertain. The result is needed only while the unit is still uncertain.
    if changed_since_run:
        return _is_uncertain_about(snapshot.observed.get(unit), saved_result, run, start_record.execution_key)
    # The document has the same content as before the run. For example, the import added a condition, and `nyl recover
    # --retry` removed it again. The result is then needed only if it is a success with the inputs that are now desired.
    return _has_receipt_of(saved_result, run) and start_record.execution_key == desired.execution_key


def _is_uncertain_about(observed: ObservedUnit | None, saved_result: ObservedUnit, run: str, key: str | None) -> bool:
    """Return whether a unit lacks the saved result, and is uncertain because of `run` or an execution with `key`."""
    if observed is None or observed.condition is None or observed.condition.state is not ConditionState.UNCERTAIN:
        return False
    condition = observed.condition
    # The saved result may itself be an uncertain condition. If the state has that condition, it has the result.
    has_result = condition == saved_result.condition or _has_receipt_of(observed, run)
    is_same_execution = condition.run == run or condition.execution_key == key
    return is_same_execution and not has_result


def _has_receipt_of(observed: ObservedUnit, run: str) -> bool:
    return observed.receipt is not None and observed.receipt.run == run


def _merged_with_remote(saved_ref: RunRef, remote_ref: RunRef) -> RunRef | None:
    """Combine a saved run with its run ref, which is not imported yet. Return None if the saved run adds nothing."""
    # A finished run's copy has all results. Take only the records of `nyl lease break` from the remote ref.
    if saved_ref.record.state is RunState.FINISHED:
        return replace(saved_ref, record=replace(saved_ref.record, breaks=remote_ref.record.breaks))
    # The run may have continued after it saved this copy, so add only the results that the remote ref still waits for.
    # If a unit is executing but also has a checkpoint, it has started again, so the copy's result may be outdated.
    missing = {
        unit: checkpoint
        for unit, checkpoint in saved_ref.checkpoints.items()
        if unit in remote_ref.record.executing and unit not in remote_ref.checkpoints
    }
    if not missing:
        return None
    executing = {unit: key for unit, key in remote_ref.record.executing.items() if unit not in missing}
    record = replace(remote_ref.record, executing=executing)
    return replace(remote_ref, record=record, checkpoints={**remote_ref.checkpoints, **missing})
