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

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.states import ledger_of
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.rules.dead_run_entries import has_later_receipt, sort_runs
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.renames import NamesInHistory, find_renames
from nyl.engine.rules.takeover import take_over
from nyl.state.model.coordination import LeaseState, RunRecord, predates
from nyl.state.model.lease import assess_lease, is_live, needs_import, unrecorded_breaks
from nyl.state.model.renaming import Renaming, with_stored_names
from nyl.state.model.snapshot import RunRef, StateSnapshot
from nyl.state.store import StateStore

if TYPE_CHECKING:
    from nyl.state.leasing.session import Session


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

    `history` finds further renames in the source's history. A dead run's receipt may be for inputs that have changed
    since. It therefore stays in `ledger.takeover` until the resolver has computed the unit's current execution key.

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
    import_without_keys(ledger, units)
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


def import_without_keys(ledger: Ledger, units: Mapping[str, CheckedUnit]) -> None:
    """Import the results of dead runs that will not be compared with a current execution key."""
    takeover = ledger.takeover
    # A teardown or an interrupted execution, for example, needs no key.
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
