"""Read the command line that the user typed, so that a fix can repeat it with another option.

For `nyl reconcile --environment=prod --unit db`, `typed_command` returns `nyl reconcile -e prod --unit db`.
"""

import shlex

import click

from nyl.cli.shared.sectioned_command import typed_arguments
from nyl.core.sentences import CommandLine


def typed_command() -> CommandLine:
    """Return the current command with its options, except hidden ones. Its only argument may be a PromotionPath."""
    context = click.get_current_context()
    given, _, parameters = context.command.make_parser(context).parse_args(typed_arguments())
    environments: list[str] = []
    options: list[tuple[str, str | None]] = []
    for parameter in dict.fromkeys(parameters):
        if isinstance(parameter, click.Argument):
            options.insert(0, ("path", shlex.quote(given["path"])))
        if not isinstance(parameter, click.Option) or parameter.hidden:
            continue
        name = parameter.opts[-1].removeprefix("--")
        if parameter.is_flag:
            options.append((name, None))
            continue
        values = map(shlex.quote, given[parameter.name])
        if name == "environment":
            environments += values
        else:
            options += ((name, value) for value in values)
    return CommandLine(context.command.name or "", tuple(environments), tuple(options))
