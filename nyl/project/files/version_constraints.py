"""Combine `required_version` constraints, and write them as a range for the setup actions.

setup-terraform and setup-opentofu install the newest release in an npm range. That syntax has no commas and no `!=`,
and its `~> 1.9` ends at 1.10 instead of 2.0, so a constraint cannot be copied.
"""

import re

from msgspec import Struct

_Version = tuple[int, ...]
_FIRST = (0, 0, 0)
_UNLIMITED = (10**9, 0, 0)
_NUMBERS = r"v?(?P<numbers>[0-9]{1,8}(?:\.[0-9]{1,8}){0,2})(?:[-+][\w.+-]+)?"
_CONDITION = re.compile(rf"(?P<operator>~>|[<>!]=|[<>=]|)\s*{_NUMBERS}")


class VersionRange(Struct, frozen=True):
    """A set of releases. The default contains all."""

    spans: tuple[tuple[_Version, _Version], ...] = ((_FIRST, _UNLIMITED),)
    """The first version of each span, and the first one after it, in ascending order."""

    @classmethod
    def parse(cls, constraint: str) -> VersionRange:
        """Read a constraint such as `>= 1.5, < 1.8`. An invalid condition is left for Terraform to report."""
        result = cls()
        for condition in constraint.split(","):
            if match := _CONDITION.fullmatch(condition.strip()):
                result &= cls(_spans(match["operator"], tuple(map(int, match["numbers"].split(".")))))
        return result

    def __and__(self, other: VersionRange) -> VersionRange:
        overlaps = ((max(own[0], each[0]), min(own[1], each[1])) for own in self.spans for each in other.spans)
        return VersionRange(tuple((start, end) for start, end in overlaps if start < end))

    def __bool__(self) -> bool:
        return bool(self.spans)

    def __contains__(self, version: str) -> bool:
        return bool(self & VersionRange.parse(version))

    @property
    def end(self) -> _Version:
        """The first version that is newer than all in the range, which must not be empty."""
        return self.spans[-1][1]

    def setup_input(self) -> str:
        """Return the version with which a setup action installs the newest release in the range."""
        if len(self.spans) == 1 and self.end == _UNLIMITED:
            return "latest"
        return " || ".join(_npm_range(start, end) for start, end in self.spans)


def _spans(operator: str, numbers: _Version) -> tuple[tuple[_Version, _Version], ...]:
    version = _padded(numbers)
    following = _incremented(version)
    if operator == "~>":
        # Only the last number may increase, so `~> 1` has no upper bound.
        return ((version, _incremented(numbers[:-1]) if numbers[:-1] else _UNLIMITED),)
    return {
        "": ((version, following),),
        "=": ((version, following),),
        "!=": ((_FIRST, version), (following, _UNLIMITED)),
        ">": ((following, _UNLIMITED),),
        ">=": ((version, _UNLIMITED),),
        "<": ((_FIRST, version),),
        "<=": ((_FIRST, following),),
    }[operator]


def _padded(numbers: _Version) -> _Version:
    return (*numbers, 0, 0)[:3]


def _incremented(numbers: _Version) -> _Version:
    return _padded((*numbers[:-1], numbers[-1] + 1))


def _npm_range(start: _Version, end: _Version) -> str:
    if end == _incremented(start):
        return _text(start)
    bounds = []
    if start != _FIRST:
        bounds.append(f">={_text(start)}")
    if end != _UNLIMITED:
        bounds.append(f"<{_text(end)}")
    return " ".join(bounds)


def _text(version: _Version) -> str:
    return ".".join(map(str, version))
