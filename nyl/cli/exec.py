"""The `nyl exec` and `nyl force-unlock` commands, which run a unit's own tool.

For example, `nyl exec -e dev --unit network -- state list` runs `terraform state list` on the Terraform state of the
unit `network`.
"""

from datetime import timedelta

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.name_completion import unit_names
from nyl.cli.shared.option_values import text_value
from nyl.cli.shared.options import (
    author_option,
    environment_option,
    local_option,
    output_option,
    reason_option,
    single_option,
    wait_lease_option,
)
lazy from nyl.cli.shared.inert_output import ToolOutput, inert_output
lazy from nyl.cli.shared.invocation import run_leased
lazy from nyl.cli.shared.output import Form
lazy from nyl.cli.shared.view import View
lazy from nyl.core.exits import Exit
lazy from nyl.core.streams import print_utf8, write_err
lazy from nyl.core.system import surroundings
lazy from nyl.engine.commands.recovery import force_unlock
lazy from nyl.engine.commands.recovery.exec import OPERATION, ExecRequest, exec_unit_tool
lazy from nyl.engine.run.state_operations import StateOperation
lazy from nyl.git.config import Identity


@click.command(
    "exec",
    context_settings={"allow_interspersed_args": False},
    epilog=examples("nyl exec -e dev --unit network -- state list"),
)
@environment_option
@single_option("--unit", type=text_value, required=True, metavar="UNIT", shell_complete=unit_names, help="The unit.")
@single_option(
    "--source", metavar="REVISION", help="Use this revision's files instead of the recorded ones, as for an import."
)
@reason_option
@wait_lease_option
@author_option
@local_option
@click.argument("arguments", nargs=-1, required=True, metavar="-- ARGUMENTS...", type=text_value)
def command(
    environment: str,
    unit: str,
    reason: str | None,
    wait_lease: timedelta | None,
    author: Identity | None,
    arguments: tuple[str, ...],
    source: str | None = None,
) -> Exit:
    """Run a held unit's CLI, such as terraform, against its recorded configuration.

    A command that changes the state is a repair: after `nyl resume`, the unit's next execution requires approval with a
    change digest. The tool's output goes to stdout, and nyl's messages go to stderr.

    The tool runs in a temporary checkout, so use absolute paths for your own files. Its arguments are committed to
    nyl's state, except an import's ID and the value of each NAME=VALUE.
    """
    print_utf8()
    output = ToolOutput()
    request = ExecRequest(
        StateOperation(OPERATION, environment, author, wait_lease), unit, arguments, reason or "", source
    )
    # GitHub Actions interprets lines such as `::error::` as workflow commands. `inert_output` suspends that while the
    # tool prints. `output.reported` adds an error to the report if the tool's output could not be written.
    with inert_output(surroundings().environ):
        return run_leased(
            lambda workspace: output.reported(exec_unit_tool(workspace, request, output)),
            View(environment=environment, write=write_err, is_inert=True),
            OPERATION,
        )


@click.command(
    "force-unlock", epilog=examples("nyl force-unlock -e dev --unit network 6f1c2a9e-41d7-8c3b-52e0-9a7d4b1f0c68")
)
@environment_option
@single_option("--unit", type=text_value, required=True, metavar="UNIT", shell_complete=unit_names, help="The unit.")
@local_option
@output_option
@click.argument("lock_id", type=text_value)
def force_unlock_command(environment: str, unit: str, output: str, lock_id: str) -> Exit:
    """Remove a stale lock from a unit's Terraform state.

    LOCK_ID is in the error of the run that found the state locked. First make sure that the lock's holder has stopped,
    because two applies at the same time can corrupt the state. The command fails while a nyl run executes the unit.
    """
    return run_leased(
        lambda workspace: force_unlock.force_unlock(workspace, environment, unit, lock_id),
        View(Form(output), environment=environment),
        force_unlock.OPERATION,
    )
