"""`nyl recover`: import dead runs, or record an operator's decision about units.

Suppose that a runner dies during the script `migrate`. Importing the dead run makes the unit uncertain. If the script
is not safe to repeat, it then waits for a decision:

    without --unit        `recover_environment`   Only import the dead runs.
    --retry               `retry_units`           Allow the next reconcile to run the unit again.
    --unchanged           `discard_attempts`      The script changed nothing, so its last success is still deployed.
    --accept RUN          `recover_unit`          The script finished after all. Keep the late result that RUN saved.
    --abandon-teardown    `abandon_teardowns`     Stop a teardown that was started or requested.

An import turns a dead run's results into receipts. The exception is a *late result*, which the run saved after an
earlier import had made the unit uncertain. Only --accept adopts that.

The last four functions import the dead runs, take the lease, and commit the change that their `decide` returns.
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import timedelta
from pathlib import Path

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence
from nyl.core.structs import replace
from nyl.engine.commands.recovery.changes import abandon, accept, combine_changes, mark_unchanged, retry
from nyl.engine.commands.recovery.run_import import OPERATION, Imported, import_runs, operate_after_import
from nyl.engine.model.results import Report
from nyl.engine.model.selectors import named_units
from nyl.engine.prepare.history.unit_versions import UnitVersions
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import decide_source
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.environment_lookup import environment_named, state_of
from nyl.engine.resolution.restored_runs import restore_run
from nyl.engine.rules.advice.next_steps import ROLLBACK_REASON
from nyl.engine.rules.advice.repeat_commands import is_rolled_back
from nyl.engine.rules.executions.forward_only import forward_only_commit
from nyl.engine.rules.recovery.steps import interrupted_teardown_of_all, unchanged_command
from nyl.engine.rules.resources.attempts import last_success
from nyl.engine.run.state_operations import Actor, StateChange, StateOperation
from nyl.git.config import Identity
from nyl.git.history import precedes
from nyl.state.leasing.saved_runs import SavedRun
from nyl.state.model.snapshot import StateSnapshot


class RecoverRequest(Struct, frozen=True):
    """The options of `nyl recover`. `author` defaults to Git's identity."""

    environment: str
    reason: str = ""
    author: Identity | None = None
    wait_lease: timedelta | None = None
    saved_run: Path | None = None
    """A file that a run saved because it could not push its results."""

    @property
    def operation(self) -> StateOperation:
        """The request as an operation on the state."""
        return StateOperation(OPERATION, self.environment, self.author, self.wait_lease)


class UnitDecision(Struct, frozen=True):
    """`nyl recover --unit`: accept the checkpoint of `accepted_run`, or retry the unit if that is None."""

    unit: str
    accepted_run: str | None = None


def recover_environment(workspace: Workspace, request: RecoverRequest) -> Report:
    """Import an environment's dead runs, and record any `nyl lease break` that ended them.

    Raises NYL-COMMIT-IDENTITY-MISSING, NYL-RECOVER-REFUSED for an unusable `saved_run` file, and lease errors.
    """
    if request.saved_run is not None:
        identity = commit_identity(workspace, request.author)
        restore_run(state_of(workspace, request.environment), SavedRun.read(request.saved_run), identity)
    return import_runs(workspace, request.operation, request.reason)


def recover_unit(workspace: Workspace, request: RecoverRequest, decision: UnitDecision) -> Report:
    """Accept one unit's late result. If `decision` specifies no run, call `retry_units` instead.

    Raises NYL-RECOVER-REFUSED, NYL-UNIT-UNKNOWN and lease errors, including NYL-LEASE-BROKEN.
    """
    run = decision.accepted_run
    if run is None:
        return retry_units(workspace, request, (decision.unit,))
    (unit,) = named_units(request.environment, (decision.unit,))

    def decide(snapshot: StateSnapshot, _actor: Actor, imported: Imported) -> StateChange:
        receipt = snapshot.observed[unit].receipt if unit in imported.units else None
        if receipt is not None and receipt.run == run:
            return StateChange()  # The import has just made this result the unit's receipt.
        return accept(snapshot, unit, run, request.reason)

    return operate_after_import(workspace, request.operation, decide)


def retry_units(workspace: Workspace, request: RecoverRequest, units: Sequence[str]) -> Report:
    """Clear the conditions of several units in one commit. Raises like `recover_unit`, without changing any unit."""
    names = named_units(request.environment, units)

    def decide(snapshot: StateSnapshot, _actor: Actor, imported: Imported) -> StateChange:
        _stop_at_new_late_result(names, imported)
        # Skip a unit that just got a receipt from the import. It has no condition left to clear.
        changes = {unit: retry(snapshot, unit, request.reason) for unit in names if unit not in imported.units}
        reverted = (unit for unit in changes if _will_repeat_old_version(workspace, snapshot, unit))
        warnings = tuple(_old_version_warning(request.environment, unit) for unit in reverted)
        change = combine_changes(snapshot, changes, "retry", request.reason)
        return replace(change, diagnostics=warnings, continuation=interrupted_teardown_of_all(snapshot, changes))

    report = operate_after_import(workspace, request.operation, decide)
    # When a rollback needs a retry, nyl prints a command with this --reason. The flag only changes the report's text.
    is_rollback = request.reason == ROLLBACK_REASON
    environments = tuple(replace(each, is_rollback=is_rollback) for each in report.environments)
    return replace(report, environments=environments)


def discard_attempts(workspace: Workspace, request: RecoverRequest, units: Sequence[str]) -> Report:
    """Record that the attempts of several units changed nothing, in one transition. Raises like `recover_unit`."""
    names = named_units(request.environment, units)

    def decide(snapshot: StateSnapshot, _actor: Actor, imported: Imported) -> StateChange:
        _stop_at_new_late_result(names, imported)
        changes = {unit: mark_unchanged(snapshot, unit, request.reason) for unit in names}
        return combine_changes(snapshot, changes, "unchanged", request.reason)

    return operate_after_import(workspace, request.operation, decide)


def abandon_teardowns(workspace: Workspace, request: RecoverRequest, units: Sequence[str]) -> Report:
    """Stop the started or requested teardowns of units in one transition. Raises like `recover_unit`."""
    names = named_units(request.environment, units)

    def decide(snapshot: StateSnapshot, actor: Actor, _imported: Imported) -> StateChange:
        return abandon(snapshot, names, actor, request.reason)

    return operate_after_import(workspace, request.operation, decide)


def _will_repeat_old_version(workspace: Workspace, snapshot: StateSnapshot, unit: str) -> bool:
    """Return whether a retry would run the unit with the spec and files of its last success, its *old version*.

    That happens if commit A succeeded, B failed, and a later commit has reverted B.
    """
    # A rollback runs the old version on purpose.
    if is_rolled_back(snapshot):
        return False
    desired = snapshot.desired[unit]
    observed = snapshot.observed.get(unit)
    successful_execution = last_success(desired, observed)
    if successful_execution is None or desired.deletion is not None:
        return False
    # The answer only adds a warning, so a missing commit or an invalid project must not stop the recovery.
    with suppress(NylError):
        next_commit = _next_commit(workspace, snapshot)
        failed_commit = desired.source_commit
        remote = SourceRemote(workspace)
        # Deploying an older commit skips a unit with `forwardOnly: true`, so its old version would not run again.
        is_forward_only = forward_only_commit(desired.spec, desired, observed) is not None
        if is_forward_only and precedes(workspace.repository, remote.refs, next_commit, failed_commit, refs=()):
            return False
        versions = UnitVersions(workspace, snapshot.environment)
        old_version = versions.version(unit, remote.revision(successful_execution.source_commit))
        failed_version = versions.version(unit, remote.revision(failed_commit))
        next_version = versions.version(unit, remote.revision(next_commit))
        return next_version == old_version and failed_version != old_version
    return False


def _next_commit(workspace: Workspace, snapshot: StateSnapshot) -> str:
    """Return the commit that a reconcile from this checkout would run."""
    environment = environment_named(workspace, snapshot.environment)
    promotion = snapshot.promotions.get(environment.source.promotion_path or "")
    return promotion.source_commit if promotion else decide_source(workspace, environment, None).commit


def _old_version_warning(environment: str, unit: str) -> Diagnostic:
    return Diagnostic(
        Code.UNIT_REVERTED,
        f"the change to unit {unit} was reverted, so the next reconcile runs its old version a second time",
        Sentence(
            "no action is needed if that is safe; if it is not, and the failed attempt changed nothing, run ",
            unchanged_command(environment, unit),
        ),
        Severity.WARNING,
        environment,
        unit,
    )


def _stop_at_new_late_result(units: Sequence[str], imported: Imported) -> None:
    """Raise NYL-RECOVER-REFUSED if the import has just found a late result for one of the units.

    The operator decided without knowing that result, and the decision would discard it.
    """
    for warning in imported.warnings:
        if warning.code is Code.RUN_LATE_CHECKPOINT and warning.unit in units:
            raise NylError(
                Code.RECOVER_REFUSED, warning.message, warning.fix, environment=warning.environment, unit=warning.unit
            )
