"""The `nyl recover` command."""

from datetime import timedelta
from functools import partial
from pathlib import Path

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.name_completion import unit_names
from nyl.cli.shared.option_values import text_value
from nyl.cli.shared.options import (
    author_option,
    local_option,
    optional_environment_option,
    output_option,
    single_option,
    wait_lease_option,
)
from nyl.cli.shared.sectioned_command import SectionedCommand
lazy from nyl.cli.shared.invocation import run_leased
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.recovery.recover import (
    RecoverRequest,
    UnitDecision,
    abandon_teardowns,
    discard_attempts,
    recover_environment,
    recover_unit,
    retry_units,
)
lazy from nyl.git.config import Identity


@click.command(
    "recover",
    cls=SectionedCommand,
    common=["--reason"],
    epilog=examples(
        "nyl recover -e dev",
        "nyl recover -e dev --from-file saved-run.json",
        "nyl recover -e dev --unit migrate --retry --reason 'Fixed the script'",
        "nyl recover -e dev --unit migrate --unchanged --reason 'Checked the schema'",
        "nyl recover -e dev --unit db --abandon-teardown --reason 'A mistake'",
    ),
)
@optional_environment_option
@single_option(
    "--from-file",
    type=click.Path(readable=False, path_type=Path),
    metavar="FILE",
    help="Import the results that a run saved because it could not push them.",
)
@click.option(
    "--unit",
    "units",
    multiple=True,
    type=text_value,
    metavar="UNIT",
    shell_complete=unit_names,
    help="The unit to recover; repeatable except with --accept.",
)
@click.option("--retry", is_flag=True, help="Allow the next reconcile to run the unit, or its teardown, again.")
@click.option("--unchanged", is_flag=True, help="Record that the attempts since the last success changed nothing.")
@single_option("--accept", metavar="RUN", help="Accept the result that this run checkpointed for the unit.")
@click.option("--abandon-teardown", is_flag=True, help="Stop the unit's started or requested teardown.")
@single_option(
    "--reason", type=text_value, metavar="TEXT", help="Reason to record in the history. Required with --unit."
)
@wait_lease_option
@author_option
@local_option
@output_option
def command(
    environment: str,
    units: tuple[str, ...],
    retry: bool,
    accept: str | None,
    reason: str | None,
    wait_lease: timedelta | None,
    author: Identity | None,
    output: str,
    abandon_teardown: bool = False,
    from_file: Path | None = None,
    unchanged: bool = False,
) -> Exit:
    """Recover interrupted runs, or resolve failed and uncertain units.

    Without --unit, imports the results of runs that were killed, were cancelled, could not push or had their lease
    broken. With --unit, records --retry, --unchanged, --accept or --abandon-teardown for the next reconcile, after
    importing a run that has ended. Works from any checkout and does not run any units.
    """
    _check_unit_options(units, retry=retry, accept=accept, reason=reason, abandon=abandon_teardown, unchanged=unchanged)
    if units and from_file is not None:
        raise click.UsageError("--from-file imports a whole run, so it cannot be combined with --unit.")
    request = RecoverRequest(environment, reason or "", author, wait_lease, from_file)
    if accept is not None:
        recover = partial(recover_unit, request=request, decision=UnitDecision(units[0], accept))
    elif retry:
        recover = partial(retry_units, request=request, units=units)
    elif unchanged:
        recover = partial(discard_attempts, request=request, units=units)
    elif abandon_teardown:
        recover = partial(abandon_teardowns, request=request, units=units)
    else:
        recover = partial(recover_environment, request=request)
    return run_leased(recover, View(Form(output), environment=environment), request.operation.name)


def _check_unit_options(
    units: tuple[str, ...], *, retry: bool, accept: str | None, reason: str | None, abandon: bool, unchanged: bool
) -> None:
    if not units and (retry or accept is not None):
        raise click.UsageError("--retry and --accept require --unit.")
    if not units and (abandon or unchanged):
        raise click.UsageError(f"{'--abandon-teardown' if abandon else '--unchanged'} requires --unit.")
    if units and [retry, accept is not None, abandon, unchanged].count(True) != 1:
        raise click.UsageError("--unit requires either --retry or --accept RUN, --unchanged or --abandon-teardown.")
    if units and not (reason or "").strip():
        raise click.UsageError("--unit requires --reason TEXT.")
    if accept is not None and len(set(units)) > 1:
        raise click.UsageError("--accept takes exactly one --unit.")
