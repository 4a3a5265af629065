"""Build the text that a person at a terminal sees before confirming a change that can lose data or undo a rollback.

Suppose that the plan of `database` replaces a resource. The reconcile stops that unit before it applies the plan. It
prints the plan (`stopped_plans`), then the losses (`reconcile_losses`) and the question (`reconcile_prompt`):

    These changes can lose data in prod:
      database: replace aws_db_instance.main

    Apply these changes? [y/N]

After the answer "no", it prints `declined_results`. `nyl teardown` uses only `teardown_losses`.

A report has a *section* for each environment, and a section has a *row* for each unit.
"""

import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence

from nyl.core.sentences import command
from nyl.core.structs import replace
from nyl.engine.model.requests import ReconcileRequest
from nyl.engine.model.results import Action, EnvironmentReport, Facts, Report, ReportKind, UnitReport
from nyl.engine.rules.plans.confirmations import Question, may_be_torn_down
from nyl.engine.rules.plans.volumes import keep_commands
from nyl.report.facts import commit_text, person, time_text
from nyl.report.terminal import clipped, colored, one_line, wrapped
from nyl.report.terminal_layout import terminal_chunks

_MAX_LISTED = 10
"""Per unit. The plan above the list has every change."""


def stopped_plans(question: Question, report: Report) -> Iterator[str]:
    """Lay out the plans that a reconcile asks about, as `nyl plan` does."""
    sections = []
    for section in report.environments:
        # These rows report that their units were stopped. Show them as planned executions instead.
        rows = (replace(row, verdict=Action.EXECUTE, detail="", policies=()) for row in question.rows_of(section))
        if planned := tuple(rows):
            sections.append(replace(section, units=planned))
    return terminal_chunks(replace(report, kind=ReportKind.PLAN, environments=tuple(sections)))


def declined_results(question: Question, report: Report) -> Iterator[str]:
    """Lay out the results after the answer "no". Omit the plans and paused environments that were already shown."""
    sections = []
    for section in report.environments:
        asked = question.rows_of(section)
        rows = tuple(replace(row, changes=None) if row in asked else row for row in section.units)
        if rows:
            sections.append(replace(section, units=rows))
    if sections:
        yield "\n"
    yield from terminal_chunks(replace(report, environments=tuple(sections)))


def reconcile_losses(question: Question, request: ReconcileRequest, report: Report) -> str:
    """Describe what each environment loses if the person agrees."""
    paragraphs = []
    for section in report.environments:
        if rows := question.rows_of(section):
            losses = {row.unit: _losses(row) for row in rows}
            paragraphs.append(_loss_list(f"These changes can lose data in {section.environment}:", losses))
            paragraphs.append(_keeping_advice(rows))
        elif section.environment in question.pauses:
            paragraphs.append(_rollback_warning(section, report.facts, request))
    return "\n".join(filter(None, paragraphs))


def reconcile_prompt(question: Question) -> str:
    """Return the question itself."""
    if not question.pauses:
        return "Apply these changes?"
    if not question.plans:
        return "Deploy despite the rollback?"
    return "Apply these changes, and deploy despite the rollback?"


def teardown_losses(report: Report) -> str:
    """Describe what the plan of `nyl teardown` destroys, or return '' if it starts no teardown."""
    (section,) = report.environments
    # A script's plan, or one that failed, lists no resources.
    losses = {row.unit: _losses(row) or ["run its teardown"] for row in section.units if may_be_torn_down(row)}
    return _loss_list(f"This teardown can lose data in {section.environment}:", losses) if losses else ""


def _losses(row: UnitReport) -> list[str]:
    """Return a plan's deletions and replacements. Volumes come first, because a long list is shortened."""
    if row.resources is None:
        return list(row.destructions or ())
    changes = [change for change in row.resources if change.is_destructive or change.volume]
    changes.sort(key=lambda change: change.volume is None)
    return list(map(str, changes))


def _loss_list(heading: str, losses: Mapping[str, Sequence[str]]) -> str:
    lines = [colored(line, "red", bold=True) for line in wrapped(heading)]
    for unit, changes in losses.items():
        listed = list(changes[:_MAX_LISTED])
        if len(changes) > _MAX_LISTED:
            listed.append(f"and {len(changes) - _MAX_LISTED} more")
        lines += (line for change in listed for line in wrapped(f"{unit}: {change}", "  ", "    "))
    return _text(lines)


def _keeping_advice(rows: Iterable[UnitReport]) -> str:
    commands = keep_commands(change for row in rows for change in row.resources or ())
    if not commands:
        return ""
    # The commands are not wrapped, so that they stay valid when they are copied.
    return _text([*wrapped("To keep the volumes, first run:"), *(f"  {one_line(line)}" for line in commands)])


def _rollback_warning(section: EnvironmentReport, facts: Facts | None, request: ReconcileRequest) -> str:
    """Describe the rollback that paused an environment, and the commit that this run would deploy over it."""
    pause = section.pause
    commit = section.source
    assert pause is not None
    assert commit is not None
    heading = f"{person(pause.by)} rolled back {section.environment} {time_text(pause.at, facts)}:"
    lines = [colored(line, "red", bold=True) for line in wrapped(heading)]
    lines.append(clipped(f"  From:   {commit_text(pause.removed_commit, facts)}"))
    lines.append(clipped(f"  To:     {commit_text(pause.restored_commit, facts)}"))
    if commit == pause.removed_commit:
        return _text([*lines, *wrapped("This run would deploy the commit that was rolled back.")])
    source = request.source.override and shlex.quote(request.source.override)
    plan = command("plan", section.environment, source=source, worktree=request.source.worktree, local=request.local)
    lines.append(clipped(f"  Deploy: {commit_text(commit, facts)}"))
    return _text([*lines, *wrapped(f"Continue only if this commit has a fix or a revert. {plan} shows its changes.")])


def _text(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
