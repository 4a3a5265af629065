"""Write a preview's record, and build the reports that `up`, `down` and `prune` share."""

from collections.abc import Callable

from nyl.core.codes import Code
from nyl.core.sentences import Clauses
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Result
from nyl.engine.prepare.states.owner import WorkspaceOwner
from nyl.engine.run.state_operations import Actor, DraftTransition, StateChange, StateOperation, with_commit_message
from nyl.engine.run.transaction import Transaction, decide_and_write
from nyl.state.leasing.session import Session
from nyl.state.model.documents import PreviewRecord
from nyl.state.model.snapshot import StateSnapshot, Transition

_ABOUT_LEFTOVERS = (Code.TEARDOWN_INCOMPLETE, Code.PREVIEW_SHARED, Code.UNIT_RELEASED)
"""The warnings that a later run cannot repeat, because their unit has left the state."""


def write_record(
    transaction: Transaction,
    session: Session,
    operation: str,
    record: PreviewRecord,
    archive: tuple[str, ...] = (),
    changes: Callable[[StateSnapshot], DraftTransition] = lambda _: DraftTransition(),
) -> None:
    """Store a preview's record and other `changes` without releasing the lease. `archive` stays reachable."""
    workspace = transaction.workspace
    actor = Actor(transaction.identity, transaction.run, workspace.clock.now())

    def decide(snapshot: StateSnapshot) -> Transition:
        summary = {"sourceCommit": record.source_commit, "expiresAt": record.expires_at.iso_seconds()}
        stored = replace(snapshot.record, preview=record)
        if archive:  # the project's path must be the one in the source commit
            stored = replace(stored, project=WorkspaceOwner(workspace, transaction.store.refs.location).project_field())
        draft = replace(changes(snapshot), summary=summary, record=stored)
        return with_commit_message(
            workspace, StateOperation(operation, snapshot.environment), StateChange(draft), actor
        )

    decide_and_write(session, decide, lambda transition: session.amend(transition, archive))


def combined(first: EnvironmentReport, second: EnvironmentReport) -> EnvironmentReport:
    """Return the report of two consecutive runs. A unit keeps its first result if the second run did not change it."""
    later = {row.unit: row for row in second.units}
    rows = {row.unit: row for row in first.units}
    rows |= {name: row for name, row in later.items() if name not in rows or row.verdict is not Result.CURRENT}
    for name in later.keys() & {row.unit for row in first.units if row.verdict is Result.REMOVED}:
        row = rows[name]
        # A result such as `blocked` would otherwise suggest that the old version is still deployed.
        if row.verdict not in (Result.EXECUTED, Result.RECOVERED, Result.REMOVED):
            rows[name] = replace(row, detail=Clauses("its previous resources were torn down", row.detail))
    gone = {row.unit for row in first.units if row.verdict in (Result.REMOVED, Result.RELEASED)}
    kept = (each for each in first.diagnostics if each.unit in gone and each.code in _ABOUT_LEFTOVERS)
    diagnostics = (*kept, *second.diagnostics)
    return replace(second, units=tuple(rows.values()), written=first.written | second.written, diagnostics=diagnostics)
