"""Find the changes that a reconcile stores for the units that did not run.

Suppose that a commit changes only the deletion policy of `app`. Its execution key stays the same, so it does not run,
but its stored document must get the new policy. A hold that arrived during the run is stored in the same way.

The functions return a copy of the finished run, whose ledger also has these changes.
"""

from nyl.engine.execution.scheduling.record_changes import fetch_step_files, needs_new_document
from nyl.engine.execution.scheduling.records import desired_document, with_secret_ranges
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.executions.holds import DeclaredKinds, HeldDeclaration, with_pending
from nyl.engine.rules.removal.lifecycle import mark_active
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.engine.run.finished_run import FinishedRun
from nyl.state.model.documents import DesiredUnit, LifecycleState


def with_unexecuted_changes(finished: FinishedRun) -> FinishedRun:
    """Add the edits of the selected units that are current or held, and the holds that were sent to the run."""
    # An edit to a script's `verify` or `teardown` files runs nothing. Fetch the recorded files to detect such an edit.
    fetch_step_files(finished.prepared, finished.resolutions, finished.ledger)
    ledger = finished.ledger.copy()
    completed = finished.with_ledger(ledger)
    ledger.apply(Edits(_edited_current_units(completed, finished.only)))
    for name in _unselected_lifecycle_changes(completed):
        ledger.reset_document(name, before=None)
    # Record the holds after the other changes, so that none of those can discard a hold.
    ledger.write_holds(DeclaredKinds(finished.facts.source_commit, finished.prepared.kinds))
    ledger.apply(Edits(_edited_held_units(completed)))
    return completed


def with_unselected_edits(finished: FinishedRun) -> FinishedRun:
    """Add the edits of the current units that --unit left out, such as a new entry in `attestations`."""
    ledger = finished.ledger.copy()
    ledger.apply(Edits(_edited_current_units(finished, only=None)))
    return finished.with_ledger(ledger)


def _edited_current_units(finished: FinishedRun, only: frozenset[str] | None) -> dict[str, DesiredUnit]:
    """Return new documents for the current units whose edits do not affect the execution key."""
    documents = {}
    for name, resolution in finished.resolutions.items():
        if only is not None and name not in only:
            continue
        has_current_receipt = resolution.status is DecisionStatus.CURRENT or resolution.decision.awaits_drift_repair
        # A unit that a rollback or hotfix skips is not deployed as declared, so its declaration must not be recorded.
        if not has_current_receipt or resolution.is_skipped:
            continue
        stored = finished.ledger.snapshot.desired.get(name)
        if stored is None:
            continue
        if _is_rewritten(finished.ledger, name, stored):
            continue
        document = desired_document(finished.facts, finished.prepared.units[name], resolution, stored)
        if needs_new_document(stored, document, finished.prepared.step_files):
            # This metadata about secrets can differ from job to job, so it is added only after the comparison.
            documents[name] = with_secret_ranges(finished.facts, document)
    return documents


def _is_rewritten(ledger: Ledger, name: str, stored: DesiredUnit) -> bool:
    """Return whether this run has written or imported a new document for a unit, which must not be overwritten."""
    written = ledger.changed_documents.get(name)
    # Merely making the unit active again, as when a retained unit is declared again, does not count.
    return written not in (None, mark_active(stored))


def _unselected_lifecycle_changes(finished: FinishedRun) -> set[str]:
    """Return the units outside --unit whose lifecycle would change, such as a retained unit that is declared again."""
    if finished.only is None:
        return set()
    # `moves` has the lifecycle changes that the run made at its start, such as from active to deleting for a unit that
    # is no longer declared.
    with_new_lifecycle = finished.deletions.marks.transitions.keys()
    imported = finished.ledger.takeover.touched  # the units that the import of dead runs has changed
    included = finished.only | imported | {*finished.outcome.dispatched, *finished.ledger.renames.values()}
    return with_new_lifecycle - included


def _edited_held_units(finished: FinishedRun) -> dict[str, DesiredUnit]:
    """Return new documents for the held units, with the changes that wait for the end of the hold."""
    documents = {}
    for name, document in finished.ledger.documents.items():
        is_selected = finished.only is None or name in finished.only
        if document.lifecycle is not LifecycleState.HELD or not is_selected:
            continue
        if name in finished.ledger.restoring:  # The run has not resolved the source's version.
            continue
        updated = with_pending(document, held_declaration(finished, name))
        if updated is not document:
            documents[name] = updated
    return documents


def held_declaration(finished: FinishedRun, name: str) -> HeldDeclaration:
    """Return a held unit's kind and execution key in the source commit. Both are None if it is not declared."""
    kind = finished.prepared.kinds.get(name)
    resolution = finished.resolutions.get(name)
    return HeldDeclaration(finished.facts.source_commit, kind, resolution.key if resolution else None)
