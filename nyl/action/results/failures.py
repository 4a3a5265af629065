"""Explain a failing step whose report has no diagnostic for its exit code, such as one with only blocked units."""

from collections.abc import Iterator

from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.core.text import enumerated
from nyl.engine.model.results import Action, Finding, Result, UnitState
from nyl.report.documents import Document
from nyl.report.markdown.escape import clipped
from nyl.report.report_files import written_report

_EXITS = {
    "result": {each.value: each.exit for each in Result},
    "state": {each.value: each.exit for each in UnitState},
    "finding": {each.value: each.exit for each in Finding},
}
_LISTED_UNITS = 10
_LONGEST_DETAIL = 300


def unexplained_failure(command: str, document: Document | None, exit: Exit) -> str | None:
    """Return the annotation for a step that fails with `exit`, or None if a diagnostic gives the cause."""
    headline = f"nyl {command} exited with code {int(exit)}"
    units = []
    if document is not None:
        # An exit code that differs from the report's comes from a check of the Action, which annotates it.
        if document["exit"] != exit or any(_causes(each, exit) for each in written_report(document).diagnostics):
            return None
        units = list(_leaving_units(document) if exit is Exit.ERROR else ()) or list(_unfinished_units(document))
    if not units:
        return f"{headline}. See the step's log for details."
    return f"{headline}: {enumerated(units, _LISTED_UNITS)}."


def _causes(diagnostic: Diagnostic, exit: Exit) -> bool:
    """Exit code 1 is the default of all codes, so a warning that has it is not evidence."""
    if diagnostic.severity is Severity.ERROR:
        return True
    return exit is not Exit.ERROR and diagnostic.code.exit is exit


def _leaving_units(document: Document) -> Iterator[str]:
    for environment, section in document["environments"].items():
        for entry in section.get("leaving", ()):
            yield f"{environment}/{entry['unit']} leaves the environment ({entry['why']})"


def _unfinished_units(document: Document) -> Iterator[str]:
    for environment, section in document["environments"].items():
        for name, unit in section["units"].items():
            if status := _unfinished_status(unit):
                detail = clipped(unit["detail"] or "; ".join(unit.get("reasons", ())), _LONGEST_DETAIL)
                yield f"{environment}/{name} {status}" + (f" ({detail})" if detail else "")


def _unfinished_status(unit: Document) -> str:
    for key, exits in _EXITS.items():
        if key in unit:
            return "" if exits[unit[key]] is Exit.OK else f"has the {key} {unit[key]}"
    return "" if unit["action"] == Action.NONE else f"has the planned action {unit['action']}"
