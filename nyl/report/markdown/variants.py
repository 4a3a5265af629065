"""Show a text, such as a plan, that has a variant in each environment or is too long to show whole."""

import re
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence

from nyl.core.text import counted
from nyl.engine.model.results import UnitReport
from nyl.report.markdown.escape import code, fence, is_terraform_plan, is_unified_diff, plain_lines
from nyl.report.markdown.grouping import code_list
from nyl.report.markdown.heredocs import fold_heredocs

_MAX_DIFFERING_LINES = 30
_TERRAFORM_HEADINGS = ("  # ", "Changes to Outputs:")
_CHANGED_LINE = re.compile(r"\s*(?P<marker>[-+~]|-/\+|\+/-) (?P<text>.*)")
_ENDING_SHARE = 10
"""A shortened text keeps a tenth of its length for its end, which has a plan's totals or an error's last words."""


def variants_text(texts: Mapping[str, str], render: Callable[[str], str]) -> str:
    """Show the first environment's text and the lines that differ in the others. Unlike texts are shown whole."""
    variants: dict[str, list[str]] = {}
    for environment, text in texts.items():
        variants.setdefault(text, []).append(environment)
    first = next(iter(variants))
    if len(variants) == 1:
        return render(first)
    lines = {", ".join(names): plain_lines(text) for text, names in variants.items()}
    if differences := _differences(lines):
        title = f"In {code(next(iter(texts)))}:"
        return "\n\n".join([title, render(first), "The other environments differ in these lines:", fence(differences)])
    return "\n\n".join(f"In {code_list(names)}:\n\n{render(text)}" for text, names in variants.items() if text)


def planned_values(unit: UnitReport) -> Hashable:
    """Identify what a unit's plan sets. Old and unchanged values, such as a resource's ID, do not count.

    The text decides, because previews may have no `resource_values`, and those omit outputs. A plan in an unknown
    format counts in full.
    """
    plan = str(unit.changes or "")
    if is_terraform_plan(plan):
        return tuple(_terraform_values(plain_lines(plan)))
    if is_unified_diff(plan):
        return tuple(_diff_values(plain_lines(plan)))
    return plan


def new_inputs(unit: UnitReport) -> Hashable:
    """Identify a unit's changed inputs without their old values."""
    if (inputs := unit.explanation) is None:
        return None
    return inputs.fields, inputs.files, tuple(change.new for change in inputs.values)


def shortened(text: str, most: int) -> str:
    """Keep about `most` characters of a text. Fold a plan's long values, and then omit lines before the end."""
    text = fold_heredocs(text, most)
    if len(text) <= most:
        return text
    ending = most // _ENDING_SHARE
    start = text[: most - ending]
    end = text[len(text) - ending :]
    # Cut between lines, unless the first line alone is too long.
    start = start.rpartition("\n")[0] or start
    end = end.partition("\n")[2]
    omitted = max(text.count("\n", len(start), len(text) - len(end)) - 1, 1)
    return f"{start}\n\n… {counted(omitted, 'line')} omitted …\n\n{end}"


def largest_fitting(render: Callable[[int], str], room: int) -> str:
    """Call `render` with a decreasing length until the result has at most `room` bytes. Return '' if it never does."""
    most = room
    while most > 0:
        text = render(most)
        size = len(text.encode())
        if size <= room:
            return text
        proportional = most * room // size
        # Lose at least 2%, because a result that is only a few bytes too long would take many rounds.
        most = min(proportional, most - most // 50 - 1)
    return ""


def _terraform_values(lines: Sequence[str]) -> Iterator[str]:
    in_heredoc = False
    for line in lines:
        if in_heredoc:  # the lines of a new string have no marker
            yield line.strip()
            in_heredoc = not line.lstrip().startswith("EOT")
        elif changed := _CHANGED_LINE.fullmatch(line):
            yield _without_old_value(changed["marker"], changed["text"])
            in_heredoc = "<<-EOT" in line


def _without_old_value(marker: str, text: str) -> str:
    name, _, value = text.partition(" = ")
    name = name.rstrip()  # it is padded to the longest name in its block
    if marker == "-":
        return f"- {name}"
    if marker == "~" and " -> " in value:
        value = value.partition(" -> ")[2]
    return f"{marker} {name} = {value}"


def _diff_values(lines: Sequence[str]) -> Iterator[str]:
    for line in lines:
        if line.startswith("+"):
            yield line
        elif line.startswith("-"):
            yield line.partition(": ")[0]  # the field's name without its old value


def _differences(variants: Mapping[str, Sequence[str]]) -> str:
    """List the lines that differ, or return '' unless the texts are mostly equal, line by line."""
    if len({len(lines) for lines in variants.values()}) > 1:
        return ""
    rows = list(zip(*variants.values(), strict=True))
    differing = sum(len(set(row)) > 1 for row in rows)
    if differing > min(_MAX_DIFFERING_LINES, len(rows) // 2):
        return ""
    return "\n".join(_difference_lines([f"{name}:" for name in variants], rows))


def _difference_lines(labels: Sequence[str], rows: Sequence[Sequence[str]]) -> Iterator[str]:
    width = max(map(len, labels))
    heading = ""
    for row in rows:
        if len(set(row)) > 1:
            yield heading  # the resource's heading before its first difference, and an empty line before the others
            # Without their common indentation, lines that differ only in it still look different.
            indent = min(len(line) - len(line.lstrip()) for line in row)
            yield from (f"{label:<{width}} {line[indent:]}" for label, line in zip(labels, row, strict=True))
            heading = ""
        elif row[0].startswith(_TERRAFORM_HEADINGS):
            heading = f"\n{row[0].strip()}"
