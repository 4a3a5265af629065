"""`nyl state publish` and `nyl state reset`: push or discard the results of --local runs."""

from datetime import timedelta

import nyl
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.states import States, environment_named, runner_name
from nyl.engine.prepare.workspace import Workspace, commit_identity
from nyl.engine.run.transaction import (
    Transaction,
)
from nyl.git.config import Identity
from nyl.git.remote.remotes import Remote
from nyl.git.repository import remote_name
from nyl.state.admin.local import Dropped, Published, ResetRequest, await_import, drop, publish
from nyl.state.model.commit_message import SOURCE_COMMIT, parse_transition
from nyl.state.model.paths import StateRefs
from nyl.state.storage.access import StateAccess
from nyl.state.store import StateStore

PUBLISH = "state-publish"
RESET = "state-reset"


def publish_state(
    workspace: Workspace, environment: str, author: Identity | None, wait_lease: timedelta | None
) -> Report:
    """Push the results of local runs to the state's remote.

    Raises NYL-STATE-UNPUBLISHED if the remote changed, NYL-LEASE-HELD, NYL-LEASE-BROKEN and NYL-PUSH-REFUSED, all
    without writing.
    """
    identity = commit_identity(workspace, author)
    store = States(workspace).online(environment_named(workspace, environment))
    request = Transaction(workspace, store, PUBLISH, identity, wait_lease, workspace.head or "", imports=True).request
    if not isinstance(store.access.remote, Remote):
        await_import(store, request, wait_lease)
        return _report(environment, PUBLISH, {"commits": 0})
    published = publish(store, request, wait_lease)
    warnings = (*_missing_sources(workspace, store, published), *_import_warnings(environment, published))
    return _report(environment, PUBLISH, _published_details(store.refs, published), warnings)


def reset_state(workspace: Workspace, environments: tuple[str, ...], reason: str, author: Identity | None) -> Report:
    """Discard the unpublished results of local runs, without contacting a remote.

    Raises NYL-STATE-IN-USE if unselected environments would lose work, NYL-LEASE-HELD, NYL-LEASE-BROKEN and
    NYL-PUSH-REFUSED. Environments before the failing one stay reset.
    """
    identity, states = commit_identity(workspace, author), States(workspace)
    request = ResetRequest(identity, runner_name(workspace.environ), reason, nyl.__version__, frozenset(environments))
    sections: list[EnvironmentReport] = []
    details: dict[str, object] = {}
    for name in environments:
        declared = environment_named(workspace, name)
        dropped = _discard(states.online(declared).access, states.local(declared).access, request)
        sections.append(
            EnvironmentReport(name, diagnostics=_effect_warnings(name, dropped), details=_dropped_details(dropped))
        )
    if len(environments) == 1:
        details = dict(sections[0].details)
    return Report(ReportKind.OPERATION, tuple(sections), operation=RESET, details=details)


def _report(
    environment: str, operation: str, details: dict[str, object], warnings: tuple[Diagnostic, ...] = ()
) -> Report:
    section = EnvironmentReport(environment, diagnostics=warnings)
    return Report(ReportKind.OPERATION, (section,), operation=operation, details=details)


def _missing_sources(workspace: Workspace, store: StateStore, published: Published) -> tuple[Diagnostic, ...]:
    """Warn about source commits that other clones cannot fetch. Worktree snapshots are published with the state."""
    records = [parse_transition(store.access.message(commit)) for commit in published.commits]
    wanted = dict.fromkeys(
        record.trailers[SOURCE_COMMIT]
        for record in records
        if SOURCE_COMMIT in record.trailers and "worktreeSource" not in record.summary
    )
    remote = SourceRemote(workspace)
    if not wanted or remote.is_embedded:
        return ()
    try:
        missing = [commit for commit in wanted if not remote.search(commit, ["refs/heads/*"])]
    except NylError:
        return ()  # the state is already published, and this check is only advisory
    return tuple(
        Diagnostic(
            Code.SOURCE_UNREACHABLE,
            f"local runs of {store.refs.environment} used commit {commit}, which is not on any branch of "
            f"{remote.description}; other clones need it to tear down the units",
            f"push it with `git push {remote_name(workspace.repository)} {commit}:refs/heads/<branch>`",
            Severity.WARNING,
            store.refs.environment,
        )
        for commit in missing
    )


def _import_warnings(environment: str, published: Published) -> tuple[Diagnostic, ...]:
    return tuple(
        Diagnostic(
            Code.RUN_UNIMPORTED,
            f"run {run} of {environment} stopped without a transition commit; its checkpoints were published but not "
            "imported",
            f"import them with `nyl reconcile -e {environment}` or `nyl recover -e {environment}`",
            Severity.WARNING,
            environment,
        )
        for run in published.runs
    )


def _published_details(refs: StateRefs, published: Published) -> dict[str, object]:
    tips = {"desired": published.tips.get(refs.desired), "observed": published.tips.get(refs.observed)}
    commits = {name: commit for name, commit in tips.items() if commit is not None}
    return {**commits, "commits": len(published.commits), **({"runs": list(published.runs)} if published.runs else {})}


def _discard(online: StateAccess, local: StateAccess, request: ResetRequest) -> Dropped:
    """Discard local work. A state without a remote has no local copy, and so no local work."""
    if isinstance(online.remote, Remote):
        return drop(online, local, request)
    online.check_unclaimed(online.look())
    return Dropped()


def _effect_warnings(environment: str, dropped: Dropped) -> tuple[Diagnostic, ...]:
    """Warn that the effects of local runs remain after their record is discarded."""
    if not dropped.units:
        return ()
    return (
        Diagnostic(
            Code.STATE_UNPUBLISHED,
            f"the state of {environment} has no record of the changes that local runs made to "
            f"{', '.join(dropped.units)}",
            f"review the discarded commits with `git log {dropped.kept}`; if a unit must not run again, hold it with "
            f"`nyl hold -e {environment} --unit <unit>`",
            Severity.WARNING,
            environment,
        ),
    )


def _dropped_details(dropped: Dropped) -> dict[str, object]:
    kept = {"kept": dropped.kept} if dropped.kept else {}
    return {"commits": len(dropped.commits), "runs": list(dropped.runs), "units": list(dropped.units), **kept}
