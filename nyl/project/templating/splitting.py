"""Split a Jinja template into pieces that can be compiled and rendered independently.

For example, `size: {{ values.size }}` has the pieces `size: ` and `{{ values.size }}`. Many files share such pieces,
so each is compiled only once. A template is not split if its pieces could interact, through `set`, macros or whitespace
control.
"""

import re
from dataclasses import dataclass
from functools import lru_cache

_TAG_CONTENT = r"""(?:[^{}%'"]|'[^'{}%\\]*'|"[^"{}%\\]*")*"""
"""Code without `{`, `}` or `%`, whose quoted strings are closed and have no backslash."""
_SIMPLE_TAG = re.compile(
    rf"\{{\{{(?![-+])(?:{_TAG_CONTENT})(?<![-+])\}}\}}"
    rf"|\{{%(?![-+])\s*(?P<word>for|endfor|if|elif|else|endif)\b{_TAG_CONTENT}(?<![-+])%\}}"
)
"""Matches `{{ size }}`, or a tag of a `for` or `if` block such as `{% if debug %}`, but not `{{- size }}`."""
_TAG_OPEN = re.compile(r"\{\{|\{%|\{#(?<!\$\{#)")
"""The start of any Jinja tag or comment. The shell's `${#name}` does not match."""
_BLOCK_OPENERS = frozenset({"for", "if"})
_BLOCK_CLOSERS = frozenset({"endfor", "endif"})


@dataclass(frozen=True, slots=True)
class Piece:
    """Literal text, an expression or a complete block. `line` counts from 1."""

    text: str
    line: int
    is_literal: bool


@lru_cache(maxsize=64)
def split_template(text: str) -> tuple[Piece, ...] | None:
    """Split a template into pieces, or return None if it must be rendered as a whole.

    Everything from `{% for %}` to its `{% endfor %}` is one piece, so pieces start and end only outside all blocks.
    """
    pieces: list[Piece] = []
    depth = 0  # the number of open blocks
    piece_start = tag_end = 0
    line = 1
    for match in _SIMPLE_TAG.finditer(text):
        if _TAG_OPEN.search(text, tag_end, match.start()):  # a tag that is not simple, such as `set`
            return None
        word = match["word"]
        if depth == 0:
            if word is not None and word not in _BLOCK_OPENERS:  # such as an `else` without an `if`
                return None
            line = _append(pieces, text[tag_end : match.start()], line, is_literal=True)
            piece_start = match.start()
        tag_end = match.end()
        if word in _BLOCK_OPENERS:
            depth += 1
        elif word in _BLOCK_CLOSERS:
            depth -= 1
        if depth == 0:
            line = _append(pieces, text[piece_start:tag_end], line, is_literal=False)
    if depth or _TAG_OPEN.search(text, tag_end):
        return None
    _append(pieces, text[tag_end:], line, is_literal=True)
    return tuple(pieces)


def _append(pieces: list[Piece], text: str, line: int, *, is_literal: bool) -> int:
    """Append a piece unless it is empty, and return the line on which the next piece starts."""
    if text:
        pieces.append(Piece(text, line, is_literal))
    return line + text.count("\n")
