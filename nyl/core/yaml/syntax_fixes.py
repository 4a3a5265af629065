"""Translate libyaml's syntax errors into fixes. A fix never quotes the document, which can contain secrets."""

import re

from nyl.core.stray_text import StrayText, stray_text

_QUOTE = "put the whole value in single quotes, or write it as a `|` block"
_INDENT = "indent the line like the other entries of its mapping or list"
_FIXES = {
    "scanning an alias": "put a value that starts with `*` in quotes, such as `'**/*.yaml'`",
    "scanning a tag|tag handle": "put a value that starts with `!` in quotes, such as `'!docs/**'`",
    "scanning an anchor": _QUOTE,
    "tab character": "indent with spaces instead of tabs",
    "cannot start any token": "indent with spaces, and put a value that starts with @, % or a backtick in quotes",
    "escape|hexdecimal": "use single quotes, in which a backslash is literal, or write `\\\\`",
    "quoted scalar": "close the quote that opens on line {start}",
    "flow sequence": "close the `[` on line {start} with `]`, separate its items with commas, and put items that "
    "contain brackets, braces or `: ` in quotes",
    "flow mapping": "close the `{{` on line {start} with `}}`, separate its entries with commas, and put values that "
    "contain brackets, braces or `: ` in quotes",
    "flow node": "close the last `[` or `{{`, and remove repeated commas",
    "simple key": "write line {start} as `key: value` or `- item`; if it belongs to a `|` block, indent it further "
    "than the block's key",
    "block scalar": "start the text on the line after `|` or `>`, or put the value in quotes",
    "mapping values are not allowed": f"if the value contains `: `, {_QUOTE}; otherwise {_INDENT}, and put a space "
    "after the colon of the previous key",
    "sequence entries are not allowed": "start the list on the next line, or write it as `[a, b]`",
    "document start": "separate documents with a `---` line, and start all top-level keys in the same column",
}


def find_stray_text(text: str, start: int, end: int) -> tuple[int, StrayText] | None:
    """Return the stray text that broke the construct between two lines, and its line. Lines count from 1."""
    lines = dict(enumerate(text.split("\n")[:end], 1))
    content = [number for number, line in lines.items() if line.strip() and not line.lstrip().startswith("#")]
    # libyaml reads such a line as a string, and often fails only on the next one.
    for number in (start, *content[-2:]):
        if stray := stray_text(lines.get(number, "")):
            return number, stray
    return None


def syntax_fix(reason: str, start: int) -> str:
    """Return the fix for libyaml's message. `start` is the line on which the unfinished construct begins."""
    fix = next((fix for pattern, fix in _FIXES.items() if re.search(pattern, reason)), None)
    return fix.format(start=start) if fix else f"{_INDENT}; if text follows a closing quote or bracket, {_QUOTE}"
