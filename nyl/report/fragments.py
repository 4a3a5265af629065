"""Format the parts that piped and terminal reports share, such as `~ spec.size` for a changed input.

A `section` is one environment's report. `one_line` and `inert_lines` escape text that comes from tools and users.
"""

from collections import Counter
from collections.abc import Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Severity
from nyl.core.exits import Exit
from nyl.core.pointers import field_path
from nyl.core.text import without_colours
from nyl.engine.model.results import (
    AttestationReport,
    AttestationStatus,
    EnvironmentReport,
    ForecastBasis,
    UnitReport,
    UnitState,
)
from nyl.report.findings import policy_sentences
from nyl.report.reasons import reworded
from nyl.report.terminal import colored, inert_lines, one_line, wrapped

PROVISIONAL_PLAN_NOTE = (
    "If an assumed input changes, the unit may make other changes. A run that is limited to this plan then waits "
    "before a deletion or replacement that is not shown here, unless the replacement is routine."
)
"""Warns that `nyl reconcile --plan FILE` waits for an approval of destructions that the provisional plan lacks.

A *routine* replacement needs no approval, for example because its resource type is in `spec.routineReplacements`.
"""


def checks_text(unit: UnitReport) -> str:
    """Count the Terraform `check` blocks that failed in `nyl verify`, as in `2 failed`. Return '' if none failed."""
    return f"{len(unit.failed_checks)} failed" if unit.failed_checks else ""


def attestations_text(reports: Iterable[AttestationReport]) -> str:
    """Return a list such as `smoke: pass, review: pending`."""
    return ", ".join(f"{report.name}: {report.status}" for report in reports)


def has_errors(section: EnvironmentReport) -> bool:
    """Return whether one of an environment's own diagnostics is an error."""
    return any(diagnostic.severity is Severity.ERROR for diagnostic in section.diagnostics)


def explanation_lines(unit: UnitReport) -> list[str]:
    """Return one escaped line per changed input, such as `~ spec.size` or `+ file main.tf`."""
    explanation = unit.explanation
    if explanation is None:
        return []
    # Each field and file starts with `+`, `-` or `~`, as in `~/size` and `+main.tf`.
    differences = [
        *(f"{field[:1]} {field_path(field[1:], 'spec')}" for field in explanation.fields),
        *(f"{path[:1]} file {path[1:].strip()}" for path in explanation.files),
        *(f"note: {reworded(note)}" for note in explanation.other),
    ]
    # If a unit `may_run`, it waits for producers that will run, so the inputs that it reads from them can still change.
    unchanged_text = "its own inputs are unchanged" if unit.may_run else "the inputs are unchanged"
    return list(map(one_line, differences)) or [unchanged_text]


def policy_lines(unit: UnitReport) -> Iterator[str]:
    """Yield the result and the output of each of a unit's policies, escaped and indented."""
    for sentence, policy in policy_sentences(unit):
        color = "green" if policy.result == "pass" else "red" if policy.enforcement == "deny" else "yellow"
        yield from (colored(line, color) for line in wrapped(sentence + (":" if policy.output else "."), "  ", "    "))
        yield from (f"    {line}".rstrip() for line in inert_lines(without_colours(policy.output)))


def policies_text(unit: UnitReport) -> str:
    """Return `policy_lines` as a paragraph with a heading, or '' if no policy checked the unit."""
    return "\n".join([f"Policy checks of {unit.unit}:", *policy_lines(unit), ""]) if unit.policies else ""


def provisional_plan_notes(forecast: ForecastBasis) -> list[str]:
    """List the assumed and the unknown inputs of a provisional plan, which are recorded in `forecast`."""
    inputs = (("assumed", forecast.assumed), ("unknown", forecast.unknown))
    notes = [f"{label}: {reworded(name)}" for label, names in inputs for name in names]
    return [*notes, PROVISIONAL_PLAN_NOTE] if forecast.assumed else notes


def empty_state_lines(unit: UnitReport) -> Iterator[str]:
    """Yield an indented notice if a new unit's Terraform state is empty."""
    if unit.empty_workspace:  # the name of the workspace whose state is empty, or ''
        yield f"  Its Terraform state is empty (workspace {' '.join(inert_lines(unit.empty_workspace))})."


def worst_state(section: EnvironmentReport) -> str:
    """Return the most urgent status among an environment's units, or a label for an error that left it no units."""
    if has_errors(section) and not section.units:
        if any(diagnostic.code is Code.PROMOTION_MISSING for diagnostic in section.diagnostics):
            return "awaiting-promotion"
        return "not initialized" if section.is_uninitialized else "unreadable"
    # A unit's `verdict` can also be a result or a planned action. Only a status, which is a `UnitState`, counts here.
    statuses = {unit.verdict for unit in section.units if isinstance(unit.verdict, UnitState)}
    for exit_code in (Exit.UNCERTAIN, Exit.FAILED, Exit.WAITING):  # the most urgent first
        matching = {status for status in statuses if status.exit is exit_code}
        if matching:  # If several statuses have this exit code, the first in `UnitState` wins.
            return next(status.value for status in UnitState if status in matching)
    return "failing" if failed_tests(section) else "current"


def failed_tests(section: EnvironmentReport) -> list[AttestationReport]:
    """Return the failed attestations of an environment and its units."""
    reports = (*section.attestations, *(report for unit in section.units for report in unit.attestations))
    return [report for report in reports if report.status is AttestationStatus.FAIL]


def attestations_overview(section: EnvironmentReport) -> str:
    """List an environment's attestations and count those of its units, such as `qa: pass; units: 2 pass, 1 fail`."""
    counts = Counter(report.status for unit in section.units for report in unit.attestations)
    totals = ", ".join(f"{counts[status]} {status}" for status in AttestationStatus if counts[status])
    return "; ".join(filter(None, (attestations_text(section.attestations), f"units: {totals}" if totals else "")))
