"""Format results as text with their goals, and as Markdown tables for the Performance page."""

import math
from collections.abc import Iterable, Sequence

from scripts.benchmarks.rows import Row

TERRAGRUNT = "terragrunt"
TERRAGRUNT_SAVED = "terragrunt-saved"
"""Rows with these baselines form the first table."""
YOUNGER = "a tenth of the age"
"""A job has three rows with this baseline: its CPU time, download and network operations."""
DOCKER = "docker"
"""Rows with this baseline, or with one of `_IMAGE_UNITS`, form the last table."""
_IMAGE_UNITS = ("builds", "digests")
_WORKFLOW_UNITS = ("plans", "plans in a row", "applies", "jobs", "renders")


def as_text(rows: Sequence[Row]) -> str:
    """Return aligned lines with each row's result, baseline, ratio and goal."""
    lines = [(row.job, row.value, _baseline(row), _ratio(row), _goal(row)) for row in rows]
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    return "\n".join("  " + "  ".join(map(str.ljust, line, widths, strict=False)).rstrip() for line in lines)


def as_markdown(rows: Iterable[Row]) -> str:
    """Return the page's tables. A table without rows is omitted."""
    stacks: dict[str, dict[str, Row]] = {}
    ages: dict[str, list[str]] = {}
    times = []
    events = []
    counts = []
    memory = []
    images = []
    for row in (each for each in rows if each.on_page):
        if row.against in (TERRAGRUNT, TERRAGRUNT_SAVED):
            stacks.setdefault(row.job, {})[row.against] = row
        elif row.against == YOUNGER:
            ages.setdefault(row.job, [row.job]).extend((row.value.removesuffix(" operations"), _ratio(row)))
        elif row.against == DOCKER:
            images.append((row.job, row.value, row.baseline_value, _ratio(row), f"{row.goal:g}"))
        elif row.unit in _IMAGE_UNITS:
            images.append((row.job, f"{row.figure:.0f}", "", "", f"{row.goal:g}"))
        elif row.against:
            times.append((row.job, row.value, _baseline(row), _ratio(row)))
        elif row.unit in _WORKFLOW_UNITS:
            events.append((row.job, row.unit.capitalize(), f"{row.figure:.0f}", f"{row.goal:g}"))
        elif row.unit == "MiB":
            memory.append((row.job, row.value))
        else:
            counts.append((row.job, row.value if row.unit == "pushes" else f"{row.figure:.0f}"))
    compared = [_comparison(job, sides) for job, sides in stacks.items()]
    tables = {
        ("Job", "nyl", "Terragrunt", "Ratio", "Terragrunt with saved plans", "Ratio"): compared,
        ("Job", "nyl", "Baseline", "Ratio"): times,
        ("Event", "Counted", "Count", "At most"): events,
        ("Job", "Count"): counts,
        ("Job", "CPU", "Ratio", "Download", "Ratio", "Network operations", "Ratio"): list(ages.values()),
        ("Job", "Memory"): memory,
        ("Event", "nyl", "Docker", "Ratio", "At most"): images,
    }
    return "\n\n".join(_table(headings, lines) for headings, lines in tables.items() if lines)


def _comparison(job: str, sides: dict[str, Row]) -> Sequence[str]:
    cells = [job, next(iter(sides.values())).value]
    for row in map(sides.get, (TERRAGRUNT, TERRAGRUNT_SAVED)):
        cells += (row.baseline_value, _ratio(row)) if row else ("", "")
    return cells


def _table(headings: Sequence[str], lines: Sequence[Sequence[str]]) -> str:
    body = [(job[0].upper() + job[1:], *cells) for job, *cells in lines]
    rule = ["---"] * len(headings)
    return "\n".join(f"| {' | '.join(cells)} |".replace("  ", " ") for cells in (headings, rule, *body))


def _baseline(row: Row) -> str:
    return f"{row.baseline_value} ({row.against})" if row.against else ""


def _ratio(row: Row) -> str:
    return f"{row.figure:.2f}" if row.against else ""


def _goal(row: Row) -> str:
    if math.isinf(row.goal):
        return ""
    return f"goal {row.goal:g}" if row.reached else f"goal {row.goal:g}  MISSED"
