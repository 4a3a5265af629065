"""Locate scalars, comments and aliases in text that is not valid YAML yet, such as a template.

For `tags: [a, "b"] # new`, `scan_spans` yields the positions of `tags`, `a`, `"b"` and `# new`. libyaml cannot do
this: it drops comments and stops at the first error. `flow_text` and `join_surrogates` make JSON readable as YAML.

As in the YAML specification, *flow* style is inside `[...]` or `{...}`, and *block* style is everything else. A *plain*
scalar has no quotes, and a *block scalar* starts with `|` or `>`.
"""

import json
import re
from collections.abc import Iterator
from typing import Any

from msgspec import Struct
lazy import yaml

PLACEHOLDER = "\ufdd0"
"""A Unicode noncharacter that marks where a template's `{{ value }}` is inserted later."""

# The tokens of both styles. An alternative without a named group matches text to skip.
_SHARED_TOKENS = (
    r"(?P<comment>(?<![^ \t\n])#.*)"  # `#` at the start of a line or after whitespace
    r"|(?P<alias>\*[\w-]+)"  # `*name`
    r"|[&!][^\s,\[\]{}]*"  # `&anchor` or `!tag`
    r"|^(?P<document>---|\.\.\.)(?!\S)"
    r"""|(?P<quoted>"(?>(?:[^"\\]|\\[\s\S])*)"|'(?>(?:[^']|'')*)')"""  # `"a\"b"` or `'it''s'`
    r"|(?P<open>[\[{])|(?P<close>[\]}])"
)
# One line of a plain scalar, such as `a:b c` in `a:b c: d`. It repeats three alternatives: an ordinary character, a
# colon with no whitespace after it, and spaces that are not followed by `#`, `: ` or the end of the line.
_PLAIN = r"(?>(?:[^ \t\n:]|:(?=[^ \t\n])|[ \t]++(?![#\n]|:\s|\Z))+)"
# The same in flow style, where the scalar can span lines, and also ends at a comma, bracket or brace.
_FLOW_PLAIN = r"(?>(?:[^ \t\n:,\[\]{}]|:(?=[^\s,\[\]{}])|[ \t\n]++(?![#,\[\]{}]|:\s))+)"
# `item` is the `-` of a list item or the `?` of an explicit key. `block` is a block scalar's header, such as `|-`.
_BLOCK_TOKEN = re.compile(
    rf"{_SHARED_TOKENS}|(?P<item>[-?])(?!\S)|(?P<block>[|>][-+\d]*(?!\S).*)|(?![ \t])(?P<plain>{_PLAIN})", re.MULTILINE
)
# Skips the colon in `{"a":1}`, which needs no space after a quoted key.
_FLOW_TOKEN = re.compile(rf"""{_SHARED_TOKENS}|(?<=["']):|(?![ \t\n])(?P<plain>{_FLOW_PLAIN})""", re.MULTILINE)
_KEY_COLON = re.compile(r"[ \t]*:(?!\S)")
_NEXT_LINE_INDENT = re.compile(r"(?: *\n)+( *)")
# `pair` is a surrogate pair, such as `\ud83d\ude00`. Other escapes match too, so that `\\` is consumed as a whole.
_ESCAPE = re.compile(r"(?P<pair>\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2})|\\.")


class Span(Struct, frozen=True):
    """A `comment`, an `alias`, or a `plain`, `quoted` or `block` scalar."""

    kind: str
    start: int
    end: int
    parent: int
    """The column of the preceding key or list dash. Further lines of a scalar are indented more than this."""
    in_flow: bool
    is_key: bool


def scan_spans(text: str) -> Iterator[Span]:
    """Yield the spans of a text in order."""
    position = flow_depth = parent_column = 0
    while token := (_FLOW_TOKEN if flow_depth else _BLOCK_TOKEN).search(text, position):
        kind = token.lastgroup
        start, position = token.span()
        is_key = _KEY_COLON.match(text, position) is not None
        if kind in ("open", "close"):
            flow_depth = flow_depth + 1 if kind == "open" else max(flow_depth - 1, 0)
            continue
        if kind == "document":
            flow_depth = 0
            continue
        in_flow = flow_depth > 0
        # A key or list dash becomes the new parent. A value may continue on further lines, so find its end.
        if not in_flow and (is_key or kind == "item"):
            parent_column = len(line_prefix(text, start))
        elif kind == "block":
            position = _block_scalar_end(text, token, parent_column)
        elif kind == "plain" and not in_flow:
            position = _plain_scalar_end(text, start, position, parent_column)
        if kind not in (None, "item"):
            yield Span(str(kind), start, position, parent_column, in_flow, is_key)


def line_prefix(text: str, position: int) -> str:
    """Return the part of a line before `position`."""
    return text[text.rfind("\n", 0, position) + 1 : position]


def flow_text(value: Any) -> str:
    """Write plain data as one line of YAML, with all strings in double quotes."""
    text = json.dumps(value, ensure_ascii=False)
    # JSON allows these characters unescaped, but YAML rejects them or treats them specially.
    return re.sub("[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]", lambda match: f"\\u{ord(match[0]):04x}", text)


def join_surrogates(text: str) -> str:
    """Decode the surrogate pairs that JSON uses for emoji, which libyaml rejects. Valid YAML is returned unchanged."""
    if ("\\ud" not in text and "\\uD" not in text) or _is_valid(text):
        return text
    parts = []
    position = 0
    for span in scan_spans(text):
        if text[span.start] == '"':
            joined = _ESCAPE.sub(_decode_surrogate_pair, text[span.start : span.end])
            parts += [text[position : span.start], joined]
            position = span.end
    return "".join(parts) + text[position:]


def _decode_surrogate_pair(escape: re.Match[str]) -> str:
    return json.loads(f'"{escape[0]}"') if escape["pair"] else escape[0]


def _is_valid(text: str) -> bool:
    try:
        return all(yaml.scan(text, Loader=yaml.CBaseLoader))  # `all` only drives the scanner; every token is true
    except yaml.YAMLError:
        return False


def _plain_scalar_end(text: str, start: int, first_line_end: int, parent_column: int) -> int:
    # If a line starts with an inserted `{{ value }}`, the lines below it are scanned as separate tokens.
    if text[start] == PLACEHOLDER and not line_prefix(text, start).strip():
        return first_line_end
    # The scalar continues on each line that is indented more than its parent, and is not a comment, item or key.
    continuation = rf"(?:[ \t]*\n)+ {{{parent_column + 1},}}+(?!#|- ){_PLAIN}(?![ \t]*:)"
    return _skip_repeated(continuation, text, first_line_end)


def _block_scalar_end(text: str, header: re.Match[str], parent_column: int) -> int:
    indentation = parent_column + 1
    # The first non-blank line sets the indentation, unless the header specifies it, as `|2` and `|-2` do.
    first_line = _NEXT_LINE_INDENT.match(text, header.end())
    is_explicit = any(character.isdigit() for character in header[0][:3])
    if first_line and not is_explicit:
        indentation = max(indentation, len(first_line[1]))
    return _skip_repeated(rf"(?: *\n)+ {{{indentation}}}.*", text, header.end())


def _skip_repeated(pattern: str, text: str, position: int) -> int:
    match = re.compile(f"(?>(?:{pattern})+)").match(text, position)
    return match.end() if match else position
