"""The checks and plans that the hooks run before a push, and the `nyl hooks validate` command."""

import sys
from collections.abc import Sequence
from pathlib import Path

import click

from nyl.core.diagnostics import NylError, Severity
from nyl.core.exits import Exit, worst
from nyl.core.streams import write_err
from nyl.core.structs import replace
from nyl.core.system import Surroundings, surroundings
from nyl.engine.commands.hook.pre_push import CheckedProject, Push, check_push_from
from nyl.engine.prepare.repository.state_refs import ALLOW_STATE_PUSH_VARIABLE
from nyl.git.refs import PushedRef
from nyl.report.pushes import for_terminal, leaving_line, plan_chunks, push_line
lazy from nyl.cli.shared.output import Form, emit
lazy from nyl.engine.commands.hook.push_plans import plan_push
lazy from nyl.engine.commands.project.validate import validate
lazy from nyl.engine.model.requests import Selection, ValidateRequest
lazy from nyl.engine.model.results import Report, ReportKind
lazy from nyl.engine.prepare.repository.workspace import Workspace, worktree_projects
lazy from nyl.git.repository import Repository
lazy from nyl.report.terminal import diagnostics_text


def check(remote: str, url: str, refs: Sequence[PushedRef]) -> Exit:
    """Validate a push, then print diagnostics, a summary and any configured plans."""
    process = surroundings()
    push = Push(remote, url, refs, allows_state=process.environ.get(ALLOW_STATE_PUSH_VARIABLE) == "1")
    repository, report = check_push_from(process.cwd, process.environ, process.clock, push)
    if report.problems:
        write_err(diagnostics_text(report.problems, qualified=True) + "\n")
    write_err(push_line(report))
    exit_code = worst(problem.code.exit for problem in report.problems if problem.severity is Severity.ERROR)
    planned = [project for project in report.checked if project.config.hooks.plan]
    if exit_code is Exit.OK and planned and repository.root is not None:
        return worst([_show_plan(process, repository.root, project, remote) for project in planned])
    return exit_code


@click.command("validate", hidden=True)
def command() -> Exit:
    """Validate every project in the working tree."""
    process = surroundings()
    repository = Repository.discover(process.cwd, process.environ, process.clock)
    return worst(
        [emit(_validate(process, project), Form.TEXT, secrets=()) for project in worktree_projects(repository)]
    )


def _show_plan(around: Surroundings, root: Path, checked: CheckedProject, remote: str) -> Exit:
    """Print a pushed project's plans to stderr. Fail only for leaving units with `hooks.block_on_leaving`."""

    def open_workspace() -> Workspace:
        return Workspace.open(root / checked.folder, around.environ, around.clock, lambda event: None)

    removed = list[str]()
    for planned in plan_push(open_workspace, checked, remote):
        shown = for_terminal(planned) if sys.stderr.isatty() else planned
        for chunk in plan_chunks(shown):
            write_err(chunk)
        warnings = [replace(diagnostic, severity=Severity.WARNING) for diagnostic in shown.report.all_diagnostics]
        write_err(diagnostics_text(warnings))
        removed += planned.removed
    if not (removed and checked.config.hooks.block_on_leaving):
        return Exit.OK
    write_err(leaving_line(sorted(removed)))
    return Exit.ERROR


def _validate(process: Surroundings, folder: Path) -> Report:
    try:
        workspace = Workspace.open(folder, process.environ, process.clock, lambda event: None)
        return validate(workspace, ValidateRequest(Selection()))
    except NylError as error:
        return Report(ReportKind.VALIDATE, diagnostics=error.diagnostics)
