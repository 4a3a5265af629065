"""Add --local to the commands that a report suggests, if the user's own command had that option.

For example, the fix "run `nyl recover -e prod`" would fail while the Git host is down, so it also gets --local.
"""

from collections.abc import Sequence

from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import CommandLine, map_commands
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Report

LOCAL_COMMANDS = frozenset(
    {"reconcile", "plan", "status", "verify", "teardown", "hold", "resume", "recover", "history", "force-unlock"}
    | {"get units", "get versions", "get output", "get states", "get promotions", "lease show", "lease break"}
    | {"state init", "state show", "state check", "state forget"}
)
"""The commands that accept --local, among those that a fix can suggest."""


def local_report(report: Report) -> Report:
    """Add --local to the commands that a report suggests: in fixes, and to continue or roll back a deployment."""
    environment_reports = tuple(map(_local_environment_report, report.environments))
    return replace(report, environments=environment_reports, diagnostics=local_diagnostics(report.diagnostics))


def local_diagnostics(diagnostics: Sequence[Diagnostic]) -> tuple[Diagnostic, ...]:
    """Add --local to the commands in each diagnostic's fix."""
    return tuple(replace(diagnostic, fix=local_fix(diagnostic.fix)) for diagnostic in diagnostics)


def local_fix(fix: str) -> str:
    """Add --local to each command in a fix that supports it."""
    return map_commands(fix, _local_command)


def _local_command(line: CommandLine) -> CommandLine:
    return line.with_options(local=line.name in LOCAL_COMMANDS)


def _local_environment_report(report: EnvironmentReport) -> EnvironmentReport:
    report = replace(report, diagnostics=local_diagnostics(report.diagnostics))
    if report.continuation is not None:  # the command to run next
        report = replace(report, continuation=_local_command(report.continuation))
    incident = report.incident  # a failed deployment; `rollback` has the commands that undo it, and `review` their plan
    if incident is None:
        return report
    # Offer no rollback that needs `nyl promote`. It changes the remote state, which a local reconcile would not read.
    if any(step.name not in LOCAL_COMMANDS for step in incident.rollback):
        # `retried` lists the units that the rollback would run again, so it is cleared too.
        return replace(report, incident=replace(incident, rollback=(), review=None, retried=()))
    rollback = tuple(map(_local_command, incident.rollback))
    review = incident.review and _local_command(incident.review)
    return replace(report, incident=replace(incident, rollback=rollback, review=review))
