"""`nyl rollback`: choose an earlier version, plan it, and restore it with an ordinary promotion and reconcile.

Suppose that prod has deployed v1 and then v2, which is broken:

1. `plan_rollback` calls `find_rollback`, which returns a `RollbackChoice` for v1, and then plans that rollback.
2. The CLI shows the choice, and asks for confirmation.
3. `apply_rollback` calls `promotion_to_record` to confirm that prod has no newer version, and then deploys v1.

`choice.rollback` is a `RollbackSpec`. Its `deployed` is the commit of v2, `restored` is the commit of v1, and
`revision` is the range `v1..v2`. Its `source` is the reconcile's --source, or None if a promotion selects the commit.

A reconcile that stops, such as for an approval, prints the command that continues it. If that were `nyl reconcile
--source v1`, running it after a fix v3 would undo the fix. A `Continuation` therefore rewrites the printed commands to
`nyl rollback --revision v1..v2`, which is rejected once v3 is deployed.

With --unit, `unit_rollback.py` chooses the version, and holds the units instead of promoting.
"""

import re
import shlex
from collections.abc import Sequence
from contextlib import closing

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import CommandLine, Sentence, command, map_commands
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.commands.deploy.reconcile import reconcile
from nyl.engine.commands.deploy.unit_rollback import choose_units, hold_units
from nyl.engine.commands.incidents.incidents import open_history
from nyl.engine.commands.incidents.past_releases import PastReleases
from nyl.engine.commands.incidents.removed_paths import unrestorable_values
from nyl.engine.commands.status.status import status
from nyl.engine.model.events import Event
from nyl.engine.model.requests import (
    ApprovalChoice,
    DeletionChoice,
    JobLimits,
    PlanRequest,
    PromotionChoice,
    ReconcileRequest,
    Selection,
    SourceChoice,
    StatusRequest,
)
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.planning.planner import plan
from nyl.engine.prepare.environments.invocation import Invocation, open_invocation
from nyl.engine.prepare.environments.promotions import with_renamed_path
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.dead_runs import interrupted_reconciles
from nyl.engine.prepare.states.states import States
from nyl.engine.promotion.promote import promote
from nyl.engine.promotion.search import PromoteRequest
from nyl.engine.rules.advice.next_steps import ROLLBACK_REASON
from nyl.engine.rules.plans.approvers import ApproverLookup
from nyl.engine.rules.rollbacks import choice as rules
from nyl.engine.rules.rollbacks.advice import refusal, run_steps
from nyl.engine.rules.rollbacks.choice import RollbackChoice, RollbackSpec, Situation
from nyl.engine.rules.rollbacks.continuations import Continuation
from nyl.engine.rules.rollbacks.early_ends import recorded_hold_warning, recorded_promotion_warning, warn_if_ended_early
from nyl.engine.rules.rollbacks.planned_rollbacks import check_effect, remaining_promotion
from nyl.engine.rules.rollbacks.unrestored_values import removed_path_error
from nyl.engine.source_commit.positions import SourceAncestry, read_source_position
from nyl.git.config import Identity
from nyl.state.model.lease import live_run

_PROMOTION_REFUSALS = (Code.PROMOTE_NO_EVIDENCE, Code.PROMOTE_ROLLBACK)
_ABBREVIATED_ID = re.compile("[0-9a-f]{12}")


class RollbackRequest(Struct, frozen=True):
    """The options of `nyl rollback`."""

    environment: str
    revision: str | None = None
    reason: str | None = None
    author: Identity | None = None
    approval: ApprovalChoice = ApprovalChoice()
    deletions: DeletionChoice = DeletionChoice()
    needs_yes: bool = False
    """Whether nyl cannot prompt for a confirmation, so that a printed command needs --yes."""
    makes_provisional_plans: bool = False
    """Whether the plan also predicts the changes of units that wait for another unit. False for JSON output."""
    confirmed_scripts: frozenset[str] = frozenset()
    """The scripts that the question has named, once a person has answered yes. --yes confirms none."""
    units: tuple[str, ...] = ()
    """--unit: roll back only these units, and hold them."""

    def repeated(self, line: CommandLine) -> CommandLine:
        """Repeat this request's --reason and --author in a suggested `nyl rollback`, and add --yes if `needs_yes`.

        Approvals and --allow-* options are not repeated. Other commands are returned unchanged.
        """
        if line.name != "rollback":
            return line
        author = shlex.quote(str(self.author)) if self.author else None
        return line.with_options(yes=self.needs_yes, reason=self.reason and shlex.quote(self.reason), author=author)

    def continuing(self, revision: str) -> CommandLine:
        """Return the command that continues this request, such as `nyl rollback -e prod --revision v1..v2 --yes`."""
        return self.repeated(command("rollback", self.environment, unit=self.units, revision=revision))


def find_rollback(workspace: Workspace, name: str, revision: str | None, units: Sequence[str] = ()) -> RollbackChoice:
    """Choose the rollback to `revision`, or else to the previous version. Raises NYL-ROLLBACK-REFUSED."""
    invocation = open_invocation(workspace, Selection((name,)), SourceChoice())
    with closing(invocation.sources):
        restored, undone = _resolve_range(workspace, revision)
        if units:
            return choose_units(invocation, name, units, restored, undone)
        choice = rules.choose(_situation(invocation, name), restored, undone)
        _check_removed_paths(invocation, choice)
        return choice


def plan_rollback(workspace: Workspace, request: RollbackRequest) -> tuple[Report, RollbackChoice | None]:
    """Return the plan's report and the chosen rollback. If that is refused, return None and report the reason."""
    name = request.environment
    try:
        choice = find_rollback(workspace, name, request.revision, request.units)
    except NylError as error:
        return _with_refusal(Report(ReportKind.PLAN, (EnvironmentReport(name),)), error, request), None
    report = _plan(workspace, choice.rollback, request)
    try:
        _check_plan(report, choice, request)
    except NylError as error:
        return _with_refusal(report, error, request), None
    return report, choice


def promotion_to_record(workspace: Workspace, rollback: RollbackSpec) -> PromotionChoice | None:
    """Raise NYL-SOURCE-SUPERSEDED if another version was deployed or promoted since the rollback was planned.

    Otherwise return the promotion to record. That is None if the rollback needs no promotion, or has recorded it.
    """
    if rollback.restoration is not None:  # Other units may have new versions. `hold_units` checks the named ones.
        return None
    environment = workspace.worktree.environments[rollback.environment]
    snapshot = States(workspace).store(environment).read()
    deployed = read_source_position(workspace, environment, snapshot).commit
    return remaining_promotion(rollback, deployed or "", snapshot.promotions.values())


def apply_rollback(
    workspace: Workspace, rollback: RollbackSpec, request: RollbackRequest, lookup: ApproverLookup | None = None
) -> Report:
    """Promote if necessary, and reconcile, unless the environment has changed since the plan."""
    continuation = Continuation(request.continuing(rollback.revision))
    _rewrite_emitted_warnings(workspace, continuation)
    # The hold or the promotion stays if the reconcile ends early, for example after Ctrl-C.
    unfinished: Diagnostic | None = None
    try:
        if restoration := rollback.restoration:
            rollback = hold_units(_reopened(workspace), rollback, request.reason or ROLLBACK_REASON, request.author)
            errors = tuple[Diagnostic, ...]()
            if not rollback.is_repeat:
                unfinished = recorded_hold_warning(restoration.units, continuation.line)
        else:
            errors, unfinished = _promote(workspace, rollback, request, lookup)
        if errors:
            report = Report(ReportKind.RECONCILE, (EnvironmentReport(rollback.environment, diagnostics=errors),))
        else:
            report = reconcile(workspace, _reconcile_request(rollback, request), lookup)
    except NylError as error:
        report = Report(ReportKind.RECONCILE, (EnvironmentReport.failed(rollback.environment, error),))
    return continuation.report(warn_if_ended_early(report, unfinished))


def _resolve_range(workspace: Workspace, revision: str | None) -> tuple[str | None, str | None]:
    """Return the commits GOOD and BAD of --revision `GOOD`, `GOOD..BAD` or `..BAD`, with None for an omitted side."""
    if revision is None:
        return None, None
    remote = SourceRemote(workspace)
    good, _, bad = revision.partition("..")
    if not bad:
        return remote.revision(revision), None
    # Leave an abbreviated ID unresolved. An outdated clone may lack the commit, and cannot fetch it by such an ID.
    if not _ABBREVIATED_ID.fullmatch(bad):
        bad = remote.revision(bad)
    if not good:
        return None, bad
    return remote.revision(good), bad


def _situation(invocation: Invocation, name: str) -> Situation:
    """Read the facts from which `rules.rollbacks.choice` selects the version."""
    workspace = invocation.workspace
    environment = workspace.worktree.environments[name]
    store = invocation.states.store(environment)
    snapshot = store.read()
    store.check_project(snapshot)
    now = workspace.clock.now()
    record = snapshot.environment_record
    # Promotions are numbered. This is the number of the newest promotion that a reconcile has used.
    applied_sequence = record.applied_promotion_sequence if record else None
    paths = {path.name for path in workspace.worktree.paths_to(name)}
    records = with_renamed_path(workspace.worktree, environment, snapshot.promotions)
    declared_promotions = {path: promotion for path, promotion in records.items() if path in paths}
    (current_status,) = status(workspace, StatusRequest(Selection((name,)))).environments
    return Situation(
        environment,
        read_source_position(workspace, environment, snapshot),
        PastReleases(open_history(invocation, environment, snapshot)),
        SourceAncestry(workspace, environment.source),
        promotions=declared_promotions,
        sequence=snapshot.promotion_sequence,
        applied_sequence=applied_sequence or 0,
        incident=current_status.incident,  # the failed deployment or unfinished rollback, if any
        running=live_run(snapshot.lease, snapshot.runs, now),
        interrupted=frozenset(run.source_commit for run in interrupted_reconciles(snapshot, now)),
    )


def _check_removed_paths(invocation: Invocation, choice: RollbackChoice) -> None:
    """Refuse a rollback that would keep the broken version's values, because their PromotionPath has been removed."""
    rollback = choice.rollback
    name = rollback.environment
    stored = invocation.states.store(invocation.workspace.worktree.environments[name]).read(cached=True).promotions
    for path, values in unrestorable_values(
        invocation, name, rollback.restored, choice.used_promotions, stored, uses_source_option=bool(rollback.source)
    ):
        raise removed_path_error(choice, path, values)


def _rewrite_emitted_warnings(workspace: Workspace, continuation: Continuation) -> None:
    """Also rewrite the commands in warnings that are printed directly. This replaces the listener permanently."""
    listener = workspace.listener

    def listen(event: Event) -> None:
        if isinstance(event, Diagnostic):
            (event,) = continuation.diagnostics([event])
        listener(event)

    workspace.listener = listen


def _plan(workspace: Workspace, rollback: RollbackSpec, request: RollbackRequest) -> Report:
    continuation = Continuation(request.continuing(rollback.revision))
    _rewrite_emitted_warnings(workspace, continuation)
    planning = PlanRequest(
        Selection((rollback.environment,)),
        rollback.units,
        SourceChoice(rollback.source, restoration=rollback.restoration),
        promotion=rollback.promotion,
        makes_provisional_plans=request.makes_provisional_plans,
    )
    try:
        report = plan(workspace, planning)
    except NylError as error:
        report = Report(ReportKind.PLAN, (EnvironmentReport.failed(rollback.environment, error),))
    (section,) = report.environments
    # The hints determine the exit code. Units that will wait must not make a dry run fail.
    hints = tuple(hint for hint in section.exit_hints if hint is not Exit.WAITING)
    # Report the restored commit, whether --source or a promotion selects it.
    section = replace(section, source=rollback.restored, exit_hints=hints)
    return continuation.report(replace(report, environments=(section,)))


def _check_plan(report: Report, choice: RollbackChoice, request: RollbackRequest) -> None:
    """Raise NylError if the plan failed, or shows that the rollback is not allowed or would change no unit."""
    name = request.environment
    (section,) = report.environments
    if report.exit is not Exit.OK:
        denials = (each for each in section.diagnostics if each.code is Code.POLICY_DENIED)
        if denied := sorted({each.unit for each in denials if each.unit and each.severity is Severity.ERROR}):
            fix = Continuation(request.continuing(choice.rollback.revision)).denial_fix(denied)
            raise refusal(name, f"a policy denies the restored version of {enumerated(denied)}", fix)
        if choice.rollback.restoration is not None:
            raise refusal(name, "its plan failed", "fix the error, or merge a revert")
        fix = Sentence("fix the error; to roll back without a plan, ", run_steps(choice.steps))
        raise refusal(name, "its plan failed", fix)
    # A plan only warns about a promotion that `nyl promote` would refuse.
    if choice.rollback.promotion and any(each.code in _PROMOTION_REFUSALS for each in section.diagnostics):
        again = request.continuing(choice.rollback.revision)
        fix = Sentence("promote it as the warning explains, then run ", again)
        raise refusal(name, "that version does not qualify for a promotion", fix)
    # `rollback.units` are the reconcile's --unit options, and are empty if it restores the whole environment.
    if choice.rollback.units and request.deletions.is_given:
        message = "This rollback restores only the units that ran with --unit, so it cannot tear any down."
        raise NylError(Code.USAGE, message, "omit the --allow-* options")
    planned_actions = {unit.unit: unit.verdict for unit in section.units}
    check_effect(choice.rollback, planned_actions, section.diagnostics)


def _with_refusal(report: Report, error: NylError, request: RollbackRequest) -> Report:
    """Add an error to the report. Any `nyl rollback` that the error suggests gets the request's options."""
    (section,) = report.environments
    problems = error.about(environment=request.environment).diagnostics
    errors = (replace(each, fix=map_commands(each.fix, request.repeated)) for each in problems)
    return replace(report, environments=(replace(section, diagnostics=(*section.diagnostics, *errors)),))


def _promote(
    workspace: Workspace, rollback: RollbackSpec, request: RollbackRequest, lookup: ApproverLookup | None
) -> tuple[tuple[Diagnostic, ...], Diagnostic | None]:
    """Check that no other version has arrived, and promote if necessary.

    Return the promotion's errors and, if it was recorded, the warning for a rollback that ends early.
    """
    promotion_workspace = _reopened(workspace)
    promotion = promotion_to_record(promotion_workspace, rollback)
    if promotion is None:
        return (), None
    promoting = PromoteRequest(
        promotion.path,
        promotion.revision,
        promotion.state_revision,
        reason=request.reason or ROLLBACK_REASON,
        expect_sequence=rollback.sequence + 1,  # fail if another promotion has been recorded since the plan
        approval=request.approval,
        author=request.author,
        ignores_freeze=True,
    )
    report = promote(promotion_workspace, promoting, lookup)
    errors = tuple(each for each in report.all_diagnostics if each.severity is Severity.ERROR)
    (section,) = report.environments
    if not section.written:
        return errors, None
    previous = section.details["previous"]  # the record that the rollback has replaced, as JSON
    replaced = previous["from"]["desiredCommit"] if previous else None
    return errors, recorded_promotion_warning(rollback, replaced, request.continuing(rollback.revision))


def _reopened(workspace: Workspace) -> Workspace:
    """Return a workspace for a step before the reconcile, which would otherwise reuse the refs that the step read."""
    return Workspace.open(
        workspace.folder, workspace.environ, workspace.clock, workspace.listener, cancellation=workspace.cancellation
    )


def _reconcile_request(rollback: RollbackSpec, request: RollbackRequest) -> ReconcileRequest:
    return ReconcileRequest(
        Selection((rollback.environment,)),
        rollback.units,
        SourceChoice(rollback.source, restoration=rollback.restoration),
        author=request.author,
        deletions=request.deletions,
        approval=request.approval,
        reason=request.reason or ROLLBACK_REASON,
        # Deleting a Terraform resource or a Kubernetes volume waits for an approval of the change digest.
        no_destroy=True,
        is_rollback_command=True,
        confirmed_scripts=request.confirmed_scripts,
        # A rollback may replace an earlier one.
        ends_rollback=True,
        ignores_freeze=True,
        # Fail if another commit has been deployed since the plan.
        job_limits=JobLimits(planned_against=rollback.deployed),
    )
