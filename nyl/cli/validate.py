"""The `nyl validate` command."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import output_option, report_option, selection_options, single_option

if TYPE_CHECKING:
    from nyl.core.exits import Exit
    from nyl.engine.model.requests import Selection
    from nyl.report.report_files import Target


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
    from nyl.cli.shared.invocation import run_operation
    from nyl.cli.shared.output import Form
    from nyl.cli.shared.view import View
    from nyl.engine.commands.project.validate import validate
    from nyl.engine.model.requests import ValidateRequest
    from nyl.engine.model.results import ReportKind

    request = ValidateRequest(selected, at)
    view = View(Form(output), targets)
    return run_operation(lambda workspace: validate(workspace, request), ReportKind.VALIDATE, view)
