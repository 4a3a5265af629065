"""The `nyl exec` and `nyl force-unlock` commands, which run a unit's own tool.

For example, `nyl exec -e dev --unit network -- state list` runs `terraform state list` on the Terraform state of the
unit `network`.
"""

from datetime import timedelta
from typing import TYPE_CHECKING

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.options import (
    author_option,
    environment_option,
    local_option,
    output_option,
    reason_option,
    single_option,
    text_value,
    unit_names,
    wait_lease_option,
)

if TYPE_CHECKING:
    from nyl.core.exits import Exit
    from nyl.engine.model.results import Report
    from nyl.engine.prepare.workspace import Workspace
    from nyl.git.config import Identity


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
    author: "Identity | None",
    arguments: tuple[str, ...],
    source: str | None = None,
) -> "Exit":
    """Run a held unit's CLI, such as terraform, against its recorded configuration.

    A command that changes the state is a repair: after `nyl resume`, the unit's next execution requires approval with a
    change digest. The tool's output goes to stdout, and nyl's messages go to stderr.
    """
    from nyl.cli.shared.inert_output import ToolOutput, inert_output
    from nyl.cli.shared.invocation import View, run_leased
    from nyl.core.streams import print_utf8, write_err
    from nyl.core.system import surroundings
    from nyl.engine.commands.exec import OPERATION, ExecRequest, exec_unit_tool
    from nyl.engine.run.state_operations import StateOperation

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
def force_unlock_command(environment: str, unit: str, output: str, lock_id: str) -> "Exit":
    """Remove a stale lock from a unit's Terraform state.

    LOCK_ID is in the error of the run that found the state locked. First make sure that the lock's holder has stopped,
    because two applies at the same time can corrupt the state. The command fails while a nyl run executes the unit.
    """
    from nyl.cli.shared.invocation import View, run_leased
    from nyl.cli.shared.output import Form
    from nyl.engine.commands.force_unlock import OPERATION, force_unlock

    def unlock(workspace: "Workspace") -> "Report":
        # Reject a preview in a deployment job: the tool would load its unreviewed code with the job's secrets. nyl's
        # GitHub Action has this check too, but the `nyl-operate` workflows of nyl 0.4.0 and earlier call this command
        # directly. They set NYL_ACTION_OPERATION.
        if "NYL_ACTION_OPERATION" in workspace.environ:
            from nyl.action.session import check_no_preview
            from nyl.core.system import surroundings

            check_no_preview((environment,), surroundings())
        return force_unlock(workspace, environment, unit, lock_id)

    return run_leased(unlock, View(Form(output), environment=environment), OPERATION)
