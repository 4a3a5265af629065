"""Add --local to suggested commands."""

from collections.abc import Sequence

from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import CommandLine, map_commands
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, Report

LOCAL_COMMANDS = frozenset(
    {"reconcile", "plan", "status", "verify", "teardown", "hold", "resume", "recover", "history", "force-unlock"}
    | {"get units", "get output", "get states", "get promotions", "lease show", "lease break"}
    | {"state init", "state show", "state check", "state forget"}
)
"""The commands that accept --local, among those that a fix can suggest."""


def local_fix(fix: str) -> str:
    """Add --local to each command in a fix that supports it."""
    return map_commands(fix, _local_command)


def local_diagnostics(diagnostics: Sequence[Diagnostic]) -> tuple[Diagnostic, ...]:
    """Apply `local_fix` to diagnostics."""
    return tuple(replace(diagnostic, fix=local_fix(diagnostic.fix)) for diagnostic in diagnostics)


def local_report(report: Report) -> Report:
    """Add --local to the commands that a report suggests: in fixes, and to continue or roll back a deployment."""
    sections = tuple(map(_local_section, report.environments))
    return replace(report, environments=sections, diagnostics=local_diagnostics(report.diagnostics))


def _local_command(line: CommandLine) -> CommandLine:
    return line.with_options(local=line.name in LOCAL_COMMANDS)


def _local_section(section: EnvironmentReport) -> EnvironmentReport:
    section = replace(section, diagnostics=local_diagnostics(section.diagnostics))
    if section.continuation is not None:  # the reconcile to run next
        section = replace(section, continuation=_local_command(section.continuation))
    incident = section.incident  # a failed deployment, with the commands that `review` (plan) and run its `rollback`
    if incident is None:
        return section
    # Offer no rollback that needs `nyl promote`. It changes the remote state, which a local reconcile would not read.
    if any(step.name not in LOCAL_COMMANDS for step in incident.rollback):
        return replace(section, incident=replace(incident, rollback=(), review=None, retried=()))
    rollback = tuple(map(_local_command, incident.rollback))
    review = incident.review and _local_command(incident.review)
    return replace(section, incident=replace(incident, rollback=rollback, review=review))
