"""`nyl state init`: create an environment's state."""

import nyl
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.requests import Selection
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.model.selectors import select_environments
from nyl.engine.prepare.repository.runners import runner_name
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.git.config import Identity
from nyl.state.model.coordination import stored_location
from nyl.state.model.documents import StateRecord
from nyl.state.storage.history_errors import started_over
from nyl.state.store import StateStore
lazy from nyl.state.init import InitRequest


def initialize_state(workspace: Workspace, name: str, author: Identity | None) -> Report:
    """Create an environment's state (`nyl state init`).

    Raises NYL-COMMIT-IDENTITY-MISSING before contacting the remote, NYL-STATE-EXISTS and NYL-STATE-DIVERGED.
    """
    request = _init_request(workspace, author)
    store = state_of(workspace, name)
    return _init_report(name, store, store.initialize(request))


def initialize_states(workspace: Workspace, selection: Selection, author: Identity | None) -> Report:
    """Create the missing states of the selected environments, or of all for an empty selection.

    An error in one environment does not stop the others. Raises NYL-ENVIRONMENT-UNKNOWN and
    NYL-COMMIT-IDENTITY-MISSING before any state is created.
    """
    project = workspace.worktree
    if selection.is_empty:
        selection = Selection(names=tuple(project.environments))
    selected = select_environments(project.environments, project.groups, selection)
    if not selected:
        raise NylError(Code.ENVIRONMENT_UNKNOWN, "The project has no environments.", "run `nyl create environment dev`")
    request = _init_request(workspace, author)
    reports, created, existing = [], [], []
    for name in (environment.name for environment in selected):
        try:
            store = state_of(workspace, name)
            report = _existing_state_report(name, store)
            if report is not None:
                reports.append(report)
                existing.append(name)
            else:
                init_report = _init_report(name, store, store.initialize(request))
                reports.append(replace(init_report.environments[0], details=init_report.details))
                created.append(name)
        except NylError as error:
            reports.append(EnvironmentReport.failed(name, error))
    details = {"initialized": created, "alreadyInitialized": existing}
    return Report(ReportKind.OPERATION, tuple(reports), operation="state-init", details=details)


def reinitialize_state(workspace: Workspace, name: str, author: Identity | None) -> Report:
    """Create a state on the history of a deleted or moved one (`--fresh`). Raises NYL-STATE-EXISTS."""
    request = _init_request(workspace, author)
    store = state_of(workspace, name)
    return _init_report(name, store, store.initialize_anew(request))


def _init_request(workspace: Workspace, author: Identity | None) -> InitRequest:
    return InitRequest(commit_identity(workspace, author), runner_name(workspace.environ), nyl.__version__)


def _existing_state_report(name: str, store: StateStore) -> EnvironmentReport | None:
    try:
        snapshot = store.read()
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING:
            return None
        raise
    store.check_project(snapshot)
    details = {"repository": store.access.remote.description}
    return EnvironmentReport(name, desired=snapshot.desired_commit, observed=snapshot.observed_commit, details=details)


def _init_report(name: str, store: StateStore, record: StateRecord) -> Report:
    snapshot = store.read()
    # The new state has no runs yet, so a run ref with the same branches and directory belongs to an earlier state.
    # Warn that the earlier state's units may run again.
    location = stored_location(store.refs.location)
    run_refs = {**snapshot.runs, **snapshot.evidence_refs}
    earlier_runs = [run for run, ref in run_refs.items() if ref.record.location == location]
    environment_report = EnvironmentReport(
        name,
        diagnostics=(started_over(store.refs, earlier_runs[0]),) if earlier_runs else (),
        desired=snapshot.desired_commit,
        observed=snapshot.observed_commit,
        written=frozenset({"desired", "observed"}),
    )
    details = {
        "desired": snapshot.desired_commit,
        "observed": snapshot.observed_commit,
        "repository": store.access.remote.description,
        "desiredRef": store.refs.desired,
        "observedRef": store.refs.observed,
        "initializedBy": record.initialized_by,
    }
    return Report(ReportKind.OPERATION, (environment_report,), operation="state-init", details=details)
