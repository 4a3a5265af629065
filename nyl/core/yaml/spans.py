"""Locate scalars, comments and aliases in text that is not valid YAML yet, such as a template.

libyaml cannot do this: it drops comments and stops at the first error.
"""

import json
import re
from collections.abc import Iterator
from typing import Any

from msgspec import Struct

PLACEHOLDER = "\ufdd0"
"""A Unicode noncharacter that marks text to be inserted later."""

_SYNTAX = (
    r"(?P<comment>(?<![^ \t\n])#.*)|(?P<alias>\*[\w-]+)|[&!][^\s,\[\]{}]*|^(?P<document>---|\.\.\.)(?!\S)"
    r"""|(?P<quoted>"(?>(?:[^"\\]|\\[\s\S])*)"|'(?>(?:[^']|'')*)')|(?P<open>[\[{])|(?P<close>[\]}])"""
)
_PLAIN = r"(?>(?:[^ \t\n:]|:(?=[^ \t\n])|[ \t]++(?![#\n]|:\s|\Z))+)"
_FLOW_PLAIN = r"(?>(?:[^ \t\n:,\[\]{}]|:(?=[^\s,\[\]{}])|[ \t\n]++(?![#,\[\]{}]|:\s))+)"
_BLOCK_TOKEN = re.compile(
    rf"{_SYNTAX}|(?P<item>[-?])(?!\S)|(?P<block>[|>][-+\d]*(?!\S).*)|(?![ \t])(?P<plain>{_PLAIN})", re.MULTILINE
)
_FLOW_TOKEN = re.compile(rf"""{_SYNTAX}|(?<=["']):|(?![ \t\n])(?P<plain>{_FLOW_PLAIN})""", re.MULTILINE)
_COLON = re.compile(r"[ \t]*:(?!\S)")
_FIRST_INDENT = re.compile(r"(?: *\n)+( *)")
_ESCAPE = re.compile(r"(\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2})|\\.")


class Span(Struct, frozen=True):
    """A `comment`, an `alias`, or a `plain`, `quoted` or `block` scalar."""

    kind: str
    start: int
    end: int
    parent: int
    """The column of the preceding key or list dash."""
    in_flow: bool
    is_key: bool


def scan_spans(text: str) -> Iterator[Span]:
    """Yield the spans of a text in order."""
    position = depth = parent = 0
    while token := (_FLOW_TOKEN if depth else _BLOCK_TOKEN).search(text, position):
        kind = token.lastgroup
        (start, position) = token.span()
        is_key = _COLON.match(text, position) is not None
        if kind in ("open", "close", "document"):
            depth = {"open": depth + 1, "close": max(depth - 1, 0), "document": 0}[kind]
            continue
        if not depth and (is_key or kind == "item"):
            parent = len(line_prefix(text, start))
        elif kind == "block":
            position = _block_end(text, token, parent)
        elif kind == "plain" and not depth and (text[start] != PLACEHOLDER or line_prefix(text, start).strip()):
            continuation = rf"(?:[ \t]*\n)+ {{{parent + 1},}}+(?!#|- ){_PLAIN}(?![ \t]*:)"
            position = _skip(continuation, text, position)
        if kind not in (None, "item"):
            yield Span(str(kind), start, position, parent, depth > 0, is_key)


def line_prefix(text: str, position: int) -> str:
    """Return the part of a line before `position`."""
    return text[text.rfind("\n", 0, position) + 1 : position]


def flow_text(value: Any) -> str:
    """Write plain data as one line of YAML, with all strings in double quotes."""
    text = json.dumps(value, ensure_ascii=False)
    return re.sub("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]", lambda match: f"\\u{ord(match[0]):04x}", text)


def join_surrogates(text: str) -> str:
    """Decode the surrogate pairs that JSON uses for emoji, which libyaml rejects. Valid YAML is returned unchanged."""
    if ("\\ud" not in text and "\\uD" not in text) or _is_valid(text):
        return text
    parts = []
    position = 0
    for span in scan_spans(text):
        if text[span.start] == '"':
            scalar = text[span.start : span.end]
            joined = _ESCAPE.sub(lambda match: json.loads(f'"{match[1]}"') if match[1] else match[0], scalar)
            parts += [text[position : span.start], joined]
            position = span.end
    return "".join(parts) + text[position:]


def _is_valid(text: str) -> bool:
    import yaml

    try:
        return all(yaml.scan(text, Loader=yaml.CBaseLoader))
    except yaml.YAMLError:
        return False


def _block_end(text: str, header: re.Match[str], parent: int) -> int:
    first = _FIRST_INDENT.match(text, header.end())
    is_explicit = any(character.isdigit() for character in header[0][:3])
    indentation = max(parent + 1, len(first[1]) if first and not is_explicit else 0)
    return _skip(rf"(?: *\n)+ {{{indentation}}}.*", text, header.end())


def _skip(pattern: str, text: str, position: int) -> int:
    match = re.compile(f"(?>(?:{pattern})+)").match(text, position)
    return match.end() if match else position
