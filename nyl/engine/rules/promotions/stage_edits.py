"""Describe a unit's edits so that they can be compared between the stages of a promotion.

Stages differ in their names and sizes, so one edit of a template gives each stage other values. A field is therefore
identified by its path alone. A file is identified by its changed lines, because each stage may have its own copy.
"""

from collections import Counter
from collections.abc import Hashable, Iterator, Mapping, Sequence, Set

from msgspec import Struct

from nyl.core.pointers import join


class UnitEdits(Struct, frozen=True):
    """The edits that a pull request makes to a unit in one environment."""

    declared: Set[Hashable] = frozenset()
    """The edits of the unit's spec and files."""
    rendered: Set[str] | None = frozenset()
    """The changed fields of its manifests, or None if they cannot be rendered."""


def has_unplanned_edits(edits: UnitEdits, planned: Sequence[UnitEdits]) -> bool:
    """Return whether a unit is known to have an edit that none of the `planned` stages has."""
    if set(edits.declared).difference(*(stage.declared for stage in planned)):
        return True
    remaining = set(edits.rendered or ())
    for stage in planned:
        if stage.rendered is None:
            return False
        remaining -= stage.rendered
    return bool(remaining)


def changed_fields(before: object, after: object) -> set[str]:
    """Return the paths whose values differ. They omit list indexes, because a stage may have more items."""
    old = Counter(_fields(before, ""))
    new = Counter(_fields(after, ""))
    return {path for path, _ in (old - new) + (new - old)}


def value_edits(before: Mapping[str, object], after: Mapping[str, object]) -> set[Hashable]:
    """Return the edits of an Environment's values. A person sets these for each stage, so the new value counts too."""
    added = set(_fields(after, "")).difference(_fields(before, ""))
    return {*added, *((path, None) for path in changed_fields(before, after))}


def line_edit(before: bytes, after: bytes) -> Hashable:
    """Return the lines that an edit removes and adds. Spaces are ignored, because `terraform fmt` aligns them."""
    old = Counter(tuple(line.split()) for line in before.splitlines())
    new = Counter(tuple(line.split()) for line in after.splitlines())
    return frozenset(old - new), frozenset(new - old)


def _fields(value: object, path: str) -> Iterator[tuple[str, str]]:
    if isinstance(value, Mapping):
        for key, item in value.items():
            yield from _fields(item, join(path, key))
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _fields(item, path)
    else:
        yield path, repr(value)
