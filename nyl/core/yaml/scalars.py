"""Resolve plain (unquoted) YAML scalars to values.

`plain_value` follows the YAML 1.2 core schema: `true` is a boolean, `0x1F` is 31 and `yes` is a string. But it rejects
numbers that may be meant as strings. For example, the version `1.10` would silently become 1.1.

The YAML reader resolves scalars through `ScalarRules`. `StrictRules` is the default, `SpellingRules` is for secrets
files and Atlantis's configuration, and `StoredRules` is for the files that nyl wrote.
"""

import math
import re
from contextlib import suppress
from typing import Any, Protocol

_NULL_OR_BOOLEAN: dict[str, Any] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_INTEGER = re.compile(r"[-+]?[0-9]+|0o[0-7]+|0x[0-9a-fA-F]{1,16}")
"""A hexadecimal scalar of more than 16 digits, such as a hash or an address, is a string."""
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_NOT_FINITE = re.compile(r"[-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN)")
_AMBIGUOUS = re.compile(
    r"(?P<mode>[-+]?0[0-9]+)"  # 0755, which YAML 1.1 reads as octal
    r"|(?P<version>[1-9][0-9]*\.[1-46-9]0)"  # 1.10, but not 1.50, which is usually a quantity
    r"|(?P<commit>(?=.{7})[0-9]+e[0-9]+)"  # 1234e56, with at least 7 characters
)
_MEANINGS = {"mode": "an octal file mode or an ID", "version": "a version", "commit": "a commit ID"}
_MAX_DIGITS = 1_000
_TAG_PREFIX = "tag:yaml.org,2002:"
_NUMBER_STARTS = frozenset("0123456789+-.")

STORED_DEPTH_LIMIT = 320
"""The maximum nesting of the files that nyl writes and reads back.

It exceeds `DEPTH_LIMIT` because nyl may insert another unit's nested output at the deepest level of a spec.
"""


class ScalarRefused(ValueError):
    """An ambiguous or unsupported scalar. For `0755`, the fix suggests quotes, or `meant`, the number `0o755`."""

    def __init__(self, reason: str, meant: str | None = None) -> None:
        super().__init__(reason)
        number = f", or write {meant} for a number" if meant is not None else ""
        self.fix = f"put the value in quotes for a string{number}"


class ScalarRules(Protocol):
    """Rules for resolving scalars. Each method may raise ScalarRefused."""

    merges: bool
    """Whether the merge key `<<` is supported."""

    def plain(self, text: str) -> Any:
        """Resolve a plain scalar."""

    def key(self, text: str) -> str:
        """Resolve a plain scalar as a string key."""

    def tagged(self, tag: str, text: str) -> Any:
        """Resolve a scalar with a non-string tag."""


class WrittenFloat(float):
    """A float from a Kubernetes manifest, such as `1.10`, that the YAML writer prints as `text` instead of `1.1`."""

    def __init__(self, text: str) -> None:
        self.text = text


class StrictRules:
    """YAML 1.2 without ambiguous constructs."""

    merges = True

    def plain(self, text: str) -> Any:
        """Raise ScalarRefused for an ambiguous number, such as `0755`."""
        return plain_value(text)

    def key(self, text: str) -> str:
        """Return a key as it is written, because JSON has only string keys."""
        if not text:
            raise ScalarRefused("a key must not be empty")
        return text

    def tagged(self, tag: str, text: str) -> Any:
        """Resolve a standard tag. Timestamps and binary data keep their text, because JSON has no such types."""
        name = tag.removeprefix(_TAG_PREFIX)
        if name in ("timestamp", "binary"):
            return text
        if name not in ("int", "float", "bool", "null"):
            raise ScalarRefused(f"the tag {tag} is not supported")
        if name == "float" and _FLOAT.fullmatch(text):
            return _float(text)
        value = plain_value(text)
        resolved_type = "null" if value is None else type(value).__name__
        if name != resolved_type:
            raise ScalarRefused(f"{text!r} does not match the tag !!{name}")
        return value


class SpellingRules(StrictRules):
    """Reads a number as a string if its spelling would be lost."""

    def plain(self, text: str) -> Any:
        """Return `0xFF` as a string, and `255` as a number."""
        return text if loses_spelling(text) else plain_value(text)


class StoredRules(StrictRules):
    """Also reads integers of more than `_MAX_DIGITS` digits, which nyl may have stored from a tool's JSON output."""

    def plain(self, text: str) -> Any:
        """Resolve a plain scalar."""
        if len(text) > _MAX_DIGITS and text.removeprefix("-").isdecimal():
            with suppress(ValueError):  # Python's own limit, which also applies when the number is written
                return int(text)
        return plain_value(text)


def plain_value(text: str) -> Any:
    """Resolve an unquoted scalar. Raises ScalarRefused for an ambiguous or non-finite number."""
    if text in _NULL_OR_BOOLEAN:
        return _NULL_OR_BOOLEAN[text]
    if text[0] not in _NUMBER_STARTS:
        return text
    if ambiguous := _AMBIGUOUS.fullmatch(text):
        kind = str(ambiguous.lastgroup)
        as_number = _unambiguous_spelling(text, kind)
        raise ScalarRefused(f"{text} is ambiguous: it could be a decimal number or {_MEANINGS[kind]}", as_number)
    if _INTEGER.fullmatch(text):
        return _integer(text)
    if _NOT_FINITE.fullmatch(text):
        raise ScalarRefused(f"{text} is not a valid JSON number")
    return _float(text) if _FLOAT.fullmatch(text) else text


def loses_spelling(text: str) -> bool:
    """Return whether text is a number that nyl would reject or write back differently.

    That is true of `0755`, `0xFF` and `1.50`, but not of `42`, `3.0`, `true` or `abc`.
    """
    if text in _NULL_OR_BOOLEAN:
        return False
    try:
        value = plain_value(text)
    except ScalarRefused:
        return True
    if isinstance(value, float):
        return not _round_trips(text, value)
    return str(value) != text


def float_text(value: float) -> str:
    """Format a finite float with a decimal point, which YAML 1.1 requires even before an exponent."""
    text = repr(value)
    return text.replace("e", ".0e", 1) if "e" in text and "." not in text else text


def changes_type(text: str, rules: ScalarRules) -> bool:
    """Return whether a string needs quotes, because it would be rejected or printed differently without them.

    That is true of `0755` and `0xFF`, and unlike `loses_spelling`, also of `null`, `true` and `3.0`. It is false for
    `abc`, and for `42`, which becomes a number but prints the same.
    """
    try:
        value = rules.plain(text)
    except ScalarRefused:
        return True
    if isinstance(value, float):
        return value.is_integer() or not _round_trips(text, value)  # Helm and JSON tools print 3.0 as 3
    return value is None or isinstance(value, bool) or str(value) != text


def _unambiguous_spelling(text: str, kind: str) -> str | None:
    if kind == "version":
        return text[:-1]  # 1.10 -> 1.1
    if re.fullmatch("0[0-7]{3,4}", text):
        return f"0o{text[1:]}"  # 0755 -> 0o755
    return None


def _float(text: str) -> float:
    if not math.isfinite(value := float(text)):
        raise ScalarRefused(f"{text} is not a valid JSON number")
    return value


def _integer(text: str) -> int:
    digits = text.removeprefix("-")
    if len(digits) > _MAX_DIGITS:
        raise ScalarRefused(f"a number of {len(digits)} digits is too long")
    return int(text, 0)


def _round_trips(text: str, value: float) -> bool:
    return text in (repr(value), float_text(value))
