"""`nyl state publish` and `nyl state reset`: push or discard the results of --local runs.

While the Git host is down, `nyl reconcile --local` commits to the clone's own copy of the state. Afterwards:

    Function        The remote state                 The local commits are
    publish_state   has not changed meanwhile        pushed
    publish_state   has changed, or *diverged*       pushed as run refs, which the next reconcile imports like dead runs
    reset_state     is not contacted                 discarded

In the last two cases, a local backup ref keeps the commits. The report calls that ref `kept`.
"""

from datetime import timedelta

import nyl
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.state import publish_steps
from nyl.engine.commands.state.publish_steps import LocalRunImport
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.repository.runners import runner_name
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.environment_lookup import environment_named
from nyl.engine.prepare.states.states import States, artifact_reader
from nyl.engine.rules.runs.local_runs import as_run_ref, conflicting_units, lasting_holds
from nyl.engine.run.transaction import Transaction
from nyl.git.config import Identity
from nyl.git.remote.remotes import Remote
from nyl.state.admin.diverged import push_runs, read_diverged, write_runs
from nyl.state.admin.publish import Published, check_lease_not_broken, publish
from nyl.state.admin.reset import Dropped, ResetRequest, drop
from nyl.state.model.refs import StateRefs
from nyl.state.model.snapshot import RunRef
from nyl.state.storage.writer import Committer
from nyl.state.store import StateStore
lazy from nyl.state.leasing.acquire import RunRequest

PUBLISH = "state-publish"
RESET = "state-reset"


def publish_state(
    workspace: Workspace, environment: str, author: Identity | None, wait_lease: timedelta | None
) -> Report:
    """Push the results of local runs to the state's remote.

    Raises NYL-STATE-UNPUBLISHED if the results have diverged and cannot be converted to run refs. Also raises
    NYL-LEASE-HELD, NYL-LEASE-BROKEN and NYL-PUSH-REFUSED. Nothing is written in those cases.
    """
    identity = commit_identity(workspace, author)
    # This is the state that runs use without --local. It is on the remote, or in this clone if there is no remote.
    shared_store = States(workspace).open_remote(environment_named(workspace, environment))
    lease_request = _lease_request(workspace, shared_store, identity, wait_lease)
    has_remote = isinstance(shared_store.access.remote, Remote)
    if not has_remote:
        # Runs commit to the only copy of the state, so there is nothing to publish. If the lease is broken, that copy
        # lacks a dead run's results. Fail then, unless another command imports those results within `wait_lease`.
        check_lease_not_broken(shared_store, lease_request, wait_lease)
        return _report(environment, PUBLISH, {"commits": 0})
    published = publish(shared_store, lease_request, wait_lease)
    if published.is_behind_remote:
        return _publish_as_runs(workspace, environment, identity, published)
    warnings = publish_steps.missing_source_warnings(workspace, shared_store, published.commits)
    warnings += publish_steps.interrupted_run_warnings(environment, published)
    return _report(environment, PUBLISH, _published_details(shared_store.refs, published), warnings)


def reset_state(workspace: Workspace, environments: tuple[str, ...], reason: str, author: Identity | None) -> Report:
    """Discard the unpublished results of local runs, without contacting a remote.

    Raises NYL-STATE-IN-USE if unselected environments would lose work, NYL-LEASE-HELD, NYL-LEASE-BROKEN and
    NYL-PUSH-REFUSED. Environments before the failing one stay reset.
    """
    identity = commit_identity(workspace, author)
    states = States(workspace)
    request = ResetRequest(identity, runner_name(workspace.environ), reason, nyl.__version__, frozenset(environments))
    environment_reports: list[EnvironmentReport] = []
    for name in environments:
        dropped = _discard(states, name, request)
        warnings = _lost_record_warnings(name, dropped)
        environment_reports.append(EnvironmentReport(name, diagnostics=warnings, details=_dropped_details(dropped)))
    details = dict(environment_reports[0].details) if len(environments) == 1 else {}
    return Report(ReportKind.OPERATION, tuple(environment_reports), operation=RESET, details=details)


def _lease_request(
    workspace: Workspace, store: StateStore, identity: Identity, wait_lease: timedelta | None
) -> RunRequest:
    """Return a lease request that may take over a dead run's lease. The `Transaction` only builds that request."""
    return Transaction(workspace, store, PUBLISH, identity, wait_lease, workspace.head or "", imports=True).request


def _publish_as_runs(workspace: Workspace, environment: str, identity: Identity, published: Published) -> Report:
    """Push the local runs as run refs, and then move the local commits to a backup ref."""
    converted = _convert_environments(States(workspace), environment)
    primary = converted[environment]

    committer = Committer(identity, workspace.clock.now())
    ref_updates = []
    for work in converted.values():
        work.local_store.access.check_movable()  # Raises if a local state branch is checked out.
        ref_updates += write_runs(work.diverged, work.runs, work.holds, committer)
    # This needs no lease, because the run that imports the results compares them with the state at that time.
    push_runs(primary.remote_store.access, ref_updates)

    runner = runner_name(workspace.environ)
    request = ResetRequest(identity, runner, "published as runs", nyl.__version__, frozenset(converted))
    dropped = {
        name: drop(work.remote_store.access, work.local_store.access, request) for name, work in converted.items()
    }
    backup_ref = dropped[environment].kept or ""

    warnings = publish_steps.remaining_steps(workspace, converted, primary, backup_ref)
    details = _published_details(primary.remote_store.refs, replace(published, runs=tuple(sorted(primary.runs))))
    return _report(environment, PUBLISH, {**details, "kept": backup_ref}, warnings)


def _convert_environments(states: States, environment: str) -> dict[str, LocalRunImport]:
    """Convert the local runs of `environment`, and of every environment that has local commits on the same refs."""
    converted: dict[str, LocalRunImport] = {}
    unread = {environment}
    while unread:
        name = min(unread)
        converted[name] = _convert_local_runs(states, name)
        unread = (unread | converted[name].diverged.environments) - converted.keys()
    return converted


def _convert_local_runs(states: States, name: str) -> LocalRunImport:
    """Convert an environment's local runs to run refs. Units that also ran on the remote get a conflict warning."""
    declaration = environment_named(states.workspace, name)
    shared_store = states.open_remote(declaration)
    diverged = read_diverged(shared_store.access)
    shared_store.check_project(diverged.remote)
    runs: dict[str, RunRef] = {}
    holds = {}
    skipped = []
    for local_run in diverged.runs:
        run_ref = as_run_ref(local_run, read_artifact=artifact_reader(shared_store))
        remaining_holds = lasting_holds(local_run, diverged.latest)  # those that the latest local state still has
        if remaining_holds:
            holds[local_run.record.run] = remaining_holds
        has_something_to_import = bool(run_ref.checkpoints or remaining_holds)
        if has_something_to_import:
            runs[local_run.record.run] = run_ref
        elif local_run.record.operation != "reconcile":
            # Tell the user to repeat this operation. A reconcile is not listed, because the next one does its work.
            skipped.append(local_run.headline)
    runs |= diverged.interrupted  # These runs wrote no commit, and still have their local run refs.
    remote_state, last_common_commit = diverged.remote, diverged.base
    changed_on_remote = shared_store.results_since(remote_state, last_common_commit, runs.values())
    return LocalRunImport(
        remote_store=shared_store,
        conflicts=conflicting_units(runs, remote_state, changed_on_remote),
        local_store=states.open_local_copy(declaration),
        diverged=diverged,
        runs=runs,
        holds=holds,
        skipped_operations=skipped,
        source=declaration.source,
    )


def _report(
    environment: str, operation: str, details: dict[str, object], warnings: tuple[Diagnostic, ...] = ()
) -> Report:
    environment_report = EnvironmentReport(environment, diagnostics=warnings)
    return Report(ReportKind.OPERATION, (environment_report,), operation=operation, details=details)


def _published_details(refs: StateRefs, published: Published) -> dict[str, object]:
    tips = {"desired": published.tips.get(refs.desired), "observed": published.tips.get(refs.observed)}
    details: dict[str, object] = {name: commit for name, commit in tips.items() if commit is not None}
    details["commits"] = len(published.commits)
    if published.runs:
        details["runs"] = list(published.runs)
    return details


def _discard(states: States, name: str, request: ResetRequest) -> Dropped:
    """Discard an environment's local work. A state without a remote has none, but its lease must still be free."""
    declaration = environment_named(states.workspace, name)
    shared_store = states.open_remote(declaration)  # Opening the store does not contact the remote.
    local_store = states.open_local_copy(declaration)
    if isinstance(shared_store.access.remote, Remote):
        return drop(shared_store.access, local_store.access, request)
    shared_store.access.check_lease_available(shared_store.access.fetch_tips())
    return Dropped()


def _lost_record_warnings(environment: str, dropped: Dropped) -> tuple[Diagnostic, ...]:
    """Warn that the effects of local runs remain after their record is discarded."""
    if not dropped.units:
        return ()
    units = ", ".join(dropped.units)
    message = f"the state of {environment} has no record of the changes that local runs made to {units}"
    fix = Sentence(
        f"review the discarded commits with `git log {dropped.kept}`; if a unit must not run again, hold it with ",
        command("hold", environment, unit="<unit>"),
    )
    return (Diagnostic(Code.STATE_UNPUBLISHED, message, fix, Severity.WARNING, environment),)


def _dropped_details(dropped: Dropped) -> dict[str, object]:
    kept = {"kept": dropped.kept} if dropped.kept else {}
    return {"commits": len(dropped.commits), "runs": list(dropped.runs), "units": list(dropped.units), **kept}
