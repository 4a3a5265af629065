"""`nyl preview down` and `prune`: tear down a preview's units, then delete its refs.

`remove_preview` and `prune_previews` call `_remove` for each preview. It works from the state alone, in these steps:

1. A run (`_Removal`) makes the preview expire, so that the next `prune` continues an interrupted removal.
2. That run tears down all units. It checks each unit's claims first, and *refuses* the teardown if, for example, dev
   has claimed the same resources since.
3. After a refusal, a second run releases the refused units that own no resources, and tries the others again.
4. If no unit remains, the refs are deleted.

A Command is torn down with its last successful spec, and also with the specs of its failed executions since then, which
its document keeps in `attempts.versions`. With --source, `corrections.py` replaces a broken teardown.
"""

import shlex
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import preview_command
from nyl.core.structs import replace
from nyl.engine.commands.teardown.teardown import TeardownRun
from nyl.engine.execution.drivers.executor import UnitExecutor
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.model.activity import PreviewReport
from nyl.engine.model.requests import TeardownRequest
from nyl.engine.model.results import PRUNE, EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.environment_lookup import preview_environment
from nyl.engine.prepare.states.previews import changed_error, check_name, describe_preview
from nyl.engine.prepare.states.states import States
from nyl.engine.previews.clone_refs import forget_other_previews, forget_preview
from nyl.engine.previews.corrections import corrections_at
from nyl.engine.previews.leftovers import late_run_warnings, leftover_warnings
from nyl.engine.previews.records import combined, write_record
from nyl.engine.removal.teardowns.agenda import TeardownAgenda
from nyl.engine.removal.teardowns.coordinator import DeletionCoordinator
from nyl.engine.removal.teardowns.findings import RemovalFindings, recorded_drivers
from nyl.engine.removal.teardowns.requests import checks_for_request
from nyl.engine.removal.teardowns.runner import teardown_runner
from nyl.engine.resolution.ledger_loading import load_ledger
from nyl.engine.rules.plans.approvals import Approvals
from nyl.engine.rules.removal.teardown import TeardownPermissions
from nyl.engine.rules.resources.attempts import attempts_of, for_teardown, with_teardown_copy, without_attempts
from nyl.engine.rules.resources.claim_conflicts import SEPARATE_PREVIEW
from nyl.engine.rules.resources.previews import adds_own_claim
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.engine.run.transaction import Transaction
from nyl.project.config import FILE_NAME, load_config
from nyl.project.resources import Environment, StateLocation
from nyl.state.admin.disposal import delete_refs
from nyl.state.leasing.session import Session
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    LifecycleState,
    ObservedUnit,
    TeardownRequested,
)
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.store import StateStore

_OPERATION = "preview-down"


def remove_preview(workspace: Workspace, request: TeardownRequest) -> Report:
    """Remove the request's preview, if it exists. Errors become part of the report."""
    name = request.environment
    try:
        states = _open_states(workspace, name)
        check_name(states, name)
        state = states.preview(name)
        if state is None:
            section = _clean_up(states, request)
        else:
            _, snapshot = state
            section = _remove(states, request, snapshot, expired_only=False)
    except NylError as error:
        section = replace(EnvironmentReport.failed(name, error), preview=PreviewReport(name))
    return Report(ReportKind.TEARDOWN, (section,))


def prune_previews(workspace: Workspace, request: TeardownRequest) -> Report:
    """Remove every expired preview with the request's options, even after one fails."""
    sections = list[EnvironmentReport]()
    try:
        states = _open_states(workspace)
        previews = states.previews()
        leftovers = tuple(leftover_warnings(states, previews.keys()))
    except NylError as error:
        return Report(ReportKind.TEARDOWN, diagnostics=error.diagnostics, operation=PRUNE)
    forget_other_previews(workspace.repository, previews.keys())
    for name, state in previews.items():
        if isinstance(state, NylError):
            sections.append(replace(EnvironmentReport.failed(name, state), preview=PreviewReport(name)))
            continue
        _store, snapshot = state
        if _is_expired(workspace, snapshot):
            section = _remove(states, replace(request, environment=name), snapshot, expired_only=True)
            sections.append(replace(section, diagnostics=tuple(map(_as_skipped, section.diagnostics))))
            if workspace.cancelled():
                break
    return Report(ReportKind.TEARDOWN, tuple(sections), diagnostics=leftovers, operation=PRUNE)


class _Refusals(Struct, frozen=True):
    """The units whose claims a run refused, and those of them that can be released because they own no resource."""

    units: frozenset[str] = frozenset()
    releasable: frozenset[str] = frozenset()


class _Removal(TeardownRun):
    """Tears down all units, regardless of approvals, holds, policies and Retain.

    The inherited `report` takes the lease, and calls `_expire`, `_resolve`, `_teardowns` and `_conclude`. `refusals`
    starts as the result of the previous run, and `_teardowns` replaces it with that of this one.

    `_continuation` is the command that errors and warnings suggest for another attempt.
    """

    def __init__(
        self,
        invocation: Invocation,
        request: TeardownRequest,
        environment: Environment,
        refusals: _Refusals,
        *,
        expired_only: bool,
    ) -> None:
        super().__init__(invocation, request, environment, Approvals(), approver=None)
        self._transaction = replace(self._transaction, on_lease=self._expire)
        self._expired_only = expired_only
        self.refusals = refusals
        self._corrected_by_source: Mapping[str, DesiredUnit] = {}
        self._continuation = preview_command("down", self._name).with_options(
            source=request.source and shlex.quote(request.source), allow_incomplete=request.allow_incomplete
        )

    def _expire(self, transaction: Transaction, session: Session) -> None:
        record = session.snapshot.record.preview
        assert record is not None
        if _is_expired(self._workspace, session.snapshot):
            return
        # An `up` may have renewed the preview before this run took the lease.
        if self._expired_only:
            raise changed_error(self._name, how="renewed")
        write_record(transaction, session, _OPERATION, replace(record, expires_at=self._workspace.clock.now()))

    def _resolve(self, snapshot: StateSnapshot, executor: UnitExecutor) -> RunFacts:
        desired = {name: _without_hold(document) for name, document in snapshot.desired.items()}
        without_holds = replace(snapshot, desired=desired, dead_holds={})
        ledger = load_ledger(self._transaction.store, without_holds, units={}, now=self._workspace.clock.now())
        # A unit without a uid has never run, or was torn down.
        self._units = frozenset(name for name, document in ledger.documents.items() if document.unit.uid)
        # The preview no longer selects any unit.
        removals = RemovalFindings(
            self._facts(snapshot), recorded_drivers(self._workspace, self._name), declared_kinds={}
        )
        if source_option_commit := self._recorded.source_commit:
            corrections = corrections_at(self._invocation, ledger, commit=source_option_commit)
            self._corrected_by_source = corrections.documents
            self._warnings += corrections.warnings
        allow_incomplete = self._request.allow_incomplete
        runner = teardown_runner(
            executor,
            removals,
            ledger,
            corrected=self._corrected_by_source,
            rerun_if_incomplete=None if allow_incomplete else self._continuation,
        )
        assert runner.preview is not None
        permissions = TeardownPermissions(
            allow_dependents=True, allow_incomplete=allow_incomplete, needs_approvals=False
        )
        checks = checks_for_request(self._invocation.states, self._environment, ledger, permissions, runner)
        self._agenda = TeardownAgenda(DeletionCoordinator(removals, checks, ledger), runner)
        return removals.facts

    def _teardowns(self) -> Iterator[TeardownAgenda]:
        """Request every unit's deletion, and yield the teardowns. Once they have run, collect the refusals."""
        coordinator = self._agenda.coordinator
        ledger = coordinator.ledger
        recorded = self._units & ledger.documents.keys()
        ledger.apply(Edits({name: self._marked_for_removal(ledger, name) for name in recorded}))
        yield self._agenda
        coordinator.record.report_doubtful()
        coordinator.decide_and_apply()  # also releases the units that need no teardown
        claims = self._agenda.runner.claims
        refused = [
            name for name, request in claims.requests.items() if request.error and self._passes_to_second_run(name)
        ]
        releasable = frozenset(name for name in refused if claims.can_release(name))
        self.refusals = _Refusals(frozenset(refused), releasable)

    def _passes_to_second_run(self, name: str) -> bool:
        """Return whether the second run may release or retry a refused unit.

        It may, with two exceptions. If prod's state cannot be read, the refusal does not show who owns the resources,
        so the unit stays in the state for a run that can read it.

        Or suppose that --source gives a Command of `pr-7` its first claim, `db/pr-7`, which is refused because dev
        declares the same claim. The name shows that the resource is the preview's own, so the unit stays in the state,
        unless --allow-incomplete is given.
        """
        if self._agenda.runner.claims.has_unreadable_state():
            return False
        if self._request.allow_incomplete or name not in self._corrected_by_source:
            return True
        return not adds_own_claim(self._corrected_by_source[name], self._agenda.ledger.document(name))

    def _marked_for_removal(self, ledger: Ledger, name: str) -> DesiredUnit:
        """Mark a unit to be torn down, or to be released if it has no teardown or owns no resources."""
        observed = ledger.observed_of(name)
        document = document_to_remove(ledger.document(name), observed, was_refused=name in self.refusals.units)
        main_document = self._corrected_by_source.get(name, document)
        failed_documents = attempts_of(document, observed).versions
        drivers = self._agenda.coordinator.removals.drivers
        has_teardown = any(map(drivers.tears_down, (main_document, *failed_documents)))
        destroys = has_teardown and name not in self.refusals.releasable
        return with_removal_request(document, self._options.requested, destroys=destroys)


def document_to_remove(recorded: DesiredUnit, observed: ObservedUnit | None, *, was_refused: bool) -> DesiredUnit:
    """Return the document that a preview's unit is torn down with, including the failed executions to tear down.

    `was_refused` is true if the removal's first run refused the unit's claims.
    """
    document = for_teardown(_with_failed_execution(recorded, observed), observed)
    if was_refused and observed is not None and observed.receipt is not None:
        # Use only the last success: a dead run may have recorded a Terraform backend that it was never allowed to use.
        return without_attempts(document, observed)
    return document


def with_removal_request(document: DesiredUnit, requested: TeardownRequested, *, destroys: bool) -> DesiredUnit:
    """Mark a preview's unit to be torn down, or else released. A teardown that has started keeps its progress.

    Its `twin`, another unit that was recorded as having the same resources, is cleared.
    """
    intent = DeletionIntent.TEARDOWN if destroys else DeletionIntent.RETAIN
    deletion = Deletion(DeletionReason.DECOMMISSION, intent, requested=requested)
    if document.deletion is not None:
        deletion = replace(deletion, teardown=document.deletion.teardown)
    return replace(document, lifecycle=LifecycleState.DELETING, deletion=deletion, twin=None)


def _open_states(workspace: Workspace, name: str | None = None) -> States:
    """Open the states even if the checkout is invalid, as the last commit of an abandoned pull request may be.

    An invalid `nyl.toml` is replaced with that of the preview `name`. `prune` has no name, and raises the error.
    """
    try:
        workspace.config  # noqa: B018
    except NylError:
        if name is None:
            raise
        _use_config_of_preview(workspace, name)
    workspace.tolerate_invalid_resources()
    return States(workspace)


def _use_config_of_preview(workspace: Workspace, name: str) -> None:
    """Read the preview's state with the default settings, and then load those of the commit that it has deployed."""
    workspace.config = load_config(b"", FILE_NAME)
    workspace.tolerate_invalid_resources()
    if state := States(workspace).preview(name):
        _store, snapshot = state
        if record := snapshot.record.preview:
            workspace.config = workspace.config_at(SourceRemote(workspace).revision(record.source_commit))


def _remove(
    states: States, request: TeardownRequest, snapshot: StateSnapshot, *, expired_only: bool
) -> EnvironmentReport:
    """Remove one preview. With `expired_only`, stop if it has been renewed. Errors become part of the report."""
    workspace = states.workspace
    name = request.environment
    record = snapshot.record.preview
    assert record is not None
    section = EnvironmentReport(name)
    preview_report = describe_preview(snapshot)
    try:
        check_name(states, name)
        environment = preview_environment(name, record)
        workspace.use_previews({name: environment})
        # The preview's branch may have moved the project to another directory.
        workspace.preview_path = (snapshot.record.project or {}).get("path")
        section = _tear_down(workspace, request, environment, expired_only=expired_only)
        preview_report = replace(preview_report, expires_at=min(record.expires_at, workspace.clock.now()))
        # The state is the only record of the resources that remain, so a failed teardown keeps it.
        if section.exit is Exit.OK:
            _check_empty(states.store(environment), section)
            _delete_refs(states, request, expected_commit=section.desired)
            forget_preview(workspace.repository, name, snapshot)
            preview_report = replace(preview_report, removed=True, links={})
    except NylError as error:
        if error.diagnostic.code is Code.STATE_MISSING:  # another removal was first
            forget_preview(workspace.repository, name, snapshot)
            return replace(section, preview=replace(preview_report, removed=True, links={}))
        section = replace(section, diagnostics=(*section.diagnostics, *error.about(environment=name).diagnostics))
    return replace(section, preview=preview_report)


def _tear_down(
    workspace: Workspace, request: TeardownRequest, environment: Environment, *, expired_only: bool
) -> EnvironmentReport:
    invocation = Invocation.unrendered(workspace, commit_identity(workspace, request.author), request.concurrency)
    invocation.checks_policies = False
    with closing(invocation.sources):
        first_run = _Removal(invocation, request, environment, _Refusals(), expired_only=expired_only)
        section = first_run.report()
        if not first_run.refusals.units or first_run.ended_early:
            return section
        # The first run has made the preview expire. If an `up` has renewed it since, the second one stops.
        second_report = _Removal(invocation, request, environment, first_run.refusals, expired_only=True).report()
    kept_warnings = (_kept_warning(environment.name, unit) for unit in sorted(first_run.refusals.releasable))
    return combined(section, replace(second_report, diagnostics=(*kept_warnings, *second_report.diagnostics)))


def _check_empty(store: StateStore, section: EnvironmentReport) -> None:
    """Raise NYL-PREVIEW-CHANGED if a unit remains. A teardown succeeds even if a new hold has stopped a unit."""
    commit = section.desired  # a preview has one ref for its desired and observed documents
    assert commit is not None
    documents = store.access.documents.state(desired_commit=commit, observed_commit=commit).desired
    if any(document.unit.uid for document in documents.values()):
        # The message reads "Another command held a unit of preview ...".
        raise changed_error(section.environment, how="held a unit of")


def _delete_refs(states: States, request: TeardownRequest, expected_commit: str | None) -> None:
    """Raise NYL-PREVIEW-CHANGED if a run has used the preview since its state was at `expected_commit`."""
    workspace = states.workspace
    name = request.environment
    store = states.open_remote_at(name, StateLocation.of_preview(name))
    identity = commit_identity(workspace, request.author)
    transaction = Transaction(workspace, store, _OPERATION, identity, request.wait_lease, imports=True)
    if delete_refs(store.access, transaction.request, request.wait_lease, expected_commit):
        return
    # If the state is gone, another removal has already deleted it.
    if store.access.fetch_tips().state:
        raise changed_error(name, how="updated")


def _clean_up(states: States, request: TeardownRequest) -> EnvironmentReport:
    """Delete the refs of a command that outlived the preview's removal, or warn if they have results."""
    name = request.environment
    refs = states.open_remote_at(name, StateLocation.of_preview(name)).access.fetch_tips()
    if refs.state:  # The state ref exists, although no preview was found on it.
        return EnvironmentReport(name, preview=PreviewReport(name))
    result_warnings = tuple(late_run_warnings(states, name, refs.commits))
    has_leftover_refs = bool(refs.commits)
    if has_leftover_refs and not result_warnings:
        with suppress(NylError):  # these refs expire, and the next `up` replaces them
            _delete_refs(states, request, expected_commit=None)
    forget_preview(states.workspace.repository, name)
    return EnvironmentReport(name, diagnostics=result_warnings, preview=PreviewReport(name))


def _is_expired(workspace: Workspace, snapshot: StateSnapshot) -> bool:
    record = snapshot.record.preview
    return record is not None and record.expires_at <= workspace.clock.now()


def _with_failed_execution(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Add a Command's failed last execution to `attempts.versions`, so that it is torn down too.

    This is for state from nyl 0.3.0 or earlier, which did not record that list.
    """
    attempts = attempts_of(document, observed)
    # Nothing is missing if the list exists, or if the unit never succeeded: the document itself is then torn down.
    if attempts.succeeded is None or attempts.versions:
        return document
    # A dead run may have been refused the spec's claims. Its teardown could then delete another unit's resources.
    if "claims" in document.spec:
        return document
    return with_teardown_copy(document, observed)


def _without_hold(document: DesiredUnit) -> DesiredUnit:
    return replace(document, lifecycle=document.hold.before, hold=None) if document.hold else document


def _as_skipped(problem: Diagnostic) -> Diagnostic:
    """A preview that another command is using is not a failure of `prune`."""
    if problem.code not in (Code.LEASE_HELD, Code.PREVIEW_CHANGED):
        return problem
    fix = "no action is needed; the next prune checks the preview again"
    return replace(problem, code=Code.PREVIEW_SKIPPED, fix=fix, severity=Severity.WARNING)


def _kept_warning(name: str, unit: str) -> Diagnostic:
    return Diagnostic(
        Code.PREVIEW_SHARED,
        f"Unit {unit} of {name} was removed without a teardown, because its resources are not the preview's own.",
        SEPARATE_PREVIEW,
        Severity.WARNING,
        name,
        unit,
    )
