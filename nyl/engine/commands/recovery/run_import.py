"""Import the results of dead runs into an environment's state, without executing anything.

For example, a reconcile deploys `db`, starts `app`, and is killed. Its progress is on its run ref, but not in the
state. The import stores the receipt of `db`, and marks `app` as uncertain.

`nyl recover` calls `import_runs`, which takes the lease and then has three steps:

1. `_decide` collects the dead runs' results in the ledger.
   `ledger.takeover` lists the affected units: `db` is *imported*, and `app` is *recovered*, that is, left uncertain.
2. The changes are written as a transition commit. If another writer came first, step 1 is repeated.
3. `_report` describes the result.

Commands that need an imported state, such as `nyl hold`, call `operate_after_import`.

The user's checkout is used only to locate the state, because it may be outdated or unmerged. The units' declarations
are read at the dead run's source commit instead.
"""

from collections.abc import Callable
from contextlib import ExitStack, closing
from datetime import timedelta
from functools import partial

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.ids import new_id
from nyl.core.structs import replace
from nyl.engine.execution.reports.run_rows import dead_run_row
from nyl.engine.execution.scheduling.records import NO_SECRETS, RunFacts
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind, Result, UnitReport
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.history.rename_history import RenameHistory
from nyl.engine.prepare.repository.runners import runner_name
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.dead_runs import interrupted_commit
from nyl.engine.prepare.states.environment_lookup import environment_named
from nyl.engine.removal.evidence.twins import find_twins
from nyl.engine.resolution.foreign_producers import ForeignProducers
from nyl.engine.resolution.ledger_loading import load_ledger
from nyl.engine.resolution.producer_lookup import dependencies_of
from nyl.engine.rules.advice.repeat_commands import continuing_command, finish_rollback_command
from nyl.engine.rules.executions.drift import outdated_observations
from nyl.engine.rules.executions.holds import DeclaredKinds
from nyl.engine.rules.keys.equivalent_keys import without_sensitive_values
from nyl.engine.rules.recovery.dead_run_entries import sort_runs
from nyl.engine.rules.recovery.steps import teardown_of_all_by
from nyl.engine.rules.removal.lifecycle import is_in_progress
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.rules.runs.ledger_changes import imported_hotfix_units, with_renames
from nyl.engine.run.commit_messages import describe_breaks, summary
from nyl.engine.run.state_operations import Actor, StateChange, StateOperation, build_section, operate
from nyl.engine.run.stored_causes import with_causes
from nyl.engine.run.transaction import Transaction, decide_and_write
from nyl.engine.run.transitions import ledger_transition
from nyl.engine.source_commit.positions import read_source_position
from nyl.state.model.commit_message import SOURCE_COMMIT
from nyl.state.model.documents import EnvironmentRecord, LifecycleState
from nyl.state.model.snapshot import Landed, StateSnapshot, Transition
from nyl.state.storage.errors import LeaseUnavailable
from nyl.state.store import StateStore

OPERATION = "recover"
_NO_STATE_CODES = frozenset({Code.STATE_MISSING, Code.STATE_MOVED, Code.STATE_DIVERGED})
_UNKNOWN_COMMIT = "0" * 40


class Imported(Struct, frozen=True):
    """The import that preceded an operation. It is empty if there was nothing to import."""

    units: frozenset[str] = frozenset()
    """The units whose receipts were imported."""
    warnings: tuple[Diagnostic, ...] = ()


DecideAfterImport = Callable[[StateSnapshot, Actor, Imported], StateChange]
"""Returns an operation's change, given the state, who makes the change, and the preceding import."""


class _DecidedImport(Struct, frozen=True):
    """The changes of an import, before they are written."""

    ledger: Ledger
    transition: Transition


def import_runs(workspace: Workspace, operation: StateOperation, reason: str = "") -> Report:
    """Import an environment's dead runs, in one transition commit.

    A person can declare a run dead with `nyl lease break`. Its lease is then *broken*, and the commit records by whom.
    Raises NYL-COMMIT-IDENTITY-MISSING, NYL-ENVIRONMENT-UNKNOWN and lease errors.
    """
    identity = commit_identity(workspace, operation.author)
    invocation = Invocation.unrendered(workspace, identity)
    store = invocation.states.store(environment_named(workspace, operation.environment))
    transaction = Transaction(workspace, store, OPERATION, identity, operation.wait_lease, imports=True)
    with closing(invocation.sources), ExitStack() as stack:
        try:
            session = stack.enter_context(transaction.lease())
        except NylError as error:
            if error.diagnostic.code not in _NO_STATE_CODES:
                raise
            return _release_broken_lease(replace(transaction, run=new_id()), error)

        def write(decided: _DecidedImport) -> Report:
            transaction.check_cancelled()
            if not decided.transition.empty:
                workspace.progress(operation.environment, "writing the imported results")
            landed = session.conclude(decided.transition)
            return _report(decided, landed)

        return decide_and_write(session, partial(_decide, invocation, transaction, reason), write)


def operate_after_import(workspace: Workspace, operation: StateOperation, decide: DecideAfterImport) -> Report:
    """Take the lease and write the change that `decide` returns, first importing a dead run if there is one.

    The dead run may have been cancelled, have failed to push, or have passed its deadline. If its lease was broken,
    NYL-LEASE-BROKEN is raised instead, and the user must run `nyl recover`. See docs/operations/recovery.md.
    """

    def attempt(wait: timedelta | None, imported: Imported) -> Report:
        return operate(
            workspace, replace(operation, wait_lease=wait), lambda snapshot, actor: decide(snapshot, actor, imported)
        )

    try:
        # Try without --wait-lease first. With a dead run, that option would wait until another command imports it.
        return attempt(wait=None, imported=Imported())
    except LeaseUnavailable as unavailable:
        needs_import = unavailable.diagnostic.code is Code.RUN_UNIMPORTED
        if not (needs_import or operation.wait_lease):
            raise
    if not needs_import:
        # The lease is unavailable for another reason, and the user asked to wait for it.
        return attempt(operation.wait_lease, Imported())

    import_report = import_runs(workspace, operation)
    imported_units = frozenset(import_report.details.get("imported", ()))
    import_warnings = import_report.environments[0].diagnostics
    operation_report = attempt(operation.wait_lease, Imported(imported_units, import_warnings))
    return _combined(import_report, operation_report)


def _decide(invocation: Invocation, transaction: Transaction, reason: str, snapshot: StateSnapshot) -> _DecidedImport:
    """Decide what the import changes in `snapshot`, the state as it was last read."""
    workspace = invocation.workspace
    now = workspace.clock.now()
    # The commit that the last dead reconcile was deploying. None if there is no dead reconcile newer than the state.
    dead_commit = interrupted_commit(snapshot, now)
    declarations = _declarations_at(invocation, snapshot.environment, dead_commit) if dead_commit else None
    if declarations is None:
        ledger = load_ledger(transaction.store, snapshot, units={}, now=now)
    else:
        ledger = _ledger_with_declarations(invocation, transaction.store, snapshot, declarations, now)
    # Some results are still pending, because a reconcile would compare them with an execution key. Import them now.
    ledger.import_remaining_results()

    commit = dead_commit or _fallback_commit(workspace, snapshot)
    # `nyl hold` sends its hold to the run that has the lease, so a dead run may have holds that the state lacks.
    ledger.write_holds(DeclaredKinds(commit, declarations.kinds if declarations else {}))
    facts = RunFacts(
        snapshot.environment,
        transaction.run,
        source_commit=commit,
        source_revision=commit,
        read_desired=snapshot.desired_commit,
        secrets=NO_SECRETS,
        operation=OPERATION,
        reason=reason,
    )
    transition = _without_outdated_data(_transition(workspace, ledger, facts), ledger.snapshot)
    if dead_commit and not transition.empty:
        # Later runs compare their source commit with this record, to detect a rollback.
        transition = replace(transition, environment=_environment_record(workspace, ledger, dead_commit, declarations))
    return _DecidedImport(ledger, with_renames(transition, ledger))


def _declarations_at(invocation: Invocation, name: str, commit: str) -> PreparedEnvironment | None:
    """Return an environment and its units as a commit declares them.

    Return None if the commit was never pushed, or needs a driver or a repository that this machine lacks.
    """
    try:
        return invocation.prepare_at(name, commit)
    except NylError:
        return None


def _ledger_with_declarations(
    invocation: Invocation, store: StateStore, snapshot: StateSnapshot, declarations: PreparedEnvironment, now: Instant
) -> Ledger:
    """Load the ledger, and add the renames, twins and dependencies that the dead run's commit declares."""
    workspace = invocation.workspace
    history = RenameHistory(workspace, snapshot.environment, declarations.source)
    # Fixing an invalid rename (NYL-MOVE-INVALID) can require an import first, so that error must not stop one.
    ledger = load_ledger(store, snapshot, declarations.units, now, history, skips_invalid_renames=True)
    # A removed script's *twin* is another unit whose resources the script's teardown would delete.
    ledger.apply(find_twins(workspace, declarations, ledger, history).edits)
    # Importing a unit's execution outdates its consumers' attestations, so the ledger needs each unit's dependencies.
    read_producer = ForeignProducers(invocation.states, workspace.worktree.environments, {}, declarations.source)
    for unit in declarations.units.values():
        in_other_environments = {address: read_producer(address) for address in unit.foreign}
        ledger.note_dependencies(unit.name, dependencies_of(unit, in_other_environments))
    return ledger


def _fallback_commit(workspace: Workspace, snapshot: StateSnapshot) -> str:
    """Return the source commit for the transition if no dead reconcile supplies one."""
    record = snapshot.environment_record
    commit = record.source_commit if record else workspace.head
    return commit or _UNKNOWN_COMMIT


def _transition(workspace: Workspace, ledger: Ledger, facts: RunFacts) -> Transition:
    """Return the ledger's changes to the units, with a summary for the commit message."""
    takeover = ledger.takeover
    units = [_unit_report(ledger, name) for name in sorted(takeover.touched)]
    details = {"reason": facts.reason, **_details(ledger), "held": sorted(ledger.holds)}
    nonempty_details = {name: value for name, value in details.items() if value}
    body = summary(units, sorted(takeover.recovered), sorted(takeover.imported), nonempty_details)
    transition = ledger_transition(ledger, facts, units, body, runner_name(workspace.environ), workspace.clock.now())
    return with_causes(transition, workspace, ledger, ended={})


def _without_outdated_data(transition: Transition, snapshot: StateSnapshot) -> Transition:
    # If an imported spec declares an output as sensitive, remove that output from the unit's receipt.
    newest_observed = {**snapshot.observed, **transition.observed}
    cleaned_observed = without_sensitive_values(transition.desired, newest_observed)
    # An observation is a result of `nyl verify` for one receipt, and is deleted when the receipt is replaced.
    deleted_observations = outdated_observations(snapshot, transition.observed)
    return replace(transition, observed={**transition.observed, **cleaned_observed}, observations=deleted_observations)


def _unit_report(ledger: Ledger, name: str) -> UnitReport:
    # If the dead run removed the unit, only the stored state still has a document with the unit's kind.
    document = ledger.desired_of(name) or ledger.snapshot.desired.get(name)
    if document is None or name in ledger.dropped:
        return UnitReport(name, document.unit.kind if document else "", Result.REMOVED)
    # The result to report if the unit has no imported receipt, and is neither failed nor uncertain.
    fallback = Result.BLOCKED
    if document.deletion is not None:
        fallback = Result.TEARING_DOWN if is_in_progress(document) else Result.PENDING_TEARDOWN
    is_imported = name in ledger.takeover.imported
    return dead_run_row(name, document.unit.kind, ledger.observed_of(name), fallback, has_new_receipt=is_imported)


def _details(ledger: Ledger) -> dict[str, object]:
    """Return the entries that the commit summary and the report share."""
    takeover = ledger.takeover
    by_unit = {
        "approvals": takeover.approvals,
        "moved": ledger.renames,
        "confirmedRemoval": takeover.confirmed,  # how a waiting teardown was confirmed to be complete
        "incomplete": takeover.incomplete,  # the resources that a teardown may have left behind
    }
    entries = {name: dict(sorted(units.items())) for name, units in by_unit.items() if units}
    return {**describe_breaks(takeover.breaks), **entries}


def _environment_record(
    workspace: Workspace, ledger: Ledger, commit: str, declarations: PreparedEnvironment | None
) -> EnvironmentRecord:
    """Return the record of the environment's deployed commit and ownership set, after a dead reconcile of `commit`."""
    name = ledger.snapshot.environment
    record = ledger.snapshot.environment_record
    environment = environment_named(workspace, name)
    if record is None:
        record = EnvironmentRecord(name, commit, ownership=(), document=environment.document)
    # `override` is set while --source determines the commit, as in a rollback. The dead run may have set or cleared it.
    override = read_source_position(workspace, environment, ledger.snapshot).override
    # Only a finished reconcile can mark the environment as settled.
    record = replace(record, source_commit=commit, override=override, settled=None)
    record = replace(record, hotfix_units=imported_hotfix_units(ledger))
    if declarations is not None:
        return replace(record, ownership=tuple(sorted(declarations.units)), document=declarations.environment.document)
    # Without the declarations, keep the recorded ownership set and add all active units.
    active = {unit for unit, document in ledger.documents.items() if document.lifecycle is LifecycleState.ACTIVE}
    return replace(record, ownership=tuple(sorted(active.union(record.ownership))))


def _report(decided: _DecidedImport, landed: Landed) -> Report:
    """Report an import. `landed` has the commits that it wrote to the state's two branches."""
    snapshot = decided.ledger.snapshot
    takeover = decided.ledger.takeover
    commits = {"desired": landed.desired, "observed": landed.observed}
    new_commits = {branch: commit for branch, commit in commits.items() if commit is not None}
    units = {"imported": sorted(takeover.imported), "recovered": sorted(takeover.recovered)}
    import_details = dict(sorted({**units, **_details(decided.ledger)}.items()))
    # The suggested commands depend on the environment's record, which the import may have changed.
    newest_record = decided.transition.environment or snapshot.environment_record
    with_newest_record = replace(snapshot, environment_record=newest_record)
    last_run = takeover.runs[sort_runs(takeover.runs)[-1]] if takeover.runs else None
    teardown_of_all = teardown_of_all_by(last_run) if last_run else None
    section = replace(
        build_section(snapshot.environment, snapshot, landed),
        source=decided.transition.trailers[SOURCE_COMMIT],
        diagnostics=tuple(takeover.warnings),
        continuation=teardown_of_all or continuing_command(with_newest_record),
        has_imported_other_command=last_run is not None and last_run.record.operation != "reconcile",
        started_rollback=finish_rollback_command(with_newest_record),
    )
    return Report(ReportKind.OPERATION, (section,), operation=OPERATION, details={**new_commits, **import_details})


def _combined(import_report: Report, operation_report: Report) -> Report:
    """Add an import's details and warnings to the report of the operation that followed it."""
    (import_section,) = import_report.environments
    (section,) = operation_report.environments
    # If the operation has recovered one unit, as `nyl recover --unit` does, the import's warnings about it are stale.
    recovered_unit = operation_report.details.get("unit")
    warnings = tuple(warning for warning in import_section.diagnostics if warning.unit != recovered_unit)
    written = import_section.written | section.written
    section = replace(section, written=written, diagnostics=(*warnings, *section.diagnostics))
    import_details = {name: value for name, value in import_report.details.items() if value}
    return replace(operation_report, environments=(section,), details={**import_details, **operation_report.details})


def _release_broken_lease(transaction: Transaction, state_error: NylError) -> Report:
    """Handle a missing or moved state, into which no run can be imported.

    If the lease is broken, release it so that the state can be repaired. Otherwise raise `state_error`.
    """
    runs = transaction.store.release_broken(transaction.request, transaction.wait_lease)
    if not runs:
        raise state_error
    warnings = tuple(replace(diagnostic, severity=Severity.WARNING) for diagnostic in state_error.diagnostics)
    section = EnvironmentReport(transaction.store.refs.environment, diagnostics=warnings)
    details = {"released": "the broken lease; run refs stay until there is a state to import them to", "runs": runs}
    return Report(ReportKind.OPERATION, (section,), operation=OPERATION, details=details)
