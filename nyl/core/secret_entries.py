"""Find the entries in a secret that is a whole file, such as `.env`, `.tfvars`, INI or YAML.

nyl does not know which program reads the file, and programs disagree. For `PASSWORD=a#b c`, a shell reads `a#b`,
Docker reads `a#b c`, and Node.js reads `a`. `entry_readings` therefore yields each of them.
"""

import re
from collections.abc import Iterator
lazy import shlex

_NAME = re.compile(r"""(?<![\w.-])([\w.-]++)(?:"?[ \t]*=[ \t]*|:[ \t]+)""")
"""Matches `NAME=`, `"name" = ` and `name: `, also within a line, as in `db = { password = "..." }`."""
_QUOTED = re.compile(r"""(["'`])((?:\\.|(?!\1)[^\\])*+)\1""", re.DOTALL)
_SHELL_WORD = re.compile(r"""(?:'[^']*'|"(?:\\.|[^"\\])*+"|\\.|[^\s;'"\\])++""")
_COLLECTION = re.compile(r"""[\[{](?:"(?:\\.|[^"\\])*+"|[^\]}"])*+""")
"""A list or map up to its first closing bracket, as in `api_keys = ["...", "..."]`."""
_TOKEN = re.compile(r"[\w+/=.-]+")
_TOKEN_LIST = re.compile(r"[\w+/.-]++=*+(?:, ?[\w+/.-]++=*+(?![\w+/.-]))+")
_LONGEST_UNQUOTED = 1000
"""Limits every reading but a quoted string or a token, because a minified script has many entries in one long line."""
_REST_OF_LINE = re.compile(r"[^\r\n]*")
_VALUE_ENDS = (" #", "\t#", "#", ";", ",")
"""The start of a comment, or of the next entry in a connection string or a list."""
_ESCAPE = re.compile(r"\\(.)|([$%])\2(?=\{)")
"""A backslash's escape sequence, or HCL's `$${` and `%%{`."""
_CONTROL_CHARACTERS = {"n": "\n", "r": "\r", "t": "\t"}


def entry_names(text: str) -> Iterator[tuple[str, int]]:
    """Yield each entry's name, with `_` between its words, and the position at which its value starts."""
    for entry in _NAME.finditer(text):
        yield re.sub("[.-]", "_", entry[1]), entry.end()


def entry_readings(text: str, start: int) -> Iterator[str]:
    """Yield the values that programs may read at a position."""
    if token := _TOKEN.match(text, start):
        yield token[0]
    limit = start + _LONGEST_UNQUOTED
    if collection := _COLLECTION.match(text, start, limit):
        for item in _QUOTED.finditer(collection[0]):
            yield from _quoted_readings(item[2])
    if word := _SHELL_WORD.match(text, start, limit):
        yield from shlex.split(word[0])
    if quoted := _QUOTED.match(text, start):
        yield from _quoted_readings(quoted[2])
        yield from _items(quoted[2])
    elif rest := _REST_OF_LINE.match(text, start, limit):
        line = rest[0].lstrip("\"'`")  # The closing quote may be on a line that the text lacks.
        yield line
        yield from {line.partition(end)[0] for end in _VALUE_ENDS}
        yield from _items(line)


def _quoted_readings(content: str) -> tuple[str, str]:
    """Return a quoted string's content as it is written, and with its escape sequences decoded."""
    return content, _ESCAPE.sub(lambda escape: escape[2] or _CONTROL_CHARACTERS.get(escape[1], escape[1]), content)


def _items(value: str) -> list[str]:
    """Split a list of tokens, as in `API_KEYS=abc,def`. In `Password=abc,Host=db`, the next entry is no item."""
    items = _TOKEN_LIST.match(value)
    return items[0].split(",") if items else []
