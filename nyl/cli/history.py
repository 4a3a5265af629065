"""The `nyl history` command."""

import click

from nyl.cli.lazy import examples
from nyl.cli.shared.name_completion import unit_names
from nyl.cli.shared.option_values import text_value
from nyl.cli.shared.options import local_option, optional_environment_option, output_option, single_option
lazy from nyl.cli.shared.query_output import show_described
lazy from nyl.core.exits import Exit
lazy from nyl.engine.commands.incidents.history import past_transitions
lazy from nyl.engine.prepare.states.facts import read_facts
lazy from nyl.report.histories import history_text


@click.command("history", epilog=examples("nyl history -e dev", "nyl history -e dev --unit database --limit 5"))
@optional_environment_option
@single_option(
    "--unit",
    type=text_value,
    metavar="UNIT",
    shell_complete=unit_names,
    help="Show why this unit ran and how it failed, also under its earlier names.",
)
@single_option(
    "--limit", type=click.IntRange(min=1), metavar="N", help="Show only the latest N changes.  [default: all]"
)
@local_option
@output_option
def command(environment: str, unit: str | None, limit: int | None, output: str) -> Exit:
    """List an environment's state changes with their approvers and reasons, newest first.

    To find out why a unit ran or how it failed, add --unit. Each row then names the cause, such as a changed field,
    file or secret, and the error.

    SOURCE is the commit to roll back to. With --unit, a held or rolled-back unit has its own. Piped and JSON output
    also list the commit of nyl's state, for `nyl state show --revision`.
    """
    return show_described(
        "history",
        output,
        lambda workspace: past_transitions(workspace, environment, unit, limit),
        lambda transitions: {"transitions": transitions},
        history_text,
        lambda workspace, transitions: read_facts(workspace, (transition.source for transition in transitions)),
    )
