"""Summary lines and plans for the pre-push hook."""

from collections.abc import Iterator, Sequence

from nyl.core.diagnostics import Severity, merged_environments
from nyl.core.structs import replace
from nyl.engine.commands.hook.pre_push import CheckedProject, PushReport
from nyl.report.terminal import one_line
lazy from nyl.core.text import counted
lazy from nyl.engine.commands.hook.push_plans import PushPlan
lazy from nyl.engine.model.results import Action
lazy from nyl.report.quiet import without_redundant_warnings
lazy from nyl.report.text import needs_attention, report_chunks

_NAMED = 3
_SHORT = 12
_REJECTED = "so the push was rejected (`git push --no-verify` skips this check)"


def push_line(report: PushReport) -> str:
    """Summarize the checked projects and the result."""
    number = sum(problem.severity is Severity.ERROR for problem in merged_environments(report.problems))
    problems = "1 problem" if number == 1 else f"{number} problems"
    refused = f"{problems}, {_REJECTED}"
    if report.checked:
        summary = f"checked {_listed(report.checked)}: {refused if number else 'valid'}"
    else:
        summary = f"skipped validation because {_skip_reason(report)}" + (f": {refused}" if number else "")
    return f"nyl: {one_line(summary)}\n"


def for_terminal(planned: PushPlan) -> PushPlan:
    """Omit the list of leaving units and the warnings that only repeat the rows."""
    report = without_redundant_warnings(planned.report)
    sections = tuple(replace(section, leaving=()) for section in report.environments)
    return replace(planned, report=replace(report, environments=sections))


def plan_chunks(planned: PushPlan) -> Iterator[str]:
    """Yield a summary line and the changes of each environment. Unchanged units are only counted."""
    for section in planned.report.environments:
        if section.source is None:
            continue  # the diagnostics say why there is no plan
        changes = tuple(row for row in section.units if row.verdict is not Action.NONE or row.moved_from)
        merged = f" after merging {planned.base}" if section.source == planned.merge else ""
        if changes:
            result = f"{counted(len(changes), 'unit')} with changes"
        elif needs_attention(section, planned.report):
            result = "needs attention"
        else:
            result = "no changes"
        unchanged = len(section.units) - len(changes)
        summary = f"plan for {section.environment}{merged}: {result}, {counted(unchanged, 'unit')} unchanged"
        yield f"nyl: {one_line(summary)}\n"
        if changes or section.leaving:
            # The ID of a temporary merge means nothing to the reader.
            shown = replace(section, units=changes, source=None if merged else section.source)
            yield from report_chunks(replace(planned.report, environments=(shown,)))


def leaving_line(units: Sequence[str]) -> str:
    """Explain that leaving units blocked the push."""
    return f"nyl: {one_line(', '.join(units))} would be removed, {_REJECTED}\n"


def _listed(checked: tuple[CheckedProject, ...]) -> str:
    named = [_named(project) for project in checked[:_NAMED]]
    more = len(checked) - len(named)
    return ", ".join([*named, *([f"and {more} more"] if more else [])])


def _named(checked: CheckedProject) -> str:
    project = checked.folder or "the project"
    return f"{project} at {checked.commit[:_SHORT]} for {', '.join(checked.refs)}"


def _skip_reason(report: PushReport) -> str:
    if not report.push.refs:
        return "there is nothing to push"
    if all(ref.new is None for ref in report.push.refs):
        return "the push only deletes refs"
    return "no project changed" if report.unchanged else "the push contains no project"
