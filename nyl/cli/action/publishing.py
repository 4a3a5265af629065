"""Publish a step's report as annotations, outputs, a job summary and a comment.

Write errors are logged and do not change the step's exit code.
"""

import json
from collections.abc import Mapping
from pathlib import Path

from msgspec import Struct

from nyl.cli.action.arguments import ReportFiles, comment_key
from nyl.cli.action.commenting import comment
from nyl.cli.action.inputs import ActionInputs, CommentMode, Operation
from nyl.cli.action.step_result import step_result, unplanned_error
from nyl.cli.shared.markdown import summary_in
from nyl.cli.shared.output import Form, emit
from nyl.cli.shared.surroundings import Surroundings
from nyl.cli.streams import write_out
from nyl.core.diagnostics import NylError
from nyl.core.exits import Exit
from nyl.core.structs import replace
from nyl.engine.model.plan_file import read_report_file
from nyl.engine.model.results import Report, ReportKind
from nyl.github.annotations import annotations
from nyl.github.commands import workflow_command
from nyl.github.marker import BODY_LIMIT, marker
from nyl.github.outputs import write_outputs
from nyl.github.summary import add_to_summary
from nyl.report.documents import Document
from nyl.report.markdown.plan_record import PlanRecord, plan_record, with_record
from nyl.report.written_report import WrittenReport, written_report


class _StepReport(Struct, frozen=True):
    exit: Exit
    report: WrittenReport
    markdown: str
    summary: str
    stages: list[list[str]] | None = None
    comments: bool = True
    merge_environments: list[str] | None = None


def publish(inputs: ActionInputs, files: ReportFiles, exit: Exit, around: Surroundings) -> Exit:
    """Publish a command's report and return its exit code, which `fail-on-unplanned` may turn into an error."""
    bare = _bare_summary(inputs.operation.value, exit)
    document = _read(files.json)
    report = written_report(document) if document else WrittenReport()
    step = _StepReport(exit, report, _text(files.markdown) or bare, _text(files.summary) or bare)
    if inputs.operation is Operation.VALIDATE and exit is Exit.OK:
        from nyl.cli.action.stages import merge_environments, project_stages

        names = merge_environments(step.report.environments, around)
        stages = project_stages(inputs.stages, names or (), around) if inputs.stages else None
        step = replace(step, merge_environments=names, stages=stages)
    if inputs.operation is Operation.PLAN and document:
        step = _record_or_compare(inputs, step, plan_record(document), around)
    checks_unplanned = inputs.fail_on_unplanned and exit in (Exit.OK, Exit.WAITING)
    if checks_unplanned and (error := unplanned_error(step.report.unplanned, around.environ)):
        report = replace(step.report, diagnostics=(*step.report.diagnostics, error))
        step = replace(step, exit=Exit.ERROR, report=report)
    _annotate(step)
    _write_outputs(step, files, around.environ)
    if inputs.summary:
        _summarise(step.summary, around.environ)
    if step.comments:
        quiet = inputs.comment is CommentMode.CHANGES and step.report.up_to_date and not step.report.diagnostics
        comment(inputs, step.markdown, around, create=not quiet)
    return step.exit


def _record_or_compare(
    inputs: ActionInputs, step: _StepReport, record: PlanRecord, process: Surroundings
) -> _StepReport:
    """Add the plan's record to its comment or, with `compare`, the differences from the pull request's record."""
    if not record:
        return step
    if not inputs.compare:
        limit = BODY_LIMIT - len(marker(comment_key(inputs))) - 1
        return replace(step, markdown=with_record(step.markdown, record, limit))
    from nyl.cli.action.comparison import compare

    comparison = compare(record, inputs.token, process)
    if comparison.differs:
        _warn(f"The plan for {', '.join(record)} differs from the pull request's plan. Review it in the job summary.")
    return replace(
        step,
        markdown=f"{comparison.markdown}\n\n{step.markdown}",
        summary=f"{comparison.markdown}\n\n{step.summary}",
        comments=comparison.differs or step.exit not in (Exit.OK, Exit.WAITING),
    )


def publish_refusal(error: NylError, environ: Mapping[str, str]) -> Exit:
    """Publish an error that prevented the command from starting, and return its exit code."""
    report = Report(ReportKind.OPERATION, diagnostics=error.diagnostics, operation="action-run")
    exit_code, markdown = emit(report, Form.TEXT), summary_in(environ, report)
    step = _StepReport(exit_code, WrittenReport(diagnostics=error.diagnostics), markdown, markdown)
    _annotate(step)
    _write_outputs(step, None, environ)
    _summarise(step.summary, environ)
    return exit_code


def _read(file: Path) -> Document | None:
    """Read a report, or return None if the command failed before writing it."""
    return json.loads(read_report_file(file)[0]) if file.is_file() else None


def _text(file: Path) -> str:
    return file.read_text(encoding="utf-8") if file.is_file() else ""


def _bare_summary(name: str, exit: Exit) -> str:
    return f"`nyl {name}` exited with code {int(exit)}. See the step's log for details."


def _annotate(step: _StepReport) -> None:
    root = _repository_root(Path.cwd())
    lines = annotations(step.report.diagnostics, step.exit, lambda file: root is not None and (root / file).is_file())
    write_out("".join(f"{line}\n" for line in lines))


def _repository_root(folder: Path) -> Path | None:
    return next((directory for directory in (folder, *folder.parents) if (directory / ".git").exists()), None)


def _write_outputs(step: _StepReport, files: ReportFiles | None, environ: Mapping[str, str]) -> None:
    path = environ.get("GITHUB_OUTPUT")
    if not path:
        return
    outputs = {
        "exit-code": str(int(step.exit)),
        "result": step_result(step.exit, would_change=step.report.would_change).value,
        "report": _existing(files.json if files else None),
        "report-markdown": _existing(files.markdown if files else None),
        "digests": json.dumps(step.report.digests, sort_keys=True),
        "run": "\n".join(step.report.runs),
        "environments": json.dumps(step.report.environments),
        "merge-environments": "" if step.merge_environments is None else json.dumps(step.merge_environments),
        "stages": "" if step.stages is None else json.dumps(step.stages),
        "up-to-date": json.dumps(step.report.up_to_date),
        "target": step.report.target,
        "state-revision": step.report.state_revision,
        "sequence": step.report.sequence,
    }
    try:
        write_outputs(Path(path), outputs)
    except OSError as error:
        _warn(f"The outputs of this step could not be written: {error.strerror}.")


def _existing(file: Path | None) -> str:
    return str(file) if file is not None and file.is_file() else ""


def _summarise(markdown: str, environ: Mapping[str, str]) -> None:
    path = environ.get("GITHUB_STEP_SUMMARY")
    if not path:
        return
    try:
        add_to_summary(Path(path), markdown)
    except OSError as error:
        _warn(f"The summary of this job could not be written: {error.strerror}.")


def _warn(text: str) -> None:
    write_out(f"{workflow_command('warning', text, title='nyl')}\n")
