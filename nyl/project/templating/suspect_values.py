"""Track and report *suspect values*, which a template turns into text in a way that is probably unintended.

If `x` is None, `{{ 'v' ~ x }}` prints `vNone`, and by then only a string is left. `RecentSuspects` therefore notes None
when it is converted, and later finds its text in the printed string. `suspect_problem` words the diagnostic.
"""

import re
from collections import deque
from typing import Any

from nyl.core.yaml.spans import flow_text
from nyl.project.templating.problems import ValueProblem
from nyl.project.units import REFERENCE_KEYS

_FRAGILE = re.compile(r"(?<!\S)#|[\\\n]|''")
"""A comment sign, backslash, newline or doubled quote, which YAML may alter without an error."""
_PYTHON_NOTATION = re.compile("['A-Z]")
"""Finds a string, True, False or None in a collection's text. Without them, as in `[1, 2]`, the text is valid JSON."""
_VARIABLES_BY_KIND = {"Environment": "environment", "Cluster": "cluster", "DeploymentTarget": "target"}
QUOTE_FIX = "use `| quote` without surrounding quotes to keep the string, or `| safe` to insert it as YAML"
_REFERENCE_FIX = (
    "its value is not known yet, so make it a whole field, as in `env: {values: {HOST: '{{ values.host | native }}'}}`"
)


class RecentSuspects:
    """The last 16 suspect values of a template, each with the text to search for. Older ones are not reported."""

    def __init__(self) -> None:
        self._entries: deque[tuple[str, Any]] = deque(maxlen=16)

    def note_converted(self, value: Any) -> None:
        """Note a value that becomes text in Python's notation, such as `True`, `None` or `['a']`."""
        # Note a list's items as well as the list, because `[1, None] | join` prints only the items.
        for item in (*value, value) if isinstance(value, list | tuple) else (value,):
            if item is None or isinstance(item, bool | list | dict):
                self._entries.append((str(item), item))

    def note_unescaped(self, text: str) -> None:
        """Note a string that a macro or block prints unescaped, if YAML may alter it."""
        if _FRAGILE.search(text):
            first_line = text.strip().partition("\n")[0]  # a filter such as `indent` may still change the others
            self._entries.append((first_line, text))

    def found_in(self, text: str) -> tuple[Any, ...]:
        """Return the noted values whose text occurs in `text`, such as None for `vNone`."""
        return tuple(value for value_text, value in self._entries if value_text in text)


def suspect_problem(
    value: Any, line: int, raw_hint: str, *, fills_quotes: bool, may_be_yaml: bool
) -> ValueProblem | None:
    """Return the problem with a suspect value, if any. `raw_hint` is the advice for keeping `{{` as literal text.

    `fills_quotes` is true for `'{{ x }}'`. With `may_be_yaml`, the text `['a']` can still be parsed as a list.
    """
    native_fix = "use `| native` to keep the value's type, or `| tojson` for JSON text" if fills_quotes else None
    if isinstance(value, str):
        reason = "a macro or block inserts a string with special characters without escaping it"
        return ValueProblem(line, reason, QUOTE_FIX)
    if isinstance(value, bool):
        fix = native_fix or f"use `| tojson` to write `{flow_text(value)}`"
        return ValueProblem(line, f"a boolean inside a string is written as `{value}`", fix)
    if value is None:
        null_filter = "native" if fills_quotes else "tojson"
        fix = f"set the value, or use `| default('', true)` for an empty string or `| {null_filter}` for `null`"
        return ValueProblem(line, "null is inserted into a string", fix, is_error=True)
    if not _PYTHON_NOTATION.search(str(value)):
        return None
    is_error = not (may_be_yaml and prints_as_yaml(value))
    if isinstance(value, dict) and not REFERENCE_KEYS.isdisjoint(value):  # such as `{fromUnit: ...}`
        return ValueProblem(line, "a reference is inserted into a string", _REFERENCE_FIX, is_error=is_error)
    reason = f"a {'mapping' if isinstance(value, dict) else 'list'} is inserted into a string"
    if isinstance(value, dict) and (variable := _VARIABLES_BY_KIND.get(str(value.get("kind")))):
        return ValueProblem(line, reason, f"use `{variable}.metadata.name` for its name; {raw_hint}", is_error=is_error)
    return ValueProblem(line, reason, f"{native_fix or 'use `| tojson` or `| join`'}; {raw_hint}", is_error=is_error)


def prints_as_yaml(value: Any) -> bool:
    """Return whether Python's text for a value is also YAML for the same value, as in `['a', 1]`."""
    if isinstance(value, dict):
        return prints_as_yaml([*value, *value.values()])
    if isinstance(value, list):
        return all(map(prints_as_yaml, value))
    return value is not None and "\\" not in repr(value)
