"""Find the results that dead runs left behind, and hand them to the next run.

Suppose that a run is killed after it has deployed `db`. The receipt is on its run ref, but not in the state, so the
next run must import it or would deploy `db` again.

The module has three parts:

1. `load_ledger` creates the next run's *ledger*: the state that it read, with newer results on top. The results of dead
   runs wait in `ledger.takeover` until `ledger.settle` imports them, which is unrelated to a settled environment.
2. The functions from `importable_runs` to `imported_state` only find out whether there is something to import.
3. `restore_saved_runs` and `restore_run` handle an outage. A run that cannot reach the remote writes a copy of its run
   ref, a *saved run*, to the clone and to a file. They push such a copy to the run ref, so that it can be imported.

A `RunRef` has a run's `record`, and by unit, its start records (`desired`) and its results (`checkpoints`).
"""

from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING

from nyl.core.clock import Instant, attempts
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.states import ledger_of
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.rules.dead_run_entries import has_later_receipt, sort_runs
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.renames import NamesInHistory, find_renames
from nyl.engine.rules.takeover import take_over
from nyl.git.config import Identity
from nyl.git.updates import RefUpdate
from nyl.state.model.coordination import LeaseState, RunRecord, RunState, is_foreign, predates
from nyl.state.model.documents import ConditionState, ObservedUnit
from nyl.state.model.lease import (
    assess_lease,
    dead_runs,
    is_live,
    needs_import,
    recorded_runs,
    successor,
    unrecorded_breaks,
)
from nyl.state.model.renaming import Renaming, with_stored_names
from nyl.state.model.snapshot import Batch, RunRef, StateSnapshot
from nyl.state.storage.coordination import RunLayout
from nyl.state.storage.push_errors import contended
from nyl.state.storage.writer import Committer
from nyl.state.store import StateStore

if TYPE_CHECKING:
    from nyl.state.leasing.saved_runs import SavedRun, SavedRuns
    from nyl.state.leasing.session import Session

_TRIES = 5
"""Push attempts while the lease or the run ref keeps moving."""


def load_ledger(
    store: StateStore,
    snapshot: StateSnapshot,
    units: Mapping[str, CheckedUnit],
    now: Instant,
    history: NamesInHistory | None = None,
    *,
    skips_invalid_renames: bool = False,
) -> Ledger:
    """Return a ledger with the results of dead runs, and with the renames that `units` declare in `movedFrom`.

    `history` finds further renames in the source's history. Whether a receipt still applies can depend on the unit's
    current execution key, which the resolver computes later. Such results stay in `ledger.takeover` until then.

    Raises NYL-RUN-FOREIGN for a dead run of another state, and NYL-MOVE-INVALID. With `skips_invalid_renames`, an
    invalid rename causes all renames to be ignored instead.
    """
    # The next transition commit must record each `nyl lease break`, even if the broken run has no results.
    breaks = unrecorded_breaks(snapshot.lease, snapshot.runs)
    runs = _runs_to_import(store, snapshot, now)
    rendered = {name: unit.rendered for name, unit in units.items()}
    try:
        renames = find_renames(rendered, snapshot, runs, history)
    except NylError as error:
        is_invalid_rename = error.diagnostic.code is Code.MOVE_INVALID
        if not (skips_invalid_renames and is_invalid_rename):
            raise
        renames = {}
    empty_ledger = replace(ledger_of(store, snapshot), renames=renames)
    ledger = empty_ledger.overlay(snapshot)  # applies `renames` to `ledger.snapshot`
    # `nyl hold` sends its hold to the run that has the lease, and that run may have died before recording it.
    ledger.holds.update(snapshot.dead_holds)
    if not (runs or breaks):
        return ledger

    # If `db` becomes `store` in the ledger, a dead run's result for `db` must be renamed too.
    renaming = Renaming(snapshot.environment, renames)
    # A dead run's result must not overwrite one that a later run recorded.
    superseded_units: dict[str, frozenset[str]] = {}
    for run, ref in runs.items():
        superseded_units[run] = frozenset(map(renaming.name, _units_with_newer_result(store, snapshot, ref)))
    renamed_runs = {run: renaming.run(ref) for run, ref in runs.items()}
    ledger.takeover = take_over(ledger.snapshot, renamed_runs, breaks, superseded_units, now)
    settle_without_keys(ledger, units)
    return ledger


def _runs_to_import(store: StateStore, snapshot: StateSnapshot, now: Instant) -> dict[str, RunRef]:
    """Return the dead runs, oldest first. A unit that the state knows by another name gets the state's name."""
    dead = importable_runs(snapshot, now)
    # Raise NYL-RUN-FOREIGN for a run of another state, because its results describe other resources.
    for ref in dead.values():
        store.check_own(snapshot, ref)
    oldest_first = {run: _without_results_of_removed_preview(dead[run], snapshot) for run in sort_runs(dead)}
    return with_stored_names(oldest_first, snapshot)


def _without_results_of_removed_preview(ref: RunRef, snapshot: StateSnapshot) -> RunRef:
    """Drop a run's results if its preview has since been removed and created again. Return any other run unchanged.

    Only the start records remain, so the units count as uncertain: the removal may have deleted their resources, or the
    run may have created them afterwards. Teardowns, and units that the new preview already records, are left out.
    """
    if not predates(ref.record, snapshot.record):  # the run belongs to the present state
        return ref
    start_records = {
        name: document
        for name, document in ref.desired.items()
        if name not in snapshot.desired and not document.deletion
    }
    executing = {name: document.execution_key for name, document in start_records.items()}
    record = replace(ref.record, executing=executing, read_observed=None, approvals={})
    return RunRef(ref.commit, record, start_records)


def _units_with_newer_result(store: StateStore, snapshot: StateSnapshot, ref: RunRef) -> frozenset[str]:
    """Return the dead run's units for which the state has a more recent result."""
    units = ref.checkpoints.keys() | ref.record.executing.keys()
    # `read_observed` is the commit of the observed state that the run read. Without it, any result may be newer.
    if ref.record.read_observed is None:
        return frozenset(units & snapshot.observed.keys())
    return frozenset(units & store.results_since(snapshot, ref.record.read_observed, [ref]))


def settle_without_keys(ledger: Ledger, units: Mapping[str, CheckedUnit]) -> None:
    """Import the results of dead runs that will not be compared with a current execution key."""
    takeover = ledger.takeover
    # The result of a teardown or an interrupted execution needs no key.
    for name in takeover.importable_without_key:
        ledger.import_result(name, key=None)
    # The other results need a key. There will be none if the unit is not among `units`, or has changed its kind.
    for name in takeover.pending:
        unit = units.get(name)
        started_kind = takeover.kind_left(name)  # the apiVersion and kind in the dead run's start record
        declared_kind = (unit.rendered.api_version, unit.rendered.kind) if unit else None
        has_changed_kind = started_kind is not None and started_kind != declared_kind
        if unit is None or has_changed_kind:
            ledger.import_result(name, key=None)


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
    # An offline rollback (--local and --source) reads an old state if its clone is outdated. The rollback is in effect
    # anyway, until later runs have deployed all of its units again.
    used_source_option = record.chosen_by is not None
    if record.local and used_source_option:
        return any(not has_later_receipt(snapshot.observed.get(unit), record.run) for unit in ref.desired)
    # A runner that lost its lease can push results after later runs were recorded. Its commit is no longer deployed.
    return False


def imported_state(store: StateStore, now: Instant, take: Callable[[], "Session"]) -> StateSnapshot:
    """Read the state, and make sure that it lacks no results of a dead run. The lease is not kept.

    Use this in a command that does other work before it writes.

    If a dead run is not imported yet, this calls `take` to request the lease. That request waits until another command
    has imported the run, or raises NYL-LEASE-BROKEN or NYL-RUN-UNIMPORTED. A run that may still be alive is ignored.
    """
    snapshot = store.read()
    availability = assess_lease(snapshot.lease, snapshot.runs, now)
    # `importable` is false while a run may still be alive.
    awaits_import = not availability.free and availability.importable
    if not awaits_import:
        return snapshot
    session = take()
    session.abandon()  # This releases the lease.
    return store.read()


def restore_saved_runs(store: StateStore, copies: "SavedRuns", identity: Identity) -> None:
    """Push the clone's saved runs and delete them from the clone. Runs that belong to another state are skipped."""
    for saved in copies.load():
        snapshot = store.read()
        if _wrong_state_error(store, saved, snapshot) is not None:
            continue
        has_ended = _push_saved_run(store, saved, snapshot, identity)
        # A run that is still alive may save more results in its copy.
        if has_ended:
            copies.discard(saved.run.record.run)


def restore_run(store: StateStore, saved: "SavedRun", identity: Identity) -> None:
    """Push a saved run from a file. Raises NYL-RECOVER-REFUSED if it belongs to another state."""
    snapshot = store.read()
    error = _wrong_state_error(store, saved, snapshot)
    if error is not None:
        raise error
    _push_saved_run(store, saved, snapshot, identity)


def _wrong_state_error(store: StateStore, saved: "SavedRun", snapshot: StateSnapshot) -> NylError | None:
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


def _is_of_other_state(store: StateStore, saved: "SavedRun", snapshot: StateSnapshot) -> bool:
    if saved.state_initialized_at != snapshot.record.initialized_at:
        return True
    return is_foreign(saved.run.record, store.refs.location, snapshot.record)


def _push_saved_run(store: StateStore, saved: "SavedRun", snapshot: StateSnapshot, identity: Identity) -> bool:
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
    refusals = 0
    for _ in attempts(access.clock.sleep, _TRIES):
        updates = _prepare_push(store, saved_ref, snapshot, Committer(identity, access.clock.now()))
        if not updates:
            access.on_wait(f"the saved run {run} has no results that are missing from the state")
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
        # If a ref moved, the push only lost a race. Otherwise the remote refused it.
        has_ref_moved = snapshot.lease_commit != before_push.lease_commit or remote_ref != before_push.runs.get(run)
        refusals = 0 if has_ref_moved else refusals + 1
        access.check_refusals(refusals, result)
    raise contended(access.refs, _TRIES)


def _prepare_push(
    store: StateStore, saved_ref: RunRef, snapshot: StateSnapshot, committer: Committer
) -> list[RefUpdate]:
    """Write the commits to push, and return the ref updates. The list is empty if the saved run adds nothing.

    The first update is the run ref's. A second one releases the lease, if the run finished without releasing it.
    """
    run = saved_ref.record.run
    remote_ref = snapshot.runs.get(run)
    # The run was already imported if its ref is gone, or is marked as recorded and only awaits its deletion.
    if remote_ref is None or run in recorded_runs(snapshot.lease, {run: remote_ref.commit}):
        contents = _late_results(store, saved_ref, snapshot)
    else:
        contents = _merged_with_remote(saved_ref, remote_ref)
    if contents is None:
        return []

    parent = remote_ref.commit if remote_ref else None
    files = RunLayout().files(Batch(checkpoints=contents.checkpoints, starting=contents.desired))
    parents = (parent,) if parent else ()
    # With `from_nothing`, the commit contains only these files, and none of its parent's.
    run_spec = replace(committer.run(contents.record, files, parents), from_nothing=True)
    ref_name = store.refs.run(run)
    lease = snapshot.lease
    holds_lease = lease is not None and lease.run == run and lease.state is LeaseState.HELD
    releases_lease = holds_lease and contents.record.state is RunState.FINISHED
    if not releases_lease:
        (run_commit,) = store.access.writer.write([run_spec])
        return [RefUpdate(ref_name, run_commit, parent)]

    assert lease is not None
    assert snapshot.lease_commit is not None
    lease_spec = committer.lease(successor(lease, LeaseState.FINISHED), (snapshot.lease_commit,))
    run_commit, lease_commit = store.access.writer.write([run_spec, lease_spec])
    return [RefUpdate(ref_name, run_commit, parent), RefUpdate(store.refs.lease, lease_commit, snapshot.lease_commit)]


def _late_results(store: StateStore, saved_ref: RunRef, snapshot: StateSnapshot) -> RunRef | None:
    """For a run that was already imported, return a run ref with the saved results that the state needs, or None.

    Suppose that the run finished `db`, but could not push the checkpoint. The import saw only the start record, and
    made `db` uncertain, so that result is needed. Other results are dropped, so that an old file cannot bring back a
    unit that was removed since.
    """
    run = saved_ref.record.run
    read_commit = saved_ref.record.read_observed
    saved_ref = with_stored_names({run: saved_ref}, snapshot)[run]
    # Without the commit that the run read, any recorded result may have changed since.
    changed_units: Collection[str] = snapshot.observed.keys()
    if read_commit:
        changed_units = store.changed_since(snapshot, read_commit)
    checkpoints = {
        unit: checkpoint
        for unit, checkpoint in saved_ref.checkpoints.items()
        if _is_result_needed(unit, saved_ref, snapshot, has_changed=unit in changed_units)
    }
    # Importing such a result stores it as "evidence", which `nyl recover` can accept. If all of them are stored
    # already, there is nothing to push.
    evidence = snapshot.evidence[run].checkpoints if run in snapshot.evidence else {}
    if all(unit in evidence for unit in checkpoints):
        return None
    record = replace(saved_ref.record, state=RunState.FINISHED, executing={})
    start_records = {unit: document for unit, document in saved_ref.desired.items() if unit in checkpoints}
    return RunRef(commit="", record=record, desired=start_records, checkpoints=checkpoints)  # not committed yet


def _is_result_needed(unit: str, saved_ref: RunRef, snapshot: StateSnapshot, *, has_changed: bool) -> bool:
    """Return whether the state needs a unit's saved result, which the import of its run did not have.

    `has_changed` is whether the unit's observed record differs from the record that the saved run read. A result is
    needed in two cases:

    * The record is unchanged, as after an operator has allowed a retry of the uncertain unit. The result must be a
      success with the inputs that are desired now.
    * The record has changed, and says that this execution, or one with the same inputs, is uncertain.
    """
    saved_result = saved_ref.checkpoints[unit].observed
    start_record = saved_ref.desired.get(unit)
    desired = snapshot.desired.get(unit)
    if start_record is None or desired is None:
        return False
    # The unit was created again since, so the result describes a former incarnation.
    if start_record.unit.uid != desired.unit.uid:
        return False
    run = saved_ref.record.run
    observed = snapshot.observed.get(unit)
    if not has_changed:
        return _has_receipt_of(saved_result, run) and start_record.execution_key == desired.execution_key
    if observed is None or observed.condition is None:
        return False
    condition = observed.condition
    if condition.state is not ConditionState.UNCERTAIN:
        return False
    is_already_recorded = condition == saved_result.condition or _has_receipt_of(observed, run)
    is_same_execution = condition.run == run or condition.execution_key == start_record.execution_key
    return is_same_execution and not is_already_recorded


def _has_receipt_of(observed: ObservedUnit, run: str) -> bool:
    return observed.receipt is not None and observed.receipt.run == run


def _merged_with_remote(saved_ref: RunRef, remote_ref: RunRef) -> RunRef | None:
    """Combine a saved run with its run ref, which is not imported yet. Return None if the saved run adds nothing."""
    # A finished run's copy has all results. It only lacks any `nyl lease break` that was noted on the remote ref.
    if saved_ref.record.state is RunState.FINISHED:
        return replace(saved_ref, record=replace(saved_ref.record, breaks=remote_ref.record.breaks))
    # The run may have continued after it saved this copy, so add only the results of units that the remote ref lists as
    # executing. Skip one that also has a checkpoint there: it has started again, and the copy may have its old result.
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
