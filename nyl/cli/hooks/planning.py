"""Plans printed by the pre-push hook."""

from collections.abc import Iterable
from pathlib import Path

from nyl.cli.shared.surroundings import Surroundings
from nyl.cli.streams import write_err
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.checks.push import CheckedProject
from nyl.engine.commands.plan import plan
from nyl.engine.context.workspace import Workspace
from nyl.engine.model.requests import PlanRequest, Proposal, Selection, SourceChoice
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.model.selection import select_environments
from nyl.report.diagnostics import diagnostics_text
from nyl.report.pushes import leaving_line
from nyl.report.text import report_chunks


def show_plan(around: Surroundings, root: Path, checked: CheckedProject) -> Exit:
    """Print a pushed project's plans to stderr. Fail only for leaving units with `hooks.block_on_leaving`."""
    hooks = checked.config.hooks
    report, promoted = _plan(around, root, checked)
    for chunk in report_chunks(report):
        write_err(chunk)
    warnings = [replace(diagnostic, severity=Severity.WARNING) for diagnostic in report.all_diagnostics]
    write_err(diagnostics_text(warnings))
    leaving = sorted(
        f"{section.environment}/{unit.unit}"
        for section in report.environments
        if section.environment not in promoted
        for unit in section.leaving
    )
    if not (leaving and hooks.block_on_leaving):
        return Exit.OK
    write_err(leaving_line(leaving))
    return Exit.ERROR


def _plan(process: Surroundings, root: Path, checked: CheckedProject) -> tuple[Report, set[str]]:
    """Return the plan, and the environments that run from a promoted commit, which no push changes."""
    try:
        workspace = Workspace.open(root / checked.folder, process.environ, process.clock, lambda event: None)
        known, unknown = _split_environments(workspace, checked.config.hooks.plan)
        request = PlanRequest(Selection(known), source=SourceChoice(proposal=Proposal(checked.commit)))
        report = plan(workspace, request) if known else Report(ReportKind.PLAN)
    except NylError as error:
        return Report(ReportKind.PLAN, diagnostics=error.diagnostics), set()
    promoted = {name for name in known if workspace.worktree.environments[name].source.promotion_path}
    return replace(report, diagnostics=(*report.diagnostics, *unknown)), promoted


def _split_environments(workspace: Workspace, names: Iterable[str]) -> tuple[tuple[str, ...], tuple[Diagnostic, ...]]:
    """Return the valid environment names, and diagnostics for the others."""
    project, known, problems = workspace.worktree, list[str](), list[Diagnostic]()
    for name in names:
        try:
            select_environments(project.environments, project.groups, Selection((name,)))
        except NylError as error:
            problems += error.diagnostics
        else:
            known.append(name)
    return tuple(known), tuple(problems)
