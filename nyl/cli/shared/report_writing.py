"""Render and write the files that `--report FORM:PATH` requests, such as `markdown:plan.md`. Each is a `Target`."""

import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from nyl.action.github_run import ACTION_COMMAND
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.sentences import commands_of
from nyl.core.structs import replace
from nyl.core.system import write_atomically
from nyl.engine.model.results import PRUNE, Report
from nyl.report.findings import with_worded_messages
from nyl.report.report_files import Target, TargetForm, section_file
lazy from nyl.action.report_context import markdown_context
lazy from nyl.action.stages.shared_pauses import with_shared_pauses
lazy from nyl.cli.shared.local_commands import local_fix
lazy from nyl.report.documents import json_chunks, report_document
lazy from nyl.report.html.page import html_text
lazy from nyl.report.markdown.budget import SUMMARY_LIMIT
lazy from nyl.report.markdown.comment import comment_text, markdown_text
lazy from nyl.report.markdown.run_details import MarkdownContext
lazy from nyl.report.markdown.workflow_hints import with_commands_as_workflows
lazy from nyl.report.quiet import without_redundant_warnings
lazy from nyl.report.runner_values import without_runner_values

_PLAN_STAGES = "NYL_ACTION_PLAN_STAGES"
"""Set if the Action plans several environments in advance. Each is reviewed and applied from its own report files."""


class ReportFileWriter(Struct, frozen=True):
    """Writes report files. It masks the `secrets`, and the `TF_VAR_*` values in `environ` except the public ones."""

    environ: Mapping[str, str]
    public_variables: Sequence[str]
    secrets: Collection[str]

    def write(self, report: Report, targets: Sequence[Target]) -> Report:
        """Write each target, and return the report with an error added for each file that cannot be written."""
        if report.environments and self.environ.get(_PLAN_STAGES, "").strip():
            return self._write_per_environment(report, targets)
        for target in targets:
            report = self._write_target(report, target)
        return report

    def _write_per_environment(self, report: Report, targets: Sequence[Target]) -> Report:
        unwritable = list[Diagnostic]()
        for environment_report in report.environments:
            single_report = replace(report, environments=(environment_report,))
            for target in targets:
                file = section_file(target.path, environment_report.environment)
                single_report = self._write_target(single_report, replace(target, path=file))
            unwritable += (problem for problem in single_report.diagnostics if problem not in report.diagnostics)
        return replace(report, diagnostics=(*report.diagnostics, *unwritable))

    def _write_target(self, report: Report, target: Target) -> Report:
        environ = self.environ
        is_json = target.form is TargetForm.JSON
        is_in_action = ACTION_COMMAND in environ
        # Programs read JSON, so it keeps the repetitive warnings, and the `TF_VAR_*` values in outputs.
        adapted = with_adapted_diagnostics(report, environ, is_quiet=not is_json)
        if is_json and is_in_action:
            # The Action turns this file's diagnostics into annotations, so reword their messages for people.
            adapted = with_worded_messages(adapted)
        masked = without_runner_values(adapted, environ, self.public_variables, self.secrets, keeps_outputs=is_json)
        try:
            _write_file(target.path, _target_chunks(masked, target.form, environ))
            # After `nyl preview prune`, the Action comments on each removed preview's pull request, from its own file.
            if target.form is TargetForm.MARKDOWN and report.operation == PRUNE and is_in_action:
                for environment_report in masked.environments:
                    comment = comment_in(environ, Report(report.kind, (environment_report,)))
                    _write_file(section_file(target.path, environment_report.environment), [comment])
        except OSError as error:
            problem = _unwritable(target, error.strerror or str(error))
            return replace(report, diagnostics=(*report.diagnostics, *problem.diagnostics))
        return report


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
    return comment_text(report, markdown_context(environ))


def summary_in(environ: Mapping[str, str], report: Report) -> str:
    """Render a job summary, which has a higher size limit than a comment."""
    return markdown_text(report, markdown_context(environ), SUMMARY_LIMIT)


def with_adapted_diagnostics(report: Report, environ: Mapping[str, str], *, is_quiet: bool = False) -> Report:
    """Drop and merge repetitive warnings if `is_quiet`. In nyl's GitHub Action, make the fixes suggest workflows."""
    # Warnings are merged by the commands in their fixes, so this must run before workflows replace those commands.
    if is_quiet:
        report = without_redundant_warnings(report)
    return with_workflow_fixes(report, environ) if ACTION_COMMAND in environ else report


def with_workflow_fixes(report: Report, environ: Mapping[str, str]) -> Report:
    """Make the fixes suggest a workflow, such as `nyl-operate`, instead of a command.

    The reader could not repeat a job's command line, because it uses files on the runner.
    """
    if not report.all_diagnostics:
        return report
    # `with_commands_as_workflows` rewrites the whole report. Take only its diagnostics.
    rewritten = with_commands_as_workflows(report, _context_for_fixes(report, environ))
    pairs = zip(report.environments, rewritten.environments, strict=True)
    environment_reports = tuple(replace(old, diagnostics=new.diagnostics) for old, new in pairs)
    return replace(report, environments=environment_reports, diagnostics=rewritten.diagnostics)


def _context_for_fixes(report: Report, environ: Mapping[str, str]) -> MarkdownContext:
    context = markdown_context(environ)
    lines = [line for each in report.all_diagnostics for line in commands_of(each.fix) if line.ended_pause]
    return with_shared_pauses(context, lines) if lines else context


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
        # After `nyl status --local`, the commands that the page suggests need --local too.
        return [html_text(report, local_fix) if report.activity and report.activity.local else html_text(report)]
    if form is TargetForm.SUMMARY:
        return [summary_in(environ, report)]
    return [comment_in(environ, report)]  # TargetForm.MARKDOWN


def _unwritable(target: Target, reason: str) -> NylError:
    return NylError(
        Code.REPORT_UNWRITABLE,
        f"The report file {target.path} cannot be written: {reason}.",
        "pass --report a file in an existing, writable directory",
    )
