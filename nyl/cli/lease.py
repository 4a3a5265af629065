"""The `nyl lease` commands."""

import click

from nyl.cli.lazy import Entry, LazyGroup, examples
from nyl.cli.shared.option_values import text_value
from nyl.cli.shared.options import (
    author_option,
    environment_option,
    local_option,
    optional_environment_option,
    output_option,
    single_option,
)
lazy from nyl.cli.shared.invocation import run_operation
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.recovery.lease import break_lease, show_lease
lazy from nyl.engine.model.results import ReportKind
lazy from nyl.git.config import Identity
lazy from nyl.report.histories import lease_text

command = LazyGroup(
    "lease",
    {
        "show": Entry(__name__, "Show the lease holder and unfinished runs.", function="show_command"),
        "break": Entry(__name__, "Break the lease of a run that has stopped.", function="break_command"),
    },
    help="Show or break an environment's lease.",
    epilog=examples("nyl lease show -e dev"),
)


@click.command("show", epilog=examples("nyl lease show -e dev"))
@optional_environment_option
@local_option
@output_option
def show_command(environment: str, output: str) -> Exit:
    """Show an environment's lease, unfinished runs, evidence refs and unrecorded lease breaks.

    This command is read-only and works even if the state is unreadable.
    """
    return run_operation(
        lambda workspace: show_lease(workspace, environment),
        ReportKind.OPERATION,
        View(Form(output), as_text=lease_text, environment=environment),
        "lease-show",
    )


@click.command("break", epilog=examples("nyl lease break -e dev --run RUN --reason 'The runner was deleted'"))
@environment_option
@single_option("--run", type=text_value, metavar="RUN", help="Break the lease only if this run holds it.")
@single_option("--reason", type=text_value, required=True, metavar="TEXT", help="Reason for breaking the lease.")
@author_option
@local_option
@output_option
def break_command(environment: str, reason: str, author: Identity | None, output: str, run: str | None = None) -> Exit:
    """Break the lease of a run that has stopped, without waiting for it to expire.

    State writes are blocked until the next reconcile, teardown or `nyl recover -e ENV` imports the run's results. If
    the run is still alive, it can no longer write state. For an environment that is no longer declared, the default
    state refs are used.
    """
    return run_operation(
        lambda workspace: break_lease(workspace, environment, reason, author, run),
        ReportKind.OPERATION,
        View(Form(output), environment=environment),
        "lease-break",
    )
