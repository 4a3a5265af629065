"""Ask before a reconcile or a teardown loses data, unless nyl.toml has `confirm = false`.

Suppose that a commit replaces a resource of the unit `database`. `reconcile_confirmed` then works in *passes*:

1. The first pass is a reconcile that stops `database` at its plan, and runs the units that do not wait for it.
2. nyl prints that plan and asks. It also asks before it undoes a rollback.
3. After "yes", a second pass approves exactly that plan. It may stop at another unit, and ask again.

One question at the start would not suffice, because a consumer's deletions may be known only after its producer has
run. A teardown is simpler: `confirm_teardown` plans it, and asks once before it starts.

If stdout is a pipe or a file, as with `| tee log`, the plan and the question go to the terminal. The progress and the
final report keep their destinations. With `| less`, the pager could take the answer, so nyl stops without asking.
"""

import sys
from collections.abc import Callable, Iterable
from functools import partial

from nyl.action.github_run import on_trusted_checkout, reviewer_lookup
from nyl.cli.shared.invocation import Finished, perform, present, stopping_signals
from nyl.cli.shared.questions import confirm, is_keyboard_taken
from nyl.cli.shared.view import View
from nyl.cli.signals import cancelling_signals
from nyl.core.codes import Code
from nyl.core.exits import Exit
from nyl.core.process.cancellation import CancellationToken
from nyl.core.streams import output_on_terminal
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.commands.deploy.reconcile import reconcile
from nyl.engine.model.requests import Confirmation, ReconcileRequest, Selection, TeardownRequest
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.planning.teardown_plans import plan_teardown
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.facts import with_facts
from nyl.engine.rules.plans import confirmations as rules
from nyl.engine.rules.plans.passes import combined_report
from nyl.engine.rules.removal.teardown import TeardownPermissions
from nyl.report import questions
from nyl.report.held_plans import HeldPlans
from nyl.report.progress import ProgressMode
from nyl.report.summaries import declined_summary, result_summary
from nyl.report.terminal_layout import terminal_chunks

_KEYBOARD_TAKEN = "\nnyl cannot ask for confirmation while a pager reads the keyboard. Run the command without it.\n"


def reconcile_confirmed(request: ReconcileRequest, view: View) -> Exit:
    """Reconcile in passes, until no question remains. Returns exit code 2 if the person declines."""
    request = replace(request, confirmation=Confirmation())  # makes the engine stop at a plan that can lose data
    earlier_passes = Report(ReportKind.RECONCILE)
    # Keeps a stopped unit's plan out of the progress display, so that it can be printed directly above the question.
    plans = HeldPlans()
    while True:
        cancellation = CancellationToken()
        with cancelling_signals(cancellation.cancel):
            act = on_trusted_checkout(partial(_reconcile, request, plans, view))
            finished = perform(act, ReportKind.RECONCILE, view, cancellation=cancellation)
            question = None if cancellation.cancelled else rules.find_question(finished.report)
            finished = replace(finished, report=combined_report(earlier_passes, finished.report))
            if question is None:
                summary = partial(result_summary, local=request.local)
                return _present(finished, plans, view, terminal_chunks, summary)
        if is_keyboard_taken(view):
            exit_code = present(finished, ReportKind.RECONCILE, view)
            view.write(_KEYBOARD_TAKEN)
            return exit_code
        if not _ask(question, request, finished, plans, view):
            return _present_declined(question, finished, plans, view)
        earlier_passes = finished.report
        request = rules.confirmed_request(request, earlier_passes, question)
        # The next pass prints the confirmed plans again only to a log, which has not received them yet.
        has_log = not (view.is_interactive or sys.stderr.isatty())
        plans = HeldPlans() if has_log else HeldPlans(confirmed=question.plans.keys())


def confirm_teardown(request: TeardownRequest, view: View) -> Exit:
    """Print a teardown's plan and ask. Returns 0 if the teardown may start, and otherwise the command's exit code."""
    # PATIENT shows progress only if planning is slow.
    progress = ProgressMode.PATIENT if view.progress is ProgressMode.AUTO else view.progress
    plan_view = replace(
        view, progress=progress, on_terminal=terminal_chunks, summary=questions.teardown_losses, holds_output=True
    )
    cancellation = CancellationToken()
    with stopping_signals(cancellation):
        act = on_trusted_checkout(partial(_plan_teardown, request))
        plan = perform(act, ReportKind.PLAN, plan_view, cancellation=cancellation)
    units = [unit for section in plan.report.environments for unit in section.units]
    # After an error such as a mistyped unit or a policy's denial, there may be nothing to ask about.
    if plan.report.exit not in (Exit.OK, Exit.WAITING) and not any(map(rules.may_be_torn_down, units)):
        return present(plan, ReportKind.PLAN, plan_view)
    if is_keyboard_taken(view):
        present(plan, ReportKind.PLAN, plan_view)
        view.write(_KEYBOARD_TAKEN)
        return Exit.WAITING
    with output_on_terminal():
        present(plan, ReportKind.PLAN, plan_view)
        if confirm(f"\nTear down {enumerated(request.units) or 'all units'} in {request.environment}?"):
            view.write("\n")
            return Exit.OK
    view.write("\nTeardown declined. No unit was torn down.\n")
    return Exit.WAITING


def _reconcile(request: ReconcileRequest, plans: HeldPlans, view: View, workspace: Workspace) -> Report:
    workspace.listener = partial(plans.forward, workspace.listener)
    report = reconcile(workspace, request, reviewer_lookup(workspace))
    # A question shows the subjects of commits, which `perform` adds only if stdout is a terminal.
    if not view.is_interactive and rules.find_question(report):
        return with_facts(workspace, report)
    return report


def _ask(question: rules.Question, request: ReconcileRequest, finished: Finished, plans: HeldPlans, view: View) -> bool:
    """Print the stopped plans and the data that they lose, and return whether the person agrees."""
    report = rules.without_waiting_warnings(finished.report, question)
    # `targets` are the --report files, which are written only when the command ends.
    shown = replace(finished, report=report, targets=())
    losses = partial(questions.reconcile_losses, question, request)
    unattended = ("--yes", "--end-rollback") if question.pauses else ("--yes",)
    with output_on_terminal():
        _present(shown, plans, view, partial(questions.stopped_plans, question), losses)
        is_confirmed = confirm(f"\n{questions.reconcile_prompt(question)}", unattended)
        if is_confirmed:
            view.write("\n")
    return is_confirmed


def _present_declined(question: rules.Question, finished: Finished, plans: HeldPlans, view: View) -> Exit:
    # Some diagnostics only suggest a command that does the same as "yes". Omit them, as if already printed.
    redundant = filter(question.replaces, finished.report.all_diagnostics)
    view.printed.add(redundant)
    return _present(finished, plans, view, partial(questions.declined_results, question), declined_summary)


def _present(
    finished: Finished,
    plans: HeldPlans,
    view: View,
    layout: Callable[[Report], Iterable[str]],
    summary: Callable[[Report], str],
) -> Exit:
    """Print the report with `layout`, including the plans that the progress display omitted, and then `summary`."""
    view = replace(view, on_terminal=lambda report: layout(plans.in_report(report)), summary=summary)
    return present(finished, ReportKind.RECONCILE, view)


def _plan_teardown(request: TeardownRequest, workspace: Workspace) -> Report:
    permissions = TeardownPermissions(
        allow_dependents=request.allow_dependents, allow_incomplete=request.allow_incomplete
    )
    selection = Selection((request.environment,))
    report = plan_teardown(workspace, selection, request.concurrency, request.units, request.source, permissions)
    (section,) = report.environments
    # The plan ignores --approve, so it would report given approvals as missing. The teardown reports any that are.
    diagnostics = tuple(problem for problem in section.diagnostics if problem.code is not Code.APPROVAL_MISSING)
    return replace(report, environments=(replace(section, diagnostics=diagnostics),))
