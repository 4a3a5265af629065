"""Load the results of dead runs into the next run's ledger.

Suppose that a run is killed after it has deployed `db`. The receipt is on its run ref, but not in the state, so the
next run must import it or would deploy `db` again. That run first checks whether the inputs of `db` have changed. Until
it has computed the execution key, the receipt waits in `ledger.takeover`, which contains the results to import.

A unit can have three names. The dead run called it `sql`, the state has since renamed it to `db`, and the source commit
renames it to `postgres`. Its results are first translated to the *stored* name `db`, and then to the *new* name.

A `RunRef` has facts about the run (`record`), each unit's start record (`desired`), and the results (`checkpoints`).
"""

from collections.abc import Mapping

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.states.dead_runs import importable_runs
from nyl.engine.prepare.states.states import ledger_of
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.recovery.dead_run_entries import sort_runs
from nyl.engine.rules.recovery.takeover import take_over
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.rules.runs.renames import NamesInHistory, find_renames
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

    `history` finds further renames in the source's history. Raises NYL-RUN-FOREIGN for a dead run of another state.
    If a rename is invalid, raises NYL-MOVE-INVALID, or with `skips_invalid_renames`, ignores all renames.
    """
    # The takeover also carries each `nyl lease break` to the next transition commit, even if no run has results.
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
    ledger = ledger_of(store, snapshot).with_new_names(renames)
    # During a run, `nyl hold` asks that run to record the hold. Keep the holds that a dead run did not record.
    ledger.receive_holds(snapshot.dead_holds)
    if not (runs or breaks):
        return ledger

    to_new_names = Renaming(snapshot.environment, renames)
    # A dead run's result must not overwrite one that a later run recorded.
    superseded_units: dict[str, frozenset[str]] = {}
    for run, ref in runs.items():
        superseded_units[run] = frozenset(map(to_new_names.name, _units_with_newer_result(store, snapshot, ref)))
    renamed_runs = {run: to_new_names.rename_run(ref) for run, ref in runs.items()}
    ledger = replace(ledger, takeover=take_over(ledger.snapshot, renamed_runs, breaks, superseded_units, now))
    import_without_keys(ledger, units)
    return ledger


def _runs_to_import(store: StateStore, snapshot: StateSnapshot, now: Instant) -> dict[str, RunRef]:
    """Return the dead runs, oldest first, with the stored names of their units."""
    dead = importable_runs(snapshot, now)
    for ref in dead.values():
        store.check_own(snapshot, ref)  # The results of another state's run describe other resources.
    oldest_first = {}
    for run in sort_runs(dead):
        # If the state was initialized after the run, the run's preview was removed and has since been created again.
        is_of_removed_preview = predates(dead[run].record, snapshot.record)
        oldest_first[run] = _as_interrupted(dead[run], snapshot) if is_of_removed_preview else dead[run]
    return with_stored_names(oldest_first, snapshot)


def _as_interrupted(ref: RunRef, snapshot: StateSnapshot) -> RunRef:
    """Drop the results of a removed preview's run, so that the units that it executed count as uncertain.

    The units' resources may or may not exist, because the preview may have been removed before or after they ran.
    """
    # Skip the units that the new preview already records. Also skip teardowns, because they create no resources.
    start_records = {
        name: document
        for name, document in ref.desired.items()
        if name not in snapshot.desired and not document.deletion
    }
    executing = {name: document.execution_key for name, document in start_records.items()}
    # Clear the state commit that the run read (`read_observed`) and its approvals, which refer to the removed preview.
    record = replace(ref.record, executing=executing, read_observed=None, approvals={})
    return RunRef(ref.commit, record, start_records)


def _units_with_newer_result(store: StateStore, snapshot: StateSnapshot, ref: RunRef) -> frozenset[str]:
    units = ref.checkpoints.keys() | ref.record.executing.keys()
    commit_read_by_run = ref.record.read_observed
    if commit_read_by_run is None:  # If it is unknown which state the run read, any stored result may be newer.
        return frozenset(units & snapshot.observed.keys())
    return frozenset(units & store.results_since(snapshot, commit_read_by_run, [ref]))


def import_without_keys(ledger: Ledger, units: Mapping[str, CheckedUnit]) -> None:
    """Import the results of dead runs that will not be compared with a current execution key."""
    # A teardown or an interrupted execution, for example, needs no key.
    for name in ledger.takeover.importable_without_key:
        ledger.import_result(name, key=None)
    # The other results wait for a key. If a unit is not in `units` or has another kind now, no key will come.
    for name in ledger.takeover.pending:
        unit = units.get(name)
        started_kind = ledger.takeover.started_kind(name)
        declared_kind = (unit.rendered.api_version, unit.rendered.kind) if unit else None
        has_changed_kind = started_kind is not None and started_kind != declared_kind
        if unit is None or has_changed_kind:
            ledger.import_result(name, key=None)
