"""The `nyl validate` command."""

from collections.abc import Sequence

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import output_option, report_option, selection_options, single_option
lazy from nyl.cli.shared.invocation import run_operation
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.project.validate import validate
lazy from nyl.engine.model.requests import Selection, ValidateRequest
lazy from nyl.engine.model.results import ReportKind
lazy from nyl.report.report_files import Target


@click.command("validate", epilog=examples("nyl validate", "nyl validate --at HEAD"))
@selection_options(required=False)
@single_option("--at", metavar="COMMIT", help="Check this commit instead of the working tree.")
@output_option
@report_option
def command(selected: Selection, at: str | None, output: str, targets: Sequence[Target]) -> Exit:
    """Check the project's schemas, templates, references, dependency cycles and targets.

    With -e, -l or -g, checks only those environments and skips targets. Does not read state or use the network.

    Lists all errors and exits 1 if there are any.
    """
    request = ValidateRequest(selected, at)
    view = View(Form(output), targets)
    return run_operation(lambda workspace: validate(workspace, request), ReportKind.VALIDATE, view)
