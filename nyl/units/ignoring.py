"""Match paths against ignore files with `.dockerignore` semantics.

Patterns are relative to the context directory. Later patterns override earlier ones, and a pattern that matches a
directory applies to its contents. For example, `data` followed by `!data/a.csv` ignores all other files in `data`.
"""

import posixpath
import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache

from msgspec import Struct

_GLOBSTAR = re.compile(r"\*\*/?(\*\*(/|\Z))*")
"""Collapses repeated `**`, which would be slow to match."""

_SPECIAL_IN_PATTERN = re.compile(r"[*?[\\]")
_SPECIAL_ONLY_IN_REGEX = frozenset(".+()|{}$]^")
"""Characters that a pattern matches literally, such as the dot in `*.md`, and that a regex must escape."""


class IgnoreFileInvalid(Exception):
    """An ignore file has a syntax error. The message starts with the line number, as in `line 3 …`."""


class _Rule(Struct, frozen=True):
    pattern: str
    matches: re.Pattern[str]
    """Matches a path if the pattern matches that path or one of its parent directories."""
    is_negated: bool
    """Whether the line starts with `!`, which includes the matching paths again."""

    def may_match_inside(self, directory: str) -> bool:
        """Return whether the pattern could match a path in a directory that it does not match itself."""
        # A character class can match a slash.
        has_fixed_depth = "**" not in self.pattern and "[" not in self.pattern
        if has_fixed_depth and self.pattern.count("/") <= directory.count("/"):
            return False
        # The text before the first wildcard must agree with the directory: `docs/*.md` cannot match inside `src`.
        literal = _SPECIAL_IN_PATTERN.split(self.pattern)[0]
        return literal.startswith(f"{directory}/") or directory.startswith(literal)


@dataclass(frozen=True)
class IgnoreRules:
    """The rules of one ignore file, in order."""

    rules: tuple[_Rule, ...] = ()

    def ignores(self, path: str) -> bool:
        """Return whether a slash-separated path, relative to the context directory, is ignored."""
        for rule in reversed(self.rules):
            if rule.matches.match(path):
                return not rule.is_negated
        return False

    def prunes(self, directory: str) -> bool:
        """Return whether a directory and all its contents are certain to be ignored, so that it need not be listed."""
        for rule in reversed(self.rules):
            if rule.matches.match(directory):
                return not rule.is_negated
            if rule.is_negated and rule.may_match_inside(directory):
                return False
        return False


@lru_cache(maxsize=256)
def ignore_rules(data: bytes) -> IgnoreRules:
    """Parse an ignore file. Raises IgnoreFileInvalid."""
    text = data.decode("utf-8-sig", errors="surrogateescape")
    rules: list[_Rule] = []
    for number, line in enumerate(text.split("\n"), start=1):
        try:
            rules += _parse_line(line)
        except ValueError as problem:
            raise IgnoreFileInvalid(f"line {number} {problem}") from None
    return IgnoreRules(tuple(rules))


def _parse_line(line: str) -> Iterable[_Rule]:
    if line.startswith("#"):
        return
    pattern = line.strip()
    is_negated = pattern.startswith("!")
    if is_negated:
        pattern = pattern[1:].strip()
        if not pattern:
            raise ValueError("has a `!` without a pattern")
    if not pattern:
        return
    pattern = _normalize(pattern)
    yield _Rule(pattern, re.compile(_to_regex(pattern)), is_negated)


def _normalize(pattern: str) -> str:
    normal = posixpath.normpath(re.sub("/+", "/", pattern))
    return normal[1:] if len(normal) > 1 and normal.startswith("/") else normal


def _to_regex(pattern: str) -> str:
    regex = ""
    rest = pattern
    while rest:
        globstar = _GLOBSTAR.match(rest)
        if globstar is not None:
            rest = rest[globstar.end() :]
            regex += "(?:.*/)?" if rest else ".*"
            continue
        character = rest[0]
        rest = rest[1:]
        match character:
            case "*":
                regex += "[^/]*"
            case "?":
                regex += "[^/]"
            case "[":
                characters, rest = _parse_class(rest)
                regex += characters
            case "\\":
                if not rest:
                    raise ValueError("ends with a backslash")
                regex = regex + re.escape(rest[0])
                rest = rest[1:]
            case _:
                regex += f"\\{character}" if character in _SPECIAL_ONLY_IN_REGEX else character
    return rf"(?s:{regex})(?:/|\Z)"


def _parse_class(rest: str) -> tuple[str, str]:
    """Parse a character class after its `[` into a regex and the remaining text. Raises ValueError."""
    inverted = rest.startswith("^")
    rest = rest[1:] if inverted else rest
    members: list[str] = []
    while rest and (rest[0] != "]" or not members):
        low, rest = _parse_character(rest)
        high = low
        if rest.startswith("-"):
            high, rest = _parse_character(rest[1:])
        if low > high:
            raise ValueError(f"has the invalid character range {low}-{high}")
        members.append(f"{re.escape(low)}-{re.escape(high)}")
    if not rest:
        raise ValueError("has an unclosed `[`")
    return f"[{'^' if inverted else ''}{''.join(members)}]", rest[1:]


def _parse_character(rest: str) -> tuple[str, str]:
    if rest.startswith("\\"):
        rest = rest[1:]
    elif rest[:1] in ("-", "]"):
        raise ValueError("has an invalid character class")
    if not rest:
        raise ValueError("has an unclosed `[`")
    return rest[0], rest[1:]
