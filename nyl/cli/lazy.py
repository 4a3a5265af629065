"""Command groups that import a command's module on first use, and the options common to all commands."""

import os
from collections.abc import Collection, Mapping
from importlib import import_module
from itertools import groupby

import click
from msgspec import Struct
lazy from click.shell_completion import CompletionItem

lazy from nyl.core.streams import write_err
lazy from nyl.core.tracing import disable_trace, enable_trace, hide_credentials, is_tracing
lazy from nyl.report.terminal import one_line


class Entry(Struct, frozen=True):
    """The module and name of a command, and its line in the group's help."""

    module: str
    summary: str
    hidden: bool = False
    section: str = "Commands"
    function: str = "command"


class UnknownCommand(click.UsageError):
    """A command was not found among a group's `known` commands."""

    def __init__(self, name: str, known: Collection[str], ctx: click.Context) -> None:
        super().__init__(f"No such command '{name}'.", ctx)
        self.name = name
        self.known = known


def examples(*commands: str) -> str:
    """Format command lines as an epilog that click does not wrap."""
    return "\n  ".join(["\b\nExamples:" if len(commands) > 1 else "\b\nExample:", *commands])


def is_verbose() -> bool:
    """Return whether the current command was given --verbose, or runs in a job with debug logging."""
    return is_tracing()


def _enable_trace(ctx: click.Context, _option: click.Parameter, verbose: bool) -> None:
    environ = os.environ  # noqa: TID251 -- importing `surroundings` would slow down help and completion
    # GitHub sets this variable in a job with debug logging.
    is_requested = verbose or environ.get("RUNNER_DEBUG") == "1"
    if not is_requested or ctx.resilient_parsing:
        return
    # A step of the Action runs nested commands, and its trace continues after them.
    if is_verbose():
        return
    enable_trace(lambda line: write_err(f"+ {one_line(line)}\n"))
    hide_credentials(environ)
    ctx.call_on_close(disable_trace)


_VERBOSE_OPTION = click.Option(
    ["-v", "--verbose"],
    is_flag=True,
    expose_value=False,
    callback=_enable_trace,
    help="Print Git and tool calls and handled errors.",
)


class LazyGroup(click.Group):
    """A group that lists and completes its commands without importing them."""

    def __init__(self, name: str, entries: Mapping[str, Entry], help: str, epilog: str | None = None) -> None:
        super().__init__(
            name,
            help=help,
            epilog=epilog,
            params=[_VERBOSE_OPTION],
            context_settings={"help_option_names": ["-h", "--help"]},
            invoke_without_command=True,
            callback=click.pass_context(_require_command),
        )
        self._entries = entries
        self._listed = {name: entry for name, entry in entries.items() if not entry.hidden}

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the visible commands in declaration order."""
        return list(self._listed)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import a command and add --verbose to it. Return None for an unknown name."""
        entry = self._entries.get(cmd_name)
        if entry is None:
            return None
        command: click.Command = getattr(import_module(entry.module), entry.function)
        if _VERBOSE_OPTION not in command.params:
            command.params.append(_VERBOSE_OPTION)
        return command

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Resolve the first argument to a command. Raises UnknownCommand; click rejects unknown options."""
        name = args[0]
        if name not in self._entries and not name.startswith("-") and not ctx.resilient_parsing:
            raise UnknownCommand(name, self._listed, ctx)
        return super().resolve_command(ctx, args)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands by section."""
        width = max(map(len, self._listed), default=0)
        for section, entries in groupby(self._listed.items(), key=lambda item: item[1].section):
            with formatter.section(section):
                formatter.write_dl([(name.ljust(width), entry.summary) for name, entry in entries])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete a command or option name."""
        names = [name for name in self._listed if name.startswith(incomplete)]
        commands = [CompletionItem(name, help=self._listed[name].summary) for name in names]
        return commands + click.Command.shell_complete(self, ctx, incomplete)


def _require_command(ctx: click.Context) -> int | None:
    """Print help for a bare `nyl`. For any other group without a command, raise a usage error."""
    if ctx.invoked_subcommand is not None:
        return None
    if ctx.parent is None:
        click.echo(ctx.get_help())
        return 0
    commands = ctx.command.list_commands(ctx) if isinstance(ctx.command, LazyGroup) else ()
    raise click.UsageError(f"Missing command. Choose from: {', '.join(commands)}.", ctx)
