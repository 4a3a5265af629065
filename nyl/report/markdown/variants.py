"""Show a text, such as a plan, that differs between environments or is too long.

If a unit's plans for `dev` and `prod` are nearly equal, `variants_text` shows the first plan, followed by:

    # aws_instance.web will be updated in-place
    dev:  ~ size = 1 -> 2
    prod: ~ size = 4 -> 8

To decide whether to label a unit with "differs", the caller compares two keys between environments: `planned_values`
for its plan, and `new_inputs` for its changed inputs. `shortened` and `largest_fitting` reduce a text to a limit.
"""

import re
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence

from nyl.core.text import counted
from nyl.engine.model.results import UnitReport
from nyl.report.markdown.escape import code, fence, plain_lines
from nyl.report.markdown.grouping import code_list
from nyl.report.markdown.plan_text import is_terraform_plan, is_unified_diff, shorten_heredocs

_MAX_DIFFERING_LINES = 30
_TERRAFORM_HEADINGS = ("  # ", "Changes to Outputs:")
_CHANGED_LINE = re.compile(r"\s*(?P<marker>[-+~]|-/\+|\+/-) (?P<text>.*)")
_ENDING_DIVISOR = 10
"""A shortened text keeps a tenth of its length for its end, which has a plan's totals or an error's last words."""


def variants_text(texts: Mapping[str, str], render: Callable[[str], str]) -> str:
    """Show the first environment's text and the lines that differ in the others. If too many differ, show each text."""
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
    """Return a key that is equal for plans that set the same values. Old and unchanged values, like IDs, are ignored.

    The key comes from the plan's text, because `unit.resource_values` omits outputs and a provisional plan may lack it.
    For a plan in an unknown format, the key is the whole text.
    """
    plan = str(unit.changes or "")
    if is_terraform_plan(plan):
        return tuple(_terraform_values(plain_lines(plan)))
    if is_unified_diff(plan):
        return tuple(_diff_values(plain_lines(plan)))
    return plan


def new_inputs(unit: UnitReport) -> Hashable:
    """Return a key that is equal for units whose inputs change to the same values, whatever the old values were."""
    if (inputs := unit.explanation) is None:
        return None
    return inputs.fields, inputs.files, tuple(change.new for change in inputs.values)


def shortened(text: str, most: int) -> str:
    """Keep about `most` characters. First shorten a Terraform plan's multi-line strings, and then cut the middle."""
    text = shorten_heredocs(text, most)
    if len(text) <= most:
        return text
    ending = most // _ENDING_DIVISOR
    start = text[: most - ending]
    end = text[len(text) - ending :]
    # Cut between lines, unless the first line alone is too long.
    start = start.rpartition("\n")[0] or start
    end = end.partition("\n")[2]
    omitted = max(text.count("\n", len(start), len(text) - len(end)) - 1, 1)
    return f"{start}\n\n… {counted(omitted, 'line')} omitted …\n\n{end}"


def largest_fitting(render: Callable[[int], str], room: int) -> str:
    """Call `render` with a decreasing length until the result has at most `room` bytes. Return '' if it never does."""
    length = room
    while length > 0:
        text = render(length)
        size = len(text.encode())
        if size <= room:
            return text
        proportional = length * room // size
        # Shrink by at least 2%, because a result that is only a few bytes too long would take many rounds.
        length = min(proportional, length - length // 50 - 1)
    return ""


def _terraform_values(lines: Sequence[str]) -> Iterator[str]:
    """Yield the changed lines of a Terraform plan, without their old values."""
    in_heredoc = False
    for line in lines:
        if in_heredoc:  # the lines of a new string have no marker
            yield line.strip()
            in_heredoc = not line.lstrip().startswith("EOT")
        elif changed := _CHANGED_LINE.fullmatch(line):
            yield _without_old_value(changed["marker"], changed["text"])
            in_heredoc = "<<-EOT" in line


def _without_old_value(marker: str, text: str) -> str:
    """Turn `~ size = 1 -> 2` into `~ size = 2`, and `- size = 1` into `- size`."""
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
    """Yield the differing rows as in the module's example. A row has the same line from each variant."""
    width = max(map(len, labels))
    heading = ""
    for row in rows:
        if len(set(row)) > 1:
            yield heading  # the resource's heading before its first difference, and an empty line before the others
            # Remove only the common indentation, so that a difference in indentation remains visible.
            indent = min(len(line) - len(line.lstrip()) for line in row)
            yield from (f"{label:<{width}} {line[indent:]}" for label, line in zip(labels, row, strict=True))
            heading = ""
        elif row[0].startswith(_TERRAFORM_HEADINGS):
            heading = f"\n{row[0].strip()}"
