"""The `nyl delete` commands."""

import click

from nyl.cli.lazy import Entry, LazyGroup, examples
from nyl.cli.shared.name_completion import environment_names, unit_names
from nyl.cli.shared.options import output_option
lazy from nyl.cli.shared.edits import run_edit
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.project.edit import delete
lazy from nyl.project.editing.resources import Editable

command = LazyGroup(
    "delete",
    {
        "environment": Entry(__name__, "Remove an environment.", function="environment_command"),
        "unit": Entry(__name__, "Remove a unit.", function="unit_command"),
    },
    help="Remove an environment or a unit from the project.",
    epilog=examples("nyl delete unit network"),
)


@click.command("environment", epilog=examples("nyl delete environment staging"))
@click.argument("name", shell_complete=environment_names)
@output_option
def environment_command(name: str, output: str) -> Exit:
    """Remove environment NAME from the file that declares it.

    Its deployed units keep running, so first destroy them with `nyl state delete -e NAME --teardown`. Fails if the
    project would become invalid.
    """
    return run_edit(
        "delete", Editable.ENVIRONMENT, output, lambda workspace: delete(workspace, Editable.ENVIRONMENT, name)
    )


@click.command("unit", epilog=examples("nyl delete unit network"))
@click.argument("name", shell_complete=unit_names)
@output_option
def unit_command(name: str, output: str) -> Exit:
    """Remove unit NAME from the file that declares it.

    Fails if the project would become invalid.
    """
    return run_edit("delete", Editable.UNIT, output, lambda workspace: delete(workspace, Editable.UNIT, name))
