"""Commands that edit the project's files."""

from collections.abc import Callable

from nyl.cli.shared.invocation import run_operation
from nyl.cli.shared.output import Form
from nyl.cli.shared.view import View
from nyl.core.exits import Exit
from nyl.engine.model.results import Report, ReportKind
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.project.editing.resources import Edit, Editable


def run_edit(verb: str, what: Editable, output: str, edit: Callable[[Workspace], Edit]) -> Exit:
    """Apply an edit and print the file that it wrote or removed."""
    operation = f"{verb}-{what}"

    def act(workspace: Workspace) -> Report:
        done = edit(workspace)
        details: dict[str, object] = {"removed" if done.content is None else "written": done.path}
        if done.copied:
            details["copied"] = list(done.copied)
        return Report(ReportKind.OPERATION, diagnostics=done.warnings, operation=operation, details=details)

    return run_operation(act, ReportKind.OPERATION, View(Form(output)), operation)
