"""Load the results of dead runs into the next run's ledger.

Suppose that a run is killed after it has deployed `db`. The receipt is on its run ref, but not in the state, so the
next run must import it or would deploy `db` again. The inputs of `db` may have changed since. The receipt therefore
waits in `ledger.takeover` until the resolver has computed the unit's current execution key.

A `RunRef` has facts about the run (`record`), and by unit, its start records (`desired`) and results (`checkpoints`).
"""

from collections.abc import Mapping

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.states import ledger_of
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.resolution.dead_runs import importable_runs
from nyl.engine.rules.dead_run_entries import sort_runs
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.renames import NamesInHistory, find_renames
from nyl.engine.rules.takeover import take_over
from nyl.state.model.coordination import predates
from nyl.state.model.lease import unrecorded_breaks
from nyl.state.model.renaming import Renaming, with_stored_names
from nyl.state.model.snapshot import RunRef, StateSnapshot
from nyl.state.store import StateStore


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

    `history` finds further renames in the source's history. Raises NYL-RUN-FOREIGN for a dead run of another state, and
    NYL-MOVE-INVALID for an invalid rename. With `skips_invalid_renames`, all renames are ignored instead.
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
    # `overlay` applies the renames, so `ledger.snapshot` has the new names, while `snapshot` keeps the stored ones.
    ledger = replace(ledger_of(store, snapshot), renames=renames).overlay(snapshot)
    # `nyl hold` sends its hold to the run that has the lease, and that run may have died before recording it.
    ledger.holds.update(snapshot.dead_holds)
    if not (runs or breaks):
        return ledger

    # The runs use the stored names too. If `units` rename `db` to `postgres`, a result for `db` must follow.
    renaming = Renaming(snapshot.environment, renames)
    # A dead run's result must not overwrite one that a later run recorded.
    superseded_units: dict[str, frozenset[str]] = {}
    for run, ref in runs.items():
        superseded_units[run] = frozenset(map(renaming.name, _units_with_newer_result(store, snapshot, ref)))
    renamed_runs = {run: renaming.rename_run(ref) for run, ref in runs.items()}
    ledger.takeover = take_over(ledger.snapshot, renamed_runs, breaks, superseded_units, now)
    import_without_keys(ledger, units)
    return ledger


def _runs_to_import(store: StateStore, snapshot: StateSnapshot, now: Instant) -> dict[str, RunRef]:
    """Return the dead runs, oldest first. If a run calls a unit `sql` that is stored as `db`, its results get `db`."""
    dead = importable_runs(snapshot, now)
    for ref in dead.values():
        store.check_own(snapshot, ref)  # The results of another state's run describe other resources.
    oldest_first = {run: _without_results_of_removed_preview(dead[run], snapshot) for run in sort_runs(dead)}
    return with_stored_names(oldest_first, snapshot)


def _without_results_of_removed_preview(ref: RunRef, snapshot: StateSnapshot) -> RunRef:
    """Drop a run's results if its preview has since been removed and created again. Return any other run unchanged.

    Only the start records remain, so the units count as uncertain: the removal may have deleted their resources, or the
    run may have created them afterwards. Teardowns, and units that the new preview already records, are left out.
    """
    is_of_removed_preview = predates(ref.record, snapshot.record)
    if not is_of_removed_preview:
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
        started_kind = takeover.started_kind(name)
        declared_kind = (unit.rendered.api_version, unit.rendered.kind) if unit else None
        has_changed_kind = started_kind is not None and started_kind != declared_kind
        if unit is None or has_changed_kind:
            ledger.import_result(name, key=None)
