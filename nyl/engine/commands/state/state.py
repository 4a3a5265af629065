"""`nyl state show` and `nyl state check`: inspect an environment's state without changing it."""

from typing import Any

from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.state.admin.check import check, raw_documents
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.store import StateStore


def stored_documents(workspace: Workspace, name: str, revision: str | None) -> dict[str, Any]:
    """Return an environment's stored documents by path (`nyl state show`)."""
    store, snapshot = recorded_state(workspace, name, revision)
    return raw_documents(store.access, snapshot)


def check_state(workspace: Workspace, name: str) -> Report:
    """Validate an environment's whole state and report problems without repairing them (`nyl state check`)."""
    result = check(state_of(workspace, name).access)
    diagnostics = tuple(
        diagnostic for problem in result.problems for diagnostic in problem.about(environment=name).diagnostics
    )
    environment_report = EnvironmentReport(name, diagnostics=diagnostics)
    details = {"documents": result.documents, "commits": result.commits, "problems": len(diagnostics)}
    return Report(ReportKind.OPERATION, (environment_report,), operation="state-check", details=details)


def recorded_state(workspace: Workspace, name: str, revision: str | None) -> tuple[StateStore, StateSnapshot]:
    """Return an environment's store and its state, now or at `revision`. Raises NYL-STATE-MISSING."""
    store = state_of(workspace, name)
    return store, store.read() if revision is None else store.read_at(revision)
