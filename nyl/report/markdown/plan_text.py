"""Make a plan's text readable in a Markdown code block.

`plan_fence` lets GitHub color the changed lines, by turning `  ~ size = 1 -> 2` into `!   size = 1 -> 2`. Terraform
prints a multi-line string (*heredoc*) whole even if one line changes, so `shorten_heredocs` hides the unchanged lines.
"""

import re
from collections.abc import Callable, Iterator
from itertools import groupby
from typing import NamedTuple

from nyl.core.text import counted
from nyl.report.markdown.escape import fence, plain_lines

_CONTEXT = 5
"""The lines that remain at each end of a folded *run* of consecutive lines."""
_LONGEST_RUN = 4 * _CONTEXT
_TERRAFORM = re.compile(r'^(?:[-+~/ ]+ resource "|Changes to Outputs:)', re.MULTILINE)
_MARKER = re.compile(r"( *)([-+~])( .*)")
"""A changed line of a Terraform plan, such as `  ~ size = 1 -> 2`: its indentation, its marker and the rest."""
_HEREDOC = re.compile(r"([-+~ ]*+).*<<-EOT(?: #.*)?")
"""The line that opens a multi-line string in a plan. The group is its indentation and marker."""


def is_unified_diff(plan: str) -> bool:
    """Return whether a plan contains a unified diff."""
    return "\n@@ " in plan


def is_terraform_plan(plan: str) -> bool:
    """Return whether a plan has the format of Terraform and OpenTofu."""
    return not is_unified_diff(plan) and bool(_TERRAFORM.search(plan))


def plan_fence(plan: str) -> str:
    """Return a plan as a code block, highlighted if it has change markers."""
    if is_terraform_plan(plan):
        return fence("\n".join(_markers_first(plan)), "diff")
    is_diff = any(line.startswith(("+", "-")) for line in plan.splitlines())
    return fence(plan, "diff" if is_diff else "text")


def _markers_first(plan: str) -> Iterator[str]:
    """Move Terraform's markers to the first column, which is the only one that GitHub's diff highlighting reads.

    A heredoc can contain dashes that are not markers. Terraform prints the markers of its lines two columns to the
    right of `EOT`, and the lines themselves further right:

        ~ values = <<-EOT
              - an unchanged item of a YAML list
            - a removed line
          EOT
    """
    eot_column: int | None = None  # None outside a heredoc
    for line in plain_lines(plan):
        marked = _MARKER.fullmatch(line)
        if marked and (eot_column is None or len(marked[1]) <= eot_column + 2):
            indent, marker, rest = marked.groups()
            # The highlighting expects `!` on a changed line.
            yield marker.replace("~", "!") + indent + rest
        else:
            yield line
        if eot_column is None:
            if opening := _HEREDOC.fullmatch(line):
                eot_column = len(opening[1])
        elif line.startswith(f"{' ' * eot_column}EOT"):
            eot_column = None


class _Heredoc(NamedTuple):
    """The lines between `<<-EOT` and `EOT`."""

    marker: str
    """The whole value's `+`, `-` or `~`, or '' if it does not change."""
    margin: int
    """The column in which the text starts. A line's marker is to its left, and a YAML dash is not."""
    lines: list[str]
    closing: str

    def is_edited(self, line: str) -> bool:
        """Return whether a line is added or removed."""
        return bool(line[: self.margin].strip())

    def fold(self, run: list[str], noun: str) -> list[str]:
        """Replace the middle of a long run of lines with their number."""
        if len(run) <= _LONGEST_RUN:
            return run
        note = f"{' ' * self.margin}# ({counted(len(run) - 2 * _CONTEXT, noun)} hidden)"
        return [*run[:_CONTEXT], note, *run[-_CONTEXT:]]


def shorten_heredocs(plan: str, most: int) -> str:
    """Hide unchanged lines, and then old values, while a plan exceeds `most` characters. New lines always remain."""
    if "<<-EOT" not in plan or not is_terraform_plan(plan):
        return plan
    for fold in (_without_unchanged_lines, _without_old_value):
        if len(plan) > most:
            plan = "\n".join(_folded_lines(plan, fold))
    return plan


def is_mostly_heredocs(plan: str) -> bool:
    """Return whether `shorten_heredocs` removes most of a plan."""
    half = len(plan) // 2
    return len(shorten_heredocs(plan, half)) < half


def _without_unchanged_lines(heredoc: _Heredoc) -> list[str]:
    # If a string is added or removed as a whole, keep its lines. They look unchanged, because they have no markers.
    if heredoc.marker and not any(map(heredoc.is_edited, heredoc.lines)):
        return heredoc.lines
    lines: list[str] = []
    for is_edited, group in groupby(heredoc.lines, heredoc.is_edited):
        run = list(group)
        lines += run if is_edited else heredoc.fold(run, "unchanged line")
    return lines


def _without_old_value(heredoc: _Heredoc) -> list[str]:
    """Shorten a string that is removed or replaced, as in `EOT -> (known after apply)` for a Helm `metadata`."""
    if heredoc.marker == "-" or "EOT -> " in heredoc.closing:
        return heredoc.fold(heredoc.lines, "old line")
    return heredoc.lines


def _folded_lines(plan: str, fold: Callable[[_Heredoc], list[str]]) -> Iterator[str]:
    lines = iter(plan.split("\n"))
    for line in lines:
        yield line
        if opening := _HEREDOC.fullmatch(line):
            yield from _rest_of_heredoc(opening[1], lines, fold)


def _rest_of_heredoc(prefix: str, lines: Iterator[str], fold: Callable[[_Heredoc], list[str]]) -> list[str]:
    """Consume the lines up to `EOT`. `prefix` is the opening line's indentation and marker."""
    end = f"{' ' * len(prefix)}EOT"
    body: list[str] = []
    for line in lines:
        if line.startswith(end):
            heredoc = _Heredoc(prefix.strip(), margin=len(prefix) + 4, lines=body, closing=line)
            return [*fold(heredoc), line]
        body.append(line)
    return body  # the plan ends without `EOT`
