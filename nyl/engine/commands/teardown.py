"""`nyl teardown`: tear down recorded units on request, without rendering the project."""

import shlex
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing
from functools import cached_property, partial

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.exits import Exit
from nyl.core.sentences import CommandLine, Sentence, command
from nyl.core.structs import replace
from nyl.core.text import with_article
from nyl.engine.execution.agenda import Agenda, RunOutcome
from nyl.engine.execution.approvals import Approvable, bind_approvals, check_named, find_approvers
from nyl.engine.execution.executor import UnitExecutor
from nyl.engine.execution.records import RunFacts, audit_details
from nyl.engine.execution.unit_reports import condition_warnings, imported_report, why_not_started
from nyl.engine.model.events import Step
from nyl.engine.model.requests import TeardownRequest, no_such_unit
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind, Result, UnitReport
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.prepare.sources import watch_sources
from nyl.engine.prepare.states import environment_named, for_deletion
from nyl.engine.prepare.workspace import Workspace, commit_identity
from nyl.engine.removal.removal_checks import check_decommission, current_commits
from nyl.engine.removal.teardown_reports import Deletions
from nyl.engine.removal.teardown_warnings import deletion_warnings, request_warnings
from nyl.engine.removal.teardowns import LifecycleWork, lifecycle_work
from nyl.engine.removal.twins import moved_warning
from nyl.engine.resolution.dead_runs import load_ledger
from nyl.engine.resolution.source_checks import imported_record
from nyl.engine.rules.approvals import COPIED_DIGESTS, Approvals, Approver, ApproverLookup, approvals_by_environment
from nyl.engine.rules.holds import DeclaredKinds, hold_unrecorded_unit
from nyl.engine.rules.ledger import Ledger, consumed_refs
from nyl.engine.rules.lifecycle import Kind
from nyl.engine.rules.next_steps import redeploy_command
from nyl.engine.rules.takeover import describe_breaks
from nyl.engine.rules.teardown import (
    Permissions,
    TeardownIntent,
    owned_kinds,
    rejected_teardowns,
    unknown_units,
)
from nyl.engine.run.conclusion import ledger_transition
from nyl.engine.run.run import Run
from nyl.engine.run.transaction import Transaction, landed_section, summary
from nyl.project.resources import Environment
from nyl.state.model.documents import (
    DeletionIntent,
    DesiredUnit,
    EnvironmentRecord,
    Hold,
    LifecycleState,
    TeardownRequested,
)
from nyl.state.model.snapshot import Consumption, Landed, StateSnapshot, Transition

OPERATION = "teardown"


def tear_down(
    workspace: Workspace,
    request: TeardownRequest,
    lookup: ApproverLookup | None = None,
) -> Report:
    """Tear down the named units of an environment, or all of them.

    Raises NYL-COMMIT-IDENTITY-MISSING, NYL-ENVIRONMENT-UNKNOWN, NYL-UNIT-UNKNOWN, NYL-APPROVAL-INVALID and lease errors
    before the first teardown.
    """
    section = tear_down_environment(workspace, request, lookup)
    return Report(ReportKind.TEARDOWN, (section,))


def tear_down_environment(
    workspace: Workspace,
    request: TeardownRequest,
    lookup: ApproverLookup | None = None,
) -> EnvironmentReport:
    """Run `tear_down` and return the environment's report section."""
    identity = commit_identity(workspace, request.author)
    with for_deletion(request.environment, "tear it down"):
        environment = environment_named(workspace, request.environment)
    choice = request.approval
    copied = workspace.environ.get(COPIED_DIGESTS, "")
    approvals = approvals_by_environment(choice.units, [environment.name], everything=choice.everything, copied=copied)
    if not request.everything:
        check_named(environment.name, approvals[environment.name], request.units)
    approvers = find_approvers(workspace, identity, choice, approvals, lookup)
    watch_sources(workspace, [environment])  # The default branch may have newer policies than the checkout.
    invocation = Invocation.unrendered(workspace, identity, request.concurrency)
    with closing(invocation.sources):
        name = environment.name
        return TeardownRun(invocation, request, environment, approvals[name], approvers.get(name)).report()


class TeardownConclusion(Struct, frozen=True, dict=True):
    """A finished teardown of the `named` units in one environment."""

    facts: RunFacts
    ledger: Ledger
    outcome: RunOutcome
    deletions: Deletions
    named: frozenset[str]
    requested: TeardownRequested
    details: Mapping[str, object] = {}
    """Additional summary fields, such as sourceOverride."""
    repeated: CommandLine | None = None
    """The command that continues the teardown. A reconcile would forget its options, and do other work too."""
    redeploy: CommandLine | None = None

    @cached_property
    def units(self) -> tuple[UnitReport, ...]:
        """The reports of the named and imported units, starting with those dispatched."""
        rows = self.deletions.results(why_not_started(self.outcome))
        reports = {name: _accept_held(row) for name, row in rows.items() if name in self.named}
        for name in sorted(self.ledger.takeover.touched - reports.keys()):
            reports[name] = self._imported(name)
        for name in sorted(self.named - reports.keys()):
            document = self.ledger.desired_of(name)
            kind = document.unit.kind if document else ""
            reports[name] = UnitReport(name, kind, Result.HELD, detail="it has no incarnation", exit=Exit.OK)
        first = [name for name in self.outcome.dispatched if name in reports]
        return tuple(reports[name] for name in (*first, *sorted(reports.keys() - set(first))))

    @property
    def consumption(self) -> Consumption:
        """The refs of dead runs to delete or keep as evidence."""
        return consumed_refs(self.ledger, self.facts.run)

    @property
    def declared_kinds(self) -> Mapping[str, Kind]:
        """The recorded kinds, because a teardown does not render the source."""
        desired = self.ledger.snapshot.desired
        return {name: (doc.unit.api_version, doc.unit.kind) for name, doc in desired.items()}

    def transition(self, runner: str, evaluated_at: Instant) -> Transition:
        """Build the transition, which is empty if nothing changed."""
        self.ledger.write_holds(DeclaredKinds(self.facts.source_commit, {}))
        ledger = self.ledger
        takeover = self.ledger.takeover
        body = summary(self.units, sorted(takeover.recovered), sorted(takeover.imported), self._summary_details)
        transition = ledger_transition(ledger, self.facts, self.units, body, runner, evaluated_at)
        return replace(transition, environment=self._environment_record) if transition.desired else transition

    @property
    def _environment_record(self) -> EnvironmentRecord | None:
        """The environment's record, if it changes. Once no unit remains, the released ones must run again too."""
        imported = imported_record(self.ledger)
        record = imported or self.ledger.snapshot.environment_record
        has_units = any(document.unit.uid for document in self.ledger.recorded.values())
        if record is None or has_units or not record.former_units:
            return imported
        return replace(record, former_units=tuple(each for each in record.former_units if each.moved_to))

    def section(self, landed: Landed, extra: tuple[Diagnostic, ...]) -> EnvironmentReport:
        """Build the environment's report, appending the `extra` diagnostics."""
        environment = self.facts.environment
        snapshot = self.ledger.snapshot
        takeover = self.ledger.takeover
        rows = (row for row in self.units if row.unit not in self.deletions.failed_before_start)
        return replace(
            landed_section(environment, snapshot, landed),
            units=self.units,
            run=self.facts.run,
            source=self.facts.source_commit,
            imported=tuple(sorted(takeover.imported)),
            recovered=tuple(sorted(takeover.recovered)),
            details=self._summary_details,
            diagnostics=(
                *takeover.warnings,
                *(moved_warning(self.ledger, name) for name in self.ledger.look_alikes),
                *deletion_warnings(environment, self.deletions, self.repeated),
                *condition_warnings(environment, rows, request=self.repeated),
                *extra,
            ),
            redeploy=self.redeploy,
        )

    @cached_property
    def _summary_details(self) -> dict[str, object]:
        request = {"requested": {"by": self.requested.by, "reason": self.requested.reason}}
        waiting = {"teardownRequested": self._recorded_requests} if self._recorded_requests else {}
        takeover = self.ledger.takeover
        breaks = describe_breaks(takeover.breaks)
        audit = audit_details(self.facts, self.outcome.ended, takeover.approvals)
        holds = {"held": sorted(self.ledger.holds)} if self.ledger.holds else {}
        details = {**self.details, **breaks, **audit}
        return {**request, **waiting, **details, **self.deletions.details, **holds}

    @property
    def _recorded_requests(self) -> list[str]:
        """The held units whose teardown was requested but not started."""
        return [
            name
            for name in sorted(self.named)
            if (document := self.ledger.desired_of(name)) is not None
            and document.lifecycle is LifecycleState.HELD
            and document.deletion is not None
        ]

    def _imported(self, name: str) -> UnitReport:
        ledger = self.ledger
        document = ledger.desired_of(name) or ledger.snapshot.desired.get(name)
        observed = ledger.observed_of(name)
        removed = name in ledger.dropped
        has_receipt = observed is not None and observed.receipt is not None
        report = imported_report(
            name,
            document.unit.kind if document else "",
            observed,
            Result.REMOVED if removed else Result.PENDING_TEARDOWN,
            imported=name in ledger.takeover.imported and has_receipt and not removed,
        )
        return report if report.verdict is Result.FAILED else replace(report, category=None, retryable=None)


class TeardownRun(Run):
    """Tears down the requested units of one environment."""

    def __init__(
        self,
        invocation: Invocation,
        request: TeardownRequest,
        environment: Environment,
        approvals: Approvals,
        approver: Approver | None,
    ) -> None:
        workspace = invocation.workspace
        store = invocation.states.store(environment)
        identity = commit_identity(workspace, invocation.author)
        recorded = RecordedUnits(workspace, environment.name, store.access.repository, request.source)
        commit = recorded.source_commit or workspace.head or "0" * 40
        transaction = Transaction(workspace, store, OPERATION, identity, request.wait_lease, commit)
        super().__init__(invocation, request, transaction, recorded)
        self._request = request
        self._environment = environment
        self._approvals = approvals
        self._approver = approver
        now = workspace.clock.now()
        self._intent = TeardownIntent(
            TeardownRequested(str(identity), now, request.reason or "teardown", request.confirm_removed),
            everything=request.everything,
            hold=request.hold,
        )

    def _resolve(self, snapshot: StateSnapshot, executor: UnitExecutor) -> RunFacts:
        # Without rendering, it is unknown whether a dead run's units are still selected. They are imported as that
        # run recorded them, and the next reconcile applies the ownership set.
        ledger = self._ledger = load_ledger(self._transaction.store, snapshot, {}, self._workspace.clock.now())
        self._units = self._select_units(ledger)
        request = self._request
        facts = self._facts(snapshot)
        permissions = Permissions(
            allow_dependents=request.allow_dependents,
            allow_incomplete=request.allow_incomplete,
            stops_at_waits=request.fail_fast,
        )
        owned = owned_kinds(ledger.recorded)
        self._lifecycle = lifecycle_work(self._invocation.states, facts, permissions, owned, executor)
        commits = partial(current_commits, self._workspace, self._environment, ledger)
        self._lifecycle.obey_exclusions(self._workspace, self._environment, commits)
        if request.everything:
            source = self._recorded.source_commit
            check_decommission(self._workspace, self._environment, ledger, self._lifecycle.kinds, source)
            self._lifecycle.disown(ledger.look_alikes)
        self._bind_approvals(ledger, self._units, self._lifecycle)
        return facts

    def _rebase(self, snapshot: StateSnapshot) -> None:
        ledger = self._ledger = self._ledger.overlay(snapshot)
        for name in self._units - set(self._outcome.dispatched) - ledger.takeover.touched:
            ledger.desired.pop(name, None)
            ledger.dropped.discard(name)

    def _teardowns(self) -> Iterator[Agenda]:
        before = dict(self._ledger.desired)
        self._record_requests(self._ledger, self._units, self._lifecycle)
        if not self._request.everything:
            self._announce(request_warnings(self._ledger, self._units))
        teardowns = self._lifecycle.agenda(self._ledger, self._units)
        yield teardowns
        denied = [name for name, ended in self._outcome.ended.items() if ended.is_denied or ended.is_misunderstood]
        self._ledger.take_back(rejected_teardowns(teardowns.decide(), denied), before)

    def _conclude(self) -> TeardownConclusion:
        self._stop_at_approval(self._lifecycle)
        details = dict[str, object]()
        if self._request.source is not None:
            details["sourceOverride"] = {"revision": self._request.source, "commit": self._recorded.source_commit}
        return TeardownConclusion(
            self._lifecycle.facts,
            self._ledger,
            self._outcome,
            deletions=self._lifecycle.deletions(self._ledger, self._outcome),
            named=self._units,
            requested=self._intent.requested,
            details=details,
            repeated=_repeated(self._request),
            redeploy=redeploy_command(self._environment, self._ledger.snapshot),
        )

    def _announce(self, warnings: Iterable[Diagnostic]) -> None:
        """Show warnings before the first teardown starts. The report repeats them, for readers without the progress."""
        for warning in warnings:
            if warning not in self._warnings:
                self._warnings.append(warning)
                self._workspace.listener(Step(self._name, warning.message, is_lasting=True))

    def _facts(self, snapshot: StateSnapshot) -> RunFacts:
        commit = self._transaction.source_commit
        record = snapshot.environment_record
        if self._request.source is None and record is not None:
            commit = record.source_commit
        run = self._transaction.run
        reason = self._request.reason or ""
        return RunFacts(self._name, run, commit, commit, snapshot.desired_commit, OPERATION, reason, self._approver)

    def _select_units(self, ledger: Ledger) -> frozenset[str]:
        """Return the units to tear down. Raises NYL-UNIT-UNKNOWN."""
        request = self._request
        recorded = ledger.recorded
        if request.everything:
            return frozenset(recorded)
        named = frozenset(request.units)
        for unit in unknown_units(named - ledger.takeover.removed, recorded):
            raise no_such_unit(self._name, unit, recorded)
        return named

    def _record_requests(self, ledger: Ledger, named: frozenset[str], lifecycle: LifecycleWork) -> None:
        """Record the teardown request on every named unit. Raises NYL-TEARDOWN-UNSUPPORTED."""
        for name, document in lifecycle.record_requests(ledger, named & ledger.recorded.keys(), self._intent).items():
            tears_down = document.deletion is not None and document.deletion.intent is DeletionIntent.TEARDOWN
            if tears_down and not lifecycle.kinds.tears_down(document):
                raise _unsupported(self._name, name, document.unit.kind)
        if self._intent.everything:
            ledger.desired.update(self._hold_undeployed(ledger))

    def _bind_approvals(self, ledger: Ledger, named: frozenset[str], lifecycle: LifecycleWork) -> None:
        """Bind approvals to the recorded incarnations. Raises NYL-APPROVAL-INVALID."""
        leaving = {name: document for name, document in ledger.recorded.items() if name in named}
        kinds = lifecycle.kinds
        approvable = Approvable(
            self._name, leaving=leaving, reports_digest=lambda unit: kinds.reports_digest(leaving[unit])
        )
        bound = bind_approvals(self._approvals, approvable)
        self._warnings += bound.warnings
        lifecycle.approve(bound.teardowns)

    def _hold_undeployed(self, ledger: Ledger) -> dict[str, DesiredUnit]:
        """Hold the owned units that never had an incarnation, so that no later run creates them."""
        record = ledger.snapshot.environment_record
        request = self._intent.requested
        if record is None:
            return {}
        hold = Hold(request.by, request.at, request.reason)
        declared = DeclaredKinds(record.source_commit, {})
        return {
            name: hold_unrecorded_unit(self._name, name, hold, declared)
            for name in record.ownership
            if ledger.desired_of(name) is None and name not in ledger.dropped
        }


def _repeated(request: TeardownRequest) -> CommandLine:
    return command(
        "teardown",
        request.environment,
        unit=request.units,
        all=request.everything,
        hold=request.hold,
        source=request.source and shlex.quote(request.source),
        allow_dependents=request.allow_dependents,
        allow_incomplete=request.allow_incomplete,
    )


def _accept_held(unit: UnitReport) -> UnitReport:
    """Treat a held unit as successful, because recording the request is all that a teardown can do."""
    return replace(unit, exit=Exit.OK) if unit.verdict is Result.HELD else unit


def _unsupported(environment: str, unit: str, kind: str) -> NylError:
    return NylError(
        Code.TEARDOWN_UNSUPPORTED,
        f"Unit {unit} of {environment}, {with_article(kind)}, cannot be torn down.",
        Sentence(
            "if its kind supports teardown, configure that and reconcile first; otherwise remove its declaration to "
            "release it, or run ",
            command("state forget", environment, unit=unit),
            " after it leaves the ownership set",
        ),
        environment=environment,
        unit=unit,
    )
