"""The `nyl status` command."""

from collections.abc import Sequence
from functools import partial

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.default_environment import only_environment
from nyl.cli.shared.options import (
    local_option,
    output_option,
    revision_option,
    selection_options,
    status_report_option,
    works_locally,
)
from nyl.core.structs import replace
lazy from nyl.cli.shared.invocation import run_operation
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.status.status import status
lazy from nyl.engine.model.requests import Selection, StatusRequest
lazy from nyl.engine.model.results import ReportKind
lazy from nyl.report.report_files import Target, TargetForm
lazy from nyl.report.summaries import status_summary
lazy from nyl.report.terminal_layout import terminal_chunks, terminal_overview
lazy from nyl.report.text import overview_text, report_text


@click.command("status", epilog=examples("nyl status", "nyl status -e dev", "nyl status --report html:status.html"))
@selection_options(required=False)
@revision_option
@local_option
@output_option
@status_report_option
def command(selected: Selection, revision: str | None, output: str, targets: Sequence[Target]) -> Exit:
    """Show the status of environments and their units.

    Without -e, -l or -g, prints one line per environment. One that has not received its first promotion is
    `awaiting-promotion`, and one whose only problem is a failed test is `failing`.

    Exits 0 if all units are current, 2 if work remains, 3 if a unit failed, or 4 if a unit's outcome is unknown.
    """
    if revision is not None and selected.is_empty:
        selected = replace(selected, names=(only_environment(),))
    if revision is not None and len(selected.names) != 1:
        raise click.UsageError("--revision takes exactly one environment, named with -e.")
    view = View(Form(output), targets, as_text=overview_text if selected.is_empty else report_text)
    if view.is_interactive:
        layout = terminal_overview if selected.is_empty else terminal_chunks
        summary = partial(status_summary, shows_units=not selected.is_empty, local=works_locally())
        view = replace(view, on_terminal=layout, summary=summary)
    has_page = any(target.form is TargetForm.HTML for target in targets)
    request = StatusRequest(selected, revision, has_page, with_authors=has_page or view.is_interactive)
    return run_operation(lambda workspace: status(workspace, request), ReportKind.STATUS, view)
