"""Match environments against the lines of `github.stages`."""

from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase

OTHERS = "*"


def listed_stage(lines: Sequence[str], name: str, labels: Mapping[str, str]) -> int | None:
    """Return the index of the last line that lists an environment by name, pattern or label. `*` does not count."""
    for index in reversed(range(len(lines))):
        if any(_matches(word, name, labels) for word in stage_words(lines[index])):
            return index
    return None


def unlisted_stage(lines: Sequence[str]) -> int:
    """Return the index of the line with `*`, or else the position after the last line."""
    return next((index for index, line in enumerate(lines) if OTHERS in stage_words(line)), len(lines))


def stage_words(line: str) -> list[str]:
    """Split a line into its names, patterns and labels."""
    return line.partition("#")[0].replace(",", " ").split()


def _matches(pattern: str, name: str, labels: Mapping[str, str]) -> bool:
    key, separator, value = pattern.partition("=")
    return labels.get(key) == value if separator else pattern != OTHERS and fnmatchcase(name, pattern)
