"""Name the versions of one unit. Different versions never share a label.

A version is named by a release value, such as the tag `1.2`, if that is the only one in which the environments differ,
or else the only one that is promoted, an artifact, or named as an image, tag or digest. `NODE_VERSION: 26` thus names
no version while it is equal everywhere. Without such a value, a version is named by its origin.

A commit in a label is that environment's own origin, because people paste it into a rollback. With another
environment's, they could restore a different tag. Equal versions can therefore have different labels.
"""

import re
from collections.abc import Mapping, Sequence

from msgspec import Struct

from nyl.core import pointers
from nyl.core.masking import MASK
from nyl.engine.model.references import is_reference
from nyl.engine.rules.versions.release_values import comparable, is_digest, short_value

_LONGEST_VALUE = 24
_COMMIT_LENGTH = 8
_IMAGE_NAME = re.compile(r"(?:image|tag|digest)$", re.IGNORECASE)


class Unlabelled(Struct, frozen=True):
    """A cell: the number of its version, its origin, its masked release values by pointer, and its written spec."""

    number: int
    origin: str
    values: Mapping[str, str]
    spec: Mapping[str, object]


def labels(cells: Sequence[Unlabelled]) -> list[str]:
    """Return a label for each cell."""
    by_commit = [cell.origin[:_COMMIT_LENGTH] for cell in cells]
    candidates = [by_commit]
    if values := _naming_values(cells):
        by_value = [short_value(value) for value in values]
        if all(0 < len(text) <= _LONGEST_VALUE and MASK not in text for text in by_value):
            candidates = [by_commit, by_value] if any(map(is_digest, values)) else [by_value, by_commit]
    numbers = [cell.number for cell in cells]
    for names in candidates:
        if len(set(names)) == len(set(zip(names, numbers, strict=True))):
            return names
    return [f"{commit} #{number}" for commit, number in zip(by_commit, numbers, strict=True)]


def _naming_values(cells: Sequence[Unlabelled]) -> list[str] | None:
    """Return each cell's value of the one field that can name all versions, if there is such a field."""
    shared = [field for field in cells[0].values if all(field in cell.values for cell in cells)]
    differing = [field for field in shared if len({comparable(cell.values[field]) for cell in cells}) > 1]
    fields = differing or [field for field in shared if any(_names_image(cell, field) for cell in cells)]
    if len(fields) != 1:
        return None
    values = [cell.values[fields[0]] for cell in cells]
    # Two stages' own builds of one version have different digests, but can have the same tag.
    by_version = {(cell.number, short_value(value)) for cell, value in zip(cells, values, strict=True)}
    return values if len(by_version) == len({cell.number for cell in cells}) else None


def _names_image(cell: Unlabelled, field: str) -> bool:
    if _IMAGE_NAME.search(field):
        return True
    try:
        written = pointers.get(cell.spec, field)
    except KeyError:  # A driver has added the field.
        return False
    if not is_reference(written):
        return False
    output = written.get("fromUnit", {}).get("output")
    return output is None or _IMAGE_NAME.search(output) is not None
