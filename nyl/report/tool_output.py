"""Prepare a tool's plan or output for a terminal: color its diff, and omit text that does not apply under nyl."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from nyl.report.terminal import colored

_BOILERPLATE = re.compile(
    r"(?:Terraform|OpenTofu) (?:used the selected providers|will perform the following actions:$)"
    r"|Saved the plan to: |To perform exactly these actions, run|You can apply this plan to save these new output|─{10}"
)
"""The first lines of the paragraphs that explain the symbols, or how to apply the plan without nyl."""
_SIGN = re.compile(r"\s*(-/\+|\+/-|<=|[-+~])(?= )|([-+])(?!-[a-z])")
_COLORS = {"+": "green", "-": "red", "~": "yellow", "-/+": "red", "+/-": "red", "<=": "cyan"}
_RESOURCE = re.compile(r"\s*# \S.* (?:will be|must be|has moved|has changed|has been|is tainted)")


@dataclass
class ToolLines:
    """Formats the lines of one tool as they arrive."""

    _omits: bool = False
    _has_text: bool = False
    _deferred: tuple[str, ...] = ()
    """A blank line or heading, which is shown only if text follows."""

    def feed(self, lines: Iterable[str]) -> Iterator[str]:
        """Yield the lines to show for lines that are already escaped."""
        for line in lines:
            if not line.strip():
                self._omits = False
                self._deferred = self._deferred or ("",) * self._has_text
            elif line == "Outputs:":
                self._deferred += (line,)
            elif self._omits or _BOILERPLATE.match(line):
                self._omits = True
            else:
                yield from self._deferred
                self._has_text = True
                self._deferred = ()
                yield _highlighted(line)


def _highlighted(line: str) -> str:
    if sign := _SIGN.match(line):
        return colored(line, _COLORS[sign[1] or sign[2]])
    if line.startswith(("Error: ", "Warning: ")):
        return colored(line, "red" if line.startswith("Error") else "yellow")
    return colored(line, None, bold=True) if _RESOURCE.match(line) else line
