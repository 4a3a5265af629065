"""Parse the secrets in a file or a program's output. These three texts define the same secret:

    db.port=5432                .env, recognized by a first entry that starts with `KEY=`
    db: {port: 5432}            YAML
    {"db": {"port": 5432}}      JSON

`secret_values` returns `{"db.port": "5432"}` for each. Errors never quote the text, because it contains secrets.
"""

import io
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

lazy from dotenv.parser import parse_stream

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.text import text_problem
from nyl.core.tool_result import UNREADABLE_SECRETS
lazy from nyl.core.yaml.io import load_documents

_DOTENV = re.compile(
    r"""
    (?:\s|\#[^\n]*\n)*                      # blank lines and comments
    (?:export[ \t]+)? [\w.-]+ [ \t]* =      # KEY= or export KEY=
    """,
    re.VERBOSE | re.ASCII,
)
_QUOTED_VALUE = re.compile(r"""[^=]*=[^\S\n]*(["'])((?:\\.|(?!\1)[^\\])*)\1""", re.DOTALL)
"""Matches `KEY="value"` or `KEY='value'`, and captures the quote and the text inside the quotes."""
_ESCAPES = {'"': {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\"}, "'": {"'": "'"}}
"""The escape sequences inside each kind of quotes."""


type Entries = Mapping[str, str | float | list[Any]]
"""The values by key. Only strings are usable as secrets: a float may not convert back to the text that was written."""


def secret_values(data: bytes, what: str) -> dict[str, str]:
    """Return the usable values among the `secret_entries`."""
    return {key: value for key, value in secret_entries(data, what).items() if isinstance(value, str)}


def requested_values(entries: Entries, keys: Iterable[str]) -> dict[str, str]:
    """Return the values of the keys that exist. Raises NYL-SECRET-UNAVAILABLE if one is not usable."""
    values = {}
    for key in filter(entries.__contains__, keys):
        value = entries[key]
        if not isinstance(value, str):
            kind = "a list" if isinstance(value, list) else "a floating-point number"
            raise unavailable(f"the value of {key} is read as {kind}", "enter the original value again, in quotes")
        values[key] = value
    return values


def secret_entries(data: bytes, what: str) -> Entries:
    """Parse secrets from .env, YAML or JSON. `what` describes the source in errors. Raises NYL-SECRET-UNAVAILABLE.

    Integers and booleans become strings, and nulls are skipped.
    """
    if text_problem(data) is not None:
        raise unavailable(f"{what} is not UTF-8 text", "save it as UTF-8")
    text = data.decode("utf-8-sig")
    if _DOTENV.match(text):
        return _dotenv_values(text, what)
    try:
        documents = load_documents(data, "secrets", keep_spelling=True)
    except NylError as error:
        location = error.diagnostic.location
        line = f", line {location.line}," if location and location.line else ""
        raise unavailable(f"{what}{line} is not valid YAML or JSON", "write each entry as `key: 'value'`") from None
    value = documents[0].value if len(documents) == 1 else None
    if not isinstance(value, dict):
        raise unavailable(
            f"{what} must be a single mapping of keys to values", "use KEY=value lines, a YAML mapping or a JSON object"
        )
    return dict(_flatten(value, ""))


def _dotenv_values(text: str, what: str) -> dict[str, str]:
    """Parse `KEY=value` lines. Variables are not expanded, because passwords can contain `$`."""
    values = {}
    for binding in parse_stream(io.StringIO(text, newline=None)):
        if binding.error:
            # The parser counts the blank lines before an entry as its start, so skip them.
            entry = binding.original.string
            leading_whitespace = entry.removesuffix(entry.lstrip())
            line = binding.original.line + leading_whitespace.count("\n")
            raise unavailable(f"{what}, line {line}, is not a valid .env entry", "write KEY=value and close all quotes")
        if binding.key is not None and binding.value is not None:
            # python-dotenv decodes too many escape sequences, so parse a quoted value again.
            values[binding.key] = _quoted_value(binding.original.string) or binding.value
    return values


def _quoted_value(entry: str) -> str | None:
    """Return the value of a quoted entry such as `KEY="a\\nb"`, or None if it has no quotes.

    This decodes only `_ESCAPES`. Decoding others, such as `\\b`, would corrupt a password.
    """
    match = _QUOTED_VALUE.match(entry)
    if match is None:
        return None
    quote, text = match.groups()
    escapes = _ESCAPES[quote]
    return re.sub(r"\\(.)", lambda escape: escapes.get(escape[1], escape[0]), text)


def unavailable(sentence: str, fix: str) -> NylError:
    """Return a NYL-SECRET-UNAVAILABLE error. `sentence` has no final period."""
    return NylError(Code.SECRET_UNAVAILABLE, f"{UNREADABLE_SECRETS}: {sentence}.", fix)


def _flatten(value: Mapping[str, Any], prefix: str) -> Iterator[tuple[str, str | float | list[Any]]]:
    for key, item in value.items():
        name = prefix + key
        if isinstance(item, dict):
            yield from _flatten(item, name + ".")
        elif isinstance(item, bool):
            yield name, "true" if item else "false"
        elif isinstance(item, str | int):
            yield name, str(item)
        elif item is not None:
            yield name, item
