"""Repeat a run's source and limits in the commands that continue it, so that they do no other work.

Suppose that a run with `--source v1 --unit db` fails, and the error's *fix*, its advice, is `nyl reconcile -e dev`.
That command would deploy the newest commit to all units, so `with_run_options` adds `--source v1 --unit db` to it.
"""

import shlex
from collections.abc import Iterable
from functools import partial

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import CommandLine, command, map_commands, preview_command
from nyl.core.structs import replace
from nyl.engine.rules.plans.limits import RunLimits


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
    """The files of plans that a person has seen. A destruction that none of them shows needs an approval."""
    is_preview: bool = False
    """Whether the run deploys a preview."""
    no_destroy: bool = False
    ends_rollback: bool = False
    dropped_hotfixes: tuple[str, ...] = ()
    freeze_reason: str | None = None
    """The --reason with which the run has passed a freeze."""

    @classmethod
    def of(cls, limits: RunLimits) -> RunOptions:
        """Return the --unit, --leaving, --plan, --shown and --no-destroy that set a run's limits."""
        return cls(
            has_units=limits.only is not None,
            leaving=limits.is_leaving_only,
            plan=str(limits.plan_file) if limits.plan_file else None,
            shown=tuple(map(str, limits.shown_files)),
            no_destroy=limits.loss_guard is not None and limits.loss_guard.is_no_destroy,
        )


def with_run_options(
    diagnostics: Iterable[Diagnostic], environment: str, options: RunOptions
) -> tuple[Diagnostic, ...]:
    """Adapt the commands in the diagnostics' fixes to a run's options."""
    if options == RunOptions():
        return tuple(diagnostics)
    return tuple(
        replace(each, fix=map_commands(each.fix, partial(_adapt_command, environment, options, each.unit)))
        for each in diagnostics
    )


def repeating_command(environment: str, options: RunOptions) -> CommandLine:
    """Return the reconcile that deploys a run's commit again, for all units. It keeps --no-destroy."""
    source = options.source and shlex.quote(options.source)
    return command("reconcile", environment, source=source, worktree=options.worktree, no_destroy=options.no_destroy)


def _adapt_command(environment: str, options: RunOptions, unit: str | None, line: CommandLine) -> CommandLine:
    """Adapt one command in the fix for `unit`, if it plans or reconciles the same environment."""
    # `nyl plan --teardown` is skipped too, because it already has the options of the `nyl teardown` that it plans.
    if line.name not in ("plan", "reconcile") or line.environment != environment or line.has("teardown"):
        return line
    # In a preview, a reconcile deploys the recorded commit again, and only `nyl preview up` deploys a newer commit.
    # A reconcile with --unit or --reapply is not replaced, because `nyl preview up` lacks those options.
    is_plain_reconcile = line.name == "reconcile" and not line.has("unit") and not line.has("reapply")
    if options.is_preview and is_plain_reconcile:
        return preview_command("up", environment).with_options(approve=line.values("approve"))
    line = line.with_options(source=options.source and shlex.quote(options.source), worktree=options.worktree)
    if line.name == "plan":
        return line
    line = line.with_options(
        no_destroy=options.no_destroy, end_rollback=options.ends_rollback, drop_hotfix=options.dropped_hotfixes
    )
    if options.freeze_reason:
        line = line.with_options(ignore_freeze=True, reason=shlex.quote(options.freeze_reason))
    return _add_limits(line, options, unit)


def _add_limits(reconcile: CommandLine, options: RunOptions, unit: str | None) -> CommandLine:
    """Add a run's --unit, or else its --leaving, --plan and --shown, to a reconcile in the fix for `unit`."""
    # If the advised command is already limited, it stays as it is. It may be meant to get past the run's --plan or
    # --shown, and adding that option would stop the unit again.
    if reconcile.has("unit") or reconcile.has("leaving"):
        return reconcile
    # If the run had `--unit app --unit db`, the fix for `db` gets `--unit db`. A fix without a unit gets no option.
    if options.has_units:
        # A reconcile rejects the approval of a unit that it does not select.
        approved = {value.partition("=")[0] for value in reconcile.values("approve")}
        return reconcile.with_options(unit=unit and sorted({unit, *approved}))
    # If the run had --leaving, a command that approves or allows a teardown gets it too, so that it deploys nothing.
    # Any other reconcile is advised in order to create or update a unit, which --leaving would prevent.
    approves_or_allows_teardown = bool(reconcile.digests)  # Only such commands carry the digests of their plans.
    return reconcile.with_options(
        leaving=options.leaving and approves_or_allows_teardown,
        plan=options.plan and shlex.quote(options.plan),
        shown=list(map(shlex.quote, options.shown)),
    )
