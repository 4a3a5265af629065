"""The `nyl hold` and `nyl resume` commands."""

from datetime import timedelta

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.name_completion import unit_names
from nyl.cli.shared.option_values import text_value
from nyl.cli.shared.options import (
    author_option,
    local_option,
    named_units_option,
    optional_environment_option,
    output_option,
    single_option,
    wait_lease_option,
)
lazy from nyl.action.github_run import with_reviewers
lazy from nyl.cli.shared.invocation import run_state_operation
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.recovery.hold import hold, resume
lazy from nyl.engine.run.state_operations import StateOperation
lazy from nyl.git.config import Identity


@click.command("hold", epilog=examples("nyl hold -e dev --unit database --reason 'Restoring a backup'"))
@optional_environment_option
@named_units_option
@single_option("--reason", type=text_value, default="", metavar="TEXT", help="Reason to record with the hold.")
@wait_lease_option
@author_option
@local_option
@output_option
def command(
    environment: str,
    units: tuple[str, ...],
    reason: str,
    wait_lease: timedelta | None,
    author: Identity | None,
    output: str,
) -> Exit:
    """Prevent runs from changing units until `nyl resume`. Their resources are not affected.

    If a run is in progress, it is notified, does not start the held units, and records the hold with its results.

    To stop a whole environment, use `nyl freeze`.
    """
    operation = StateOperation("hold", environment, author, wait_lease)
    return run_state_operation(
        operation, lambda workspace: hold(workspace, with_reviewers(workspace, operation), units, reason), output
    )


@click.command("resume", epilog=examples("nyl resume -e dev --unit database"))
@optional_environment_option
@click.option(
    "--unit",
    "units",
    multiple=True,
    type=text_value,
    metavar="UNIT",
    shell_complete=unit_names,
    help="The unit; repeatable.  [required]",
)
@single_option("--reason", type=text_value, default="", metavar="TEXT", help="Reason to record in the history.")
@click.option(
    "--end-rollback", is_flag=True, help="Resume a rolled-back unit without a fix, as after a false alarm or a drill."
)
@wait_lease_option
@author_option
@local_option
@output_option
def resume_command(
    environment: str,
    units: tuple[str, ...],
    reason: str,
    wait_lease: timedelta | None,
    author: Identity | None,
    output: str,
    end_rollback: bool = False,
) -> Exit:
    """Remove holds from units. The next reconcile or teardown performs their pending work.

    The units that one `nyl rollback --unit` holds are resumed together, once the source has changed one of them.
    Merge or promote the fix first, then resume and deploy.

    This does not clear a failed or uncertain condition; use `nyl recover` for that. A freeze remains until
    `nyl unfreeze`, and a rollback's pause until `nyl reconcile --end-rollback`.
    """
    if not units:
        raise click.UsageError(
            "Missing option '--unit'. To end a freeze, run `nyl unfreeze`. To end a rollback's pause, merge a fix and "
            "run `nyl reconcile --end-rollback`."
        )
    operation = StateOperation("resume", environment, author, wait_lease)
    return run_state_operation(
        operation,
        lambda workspace: resume(
            workspace, with_reviewers(workspace, operation), units, reason, ends_rollback=end_rollback
        ),
        output,
    )
