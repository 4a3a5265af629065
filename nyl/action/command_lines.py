"""Build the nyl command that a step of the Action runs, and name the files to which it writes its report.

For the inputs `command: plan` and `environment: dev`, `command_line` returns `plan --environment=dev ...`.
"""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.action.inputs import ActionInputs, Command
from nyl.action.plan_file import read_without_plan_texts
from nyl.report.report_files import Target, TargetForm, section_file


class ReportFiles(Struct, frozen=True):
    """The files to which the step's command writes its report. `command_line` passes them with --report."""

    json: Path
    markdown: Path
    summary: Path

    @classmethod
    def within(cls, folder: Path) -> ReportFiles:
        """Return the report paths in a dedicated directory."""
        return cls(folder / "report.json", folder / "report.md", folder / "summary.md")

    def section(self, environment: str) -> ReportFiles:
        """Return the files for one environment, in a step that plans several (the input `plan-stages`)."""
        return ReportFiles(*(section_file(path, environment) for path in (self.json, self.markdown, self.summary)))

    @property
    def is_complete(self) -> bool:
        """Whether the command has written every file."""
        return all(target.path.is_file() for target in self.targets)

    @property
    def targets(self) -> tuple[Target, ...]:
        """The files with their formats."""
        return (
            Target(self.json, TargetForm.JSON),
            Target(self.markdown, TargetForm.MARKDOWN),
            Target(self.summary, TargetForm.SUMMARY),
        )

    def document(self) -> dict[str, Any] | None:
        """Read the JSON report, or return None if the command failed before writing it."""
        return json.loads(read_without_plan_texts(self.json)) if self.json.is_file() else None


def command_line(inputs: ActionInputs, files: ReportFiles, author: str | None) -> tuple[str, ...]:
    """Return nyl's arguments. An --author in the input `args` overrides `author`.

    Only `args` can pass arbitrary options. Other values are attached with `=` or follow `--`, so they stay values.
    """
    plans_reconcile = inputs.command is Command.PLAN and "--teardown" not in inputs.arguments
    revision_option = "--expect-revision" if inputs.command is Command.ATTEST else "--revision"
    return (
        inputs.command.value,
        *inputs.subcommand,
        *(f"--environment={name}" for name in inputs.environments),
        *(f"--selector={selector}" for selector in inputs.selectors),
        *(f"--group={group}" for group in inputs.groups),
        *(f"--approve={approval}" for approval in inputs.approve),
        *(["--allow-teardown"] if inputs.allow_teardown else []),
        *(f"--allow-teardown-of={unit}" for unit in inputs.allow_teardown_of),
        *(["--preview"] if plans_reconcile and inputs.preview else []),
        *([f"--plan={inputs.plan_file}"] if inputs.plan_file else []),
        *([f"{revision_option}={inputs.revision}"] if inputs.revision else []),
        *([f"--reason={inputs.reason}"] if inputs.reason else []),
        *([f"--author={author}"] if author and not _has_author(inputs.arguments) else []),
        *(f"--report={target.form}:{target.path}" for target in files.targets),
        *inputs.arguments,
        *(["--", inputs.path] if inputs.path else []),
    )


def _has_author(arguments: Iterable[str]) -> bool:
    return any(argument.partition("=")[0] == "--author" for argument in arguments)
