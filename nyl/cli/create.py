"""The `nyl create` commands."""

from collections.abc import Mapping

import click

from nyl.cli.lazy import Entry, LazyGroup, examples
from nyl.cli.shared.options import label_option, merged_labels, output_option, single_option
lazy from nyl.cli.shared.edits import run_edit
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.project.edit import create
lazy from nyl.project.editing.resources import Editable

command = LazyGroup(
    "create",
    {
        "environment": Entry(__name__, "Add an environment.", function="environment_command"),
        "unit": Entry(__name__, "Add a unit.", function="unit_command"),
    },
    help="Add an environment or a unit to the project.",
    epilog=examples("nyl create unit backup -l app=shop"),
)


@click.command("environment", epilog=examples("nyl create environment staging -l tier=test"))
@click.argument("name")
@label_option
@output_option
def environment_command(name: str, labels: tuple[Mapping[str, str], ...], output: str) -> Exit:
    """Declare environment NAME in a new file.

    Copies the selector and each value if there are several environments and all agree on it. Writes the other values
    as comments to fill in.
    """
    wanted = merged_labels(labels)
    return run_edit(
        "create", Editable.ENVIRONMENT, output, lambda workspace: create(workspace, Editable.ENVIRONMENT, name, wanted)
    )


@click.command("unit", epilog=examples("nyl create unit backup -l app=shop"))
@click.argument("name")
@single_option("--kind", metavar="KIND", default="Command", show_default=True, help="Only Command is supported.")
@label_option
@output_option
def unit_command(name: str, kind: str, labels: tuple[Mapping[str, str], ...], output: str) -> Exit:
    """Declare unit NAME in a new file.

    Fails if the project would become invalid.
    """
    wanted = merged_labels(labels)
    return run_edit(
        "create", Editable.UNIT, output, lambda workspace: create(workspace, Editable.UNIT, name, wanted, kind)
    )
