"""`nyl reconcile`: execute the missing or outdated units of each selected environment and record the results.

Unit names in options are checked for all environments before the first one runs, so that a typo changes nothing.
The fetch that confirms one lease reads all selected environments, so that those without work need no lease.
"""

from collections.abc import Mapping
from contextlib import closing
from functools import cached_property, partial
from itertools import zip_longest

from msgspec import Struct, field

from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence
from nyl.engine.commands.deferred_teardowns import approvals_in_scope, finish_teardowns, first_pass
from nyl.engine.commands.reconcile_run import ReconcileRun
from nyl.engine.execution.approvals import (
    check_named,
    find_approvers,
)
from nyl.engine.model.requests import ReconcileRequest, check_unit_names, units_by_environment
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind, Result
from nyl.engine.prepare.environment import environments_needed
from nyl.engine.prepare.invocation import Invocation, open_invocation
from nyl.engine.prepare.plan_files import read_plan_file, read_shown_files
from nyl.engine.prepare.project_identity import project_digest
from nyl.engine.prepare.workspace import Workspace, commit_identity
from nyl.engine.resolution.producers import UpstreamOutcome
from nyl.engine.rules.approvals import COPIED_DIGESTS, Approvals, Approver, ApproverLookup, approvals_by_environment
from nyl.engine.rules.permissions import Consent
from nyl.engine.rules.reviewed_plan import ReviewedPlan
from nyl.engine.run.run import cancelled_before_start_error
from nyl.engine.run.transaction import LeaseHook
from nyl.engine.run.unit_options import unit_option_errors
from nyl.state.leasing.grants import Handover, LeasePush

_PROVIDED = frozenset({Result.CURRENT, Result.EXECUTED, Result.RECOVERED, Result.IMPORTED, Result.HELD, Result.DRIFTED})


def reconcile(
    workspace: Workspace,
    request: ReconcileRequest,
    lookup: ApproverLookup | None = None,
    on_lease: LeaseHook | None = None,
) -> Report:
    """Run every selected environment, even after one fails, and return a combined report.

    Errors that concern the whole invocation, such as NYL-COMMIT-IDENTITY-MISSING and NYL-APPROVAL-INVALID, are raised
    before the first run.
    """
    identity = commit_identity(workspace, request.author)
    workspace.watched_refs.confirms_sources = True
    invocation = open_invocation(workspace, request.selection, request.source, identity, request.concurrency)
    named = units_by_environment(request.units, invocation.order)
    plans = read_plan_file(request.plan, project_digest(workspace), invocation.order) if request.plan else {}
    shown = read_shown_files(request.shown) if request.shown else None
    choice = request.approval
    copied = workspace.environ.get(COPIED_DIGESTS, "")
    approvals = approvals_by_environment(choice.units, invocation.order, everything=choice.everything, copied=copied)
    for name, approved in approvals.items():
        check_named(name, approved, named[name] if named is not None else None)
    approvers = find_approvers(workspace, identity, choice, approvals, lookup)
    with closing(invocation.sources), invocation.open_slots():
        # A single run checks --unit and --approve before its first unit, without a second read of the state.
        checks_first = len(invocation.order) > 1 or request.deletions.teardown_of
        errors = unit_option_errors(invocation, request, approvals) if checks_first else ()
        reconciler = _Reconciler(invocation, named, approvals, approvers, plans, shown, on_lease)
        sections = errors or reconciler.run_all(request)
    return Report(ReportKind.RECONCILE, sections)


class _Reconciler(Struct, dict=True):
    """Runs the environments of one invocation in sequence, producers first."""

    invocation: Invocation
    named: Mapping[str, frozenset[str]] | None
    approvals: Mapping[str, Approvals]
    approvers: Mapping[str, Approver]
    plans: Mapping[str, ReviewedPlan]
    shown: Mapping[str, Mapping[str, list[Consent]]] | None
    on_lease: LeaseHook | None
    preceding: dict[str, UpstreamOutcome] = {}
    completed: dict[str, EnvironmentReport] = {}
    """The sections of the runs that recorded their results."""
    _handover: Handover = field(default_factory=Handover)
    _upcoming: ReconcileRun | NylError | None = None
    """The next environment's run, if the previous run has prepared it."""
    _running: ReconcileRun | None = None

    def run_all(self, request: ReconcileRequest) -> tuple[EnvironmentReport, ...]:
        """Reconcile every environment, then finish the teardowns that waited for another one."""
        order = self.invocation.order
        if len(order) == 1:
            return (self.run(order[0], request),)
        sections = {}
        first = first_pass(request)
        try:
            for name, following in zip_longest(order, order[1:]):
                self._handover.prepare_next = partial(self._next_lease, name, following, first) if following else None
                sections[name] = self.run(name, first)
        finally:
            self._handover.withdraw()
        return tuple((sections | finish_teardowns(self.invocation.states, request, self.completed, self.run)).values())

    def run(self, name: str, request: ReconcileRequest) -> EnvironmentReport:
        """Reconcile one environment. An error becomes its report."""
        try:
            if name in self.completed:
                # A pass that only finishes teardowns must not switch to a version whose units have not run.
                run, report = self._attempt(name, request)
            else:
                run, report = self.invocation.with_latest_promotion(name, partial(self._attempt, name, request))
        except NylError as error:
            self._record_failure(name, error)
            return EnvironmentReport.failed(name, error)
        if run.ended_early is not None:
            self._record_failure(name, run.ended_early)
            return report
        self.completed[name] = report
        self._record_results(name, run)
        return report

    def _record_failure(self, name: str, error: NylError) -> None:
        self.preceding[name] = UpstreamOutcome.failed(name, error)
        if isinstance(self._upcoming, ReconcileRun) and self._upcoming.idle_report:
            self._upcoming = None  # its report assumed that this run succeeds

    def _record_results(self, name: str, run: ReconcileRun) -> None:
        self.preceding[name] = UpstreamOutcome(
            {
                row.unit: Sentence(f"{name}/{row.unit} is {row.verdict}", row.detail and ": ", row.detail)
                for row in run.verdicts
                if row.verdict not in _PROVIDED and row.unit not in run.readable
            }
        )

    def _attempt(self, name: str, request: ReconcileRequest) -> tuple[ReconcileRun, EnvironmentReport]:
        upcoming = self._upcoming
        self._upcoming = None
        if self.invocation.workspace.cancelled():
            raise cancelled_before_start_error(name)
        if isinstance(upcoming, NylError):
            raise upcoming
        run = upcoming or self._prepare(name, request)
        self._running = run
        if len(self.invocation.order) == 1:  # resolving twice would slow every change, and save two round trips at most
            return run, run.report()
        return run, run.idle_report or run.report(self._companions(name))

    def _companions(self, name: str) -> frozenset[str]:
        """Return the later environments and their producers, whose states show which of them have work."""
        order = self.invocation.order
        completed = self.completed
        previous = order[: order.index(name)][-2:]
        later = order[order.index(name) + 1 :]
        # When every environment changes or fails, reading all of them for each one would take quadratic time.
        if len(previous) == 2 and all(each not in completed or completed[each].written for each in previous):
            return frozenset()
        return frozenset(later).union(*(self._producers.get(each, ()) for each in later))

    @cached_property
    def _producers(self) -> dict[str, frozenset[str]]:
        workspace = self.invocation.workspace
        rendered = self.invocation.rendered
        return {name: environments_needed(workspace, environment) for name, environment in rendered.items()}

    def _prepare(self, name: str, request: ReconcileRequest) -> ReconcileRun:
        prepared = self.invocation.prepare(name)
        only = self.named[name] if self.named is not None else None
        if only is not None:
            check_unit_names(name, only, prepared.units)
        return ReconcileRun(
            self.invocation,
            request,
            prepared,
            only=only,
            preceding=self.preceding,
            approvals=approvals_in_scope(self.approvals[name], request),
            approver=self.approvers.get(name),
            plan=self.plans.get(name),
            handover=self._handover,
            shown=None if self.shown is None else self.shown.get(name, {}),
            on_lease=self.on_lease,
        )

    def _next_lease(self, current: str, following: str, request: ReconcileRequest) -> LeasePush | None:
        """Prepare the following environment once the current one's work is recorded, if they share a remote."""
        rendered = self.invocation.rendered
        if following not in rendered or self.invocation.workspace.cancelled():
            return None
        if rendered[current].environment.state.repository != rendered[following].environment.state.repository:
            return None
        assert self._running is not None
        self._record_results(current, self._running)
        try:
            self._upcoming = self._prepare(following, request)
            return None if self._upcoming.idle_report else self._upcoming.early_lease()
        except NylError as error:
            self._upcoming = error
            return None
