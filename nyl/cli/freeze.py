"""The `nyl freeze` and `nyl unfreeze` commands."""

from datetime import UTC, datetime, timedelta

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.option_values import text_value
from nyl.cli.shared.options import (
    author_option,
    optional_environment_option,
    output_option,
    reason_option,
    single_option,
    wait_lease_option,
)
lazy from nyl.action.github_run import with_reviewers
lazy from nyl.cli.shared.invocation import run_state_operation
lazy from nyl.core.clock import Instant, parse_duration
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.recovery.freeze import freeze, unfreeze
lazy from nyl.engine.run.state_operations import StateOperation
lazy from nyl.git.config import Identity

_LONGEST_DURATION = timedelta(days=36_500)
"""A longer one could end after the year 9999, which the state cannot store."""


def _end_value(text: str) -> Instant | timedelta:
    try:
        if "-" not in text:
            return min(parse_duration(text), _LONGEST_DURATION)
        moment = datetime.fromisoformat(text)
        # A laptop and a runner would read a time without a zone differently.
        if moment.tzinfo is not None:
            return Instant.parse(moment.astimezone(UTC).isoformat())
    except ValueError, OverflowError:
        pass
    raise click.BadParameter(f"{text!r} is not a duration such as 3d, or a time with its zone: 2027-01-08T09:00+01:00.")


@click.command("freeze", epilog=examples("nyl freeze -e dev --reason 'Year-end close' --until 3d"))
@optional_environment_option
@single_option("--reason", type=text_value, default="", metavar="TEXT", help="Reason to show and record.  [required]")
@single_option(
    "--until",
    type=_end_value,
    metavar="TIME",
    help="End of the freeze, such as 3d or 2027-01-08T09:00+01:00.  [default: until `nyl unfreeze`]",
)
@wait_lease_option
@author_option
@output_option
def command(
    environment: str,
    reason: str,
    until: Instant | timedelta | None,
    wait_lease: timedelta | None,
    author: Identity | None,
    output: str,
) -> Exit:
    """Stop an environment's deployments and promotions until a given time or `nyl unfreeze`.

    For an urgent change, pass --ignore-freeze and --reason to `nyl reconcile` or `nyl promote`. `nyl rollback`,
    `nyl teardown` and `nyl recover` still work. A second freeze replaces the reason and the end.

    The freeze starts immediately, but a deployment that is already running may finish. To stop only some units, also
    in that deployment, use `nyl hold`.
    """
    if not reason.strip():
        raise click.UsageError("A freeze requires --reason TEXT.")
    operation = StateOperation("freeze", environment, author, wait_lease)
    return run_state_operation(
        operation, lambda workspace: freeze(workspace, with_reviewers(workspace, operation), reason, until), output
    )


@click.command("unfreeze", epilog=examples("nyl unfreeze -e dev"))
@optional_environment_option
@reason_option
@wait_lease_option
@author_option
@output_option
def unfreeze_command(
    environment: str, reason: str | None, wait_lease: timedelta | None, author: Identity | None, output: str
) -> Exit:
    """End an environment's freeze. The next reconcile deploys the changes that have waited.

    A unit's hold remains until `nyl resume --unit`, and a rollback's pause until `nyl reconcile --end-rollback`.
    """
    operation = StateOperation("unfreeze", environment, author, wait_lease)
    return run_state_operation(
        operation, lambda workspace: unfreeze(workspace, with_reviewers(workspace, operation), reason or ""), output
    )
