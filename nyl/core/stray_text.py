"""Recognize the text that a merge or a paste from a web page leaves in a file.

These checks only explain an error that a parser or a schema has found, so they never reject a valid file.
"""

import re

from msgspec import Struct


class StrayText(Struct, frozen=True):
    """The cause of an error. Neither text quotes the file, which can contain secrets."""

    reason: str
    fix: str


CONFLICT_MARKER = StrayText(
    "it has a merge conflict marker",
    "resolve the conflict: keep the lines that you want, and delete the `<<<<<<<`, `=======` and `>>>>>>>` lines",
)
NO_BREAK_SPACE = StrayText(
    "it has a no-break space (U+00A0) next to a key",
    "replace the no-break space (U+00A0) next to the key with an ordinary space",
)

_MARKER = re.compile(r"([<|=>])\1{6}(\s|$)")
_KEY = re.compile(r"""[\s-]*+[\w./"'-]++\s*+([:=]\s*|$)""")
"""A key with its indentation and separator. `\\s` includes the no-break space."""


def stray_text(line: str) -> StrayText | None:
    """Return the stray text in a line of YAML or TOML, if any."""
    if _MARKER.match(line):
        return CONFLICT_MARKER
    return NO_BREAK_SPACE if has_no_break_space(line) else None


def has_no_break_space(text: str) -> bool:
    """Return whether the text starts with a key that has a no-break space next to it."""
    key = _KEY.match(text)
    return key is not None and "\u00a0" in key[0]
