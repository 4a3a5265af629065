"""Repeat a run's source and limits in the commands that continue it, so that they do no other work.

After a run with `--source v1 --unit db`, `with_run_options` adds both to `nyl reconcile -e dev` in the fix for `db`.
"""

import shlex
from collections.abc import Iterable
from functools import partial

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import CommandLine, command, map_commands, preview_command
from nyl.core.structs import replace


class RunOptions(Struct, frozen=True):
    """The options that select a run's commit and limit its work. Most are named after those of `nyl reconcile`."""

    source: str | None = None
    worktree: bool = False
    has_units: bool = False
    """Whether --unit was given."""
    leaving: bool = False
    """Whether the run acts only on the units that leave the ownership set."""
    plan: str | None = None
    """The file of a reviewed plan, which the run must not exceed."""
    shown: tuple[str, ...] = ()
    """The files of plans that a person has seen. Any other destruction waits."""
    is_preview: bool = False
    """Whether the commit is a preview's. Only `nyl preview up` deploys a newer one."""
    no_destroy: bool = False


def with_run_options(
    diagnostics: Iterable[Diagnostic], environment: str, options: RunOptions
) -> tuple[Diagnostic, ...]:
    """Add a run's options to the commands in the diagnostics' fixes."""
    if options == RunOptions():
        return tuple(diagnostics)
    return tuple(
        replace(each, fix=map_commands(each.fix, partial(_add_run_options, environment, options, each.unit)))
        for each in diagnostics
    )


def repeating_command(environment: str, options: RunOptions) -> CommandLine:
    """Return the reconcile that has a run's --source, --worktree and --no-destroy."""
    source = options.source and shlex.quote(options.source)
    return command("reconcile", environment, source=source, worktree=options.worktree, no_destroy=options.no_destroy)


def _add_run_options(environment: str, options: RunOptions, unit: str | None, line: CommandLine) -> CommandLine:
    """Add a run's options to one command in the fix for `unit`, if it plans or reconciles the same environment."""
    if line.name not in ("plan", "reconcile") or line.environment != environment or line.has("teardown"):
        return line
    is_plain_reconcile = line.name == "reconcile" and not line.has("unit") and not line.has("reapply")
    if options.is_preview and is_plain_reconcile:
        return preview_command("up", environment).with_options(approve=line.values("approve"))
    line = line.with_options(source=options.source and shlex.quote(options.source), worktree=options.worktree)
    if line.name == "plan":
        return line
    return _add_limits(line.with_options(no_destroy=options.no_destroy), options, unit)


def _add_limits(reconcile: CommandLine, options: RunOptions, unit: str | None) -> CommandLine:
    """Add a run's --unit, or its --leaving, --plan and --shown, to a reconcile in the fix for `unit`."""
    # A reconcile with --unit or --leaving is already limited to what the report has shown. It may be meant to continue
    # a unit that --plan or --shown has stopped, and those options would stop that unit again.
    if reconcile.has("unit") or reconcile.has("leaving"):
        return reconcile
    if options.has_units:
        return reconcile.with_options(unit=unit)
    # A command that approves a change or allows a teardown has `digests`. That command keeps --leaving,
    # so that it deploys nothing else. Any other is meant to create or update a unit, which --leaving would prevent.
    permits_waiting_change = bool(reconcile.digests)
    return reconcile.with_options(
        leaving=options.leaving and permits_waiting_change,
        plan=options.plan and shlex.quote(options.plan),
        shown=list(map(shlex.quote, options.shown)),
    )
