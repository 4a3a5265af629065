"""Print the lines that follow a report: the commands that roll back a failed deployment, and a summary.

On a terminal, they are written like the report. Otherwise they go to stderr, because scripts read piped stdout.
"""

import sys
from collections.abc import Mapping
from contextlib import suppress

from nyl.cli.shared.output import Form
from nyl.cli.shared.view import View
from nyl.core.diagnostics import NylError
from nyl.core.streams import stdout_is_a_terminal, write_err
from nyl.engine.model.results import Report, ReportKind
from nyl.report.progress import ProgressMode
from nyl.report.terminal import formatting_for, one_line
lazy from nyl.report.operations import recovery_sentences
lazy from nyl.report.quiet import without_redundant_warnings
lazy from nyl.report.summaries import result_summary
lazy from nyl.report.terminal_layout import rollbacks_text, terminal_rollbacks

UNIT_RESULT_KINDS = (ReportKind.RECONCILE, ReportKind.TEARDOWN, ReportKind.VERIFY)


def has_failed_deployment(report: Report) -> bool:
    """Return whether the report has an incident in any environment."""
    return any(section.incident for section in report.environments)


def print_summary(report: Report, kind: ReportKind, view: View, environ: Mapping[str, str]) -> None:
    """Print the text that follows the diagnostics: the commands that roll back a failed deployment, and a summary."""
    if view.is_interactive and view.summary is not None:
        with formatting_for(sys.stdout, environ), suppress(NylError):  # `emit` has reported a closed terminal
            if rollbacks := terminal_rollbacks(report):
                view.write(f"\n{rollbacks}")
            if summary := view.summary(without_redundant_warnings(report)):
                view.write(f"\n{summary}")
        return
    if view.form is Form.TEXT:
        _log_closing_lines(report, kind, view, environ)


def _log_closing_lines(report: Report, kind: ReportKind, view: View, environ: Mapping[str, str]) -> None:
    """Print the rollback commands and the summary to stderr, because scripts read piped stdout."""
    # The Action sets this variable for an operation without a plan, such as `hold`. A suggested command would bypass
    # GitHub's required reviewers there. The job summary suggests a workflow instead.
    may_suggest_commands = "NYL_ACTION_OPERATION" not in environ
    if kind in UNIT_RESULT_KINDS and view.progress is not ProgressMode.OFF:
        if may_suggest_commands:
            _log_rollback_commands(report)
        _log_summary(report)
    elif kind is ReportKind.STATUS:
        _log_rollback_commands(report)
    elif report.operation == "recover" and may_suggest_commands:
        _log_recovery(report)


def _log_summary(report: Report) -> None:
    if summary := result_summary(report, with_advice=False):
        write_err(f"\n{summary}")


def _log_recovery(report: Report) -> None:
    """Explain the output of a piped `nyl recover` in sentences. On a terminal, the report already has them."""
    if stdout_is_a_terminal():
        return
    for sentence in recovery_sentences(report):
        write_err(f"{one_line(sentence)}\n")


def _log_rollback_commands(report: Report) -> None:
    if not has_failed_deployment(report):
        return
    if text := rollbacks_text(report):
        write_err(f"\n{text}")
