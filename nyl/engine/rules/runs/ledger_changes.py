"""Derive the changes that a run commits to the state from its ledger.

If a run has executed `db` and imported a dead run, its `Transition` writes the documents of `db` and deletes the dead
run's ref. `ledger.snapshot` is the state that the run read, except that renamed units already have their new names.
"""

from collections.abc import Mapping

from nyl.core.structs import replace
from nyl.engine.rules.recovery.dead_run_entries import reconciled_commits
from nyl.engine.rules.recovery.import_decisions import runs_needed
from nyl.engine.rules.resources.attempts import without_void_attempts
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import DesiredUnit, EnvironmentRecord, ObservedUnit, SourceOverride
from nyl.state.model.snapshot import Consumption, Transition


def written_documents(ledger: Ledger) -> tuple[Mapping[str, DesiredUnit | None], Mapping[str, ObservedUnit | None]]:
    """Return the desired and the observed documents that differ from the snapshot. None marks a deleted document."""
    snapshot = ledger.snapshot
    deleted = (name for name in ledger.dropped if name in snapshot.desired and name not in ledger.changed_documents)
    desired: dict[str, DesiredUnit | None] = dict.fromkeys(deleted)
    # A desired document lists unsuccessful executions (attempts). If the unit has since succeeded, they are dropped.
    latest = {
        name: without_void_attempts(doc, ledger.observed_of(name)) for name, doc in ledger.changed_documents.items()
    }
    desired |= {name: doc for name, doc in latest.items() if snapshot.desired.get(name) != doc}

    observed: dict[str, ObservedUnit | None] = {name: None for name in ledger.dropped if name in snapshot.observed}
    results = {name: result.observed for name, result in ledger.results.items() if not result.removed}
    for name, result in results.items():
        # A missing document counts as an empty one, so an empty result creates no file.
        empty = ObservedUnit(result.unit)
        if snapshot.observed.get(name, empty) != result:
            observed[name] = result
    return desired, observed


def with_renames(transition: Transition, ledger: Ledger) -> Transition:
    """Extend a transition so that it also moves the files of renamed units.

    If `db` is renamed to `store`, only `stored` has `db`, and only `renamed` has `store`. Their difference therefore
    deletes the first and writes the second. Artifacts and `observations`, the results of `nyl verify`, are deleted with
    their unit, so they only need to be written under the new name.
    """
    stored = ledger.before_renames
    renamed = ledger.snapshot
    if stored is None:
        return transition
    new_names = ledger.renames.values()
    observations = {
        unit: {**renamed.observations.get(unit, {}), **transition.observations.get(unit, {})} for unit in new_names
    }
    return replace(
        transition,
        desired=changed_documents(stored.desired, {**renamed.desired, **transition.desired}),
        observed=changed_documents(stored.observed, {**renamed.observed, **transition.observed}),
        artifacts={**transition.artifacts, **{unit: ledger.facts_of(unit).artifacts for unit in new_names}},
        observations={**transition.observations, **observations},
        attestations=changed_documents(stored.attestations, {**renamed.attestations, **transition.attestations}),
    )


def changed_documents[T](before: Mapping[str, T], after: Mapping[str, T | None]) -> dict[str, T | None]:
    """Return the documents that differ, by unit. None marks a deleted document."""
    return {unit: after.get(unit) for unit in {**before, **after} if before.get(unit) != after.get(unit)}


def imported_record(ledger: Ledger, override: SourceOverride | None = None) -> EnvironmentRecord | None:
    """Return the environment's record with the source commit of the last imported reconcile, or None if unchanged.

    Pass `override` if an earlier run, such as the dead one, chose its commit with --source. The new record gets that
    override, updated to the imported commit. Without `override`, the record shows an ordinary deployment.
    """
    record = ledger.snapshot.environment_record
    commits = reconciled_commits(ledger.takeover.runs)
    if record is None or not commits:
        return None
    if commits[-1] == record.source_commit:
        return None
    if override is not None:
        override = replace(override, source_commit=commits[-1])
    return replace(record, source_commit=commits[-1], override=override, hotfix_units=imported_hotfix_units(ledger))


def imported_hotfix_units(ledger: Ledger) -> tuple[str, ...]:
    """Return `hotfix_units` after importing a dead reconcile, which may have left units at the override's commit."""
    snapshot = ledger.snapshot
    units = set(snapshot.environment_record.hotfix_units if snapshot.environment_record else ())
    if override := snapshot.override:
        units.update(name for name, each in ledger.documents.items() if each.source_commit == override.source_commit)
    return tuple(sorted(units))


def consumed_refs(ledger: Ledger, run: str) -> Consumption:
    """Return the refs that the transition commit of `run` deletes or keeps.

    All other runs' refs are deleted. But if `db` is still uncertain, `nyl recover --accept` needs the result that a
    dead run has for `db`. That run's ref is then copied to an *evidence ref*, which stays until no unit needs it.
    """
    snapshot = ledger.snapshot
    latest_observed = {unit: ledger.observed_of(unit) for unit in (*snapshot.observed, *ledger.results)}
    return Consumption(
        runs=frozenset(snapshot.runs) - {run},  # run refs to delete
        retired=runs_needed(ledger.takeover.runs, latest_observed),  # run refs to copy to evidence refs
        evidence=frozenset(snapshot.evidence_refs)
        - runs_needed(snapshot.evidence_refs, latest_observed),  # copies to delete
    )
