"""Run a command's work with a progress display and error handling, and print its report.

A command supplies `act`, a function that receives the `Workspace` (the opened project) and returns a `Report`. A `View`
describes how to print it. For example:

    run_leased(lambda workspace: promote(workspace, request), View(Form.JSON), "promote")

The last argument, `operation`, is the name that the report gives to the command. `run_operation` has two steps:
`perform` calls `act`, and `present` prints the result. `run_units`, `run_plan` and `run_leased` wrap it, and differ in
how a signal, such as Ctrl-C, stops the work. `run_unit_operation` and `run_state_operation` are shortcuts for the first
and the last.
"""

import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from itertools import chain, count

from msgspec import Struct

from nyl.action.github_run import on_trusted_checkout, reporting_approvers, require_supported_workflow, reviewer_lookup
from nyl.cli.lazy import is_verbose
from nyl.cli.shared.closing_lines import UNIT_RESULT_KINDS, has_failed_deployment, print_summary
from nyl.cli.shared.options import works_locally
from nyl.cli.shared.output import Form, emit
from nyl.cli.shared.report_writing import check_targets
from nyl.cli.shared.view import View
from nyl.cli.signals import cancelling_signals
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.exits import Exit
from nyl.core.process.cancellation import CancellationToken
from nyl.core.streams import kept_stdout, write_err
from nyl.core.structs import replace
from nyl.core.system import Spool, Surroundings, surroundings
from nyl.core.tracing import hide_values
from nyl.engine.model.events import Event, Listener, UnitOutput
from nyl.engine.model.requests import ReconcileRequest, TeardownRequest
from nyl.engine.model.results import PRUNE, EnvironmentReport, Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.plans.approvers import ApproverLookup
from nyl.report.plain_progress import Arrangement, PlainProgress
from nyl.report.printed_warnings import PrintedWarnings
from nyl.report.progress import Progress, progress_view, streams_output
from nyl.report.report_files import Target
from nyl.report.text import without_streamed_output
lazy from nyl.cli.shared.diagnosis import diagnose
lazy from nyl.cli.shared.local_commands import local_diagnostics, local_report
lazy from nyl.cli.shared.runner_masks import forwarding_masks
lazy from nyl.engine.commands.incidents.advice import SafeAdvice
lazy from nyl.engine.prepare.states.facts import with_facts
lazy from nyl.engine.run.state_operations import StateOperation
lazy from nyl.github.unit_groups import UnitGroups
lazy from nyl.report.previews import preview_lines
lazy from nyl.report.runner_values import event_without_secrets
lazy from nyl.report.summaries import result_summary
lazy from nyl.report.terminal_layout import terminal_chunks


class Finished(Struct, frozen=True):
    """An operation's report, and what `present` needs to print it."""

    report: Report
    received: Sequence[Diagnostic]
    """The diagnostics that arrived as progress events."""
    targets: Sequence[Target]
    environ: Mapping[str, str]
    public_variables: Sequence[str]
    """The `TF_VAR_*` variables whose values report files may show."""
    secrets: Sequence[str]
    """The values of the GitHub secrets to mask."""
    is_streamed: bool
    """Whether the progress display has shown the tools' output."""


class _DiagnosticCollector(Struct):
    """Forwards progress events and collects diagnostics to print at the end."""

    listener: Listener
    printed: PrintedWarnings
    diagnostics: list[Diagnostic] = []
    secrets: Callable[[], Sequence[str]] = tuple
    """Returns the GitHub secrets to mask, by default none. A unit's output is already masked."""

    def __call__(self, event: Event) -> None:
        if not isinstance(event, UnitOutput) and (secrets := self.secrets()):
            event = event_without_secrets(event, secrets)
        if isinstance(event, Diagnostic):
            self.diagnostics.append(event)
        elif not self.printed.is_repeated_by(event):
            self.listener(event)


type UnitOperation[RequestT: (ReconcileRequest, TeardownRequest)] = Callable[
    [Workspace, RequestT, ApproverLookup | None], Report
]
"""An engine function such as `reconcile` or `tear_down`."""


def run_operation(
    act: Callable[[Workspace], Report],
    kind: ReportKind,
    view: View,
    operation: str | None = None,
    cancellation: CancellationToken | None = None,
) -> Exit:
    """Open the workspace, run an operation with progress, and print its report."""
    return present(perform(act, kind, view, operation, cancellation), kind, view)


def perform(
    act: Callable[[Workspace], Report],
    kind: ReportKind,
    view: View,
    operation: str | None = None,
    cancellation: CancellationToken | None = None,
) -> Finished:
    """Open the workspace and run an operation with progress. An exception becomes a report of type `kind`."""
    # Any step in the `try` can fail, and `present` must still print the error. So each result starts with an empty
    # value. For example, `targets` stays empty if a report file is not writable, and the error is not written to it.
    workspace: Workspace | None = None
    collector: _DiagnosticCollector | None = None
    targets: Sequence[Target] = ()
    environ: Mapping[str, str] = {}
    public_variables: Sequence[str] = ()
    read_secrets: Callable[[], Sequence[str]] = tuple  # `tuple()` returns no secrets
    is_streamed = False
    try:
        process = surroundings()
        environ = process.environ
        check_targets(view.targets)
        targets = view.targets
        progress = _progress(view, process)
        # `kept_stdout` reserves stdout for the report, so that the output of a driver goes to stderr.
        with kept_stdout(), _forward_masks(view, environ, progress), progress:
            collector = _DiagnosticCollector(progress, view.printed)
            is_streamed = view.unit_output and streams_output(progress, holds_output=view.holds_output)
            workspace = Workspace.open(
                process.cwd,
                process.environ,
                process.clock,
                collector,
                is_local=works_locally(),
                cancellation=cancellation,
            )
            workspace.spool = Spool()  # moves large texts to a temporary file
            # Mask secrets in the --verbose trace, and from now on in events and the report. The first call of
            # `secret_values` loads them and may fail, so it must happen inside the `try`.
            hide_values(workspace.secret_values())
            read_secrets = collector.secrets = workspace.secret_values
            # A workflow's script can run nyl even after the Action has stopped, as with `continue-on-error`.
            require_supported_workflow(workspace)
            report = act(workspace)
            report = _with_commit_details(report, workspace, view)
            public_variables = _public_variables(workspace) if targets else ()
    except (Exception, KeyboardInterrupt) as error:
        report = _error_report(kind, view, error, operation)
    received: Sequence[Diagnostic] = collector.diagnostics if collector else ()
    report, received = _with_adapted_fixes(report, received, workspace)
    return Finished(report, received, targets, environ, public_variables, read_secrets(), is_streamed)


def present(finished: Finished, kind: ReportKind, view: View) -> Exit:
    """Print an operation's report and summary, write its report files, and return the exit code."""
    view = _with_result_layout(view, kind)
    exit_code = emit(
        finished.report,
        view.form,
        finished.targets,
        received=finished.received,
        as_text=partial(_report_text, view, finished.is_streamed),
        write=view.write,
        environ=finished.environ,
        public_variables=finished.public_variables,
        secrets=finished.secrets,
        is_data=view.is_data,
        is_quiet=view.is_interactive and view.on_terminal is not None,  # omits warnings that repeat the report
        printed=view.printed if view.is_interactive else None,
    )
    print_summary(finished.report, kind, view, finished.environ)
    return exit_code


def run_units(act: Callable[[Workspace], Report], kind: ReportKind, view: View) -> Exit:
    """Run an operation that executes units. A signal cancels it at a safe point.

    In GitHub Actions, `on_trusted_checkout` rejects a checkout that does not match the pull request's event, and
    `reporting_approvers` adds NYL-APPROVERS-UNKNOWN warnings to the report.
    """
    cancellation = CancellationToken()
    with cancelling_signals(cancellation.cancel):
        return run_operation(on_trusted_checkout(reporting_approvers(act)), kind, view, cancellation=cancellation)


def run_unit_operation[RequestT: (ReconcileRequest, TeardownRequest)](
    act: UnitOperation[RequestT], request: RequestT, kind: ReportKind, view: View
) -> Exit:
    """Run the request and print its report. In GitHub Actions, look up the approvers."""
    return run_units(lambda workspace: act(workspace, request, reviewer_lookup(workspace)), kind, view)


def run_plan(act: Callable[[Workspace], Report], view: View) -> Exit:
    """Run a plan. A signal stops it and its tools immediately."""
    cancellation = CancellationToken()
    with stopping_signals(cancellation):
        return run_operation(on_trusted_checkout(act), ReportKind.PLAN, view, cancellation=cancellation)


def stopping_signals(cancellation: CancellationToken) -> AbstractContextManager[None]:
    """Make a signal stop the work in the block and its tools immediately."""

    def interrupt(number: int) -> None:
        cancellation.cancel(number)
        raise KeyboardInterrupt

    return cancelling_signals(interrupt)


def run_leased(act: Callable[[Workspace], Report], view: View, operation: str) -> Exit:
    """Run an operation that holds a lease or writes data, but runs no units.

    The first signal stops it at a safe point and releases its lease. A second signal stops it immediately.
    """
    cancellation = CancellationToken()
    signal_counter = count()

    def cancel(number: int) -> None:
        # A second signal can interrupt this handler before it has cancelled. `next` is atomic, so only one gets 0.
        is_repeated = next(signal_counter) > 0
        if is_repeated or cancellation.cancelled:
            raise KeyboardInterrupt
        cancellation.cancel(number)

    with cancelling_signals(cancel):
        return run_operation(act, ReportKind.OPERATION, view, operation, cancellation)


def run_state_operation(operation: StateOperation, act: Callable[[Workspace], Report], output: str) -> Exit:
    """Run a leased operation and print its report in the `-o` format."""
    return run_leased(act, View(Form(output), environment=operation.environment), operation.name)


def _progress(view: View, process: Surroundings) -> Progress:
    environ = process.environ
    # Default to plain lines. Redrawing a bar would overwrite the lines of --verbose, or of the tool in `nyl exec`.
    if is_verbose() or view.write is write_err:
        environ = {**environ, "TERM": "dumb"}
    return progress_view(
        view.progress,
        environ,
        process.clock,
        unit_output=view.unit_output,
        groups=_unit_groups,
        holds_output=view.holds_output,
    )


def _forward_masks(view: View, environ: Mapping[str, str], progress: Progress) -> AbstractContextManager[None]:
    """Pass the values that units mask on to the GitHub Actions runner, so that later steps mask them too."""
    if view.is_inert or "GITHUB_ACTIONS" not in environ:
        return nullcontext()
    return forwarding_masks(environ, progress.send if isinstance(progress, PlainProgress) else None)


def _unit_groups() -> Arrangement:
    """Return the layout that groups each unit's lines in a GitHub Actions log."""
    return UnitGroups()


def _with_commit_details(report: Report, workspace: Workspace, view: View) -> Report:
    """Add the subjects, tags and authors of the report's commits, if its layout shows them."""
    is_for_html_page = report.activity is not None
    if not (view.is_interactive or is_for_html_page or has_failed_deployment(report)):
        return report
    return with_facts(workspace, report)


def _public_variables(workspace: Workspace) -> Sequence[str]:
    try:
        return workspace.config.public_variables
    except NylError:  # the operation has reported an invalid nyl.toml, or did not need it
        return ()


def _error_report(kind: ReportKind, view: View, error: BaseException, operation: str | None) -> Report:
    diagnostics = diagnose(error)
    if view.environment is None:
        return Report(kind, diagnostics=diagnostics, operation=operation)
    return Report(kind, (EnvironmentReport(view.environment, diagnostics=diagnostics),), operation=operation)


def _with_adapted_fixes(
    report: Report, received: Sequence[Diagnostic], workspace: Workspace | None
) -> tuple[Report, Sequence[Diagnostic]]:
    """Adapt the commands that diagnostics suggest, such as "run `nyl reconcile -e prod`", to the situation."""
    # `overridden_states` has the environments that may run a rollback or a hotfix. `SafeAdvice` adds a caution to a
    # suggested reconcile that would undo one.
    if workspace is not None and workspace.overridden_states:
        advice = SafeAdvice(workspace)
        report = advice.report(report)
        received = advice.diagnostics(received)
    if works_locally():  # the suggested commands also need --local
        report = local_report(report)
        received = local_diagnostics(received)
    return report, received


def _with_result_layout(view: View, kind: ReportKind) -> View:
    """Set the default terminal layout and summary of a reconcile, teardown or verify, unless `view` has a summary."""
    if not view.is_interactive or view.summary is not None or kind not in UNIT_RESULT_KINDS:
        return view
    return replace(view, on_terminal=terminal_chunks, summary=partial(result_summary, local=works_locally()))


def _report_text(view: View, is_streamed: bool, report: Report) -> str | Iterable[str]:
    if is_streamed:
        # The progress display has shown the policies' output on stderr. The report repeats it only for a policy that
        # did not pass, and only if the report is not on the same terminal.
        shares_terminal = view.is_interactive and sys.stderr.isatty()
        report = without_streamed_output(report, keeps_failures=not shares_terminal)
    text = view.on_terminal(report) if view.on_terminal and view.is_interactive else view.as_text(report)
    is_about_previews = report.operation == PRUNE or any(section.preview for section in report.environments)
    if not is_about_previews:
        return text
    return chain(text, preview_lines(report))  # if `text` is a string, its characters are the chunks
