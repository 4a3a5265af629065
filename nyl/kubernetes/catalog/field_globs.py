"""Match the path of a nested field, such as `("metadata", "labels", "team")`, against a dotted glob.

Examples are `metadata.labels.*`, `spec.info.**` and, for a key with dots, `metadata.annotations."example.com/*"`.
"""

import re
from collections.abc import Sequence
from functools import lru_cache

_Glob = tuple[re.Pattern[str] | None, ...]
"""A regular expression for each segment of a glob, or None for `**`."""
_SEGMENT = re.compile(r'"([^"]+)"|([^."]+)')
"""One segment of a dotted glob, with or without quotes."""


@lru_cache(maxsize=1024)
def parse_path_glob(text: str) -> _Glob:
    """Parse a glob. `*` is a wildcard even in quotes. Raises ValueError."""
    segments: list[re.Pattern[str] | None] = []
    position = 0
    while match := _SEGMENT.match(text, position):
        quoted, plain = match.groups()
        segments.append(None if plain == "**" else re.compile(_segment_regex(quoted or plain)))
        position = match.end()
        if position == len(text):
            return tuple(segments)
        if text[position] != ".":
            break
        position += 1
    raise ValueError(f"{text!r} is not a valid path pattern")


def glob_matches(pattern: str, path: Sequence[str]) -> bool:
    """Match a whole path: `*` matches within one segment, `**` any number of segments. Raises ValueError."""
    return _matches(parse_path_glob(pattern), tuple(path))


def _segment_regex(segment: str) -> str:
    return "(?s:" + ".*".join(re.escape(part) for part in re.split(r"\*+", segment)) + ")"


def _matches(pattern: _Glob, path: tuple[str, ...]) -> bool:
    # `**` can match any number of keys, so track every position in the pattern that the keys so far can reach.
    positions = _skip_globstars(pattern, {0})
    for key in path:
        next_positions = set()
        for position in positions - {len(pattern)}:
            segment = pattern[position]
            if segment is None:  # `**` consumes the key, and may consume more.
                next_positions.add(position)
            elif segment.fullmatch(key):
                next_positions.add(position + 1)
        positions = _skip_globstars(pattern, next_positions)
    return len(pattern) in positions


def _skip_globstars(pattern: _Glob, positions: set[int]) -> set[int]:
    """Add the positions that follow a `**`, which may also match no key."""
    reachable = set(positions)
    for position in positions:
        while position < len(pattern) and pattern[position] is None:
            position += 1
            reachable.add(position)
    return reachable
