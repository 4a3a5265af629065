"""`nyl lease show` and `nyl lease break`.

A killed run keeps its lease until that expires. To continue sooner, a person finds the run with `show_lease`, breaks
its lease with `break_lease`, and imports its results with `nyl recover`. Both functions open the state with
`recorded_store`, so they also work for an environment that is no longer declared.
"""

from collections.abc import Mapping
from typing import Any

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import is_name
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.environment_lookup import environment_named
from nyl.engine.prepare.states.states import States
from nyl.git.config import Identity
from nyl.project.resources import StateLocation
from nyl.state.model.coordination import Break, Lease
from nyl.state.model.lease import unrecorded_breaks
from nyl.state.model.refs import RunRefKind
from nyl.state.model.snapshot import RunRef
from nyl.state.storage.errors import state_moved
from nyl.state.store import StateStore


def break_lease(
    workspace: Workspace, environment: str, reason: str, author: Identity | None, run: str | None = None
) -> Report:
    """Break an environment's lease, so that its holder can no longer write state. Import that run next.

    This does not stop the holder's process. Pass the holder's run ID as `run` to avoid breaking a newer run's lease.

    Succeeds with a warning if the lease is free. Raises NYL-LEASE-UNBREAKABLE if it is already broken, or if `run` is
    given and is not its holder.
    """
    identity = commit_identity(workspace, author)
    broken = recorded_store(workspace, environment).break_lease(identity, reason, run)
    declared = environment in workspace.worktree.environments
    warning = _break_warning(environment, broken, declared=declared) if broken else _no_holder_warning(environment)
    section = EnvironmentReport(environment, diagnostics=(warning,))
    details = {"broken": f"run {broken.run}" if broken else "nothing"}
    return Report(ReportKind.OPERATION, (section,), operation="lease-break", details=details)


def show_lease(workspace: Workspace, environment: str) -> Report:
    """Report the lease, the run refs, and the breaks that no transition commit has recorded yet. Takes no lock.

    A runner that seemed dead may still finish a unit that nyl has since marked as uncertain. nyl keeps such a run as
    `evidence`, so that `nyl recover --accept` can use its checkpoint.
    """
    access = recorded_store(workspace, environment).access
    fetched = access.fetch_tips()  # One fetch returns the commits of all the environment's refs.
    lease = access.lease(fetched)
    evidence_runs = sorted(fetched.of_runs(RunRefKind.EVIDENCE))
    runs = access.coordination.runs(fetched, known={})
    details: dict[str, Any] = {
        "lease": _lease_document(lease) if lease else None,
        "runs": [_run_document(runs[run]) for run in sorted(runs)],
        "evidence": evidence_runs,
        "breaks": [_break_document(broken) for broken in unrecorded_breaks(lease, runs)],
    }
    return Report(ReportKind.OPERATION, (EnvironmentReport(environment),), operation="lease-show", details=details)


def recorded_store(workspace: Workspace, name: str) -> StateStore:
    """Open an environment's state at its declared location, or on the default refs if it is not declared.

    This skips the usual check for unpublished results of --local runs, so the caller must not write to a state ref.
    Raises NYL-STATE-MOVED, and NYL-ENVIRONMENT-UNKNOWN if an undeclared environment has no state or its remote is
    unreachable.
    """
    states = States(workspace)
    try:
        environment = environment_named(workspace, name)
    except NylError as error:
        may_be_former_environment = error.diagnostic.code is Code.ENVIRONMENT_UNKNOWN and is_name(name)
        if not may_be_former_environment:
            raise
        store = _find_undeclared(states, name, unknown_name=error)
        if store is None:
            raise
        return store
    return states.open_unchecked(environment)


def _break_warning(environment: str, broken: Lease, *, declared: bool) -> Diagnostic:
    fix = "make sure the runner is gone; units it was executing become uncertain at the next run"
    if not declared:
        recover = command("recover", environment)
        fix = Sentence(fix, "; to import the run, use ", recover, f" from a revision that declares {environment}")
    return Diagnostic(
        Code.LEASE_HELD,
        f"the lease of run {broken.run} by {broken.runner} was broken; if that run is still alive it may still "
        "cause effects, but it can no longer write state",
        fix,
        Severity.WARNING,
        environment,
    )


def _no_holder_warning(environment: str) -> Diagnostic:
    return Diagnostic(
        Code.LEASE_UNBREAKABLE,
        f"no run holds {environment}, so there was no lease to break",
        Sentence("no action is needed; to list unimported runs, use ", command("lease show", environment)),
        Severity.WARNING,
        environment,
    )


def _lease_document(lease: Lease) -> Mapping[str, Any]:
    return {
        "state": lease.state.value,
        "run": lease.run,
        "operation": lease.operation,
        "runner": lease.runner,
        "takenAt": lease.taken_at.iso(),
        "deadline": lease.deadline.iso(),
        "executing": list(lease.executing),
    }


def _run_document(ref: RunRef) -> Mapping[str, Any]:
    record = ref.record
    return {
        "run": record.run,
        "operation": record.operation,
        "runner": record.runner,
        "state": record.state.value,
        "deadline": record.deadline.iso(),
        "executing": sorted(record.executing),
        "checkpoints": sorted(ref.checkpoints),
    }


def _break_document(broken: Break) -> Mapping[str, Any]:
    return {"run": broken.run, "by": broken.by, "at": broken.at.iso(), "reason": broken.reason}


def _find_undeclared(states: States, name: str, unknown_name: NylError) -> StateStore | None:
    """Look for an undeclared environment on the default refs. Return None if the remote has none of them.

    If the remote is unreachable, raise the caller's error `unknown_name`, with that fact added to its message.
    """
    default_location = StateLocation.usual(name)
    store = states.open_unchecked_at(name, default_location)
    access = store.access
    try:
        fetched = access.fetch_tips()
    except NylError as unreachable:
        raise _lookup_error(unknown_name, unreachable) from unreachable
    if not fetched.commits:
        return None
    # Read state.yaml, the *record*, from a state branch. It specifies the state's refs, or where the state has moved.
    state_commits = [commit for ref in store.refs.state if (commit := fetched.at(ref))]
    records = (access.documents.state_record(commit) for commit in state_commits)
    record = next((each for each in records if each), None)
    if record is None:
        return store  # Some ref exists, such as a lease, and there is no record of another location.
    if record.moved is not None:
        raise state_moved(store.refs, record.moved)
    # The lease and the run refs may have been configured with another prefix than refs/nyl.
    prefix = record.location.get("coordinationRefPrefix", default_location.coordination_prefix)
    return states.open_unchecked_at(name, replace(default_location, coordination_prefix=prefix))


def _lookup_error(unknown_name: NylError, unreachable: NylError) -> NylError:
    diagnostic = unknown_name.diagnostic
    cause = unreachable.diagnostic
    message = (
        f"{diagnostic.message} The remote could not be checked for a former environment with that name. {cause.message}"
    )
    return NylError(diagnostic.code, message, Sentence(diagnostic.fix, "; for a former environment, ", cause.fix))
