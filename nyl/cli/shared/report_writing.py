"""Render and write the files that `--report FORM:PATH` requests."""

import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from nyl.action.github_run import ACTION_COMMAND
from nyl.cli.shared.local_commands import local_fix
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.structs import replace
from nyl.core.system import write_atomically
from nyl.engine.model.results import PRUNE, Report
from nyl.report.documents import json_chunks, report_document
from nyl.report.findings import with_worded_messages
from nyl.report.report_files import Target, TargetForm, section_file


def check_targets(targets: Sequence[Target]) -> None:
    """Raise NYL-REPORT-UNWRITABLE for an unwritable report file before any work starts."""
    for target in targets:
        folder = target.path.parent
        if target.path.is_dir() or not folder.is_dir() or not os.access(folder, os.W_OK):
            reason = "it is a directory" if target.path.is_dir() else f"{folder} is not a writable directory"
            raise _unwritable(target, reason)


def comment_in(environ: Mapping[str, str], report: Report) -> str:
    """Render a pull request comment, with links to the workflow run that `environ` describes.

    If GitHub's event file is unreadable, the links are omitted. The operation reports that error if it needs the file.
    """
    from nyl.action.report_context import markdown_context
    from nyl.report.markdown.comment import comment_text

    return comment_text(report, markdown_context(environ))


def summary_in(environ: Mapping[str, str], report: Report) -> str:
    """Render a job summary, which has a higher size limit than a comment."""
    from nyl.action.report_context import markdown_context
    from nyl.report.markdown.budget import SUMMARY_LIMIT
    from nyl.report.markdown.comment import markdown_text

    return markdown_text(report, markdown_context(environ), SUMMARY_LIMIT)


def with_workflow_fixes(report: Report, environ: Mapping[str, str]) -> Report:
    """Make the fixes suggest a workflow, such as `nyl-operate`, instead of a command.

    The reader could not repeat a job's command line, because it uses files on the runner.
    """
    if not report.all_diagnostics:
        return report
    from nyl.action.report_context import markdown_context
    from nyl.report.markdown.workflow_hints import for_workflows

    # `for_workflows` rewrites the whole report. Take only its diagnostics.
    rewritten = for_workflows(report, markdown_context(environ))
    pairs = zip(report.environments, rewritten.environments, strict=True)
    environment_reports = tuple(replace(old, diagnostics=new.diagnostics) for old, new in pairs)
    return replace(report, environments=environment_reports, diagnostics=rewritten.diagnostics)


def with_output_wording(report: Report, environ: Mapping[str, str], *, is_quiet: bool) -> Report:
    """Drop and merge repetitive warnings if `is_quiet`. In nyl's GitHub Action, make the fixes suggest workflows."""
    # `quieted` merges warnings by the commands in their fixes, so it must run before workflows replace those commands.
    if is_quiet:
        from nyl.report.quiet import quieted

        report = quieted(report)
    return with_workflow_fixes(report, environ) if ACTION_COMMAND in environ else report


def write_environment_files(
    report: Report,
    targets: Sequence[Target],
    environ: Mapping[str, str],
    public_variables: Sequence[str],
    secrets: Collection[str],
) -> Report:
    """Like `write_target`, but write a separate report for each environment, to separate files."""
    unwritable = list[Diagnostic]()
    for environment_report in report.environments:
        single_report = replace(report, environments=(environment_report,))
        for target in targets:
            file = section_file(target.path, environment_report.environment)
            single_report = write_target(single_report, replace(target, path=file), environ, public_variables, secrets)
        unwritable += (problem for problem in single_report.diagnostics if problem not in report.diagnostics)
    return replace(report, diagnostics=(*report.diagnostics, *unwritable))


def write_target(
    report: Report,
    target: Target,
    environ: Mapping[str, str],
    public_variables: Sequence[str],
    secrets: Collection[str],
) -> Report:
    """Write a report file and return the report, with a diagnostic added on failure."""
    from nyl.report.runner_values import without_runner_values

    is_json = target.form is TargetForm.JSON
    reworded = with_output_wording(report, environ, is_quiet=not is_json)
    if is_json and ACTION_COMMAND in environ:
        # The Action turns this file's diagnostics into annotations, so they need the wording for people.
        reworded = with_worded_messages(reworded)
    masked = without_runner_values(reworded, environ, public_variables, secrets, keeps_outputs=is_json)
    try:
        _write_file(target.path, _target_chunks(masked, target.form, environ))
        # After `nyl preview prune`, the Action comments on each removed preview's pull request, from a separate file.
        if target.form is TargetForm.MARKDOWN and report.operation == PRUNE and ACTION_COMMAND in environ:
            for environment_report in masked.environments:
                comment = comment_in(environ, Report(report.kind, (environment_report,)))
                _write_file(section_file(target.path, environment_report.environment), [comment])
    except OSError as error:
        problem = _unwritable(target, error.strerror or str(error))
        return replace(report, diagnostics=(*report.diagnostics, *problem.diagnostics))
    return report


def _write_file(path: Path, chunks: Iterable[str]) -> None:
    """Replace a file atomically, or write directly to a device or pipe."""
    if path.exists() and not path.is_file():
        with path.open("w", encoding="utf-8") as file:
            file.writelines(chunks)
    else:
        write_atomically(path, map(str.encode, chunks))


def _target_chunks(report: Report, form: TargetForm, environ: Mapping[str, str]) -> Iterable[str]:
    if form is TargetForm.JSON:
        return json_chunks(report_document(report))
    if form is TargetForm.HTML:
        from nyl.report.html.page import html_text

        return [html_text(report, local_fix) if report.activity and report.activity.local else html_text(report)]

    return [comment_in(environ, report) if form is TargetForm.MARKDOWN else summary_in(environ, report)]


def _unwritable(target: Target, reason: str) -> NylError:
    return NylError(
        Code.REPORT_UNWRITABLE,
        f"The report file {target.path} cannot be written: {reason}.",
        "pass --report a file in an existing, writable directory",
    )
