"""`nyl reconcile`: execute the missing or outdated units of each selected environment and record the results.

`reconcile` first checks the unit names in its options for all environments, so that a typo changes nothing.
`_Reconciler` then creates a `ReconcileRun` for each environment in turn, and calls its `report`, which performs the
run. A unit that fails can block its consumers in the later environments, and its stage stops the later stages.

With several environments, two shortcuts save round trips. Suppose that `network`, `dev` and `prod` are selected:

* The run of `network` fetches all three states (`_states_to_fetch_along`). If they show that `dev` has no work, it is
  reported without taking its lease. `ReconcileRun.idle_report` is that report, or None if `dev` needs a real run.
* If `dev` has work, the push that releases the lease of `network` also takes the lease of `dev` (`_prepare_next_run`).
"""

from collections.abc import Mapping, Sequence
from contextlib import closing
from functools import cached_property, partial
from itertools import zip_longest

from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.core.sentences import Sentence
from nyl.core.structs import replace
from nyl.engine.commands.deploy import reconcile_run
from nyl.engine.commands.deploy.deferred_teardowns import approvals_in_scope, finish_teardowns, first_pass
from nyl.engine.execution.scheduling.approvals import check_named
from nyl.engine.execution.scheduling.approvers import find_approvers
from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind, Result
from nyl.engine.model.selectors import check_unit_names, units_by_environment
from nyl.engine.prepare.environments.environment import environments_needed
from nyl.engine.prepare.environments.invocation import Invocation, open_invocation
from nyl.engine.prepare.environments.plan_files import ShownPlans, read_plan_file, read_shown_files
from nyl.engine.prepare.repository.project_identity import project_digest
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.resolution.producers import UpstreamOutcome
from nyl.engine.rules.plans.approvals import COPIED_DIGESTS, approvals_by_environment
from nyl.engine.rules.plans.approvers import ApproverLookup
from nyl.engine.rules.plans.permissions import SeenPlan, SeenPlans
from nyl.engine.rules.promotions.stages import reconcile_order
from nyl.engine.rules.rollbacks.pause_messages import PausedRun
from nyl.engine.run.early_end import cancelled_before_start_error
from nyl.engine.run.transaction import LeaseHook
from nyl.git.config import Identity
from nyl.state.leasing.grants import Handover, LeasePush
lazy from nyl.engine.commands.deploy.hold_exits import with_rollback_holds
lazy from nyl.engine.commands.deploy.unfinished_stages import unfinished_stage
lazy from nyl.engine.run.unit_options import unit_option_errors

_NON_BLOCKING = frozenset(
    {Result.CURRENT, Result.EXECUTED, Result.RECOVERED, Result.IMPORTED, Result.HELD, Result.DRIFTED}
)
"""The results that do not block the consumers of a unit in later environments."""


def reconcile(
    workspace: Workspace,
    request: ReconcileRequest,
    lookup: ApproverLookup | None = None,
    on_lease: LeaseHook | None = None,
    *,
    seen_losses: SeenPlans | None = None,
) -> Report:
    """Run the selected environments in the order of their stages, and return a combined report.

    Errors that concern the whole invocation, such as NYL-COMMIT-IDENTITY-MISSING and NYL-APPROVAL-INVALID, are raised
    before the first run.

    `lookup` finds out who approved the run. Each run calls `on_lease` once it has its lease. With
    `seen_losses`, a change that can lose data waits unless one of those plans has it.
    """
    identity = commit_identity(workspace, request.author)
    # Each run checks its source commit when it is prepared, and again after it has fetched the state. Knowing that a
    # second check follows, the first can guess a shallow clone's default branch instead of asking the remote.
    workspace.watched_refs.confirms_sources = True
    invocation = open_invocation(workspace, request.selection, request.source, identity, request.concurrency)
    invocation.order = reconcile_order(workspace.worktree, invocation.producers)
    options = _environment_options(invocation, request, identity, lookup, seen_losses)
    with closing(invocation.sources), invocation.open_slots():
        reports = _option_errors(invocation, request, options)
        if not reports:
            reports = _Reconciler(invocation, options, on_lease).run_all(request)
    sections = tuple(_with_rollback_holds(workspace, request, section) for section in reports)
    return Report(ReportKind.RECONCILE, sections)


def _with_rollback_holds(
    workspace: Workspace, request: ReconcileRequest, section: EnvironmentReport
) -> EnvironmentReport:
    # The check reads the other environments, which is useless if the run has failed or was cancelled.
    if section.exit is not Exit.WAITING or not any(row.hold and row.hold.is_finished_rollback for row in section.units):
        return section
    # Exit code 0 would tell the person who asked for --reapply that the unit has run.
    if request.reapply and any(row.hold and row.unit in request.units for row in section.units):
        return section
    return with_rollback_holds(workspace, section)


def _environment_options(
    invocation: Invocation,
    request: ReconcileRequest,
    identity: Identity,
    lookup: ApproverLookup | None,
    seen_losses: SeenPlans | None,
) -> dict[str, reconcile_run.EnvironmentOptions]:
    """Split --unit, --plan, --shown and --approve by environment. Raises NylError if one of them is invalid."""
    workspace = invocation.workspace
    order = invocation.order
    selected_units = units_by_environment(request.units, order) or {}
    plans_to_apply = {}
    if request.plan:
        plans_to_apply = read_plan_file(request.plan, project_digest(workspace), order)
    # --shown passes earlier plans, such as that of a pull request. The run destroys only what they list in `consents`.
    # The GitHub Action also uses this file to mark an environment as `unattended`, if no person saw its --plan.
    shown_plans = None
    if request.shown:
        shown_plans = read_shown_files(request.shown)
        plans_to_apply = {
            name: replace(plan, is_unattended=name in shown_plans.unattended) for name, plan in plans_to_apply.items()
        }
    choice = request.approval
    # The variable lists the units whose approved digest CI copied from a plan.
    copied_by_ci = workspace.environ.get(COPIED_DIGESTS, "")
    approvals = approvals_by_environment(choice.units, order, everything=choice.everything, copied=copied_by_ci)
    for name in order:
        check_named(name, approvals[name], selected_units.get(name))
    approvers = find_approvers(workspace, identity, choice, approvals, lookup)
    return {
        name: reconcile_run.EnvironmentOptions(
            only=selected_units.get(name),
            approvals=approvals[name],
            approver=approvers.get(name),
            plan=plans_to_apply.get(name),
            shown=None if shown_plans is None else shown_plans.consents.get(name, {}),
            seen_losses=_seen_losses_in(name, seen_losses, shown_plans),
        )
        for name in order
    }


def _seen_losses_in(
    environment: str, seen_losses: SeenPlans | None, shown_plans: ShownPlans | None
) -> Mapping[str, Sequence[SeenPlan]] | None:
    """Return the plans that limit an environment's losses of data, or None if it has no such limit."""
    if shown_plans is not None and environment in shown_plans.reviewed:
        return shown_plans.consents[environment]
    return None if seen_losses is None else seen_losses.get(environment, {})


def _option_errors(
    invocation: Invocation, request: ReconcileRequest, options: Mapping[str, reconcile_run.EnvironmentOptions]
) -> tuple[EnvironmentReport, ...]:
    """Check the unit names in options now, so that a typo for a later environment cannot change an earlier one."""
    # A single run checks --unit and --approve itself before its first unit, so skip this check and its read of the
    # state. The exception is a request that names units to tear down (`teardown_of`), which must be checked here.
    if len(invocation.order) <= 1 and not request.deletions.teardown_of:
        return ()
    approvals = {name: each.approvals for name, each in options.items()}
    return unit_option_errors(invocation, request, approvals)


class _Reconciler:
    """Runs the environments of one invocation in sequence, earlier stages and producers first.

    The runs overlap slightly. For `network` followed by `dev`:

    1. `run_all` gives the shared `Handover` a callback for `dev`, and starts the run of `network`.
    2. Just before that run releases its lease, the `Handover` calls back `_prepare_next_run`. It notes which units of
       `network` block their consumers, and stores the run of `dev` in `_next_run`.
    3. `_run_once` takes the run of `dev` from `_next_run`, instead of preparing another.
    """

    def __init__(
        self,
        invocation: Invocation,
        options: Mapping[str, reconcile_run.EnvironmentOptions],
        on_lease: LeaseHook | None,
    ) -> None:
        self._invocation = invocation
        self._options = options
        self._on_lease = on_lease
        self._handover = Handover()
        """Shared by all runs. It releases a run's lease, and first calls the function in `prepare_next`."""
        self._outcomes: dict[str, UpstreamOutcome] = {}
        """Environment -> its units that block their consumers. All runs share this dictionary, and see its updates."""
        self._completed: dict[str, EnvironmentReport] = {}
        """The reports of the runs that recorded their results."""
        self._stage_reports: dict[str, EnvironmentReport] = {}
        """The reports of the first pass, including errors. They decide whether a later stage may start."""
        self._running: reconcile_run.ReconcileRun | None = None
        """The run in progress, whose results `_prepare_next_run` reads."""
        self._next_run: reconcile_run.ReconcileRun | NylError | None = None
        """The next environment's run, or the error from preparing it, if `_prepare_next_run` has prepared it."""

    def run_all(self, request: ReconcileRequest) -> tuple[EnvironmentReport, ...]:
        """Reconcile every environment. A second pass finishes the teardowns that waited for another environment."""
        order = self._invocation.order
        if len(order) == 1:
            return (self.run(order[0], request),)
        workspace = self._invocation.workspace
        reports = {}
        # `first_pass` removes --allow-dependents, which would tear down a producer before its consumers have run.
        first_request = first_pass(request)
        try:
            for name, following in zip_longest(order, order[1:]):
                self._handover.prepare_next = None
                if following:
                    self._handover.prepare_next = partial(self._prepare_next_run, name, following, first_request)
                reports[name] = self.run(name, first_request)
                if following:
                    self._stage_reports[name] = _with_rollback_holds(workspace, request, reports[name])
        finally:
            # A lease that was taken for a run that never started would block others until it expires.
            self._handover.withdraw()
        reports |= finish_teardowns(self._invocation.states, request, self._completed, self.run)
        return tuple(reports.values())

    def run(self, name: str, request: ReconcileRequest) -> EnvironmentReport:
        """Reconcile one environment. An error becomes its report."""
        is_teardown_pass = name in self._completed  # Only `finish_teardowns` runs an environment a second time.
        try:
            if is_teardown_pass:
                # This pass executes no units, so it must not switch to a newly promoted version.
                run, report = self._run_once(name, request)
            else:
                # If another version was promoted before the run got its lease, this tries again with that version.
                run, report = self._invocation.with_latest_promotion(name, partial(self._run_once, name, request))
        except PausedRun as error:
            # The run would undo a rollback. The report has the details, so that a person at a terminal can agree.
            self._block_all_consumers(name, error)
            return replace(EnvironmentReport.failed(name, error), source=error.commit, pause=error.pause)
        except NylError as error:
            self._block_all_consumers(name, error)
            return EnvironmentReport.failed(name, error)
        if run.ended_early is not None:  # the error that prevented the transition commit
            self._block_all_consumers(name, run.ended_early)
            return report
        self._completed[name] = report
        self._block_consumers_of_units(name, run)
        return report

    def _run_once(self, name: str, request: ReconcileRequest) -> tuple[reconcile_run.ReconcileRun, EnvironmentReport]:
        """Perform the run in `_next_run`, or else a new one. Return the finished run and its report."""
        prepared_run = self._next_run
        self._next_run = None
        if self._invocation.workspace.cancelled():
            raise cancelled_before_start_error(name)
        if isinstance(prepared_run, NylError):
            raise prepared_run
        run = prepared_run or self._prepare(name, request)
        self._running = run
        # A single environment skips `idle_report`. It would save two round trips at most, and would slow down every
        # run that has work, whose units would be resolved twice.
        if len(self._invocation.order) == 1:
            return run, run.report()
        if run.idle_report is not None:
            return run, run.idle_report
        stage = unfinished_stage(self._invocation, name, self._stage_reports)
        return run, run.report(self._states_to_fetch_along(name), stage)

    def _prepare(self, name: str, request: ReconcileRequest) -> reconcile_run.ReconcileRun:
        prepared = self._invocation.prepare(name)
        options = self._options[name]
        if options.only is not None:
            check_unit_names(name, options.only, prepared.units)
        # The second pass keeps only the approved digests of the units that it tears down.
        options = replace(options, approvals=approvals_in_scope(options.approvals, request))
        # A preview's data is disposable, so `nyl preview up` stops at no loss either.
        if prepared.environment.is_preview or not self._invocation.workspace.config.orchestration.confirm:
            request = replace(request, lacks_consent=False)
        return reconcile_run.ReconcileRun(
            self._invocation,
            request,
            prepared,
            options,
            self._outcomes,
            handover=self._handover,
            on_lease=self._on_lease,
        )

    def _block_all_consumers(self, name: str, error: NylError) -> None:
        self._outcomes[name] = UpstreamOutcome.failed(name, error)
        # The next run may have been prepared and found idle before this failure, and could then report a blocked
        # consumer as current. Discard that run, so that it is prepared again.
        if isinstance(self._next_run, reconcile_run.ReconcileRun) and self._next_run.idle_report:
            self._next_run = None

    def _block_consumers_of_units(self, name: str, run: reconcile_run.ReconcileRun) -> None:
        """Block the consumers of the units that a run left without a usable receipt."""
        reasons: dict[str, str] = {}
        for row in run.verdicts:  # one row per unit, whose `verdict` is its `Result`
            # A readable unit has a current receipt, whatever its result in this run.
            if row.verdict in _NON_BLOCKING or row.unit in run.readable:
                continue
            separator = ": " if row.detail else ""
            reasons[row.unit] = Sentence(f"{name}/{row.unit} is {row.verdict}", separator, row.detail)
        self._outcomes[name] = UpstreamOutcome(reasons)

    def _states_to_fetch_along(self, name: str) -> frozenset[str]:
        """Return the later environments and their producers, whose states show which of them have work."""
        order = self._invocation.order
        position = order.index(name)
        previous_two = order[:position][-2:]
        # Stop fetching ahead after two runs in a row that changed their state or failed. If all runs do, fetching every
        # later state for each of them would take quadratic time.
        if len(previous_two) == 2 and all(map(self._changed_or_failed, previous_two)):
            return frozenset()
        names = set()
        for later in order[position + 1 :]:
            names.add(later)
            names.update(self._producers.get(later, ()))
        return frozenset(names)

    def _changed_or_failed(self, name: str) -> bool:
        has_failed = name not in self._completed
        return has_failed or bool(self._completed[name].written)

    @cached_property
    def _producers(self) -> dict[str, frozenset[str]]:
        workspace = self._invocation.workspace
        rendered = self._invocation.rendered
        return {name: environments_needed(workspace, environment) for name, environment in rendered.items()}

    def _prepare_next_run(self, current: str, following: str, request: ReconcileRequest) -> LeasePush | None:
        """Prepare the run of `following`, and return the push that takes its lease.

        Return None if that run needs no lease, or must take it in a separate push.
        """
        rendered = self._invocation.rendered
        if following not in rendered or self._invocation.workspace.cancelled():
            return None
        # One push cannot reach two repositories.
        if rendered[current].environment.state.repository != rendered[following].environment.state.repository:
            return None
        assert self._running is not None
        self._block_consumers_of_units(current, self._running)
        try:
            next_run = self._prepare(following, request)
            self._next_run = next_run
            if next_run.idle_report is not None:
                return None
            return next_run.early_lease()
        except NylError as error:
            # The error belongs in the following environment's report, and must not fail the current run.
            self._next_run = error
            return None
