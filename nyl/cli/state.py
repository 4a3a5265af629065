"""The `nyl state` commands."""

from datetime import timedelta
from functools import partial

import click

from nyl.cli.lazy import Entry, LazyGroup, examples
from nyl.cli.shared.default_environment import only_environment
from nyl.cli.shared.name_completion import environment_names, unit_names
from nyl.cli.shared.option_values import text_value
from nyl.cli.shared.options import (
    author_option,
    environment_option,
    local_option,
    named_units_option,
    optional_environment_option,
    output_option,
    revision_option,
    selection_options,
    single_option,
    stored_output_option,
    wait_lease_option,
    yes_option,
)
from nyl.core.text import is_name
lazy from nyl.cli.shared.confirmed_runs import confirm_teardown
lazy from nyl.cli.shared.invocation import run_leased, run_operation, run_state_operation
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.query_output import print_documents
lazy from nyl.cli.shared.questions import asks_before_losses
lazy from nyl.cli.shared.view import View
lazy from nyl.cli.signals import cancelling_signals
lazy from nyl.core.exits import Exit
lazy from nyl.core.process.cancellation import CancellationToken
lazy from nyl.engine.commands.state.deletion import decommission, delete_state
lazy from nyl.engine.commands.state.forget_units import forget, forget_claims
lazy from nyl.engine.commands.state.init import initialize_state, initialize_states, reinitialize_state
lazy from nyl.engine.commands.state.local_state import publish_state, reset_state
lazy from nyl.engine.commands.state.move_state import move_state, rename_environment
lazy from nyl.engine.commands.state.move_units import move_units
lazy from nyl.engine.commands.state.state import check_state, stored_documents
lazy from nyl.engine.model.requests import Selection, TeardownRequest
lazy from nyl.engine.model.results import Report, ReportKind
lazy from nyl.engine.run.state_operations import StateOperation
lazy from nyl.git.config import Identity
lazy from nyl.report.operations import initialization_text
lazy from nyl.report.tables import table
lazy from nyl.report.terminal import terminal_width

command = LazyGroup(
    "state",
    {
        "init": Entry(__name__, "Initialize the state of environments.", function="init_command"),
        "forget": Entry(__name__, "Remove units from state and keep their resources.", function="forget_command"),
        "move": Entry(__name__, "Move state from another repository or environment.", function="move_command"),
        "delete": Entry(__name__, "Delete an environment's empty state.", function="delete_command"),
        "show": Entry(__name__, "Print the stored state documents.", function="show_command"),
        "check": Entry(__name__, "Check the state's integrity.", function="check_command"),
        "publish": Entry(__name__, "Push local state changes to the remote.", function="publish_command"),
        "reset": Entry(__name__, "Discard unpublished local state changes.", function="reset_command"),
    },
    help="Initialize, inspect and modify state.",
    epilog=examples("nyl state init -e dev"),
)


@click.command(
    "init", epilog=examples("nyl state init -e dev", "nyl state init -e dev -e prod", "nyl state init --all")
)
@selection_options(required=False)
@click.option("--all", "everything", is_flag=True, help="Select all environments.")
@click.option(
    "--fresh", is_flag=True, help="Start over after a state was deleted, lost or moved. One environment only."
)
@author_option
@local_option
@output_option
def init_command(
    selected: Selection, fresh: bool, author: Identity | None, output: str, everything: bool = False
) -> Exit:
    """Initialize each selected environment's state at its configured location.

    Creates the first commit of both state refs, and prints their repository. Run this before the first reconcile. With
    several -e, or with -l, -g or --all, environments that are already initialized are skipped.
    """
    if everything and not selected.is_empty:
        raise click.UsageError("--all cannot be combined with -e, -l or -g.")
    if everything or selected.labels or selected.groups or len(selected.names) > 1:
        if fresh:
            raise click.UsageError("--fresh takes exactly one environment, named with -e.")
        return run_operation(
            lambda workspace: initialize_states(workspace, selected, author),
            ReportKind.OPERATION,
            View(Form(output), as_text=_initialized_text),
            "state-init",
        )
    environment = selected.names[0] if selected.names else only_environment("-e ENV, or all of them with --all")
    initialize = reinitialize_state if fresh else initialize_state
    return run_operation(
        lambda workspace: initialize(workspace, environment, author),
        ReportKind.OPERATION,
        View(Form(output), environment=environment),
        "state-init",
    )


def _initialized_text(report: Report) -> str:
    if report.environments and report.exit is Exit.OK and terminal_width() is not None:
        return initialization_text(report)
    rows = [
        (
            section.environment,
            "initialized" if section.written else "already initialized" if section.desired else "error",
            section.details.get("repository", ""),
        )
        for section in report.environments
    ]
    return table(("ENVIRONMENT", "RESULT", "REPOSITORY"), rows) if rows else ""


@click.command("forget", epilog=examples("nyl state forget -e dev --unit cache"))
@environment_option
@named_units_option
@click.option(
    "--claims",
    is_flag=True,
    help="Keep the units and drop only their recorded claims, to accept a changed backend or a lost Terraform state.",
)
@wait_lease_option
@author_option
@local_option
@output_option
def forget_command(
    environment: str,
    units: tuple[str, ...],
    wait_lease: timedelta | None,
    author: Identity | None,
    output: str,
    claims: bool = False,
) -> Exit:
    """Remove retained tombstones and pending teardowns from state, and keep their resources."""
    operation = StateOperation("state-forget", environment, author, wait_lease)
    drop = forget_claims if claims else forget
    return run_state_operation(operation, lambda workspace: drop(workspace, operation, units), output)


@click.command("move", epilog=examples("nyl state move -e staging --from-environment test"))
@environment_option
@single_option("--from", "url", metavar="URL", help="The repository that currently stores the state.")
@single_option(
    "--from-environment",
    "origin",
    metavar="OLD",
    help="The previous name of ENV, or the environment that --unit leaves.",
)
@click.option(
    "--unit",
    "units",
    multiple=True,
    type=text_value,
    metavar="UNIT",
    shell_complete=unit_names,
    help="Move only this unit from OLD to ENV; repeatable.",
)
@click.option("--require-hold", is_flag=True, help="Fail unless each --unit is held in OLD.")
@wait_lease_option
@author_option
@output_option
def move_command(
    environment: str,
    url: str | None,
    wait_lease: timedelta | None,
    author: Identity | None,
    output: str,
    origin: str | None = None,
    units: tuple[str, ...] = (),
    require_hold: bool = False,
) -> Exit:
    """Move state to ENV from another repository or environment, keeping uids and receipts.

    Edit the source first: change spec.state for --from, rename the Environment for --from-environment, or commit the
    units' new labels for --unit. After a whole state has moved, runs from older revisions stop with an error.
    """
    operation = StateOperation("state-move", environment, author, wait_lease)
    if units and (origin is None or url is not None):
        raise click.UsageError("--unit requires --from-environment and cannot be combined with --from.")
    if require_hold and not units:
        raise click.UsageError("--require-hold requires --unit.")
    if origin is None:
        if url is None:
            raise click.UsageError("Missing option '--from' or '--from-environment'.")
        move = partial(move_state, operation=operation, url=url)
    elif origin == environment or not is_name(origin):
        raise click.UsageError(f"--from-environment must be the name of an environment other than {environment}.")
    elif units:
        move = partial(move_units, operation=operation, origin=origin, units=units, require_hold=require_hold)
    else:
        move = partial(rename_environment, operation=operation, old=origin, url=url)
    return run_state_operation(operation, move, output)


@click.command("delete", epilog=examples("nyl state delete -e preview --teardown"))
@environment_option
@click.option("--teardown", is_flag=True, help="Tear everything down first, as `nyl teardown --all` does.")
@yes_option
@wait_lease_option
@author_option
@output_option
def delete_command(
    environment: str,
    teardown: bool,
    wait_lease: timedelta | None,
    author: Identity | None,
    output: str,
    yes: bool = False,
) -> Exit:
    """Delete an environment's state. The state refs keep its history.

    All units must be torn down or forgotten first.
    """
    operation = StateOperation("state-delete", environment, author, wait_lease)
    cancellation = CancellationToken()
    view = View(Form(output), environment=environment)
    if teardown and not yes and asks_before_losses(view):
        answer = confirm_teardown(TeardownRequest(environment, everything=True), view)
        if answer is not Exit.OK:
            return answer
    with cancelling_signals(cancellation.cancel):
        return run_operation(
            lambda workspace: decommission(workspace, operation) if teardown else delete_state(workspace, operation),
            ReportKind.OPERATION,
            view,
            operation.name,
            cancellation,
        )


@click.command("show", epilog=examples("nyl state show -e dev"))
@optional_environment_option
@revision_option
@local_option
@stored_output_option
def show_command(environment: str, revision: str | None, output: str) -> Exit:
    """Print an environment's stored state documents, keyed by path."""
    return print_documents("state-show", output, lambda workspace: stored_documents(workspace, environment, revision))


@click.command("check", epilog=examples("nyl state check -e dev"))
@optional_environment_option
@local_option
@output_option
def check_command(environment: str, output: str) -> Exit:
    """Check the state's schemas, digests, uids, references and history.

    Lists all problems and exits 1 if there are any. Does not modify the state.
    """
    return run_operation(
        lambda workspace: check_state(workspace, environment),
        ReportKind.OPERATION,
        View(Form(output), environment=environment),
        "state-check",
    )


@click.command("publish", epilog=examples("nyl state publish -e dev"))
@optional_environment_option
@wait_lease_option
@author_option
@output_option
def publish_command(environment: str, wait_lease: timedelta | None, author: Identity | None, output: str) -> Exit:
    """Push state changes made with --local to the remote.

    If the remote state has changed since, the next run imports the local results. It also imports those of interrupted
    local runs.
    """
    return run_leased(
        lambda workspace: publish_state(workspace, environment, author, wait_lease),
        View(Form(output), environment=environment),
        "state-publish",
    )


@click.command("reset", epilog=examples("nyl state reset -e dev --reason 'Discard a local experiment'"))
@click.option(
    "-e",
    "--environment",
    "environments",
    required=True,
    multiple=True,
    metavar="ENV",
    shell_complete=environment_names,
    help="The environment; repeatable.",
)
@single_option("--reason", type=text_value, required=True, metavar="TEXT", help="Reason for discarding the changes.")
@author_option
@output_option
def reset_command(environments: tuple[str, ...], reason: str, author: Identity | None, output: str) -> Exit:
    """Discard unpublished state changes made with --local. Deployed resources are not affected.

    Prints the affected units and a local ref that keeps the discarded commits.
    """
    names = tuple(dict.fromkeys(environments))
    return run_operation(
        lambda workspace: reset_state(workspace, names, reason, author),
        ReportKind.OPERATION,
        View(Form(output), environment=names[0] if len(names) == 1 else None),
        "state-reset",
    )
