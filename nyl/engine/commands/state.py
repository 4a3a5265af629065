"""`nyl state`: initialize, inspect, publish, reset and delete an environment's state, and forget its units."""

from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from msgspec import Struct

import nyl
from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.commands.teardown import tear_down_environment
from nyl.engine.model.requests import Selection, TeardownRequest, no_such_unit, select_environments
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind, Result
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.states import States, environment_named, runner_name, state_of
from nyl.engine.prepare.workspace import Workspace, commit_identity
from nyl.engine.rules.attempts import may_exist
from nyl.engine.rules.evidence import obsolete_evidence
from nyl.engine.rules.lifecycle import abandon_command
from nyl.engine.run.dead_runs import imported_state
from nyl.engine.run.transaction import (
    DraftTransition,
    StateChange,
    StateOperation,
    Transaction,
    named_units,
    operate,
    take,
)
from nyl.git.config import Identity
from nyl.git.remote.remotes import Remote
from nyl.git.repository import remote_name
from nyl.state.admin.check import check, raw_documents
from nyl.state.admin.local import Dropped, Published, ResetRequest, await_import, drop, publish
from nyl.state.model.commit_message import OPERATION, SOURCE_COMMIT, parse_transition
from nyl.state.model.coordination import stored_location
from nyl.state.model.documents import DesiredUnit, LifecycleState, StateRecord, TeardownProgress
from nyl.state.model.paths import StateRefs
from nyl.state.model.snapshot import Consumption, StateSnapshot
from nyl.state.storage.access import StateAccess
from nyl.state.storage.errors import started_over
from nyl.state.storage.history import TransitionCommit, history
from nyl.state.store import StateStore

if TYPE_CHECKING:
    from nyl.state.init import InitRequest

PUBLISH, RESET = "state-publish", "state-reset"
_SHOWN = 8


class PastTransition(Struct, frozen=True):
    """One transition of an environment, as `nyl history` lists it."""

    at: Instant
    operation: str
    author: str
    source: str | None
    run: str | None
    commit: str
    results: Mapping[str, str]
    """Unit -> its result or verification finding."""
    promotion: int | None = None
    """The sequence of the promotion that it recorded or applied."""
    attestation: Mapping[str, str] | None = None
    """The `unit`, `name` and `result` that `nyl attest` recorded."""
    waived: Mapping[str, Sequence[str]] | None = None
    """Unit -> the failed policies that an approval of its plan waived."""


def initialize_state(workspace: Workspace, name: str, author: Identity | None) -> Report:
    """Create an environment's state (`nyl state init`).

    Raises NYL-COMMIT-IDENTITY-MISSING before contacting the remote, NYL-STATE-EXISTS and NYL-STATE-DIVERGED.
    """
    founder, store = _founder(workspace, author), state_of(workspace, name)
    return _init_report(name, store, store.initialize(founder))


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
    founder = _founder(workspace, author)
    sections = tuple(_initialize_if_missing(workspace, environment.name, founder) for environment in selected)
    details = {
        "initialized": [section.environment for section in sections if section.written],
        "alreadyInitialized": [section.environment for section in sections if section.desired and not section.written],
    }
    return Report(ReportKind.OPERATION, sections, operation="state-init", details=details)


def reinitialize_state(workspace: Workspace, name: str, author: Identity | None) -> Report:
    """Create a state on the history of a deleted or moved one (`--fresh`). Raises NYL-STATE-EXISTS."""
    founder, store = _founder(workspace, author), state_of(workspace, name)
    return _init_report(name, store, store.initialize_anew(founder))


def past_transitions(workspace: Workspace, name: str, unit: str | None, limit: int | None) -> list[PastTransition]:
    """List an environment's transitions, newest first, optionally only those that affected `unit`."""
    store = state_of(workspace, name)
    return [_past_transition(entry) for entry in history(store.access, store.read(), unit, limit)]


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
    section = EnvironmentReport(name, diagnostics=diagnostics)
    details = {"documents": result.documents, "commits": result.commits, "problems": len(diagnostics)}
    return Report(ReportKind.OPERATION, (section,), operation="state-check", details=details)


def forget(workspace: Workspace, operation: StateOperation, units: Sequence[str]) -> Report:
    """Remove units from an environment's state.

    Raises NYL-UNIT-UNKNOWN, NYL-STATE-IN-USE and the errors of `operate`.
    """
    named = named_units(operation.environment, units)
    return operate(workspace, operation, lambda snapshot, _actor: forget_change(snapshot, named))


def forget_claims(workspace: Workspace, operation: StateOperation, units: Sequence[str]) -> Report:
    """Remove the units' recorded claims, so that their next run accepts the resources that it finds."""
    named = named_units(operation.environment, units)
    return operate(workspace, operation, lambda snapshot, _actor: _without_claims(snapshot, named))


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


def delete_state(workspace: Workspace, operation: StateOperation) -> Report:
    """Remove the state's files in a final commit, and keep its history.

    Raises NYL-STATE-IN-USE if an incarnation remains, and the errors of `operate`.
    """
    return operate(workspace, operation, lambda snapshot, _actor: _deletion_change(snapshot))


def decommission(workspace: Workspace, operation: StateOperation) -> Report:
    """Tear down every unit, then delete the state if all teardowns succeeded (`--teardown`).

    Raises NYL-LEASE-BROKEN or NYL-RUN-UNIMPORTED first, because an operator must review a dead run's uncertain units.
    """
    identity, store = commit_identity(workspace, operation.author), state_of(workspace, operation.environment)
    imported_state(store, workspace.clock.now(), lambda: take(workspace, store, operation, identity))
    request = TeardownRequest(
        operation.environment,
        everything=True,
        reason="decommission",
        author=operation.author,
        wait_lease=operation.wait_lease,
    )
    section = tear_down_environment(workspace, request)
    if kept := [row for row in section.units if row.verdict is Result.RETAINED and section.exit is Exit.OK]:
        name = operation.environment
        fix = f"run `nyl teardown -e {name} --all --allow-dependents`, then `nyl state delete -e {name}`"
        raise NylError(Code.STATE_IN_USE, f"Unit {kept[0].unit} of {name} is retained: {kept[0].detail}.", fix)
    if section.exit is not Exit.OK:
        results = {row.unit: str(row.verdict) for row in section.units}
        return Report(ReportKind.OPERATION, (section,), operation=operation.name, details={"left": results})
    report = delete_state(workspace, operation)
    ended = replace(report.environments[0], diagnostics=(*section.diagnostics, *report.environments[0].diagnostics))
    return replace(report, environments=(ended,))


def recorded_state(workspace: Workspace, name: str, revision: str | None) -> tuple[StateStore, StateSnapshot]:
    """Return an environment's store and its state, now or at `revision`. Raises NYL-STATE-MISSING."""
    store = state_of(workspace, name)
    return store, store.read() if revision is None else store.read_at(revision)


def forget_change(snapshot: StateSnapshot, units: Sequence[str]) -> StateChange:
    """Return the change that removes units. Raises NYL-UNIT-UNKNOWN and NYL-STATE-IN-USE."""
    for unit in units:
        document = snapshot.desired.get(unit)
        if document is None:
            raise no_such_unit(snapshot.environment, unit, snapshot.desired)
        obstacle = _forget_obstacle(document)
        is_incarnation = document.lifecycle is LifecycleState.ACTIVE and document.unit.uid is not None
        unused = is_incarnation and not may_exist(document, snapshot.observed.get(unit))
        if obstacle is not None and not unused:
            raise _unit_in_use(snapshot.environment, unit, *obstacle)
    after = dict.fromkeys(units)
    results = {unit: {"result": "forgotten", "uid": snapshot.desired[unit].unit.uid} for unit in units}
    used = [unit for unit in units if may_exist(snapshot.desired[unit], snapshot.observed.get(unit))]
    return StateChange(
        DraftTransition(
            desired=after,
            observed=dict.fromkeys(unit for unit in units if unit in snapshot.observed),
            summary={"units": results},
            consumes=Consumption(evidence=obsolete_evidence(snapshot.evidence, snapshot.observed, after)),
        ),
        count=f"{len(units)} forgotten",
        details={"forgotten": list(units)},
        diagnostics=tuple(_left_in_place(snapshot.environment, snapshot.desired[unit]) for unit in used),
    )


def _founder(workspace: Workspace, author: Identity | None) -> "InitRequest":
    from nyl.state.init import InitRequest

    return InitRequest(commit_identity(workspace, author), runner_name(workspace.environ), nyl.__version__)


def _initialize_if_missing(workspace: Workspace, name: str, founder: "InitRequest") -> EnvironmentReport:
    try:
        store = state_of(workspace, name)
        try:
            snapshot = store.read()
        except NylError as error:
            if error.diagnostic.code is not Code.STATE_MISSING:
                raise
            report = _init_report(name, store, store.initialize(founder))
            return replace(report.environments[0], details=report.details)
        store.check_project(snapshot)
    except NylError as error:
        return EnvironmentReport.failed(name, error)
    details = {"repository": store.access.remote.description}
    return EnvironmentReport(name, desired=snapshot.desired_commit, observed=snapshot.observed_commit, details=details)


def _init_report(name: str, store: StateStore, record: StateRecord) -> Report:
    snapshot = store.read()
    location = stored_location(store.refs.location)
    earlier = [run for run, ref in {**snapshot.runs, **snapshot.evidence}.items() if ref.record.location == location]
    section = EnvironmentReport(
        name,
        diagnostics=tuple(started_over(store.refs, run) for run in earlier[:1]),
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
    return Report(ReportKind.OPERATION, (section,), operation="state-init", details=details)


def _past_transition(entry: TransitionCommit) -> PastTransition:
    record = entry.record
    results = {
        unit: str(summary[key])
        for unit, summary in record.units.items()
        for key in ("result", "finding")
        if isinstance(summary, dict) and key in summary
    }
    return PastTransition(
        entry.at,
        record.trailers.get(OPERATION, ""),
        entry.author,
        record.trailers.get(SOURCE_COMMIT),
        record.run,
        entry.commit,
        results,
        record.summary.get("sequence") or record.summary.get("appliedPromotionSequence"),
        record.summary.get("attestation"),
        record.waived or None,
    )


def _without_claims(snapshot: StateSnapshot, units: Sequence[str]) -> StateChange:
    for unit in units:
        if unit not in snapshot.desired:
            raise no_such_unit(snapshot.environment, unit, snapshot.desired)
    return StateChange(
        DraftTransition(
            desired={unit: replace(snapshot.desired[unit], claims={}) for unit in units},
            observed={unit: replace(snapshot.observed[unit], claims={}) for unit in units if unit in snapshot.observed},
            summary={"units": {unit: {"result": "claims-forgotten"} for unit in units}},
        ),
        count=f"{len(units)} claims-forgotten",
        details={"claimsForgotten": list(units)},
    )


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


def _deletion_change(snapshot: StateSnapshot) -> StateChange:
    """Return the change that deletes a state. Raises NYL-STATE-IN-USE if an incarnation remains."""
    left = sorted(name for name, document in snapshot.desired.items() if document.unit.uid is not None)
    if left:
        raise _in_use(snapshot, left)
    dropped = sorted(snapshot.desired)
    return StateChange(
        DraftTransition(
            summary={"deleted": {"environment": snapshot.environment, "unitsWithoutIncarnation": dropped}},
            consumes=Consumption(evidence=frozenset(snapshot.evidence)),
            ends=True,
        ),
        details={"history": "kept on the state refs"},
    )


def _in_use(snapshot: StateSnapshot, left: list[str]) -> NylError:
    environment = snapshot.environment
    tombstones = [name for name in left if snapshot.desired[name].lifecycle is LifecycleState.RETAINED]
    shown = ", ".join(left[:_SHOWN]) + (f" and {len(left) - _SHOWN} more" if len(left) > _SHOWN else "")
    drop = [
        f", or drop the tombstone {name} with `nyl state forget -e {environment} --unit {name}`" for name in tombstones
    ]
    return NylError(
        Code.STATE_IN_USE,
        f"The state of {environment} still has {len(left)} incarnation(s): {shown}.",
        f"run `nyl teardown -e {environment} --all` first, or use "
        f"`nyl state delete -e {environment} --teardown`{''.join(drop[:1])}",
        environment=environment,
    )


def _forget_obstacle(document: DesiredUnit) -> tuple[str, str] | None:
    """Return why a unit cannot be forgotten and a fix with `{e}` and `{u}` placeholders, or None."""
    match document.lifecycle:
        case LifecycleState.RETAINED:
            return None
        case LifecycleState.HELD:
            return "is held", "lift the hold with `nyl resume -e {e} --unit {u}`, then check the unit's status"
        case LifecycleState.DELETING:
            deletion = document.deletion
            if deletion is None or deletion.teardown is TeardownProgress.PENDING:
                return None
            return (
                "is being torn down, so its remaining resources are unknown",
                f"run {abandon_command(document.unit)} first; or finish the teardown with "
                "`nyl teardown -e {e} --unit {u}`, after `nyl recover -e {e} --unit {u} --retry --reason <text>` if it "
                "failed or is uncertain",
            )
        case LifecycleState.ACTIVE:
            return (
                "is active",
                "remove its declaration and run `nyl reconcile -e {e}` first, or tear it down with "
                "`nyl teardown -e {e} --unit {u}`",
            )


def _unit_in_use(environment: str, unit: str, problem: str, fix: str) -> NylError:
    return NylError(
        Code.STATE_IN_USE,
        f"Unit {unit} of {environment} {problem}; only a retained tombstone or a pending teardown can be forgotten.",
        fix.format(e=environment, u=unit),
        environment=environment,
        unit=unit,
    )


def _left_in_place(environment: str, document: DesiredUnit) -> Diagnostic:
    return Diagnostic(
        Code.UNIT_RELEASED,
        f"the resources of {document.unit.kind} {document.unit.name} of {environment} were left in place",
        "adopt them with another unit, or remove them manually when they are no longer needed",
        Severity.WARNING,
        environment,
        document.unit.name,
    )
