"""Publish the results of `--local` runs after the state on the remote has changed too.

Suppose that the Git host is down, and a person deploys with `--local`, which records the results only in the clone. If
CI deploys before that person runs `nyl state publish`, the two histories of the state have diverged. The command then
pushes each local run as a run ref, and the next run imports it like a dead run (see `rules.recovery`).

`as_run_ref` and `lasting_holds` build what is pushed. The other public functions supply the steps that the command
prints: which units to retry, and how to keep a commit that a local rollback *chose* with --source.
"""

from collections.abc import Callable, Iterator, Mapping

from nyl.core.structs import replace
from nyl.engine.rules.executions.holds import lift_hold
from nyl.engine.rules.recovery.dead_run_entries import DeadRunEntry, has_later_receipt, inherited_entries, sort_runs
from nyl.engine.rules.recovery.import_decisions import contradicts
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Data, DesiredUnit, Hold, ObservedUnit, Work
from nyl.state.model.renaming import with_stored_names
from nyl.state.model.snapshot import LocalRun, RunRef, StateSnapshot

ReadArtifact = Callable[[StateSnapshot, str, str], Data]
"""Reads an artifact from a snapshot by unit and artifact name."""


def as_run_ref(run: LocalRun, read_artifact: ReadArtifact) -> RunRef:
    """Return the run ref that a local run would have left if it had stopped before its transition commit.

    Its `commit` is empty, because the ref has yet to be written.
    """
    desired: dict[str, DesiredUnit] = {}
    checkpoints: dict[str, Checkpoint] = {}
    for unit, document in _removed_units(run):
        desired[unit] = document
        checkpoints[unit] = Checkpoint(ObservedUnit(document.unit), work=Work.TEARDOWN, removed=True)
    approvals = {}
    for unit, observed in _new_results(run):
        desired[unit] = run.after.desired[unit]
        checkpoints[unit] = _checkpoint(run.after, unit, read_artifact)
        if observed.receipt and observed.receipt.run == run.record.run and observed.receipt.approval:
            approvals[unit] = observed.receipt.approval
    # Remove the documents' holds, which a later local run may have lifted. The `lasting_holds` are sent separately.
    desired = {unit: lift_hold(document) for unit, document in desired.items()}
    return RunRef(commit="", record=replace(run.record, approvals=approvals), desired=desired, checkpoints=checkpoints)


def lasting_holds(run: LocalRun, latest: StateSnapshot) -> dict[str, Hold]:
    """Return the holds that a local run recorded, and that the `latest` local state still has."""
    before_run, after_run, remaining = map(_holds, (run.before, run.after, latest))
    added = {unit: hold for unit, hold in after_run.items() if unit not in before_run}
    return {unit: hold for unit, hold in added.items() if remaining.get(unit) == hold}


def conflicting_units(runs: Mapping[str, RunRef], remote: StateSnapshot, changed: frozenset[str]) -> list[str]:
    """Return the units with a local result and a different one on the remote, either recorded or on a run ref.

    `changed` lists the units whose observed documents changed on the remote since the local work began.
    """
    remote_runs = {run: ref for run, ref in remote.runs.items() if run not in runs}
    remote_entries = _newest_entries(with_stored_names(remote_runs, remote))
    local_entries = _newest_local_entries(with_stored_names(runs, remote))
    conflicts = []
    for unit, entry in local_entries.items():
        has_remote_result = unit in changed or unit in remote_entries
        if has_remote_result and contradicts(entry.checkpoint, remote.observed.get(unit)):
            conflicts.append(unit)
    return sorted(conflicts)


def stopped_using_source_option(runs: Mapping[str, RunRef]) -> bool:
    """Return whether an earlier reconcile had --source but the last did not, as when a fix follows a rollback."""
    records = (runs[run].record for run in sort_runs(runs))
    had_source = [record.chosen_by is not None for record in records if record.operation == "reconcile"]
    return any(had_source) and not had_source[-1]


def chosen_commits(runs: Mapping[str, RunRef], remote: StateSnapshot) -> dict[str, list[str]]:
    """Return the commits that --source selected, as for a rollback, each with the units that last ran from it.

    The printed steps reconcile these units with that --source again, so that the rollback is kept.
    """
    # Suppose that the person rolled back to commit A, and then deployed the fix B without --source. A reconcile of A
    # would import the results of B as uncertain, because their inputs differ from those in A. So do not advise it.
    if stopped_using_source_option(runs):
        return {}
    chosen: dict[str, list[str]] = {}
    for unit, newest in sorted(_newest_local_entries(runs).items()):
        if has_later_receipt(remote.observed.get(unit), newest.run):
            continue
        record = runs[newest.run].record
        if record.chosen_by is not None and newest.work is Work.EXECUTION:
            chosen.setdefault(record.source_commit, []).append(unit)
    return chosen


def _newest_entries(runs: Mapping[str, RunRef]) -> dict[str, DeadRunEntry]:
    """Return the last thing that the runs recorded for each unit: a start record or a checkpoint."""
    # The entries are sorted newest first. `breaks` would only mark the entries of runs that `nyl lease break` ended.
    return {unit: entries[0] for unit, entries in inherited_entries(runs, breaks=()).items()}


def _newest_local_entries(runs: Mapping[str, RunRef]) -> dict[str, DeadRunEntry]:
    """Like `_newest_entries`, but read the runs as the import will. Their records get `local` only when pushed."""
    return _newest_entries({run: replace(ref, record=replace(ref.record, local=True)) for run, ref in runs.items()})


def _removed_units(run: LocalRun) -> Iterator[tuple[str, DesiredUnit]]:
    """Yield the last documents of the incarnations that were torn down, released or dropped by `nyl state forget`.

    A uid identifies an incarnation, also across a rename. A document without a uid has none.
    """
    uids_before = {document.unit.uid for document in run.before.desired.values()}
    uid_by_name_after = {unit: document.unit.uid for unit, document in run.after.desired.items() if document.unit.uid}
    for unit, document in run.before.desired.items():
        still_exists = document.unit.uid in uid_by_name_after.values()
        if document.unit.uid is None or still_exists:
            continue
        # Suppose that the run renamed `store` to `db`, which overwrote the record of an earlier `db`. That earlier unit
        # is not yielded, because the importing run repeats the rename.
        is_replaced_by_rename = unit in uid_by_name_after and uid_by_name_after[unit] in uids_before
        if not is_replaced_by_rename:
            yield unit, document


def _new_results(run: LocalRun) -> Iterator[tuple[str, ObservedUnit]]:
    """Yield the observed documents with a new receipt, condition, unfinished teardown or repair by `nyl exec`.

    Documents are matched by uid, so a rename is not a result.
    """
    earlier = {observed.unit.uid: _results(observed) for observed in run.before.observed.values()}
    for unit, observed in run.after.observed.items():
        known = earlier.get(observed.unit.uid, [])
        if any(result not in known for result in _results(observed)):
            yield unit, observed


def _results(observed: ObservedUnit) -> list[object]:
    # Compare only a receipt's run and key. Other fields can change without an execution, as when an output is made
    # sensitive.
    execution = (observed.receipt.run, observed.receipt.execution_key) if observed.receipt else None
    return [result for result in (execution, observed.condition, observed.teardown, observed.repair) if result]


def _checkpoint(state: StateSnapshot, unit: str, read_artifact: ReadArtifact) -> Checkpoint:
    observed = state.observed[unit]
    work = Work.TEARDOWN if observed.teardown else Work.EXECUTION
    if observed.condition is not None:
        work = observed.condition.work
    # A failure carries the artifacts of its last receipt, which the remote may lack too.
    names = observed.receipt.artifacts if observed.receipt else ()
    artifacts = {name: read_artifact(state, unit, name) for name in names}
    return Checkpoint(observed, artifacts, work=work, attestations=state.attestations.get(unit))


def _holds(state: StateSnapshot) -> dict[str, Hold]:
    """Return the holds by unit. `pending`, the change that waits for a hold, can differ while the hold is the same."""
    return {unit: replace(document.hold, pending=None) for unit, document in state.desired.items() if document.hold}
