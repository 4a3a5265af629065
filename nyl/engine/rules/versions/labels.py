"""Name the versions of one unit. Different versions never share a label.

A version is named by a release value, such as the tag `1.2`, if that is the only one in which the environments differ,
or the only one that the unit has. Otherwise it is named by its origin.
"""

from collections.abc import Mapping, Sequence

from nyl.core.masking import MASK
from nyl.engine.rules.versions.release_values import comparable, is_digest, short_value

_LONGEST_VALUE = 24
_COMMIT_LENGTH = 8

type Values = Sequence[Mapping[str, str]]
"""The masked release values of each environment that runs one version."""


def labels(versions: Sequence[Values], origins: Sequence[str]) -> list[str]:
    """Return a label for each version. `origins` has each one's commit."""
    by_commit = [commit[:_COMMIT_LENGTH] for commit in origins]
    candidates = [by_commit]
    if values := _naming_values(versions):
        by_value = [short_value(value) for value in values]
        if all(0 < len(text) <= _LONGEST_VALUE and MASK not in text for text in by_value):
            candidates = [by_commit, by_value] if any(map(is_digest, values)) else [by_value, by_commit]
    numbered = [f"{commit} #{number}" for number, commit in enumerate(by_commit, 1)]
    return next((names for names in candidates if len(set(names)) == len(names)), numbered)


def _naming_values(versions: Sequence[Values]) -> list[str] | None:
    """Return each version's value of the one field that can name them all, if there is such a field."""
    cells = [cell for version in versions for cell in version]
    shared = [field for field in cells[0] if all(field in cell for cell in cells)]
    fields = [field for field in shared if _varies(field, cells)] or shared
    if len(fields) != 1 or any(_varies(fields[0], version) for version in versions):
        return None
    return [version[0][fields[0]] for version in versions]


def _varies(field: str, cells: Values) -> bool:
    return len({comparable(cell[field]) for cell in cells}) > 1
