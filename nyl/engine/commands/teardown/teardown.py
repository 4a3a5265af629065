"""`nyl teardown`: tear down units that are recorded in nyl's state, without rendering the project.

For example, `nyl teardown -e dev --unit db` first puts a *mark* on the record of `db`, which says who requested the
teardown. It then tears `db` down as a reconcile would. If it cannot finish, the mark determines what happens next:

| The teardown | The mark | Next |
| --- | --- | --- |
| Waits for an approval or a hold | Stays | A later reconcile finishes it, even without --allow-teardown |
| Is *rejected*, for example by a policy | Is removed | `db` is as it was before the command |
| Is cancelled or killed | Stays | It waits for a person, who may have stopped it to save the unit |
"""

import shlex
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing

from nyl.core.sentences import CommandLine, command
from nyl.engine.commands.teardown.conclusion import TeardownConclusion
from nyl.engine.execution.drivers.executor import UnitExecutor
from nyl.engine.execution.scheduling.approvals import Approvable, BoundApprovals, bind_approvals, check_named
from nyl.engine.execution.scheduling.approvers import find_approvers
from nyl.engine.execution.scheduling.records import NO_SECRETS, RunFacts
from nyl.engine.model.events import Announcement, Step
from nyl.engine.model.requests import TeardownRequest
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.environments.secrets_files import check_recorded_secrets
from nyl.engine.prepare.history.recorded_units import RecordedUnits
from nyl.engine.prepare.repository.sources import watch_sources
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.environment_lookup import environment_named, for_deletion
from nyl.engine.removal.reports import forced_teardowns
from nyl.engine.removal.teardowns import requests as teardown_requests
from nyl.engine.removal.teardowns.agenda import TeardownAgenda
from nyl.engine.removal.teardowns.coordinator import DeletionCoordinator
from nyl.engine.removal.teardowns.runner import teardown_runner
from nyl.engine.resolution.ledger_loading import load_ledger
from nyl.engine.rules.advice.repeat_commands import redeploy_command
from nyl.engine.rules.plans.approvals import COPIED_DIGESTS, Approvals, approvals_by_environment
from nyl.engine.rules.plans.approvers import Approver, ApproverLookup
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.requested_teardowns import TeardownOptions, rejected_teardowns
from nyl.engine.rules.removal.teardown import TeardownPermissions
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.run.run import Run
from nyl.engine.run.transaction import Transaction
from nyl.engine.source_commit.positions import read_source_position
from nyl.project.resources import Environment
from nyl.state.model.documents import DesiredUnit, TeardownRequested
from nyl.state.model.snapshot import StateSnapshot

OPERATION = "teardown"
_UNKNOWN_COMMIT = "0" * 40

Precondition = Callable[[DeletionCoordinator], None]
"""Raises NylError to stop the whole command. It is called under the lease, before any teardown starts."""


def tear_down(workspace: Workspace, request: TeardownRequest, lookup: ApproverLookup | None = None) -> Report:
    """Tear down the units that `request`, the command's arguments, selects in one environment.

    Raises NYL-COMMIT-IDENTITY-MISSING, NYL-ENVIRONMENT-UNKNOWN, NYL-UNIT-UNKNOWN, NYL-APPROVAL-INVALID and lease errors
    before the first teardown.
    """
    section = tear_down_environment(workspace, request, lookup)
    return Report(ReportKind.TEARDOWN, (section,))


def tear_down_environment(
    workspace: Workspace,
    request: TeardownRequest,
    lookup: ApproverLookup | None = None,
    precondition: Precondition | None = None,
) -> EnvironmentReport:
    """Do the work of `tear_down`, and return the environment's part of the report.

    `lookup` finds out who has approved a CI job. `precondition` lets a command such as `nyl state delete` add a check.
    """
    identity = commit_identity(workspace, request.author)
    with for_deletion(request.environment, "tear it down"):
        environment = environment_named(workspace, request.environment)
    name = environment.name
    choice = request.approval  # --approve and related options
    # A digest that a person passes to --approve also waives the unit's failed policies. A digest that CI has copied
    # from a plan must not waive them, so CI lists the units with such digests in this variable.
    copied = workspace.environ.get(COPIED_DIGESTS, "")
    approvals = approvals_by_environment(choice.units, [name], everything=choice.everything, copied=copied)
    # With --all, the units are not known until the state has been read.
    if not request.everything:
        check_named(name, approvals[name], request.units)
    approvers = find_approvers(workspace, identity, choice, approvals, lookup)
    # Include the protected refs, usually the default branch, in the first fetch, because they may have newer policies.
    watch_sources(workspace, [environment])
    invocation = Invocation.unrendered(workspace, identity, request.concurrency)
    with closing(invocation.sources):
        run = TeardownRun(invocation, request, environment, approvals[name], approvers.get(name), precondition)
        return run.report()


class TeardownRun(Run):
    """Tears down the requested units of one environment.

    The inherited method `report` takes the lease, calls these overrides in order, and commits the result:

    1. `_resolve` selects the units, and collects what can stop their teardowns.
    2. `_teardowns` marks the units, and yields the *agenda* from which `Run` takes the teardowns that may start.
    3. `_conclude` collects the results.

    All steps work on the *ledger*, the run's copy of nyl's state. `Run` provides the environment's `_name`, the
    report's `_warnings`, the teardowns' progress (`_outcome`), and the command that repeats this one (`_continuation`).
    """

    # `_resolve` sets these, because they depend on the state, which is read under the lease.
    _units: frozenset[str]
    """The units to tear down."""
    _agenda: TeardownAgenda
    """Runs the teardowns. Its `teardowns` decides which may start, and keeps each unit's result."""

    def __init__(
        self,
        invocation: Invocation,
        request: TeardownRequest,
        environment: Environment,
        approvals: Approvals,
        approver: Approver | None,
        precondition: Precondition | None = None,
    ) -> None:
        workspace = invocation.workspace
        store = invocation.states.store(environment)
        identity = commit_identity(workspace, invocation.author)
        # This loads the files with which the units were deployed, or those of --source. `Run` keeps it as `_recorded`.
        recorded = RecordedUnits(workspace, environment.name, store.access.repository, request.source)
        # The lease request gets this commit, because the state is not read yet. `_facts` chooses the one to record.
        commit = recorded.source_commit or workspace.head or _UNKNOWN_COMMIT
        transaction = Transaction(workspace, store, OPERATION, identity, request.wait_lease, source_commit=commit)
        super().__init__(invocation, request, transaction, recorded, _rerun_command(request))
        self._request = request
        self._environment = environment
        self._approvals = approvals
        self._approver = approver
        self._precondition = precondition
        reason = request.reason or "teardown"
        mark = TeardownRequested(str(identity), workspace.clock.now(), reason, request.confirm_removed)
        self._options = TeardownOptions(mark, everything=request.everything, hold=request.hold)

    def _resolve(self, snapshot: StateSnapshot, executor: UnitExecutor) -> RunFacts:
        request = self._request
        # Pass no declared units, because a teardown does not render the project.
        ledger = load_ledger(self._transaction.store, snapshot, units={}, now=self._workspace.clock.now())
        named = None if request.everything else frozenset(request.units)
        self._units = teardown_requests.requested_units(ledger, named)
        self._warnings += check_recorded_secrets(self._workspace, snapshot, self._units)

        facts = self._facts(snapshot)
        removals = teardown_requests.findings_for_request(
            facts, ledger, self._environment, self._recorded, self._options
        )
        approvals = self._match_approvals(ledger, removals.drivers)
        self._warnings += approvals.warnings
        permissions = TeardownPermissions(
            allow_dependents=request.allow_dependents,
            allow_incomplete=request.allow_incomplete,
            approved=approvals.teardowns,
            fail_fast=request.fail_fast,
        )

        # In a preview, nyl skips the teardown of a script that might destroy another environment's resources. With
        # --all, that is an error if the script may also have resources of its own. The error suggests `rerun_command`.
        must_leave_nothing = request.everything and not request.allow_incomplete
        rerun_command = self._continuation if must_leave_nothing else None
        runner = teardown_runner(executor, removals, ledger, rerun_if_incomplete=rerun_command)
        states = self._invocation.states
        checks = teardown_requests.checks_for_request(states, self._environment, ledger, permissions, runner)
        self._agenda = TeardownAgenda(DeletionCoordinator(removals, checks, ledger, only=self._units), runner)
        return facts

    def _teardowns(self) -> Iterator[TeardownAgenda]:
        """Mark the units and yield the agenda. `Run` executes all of it, and then resumes this method to clean up."""
        coordinator = self._agenda.coordinator
        ledger = coordinator.ledger
        changes_before_marks = dict(ledger.changed_documents)
        ledger.apply(teardown_requests.decide_requests(coordinator.removals, ledger, self._units, self._options))
        if self._request.everything:  # Hold the units that never ran, so that no later reconcile creates them.
            ledger.apply(teardown_requests.hold_undeployed_units(ledger, self._options.requested))
        if self._precondition is not None:
            self._precondition(coordinator)
        self._warn_of_forced_teardowns(coordinator)

        yield self._agenda

        self._agenda.note_cancellation(self._outcome)
        coordinator.record.report_doubtful()  # a preview's scripts that could be neither torn down nor released
        self._unmark_rejected(coordinator, changes_before_marks)

    def _conclude(self) -> TeardownConclusion:
        coordinator = self._agenda.coordinator
        ledger = coordinator.ledger
        # With --fail-fast, record the unit whose missing approval kept others from starting.
        self._record_fail_fast_cause(coordinator.record)
        details = dict[str, object]()  # for the transition commit
        if self._request.source is not None:
            details["sourceOverride"] = {"revision": self._request.source, "commit": self._recorded.source_commit}
        position = read_source_position(self._workspace, self._environment, ledger.snapshot)
        return TeardownConclusion(
            coordinator.removals.facts,
            ledger,
            self._outcome,
            deletions=coordinator.deletions(self._outcome),
            named=self._units,
            requested=self._options.requested,
            details=details,
            rerun_command=self._continuation,
            override=position.override,  # the hotfix or rollback that is deployed, if any
            redeploy=redeploy_command(self._environment, ledger.snapshot),
        )

    def _facts(self, snapshot: StateSnapshot) -> RunFacts:
        commit = self._transaction.source_commit
        record = snapshot.environment_record
        # Without --source, the teardown uses no files of the checkout, so record the deployed commit instead of HEAD.
        if self._request.source is None and record is not None:
            commit = record.source_commit
        return RunFacts(
            self._name,
            self._transaction.run,
            source_commit=commit,
            source_revision=commit,
            read_desired=snapshot.desired_commit,
            secrets=NO_SECRETS,
            operation=OPERATION,
            reason=self._request.reason or "",
            approver=self._approver,
        )

    def _match_approvals(self, ledger: Ledger, drivers: RecordedDrivers) -> BoundApprovals:
        """Match the --approve options to the recorded units that are to be torn down. Raises NYL-APPROVAL-INVALID."""
        leaving = {name: document for name, document in ledger.documents.items() if name in self._units}

        def reports_digest(unit: str) -> bool:
            return drivers.reports_digest(leaving[unit])

        return bind_approvals(self._approvals, Approvable(self._name, leaving=leaving, reports_digest=reports_digest))

    def _warn_of_forced_teardowns(self, coordinator: DeletionCoordinator) -> None:
        """Warn if --unit destroys a unit despite Retain or declared consumers, unless its teardown is rejected."""
        if self._request.everything:  # --all obeys Retain and includes every consumer
            return
        warnings = list(forced_teardowns.warnings_for_named_units(coordinator.ledger, self._units))
        if not warnings:
            return
        # The scheduler would start with this same call, which also releases the units that need no teardown.
        rejected = rejected_teardowns(coordinator.decide_and_apply())
        for warning in forced_teardowns.without_rejected(warnings, rejected):
            self._warnings.append(warning)
            # Also show it now, before anything is destroyed. A held unit is not torn down in this run.
            if not coordinator.ledger.is_held(str(warning.unit)):
                self._workspace.listener(Step(self._name, Announcement(warning), is_lasting=True))

    def _unmark_rejected(self, coordinator: DeletionCoordinator, changes_before: Mapping[str, DesiredUnit]) -> None:
        """Remove the marks of rejected teardowns, because a later reconcile would otherwise start those teardowns."""
        # A started teardown is rejected if a policy denies its plan. It is also rejected if the user has set a variable
        # such as `TF_CLI_ARGS=-target=...`, but the unit does not request it, and so would destroy more than intended.
        rejected_after_start = [
            name for name, result in self._outcome.ended.items() if result.is_denied or result.is_stopped_by_variable
        ]
        decisions = coordinator.decide_and_apply()  # These show the teardowns that were rejected before their start.
        rejected = rejected_teardowns(decisions, rejected_after_start)
        for name in rejected:
            coordinator.ledger.reset_document(name, changes_before.get(name))
        self._warnings = forced_teardowns.without_rejected(self._warnings, rejected)


def _rerun_command(request: TeardownRequest) -> CommandLine:
    """Return the command that repeats a request, without its approvals."""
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
