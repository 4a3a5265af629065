"""Redact, compare and hash the attribute values in a JSON plan."""

import json
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.masking import MASK
from nyl.core.pointers import get, join, with_parents
from nyl.units.outcomes import NO_VALUE, UNKNOWN_VALUE

SENSITIVE = {"nyl": "sensitive"}
UNKNOWN = {"nyl": "known after apply"}
_ABSENT = "\0absent"
_VALUE_DIGEST_LENGTH = 16


class ValueHasher(Struct, frozen=True):
    """Builds `Planned.values`."""

    key: str
    mask: Callable[[str], str]

    def resources(self, entries: list[Any]) -> dict[str, dict[str, str]]:
        """Hash the new values of the plan's changed resources."""
        values = {object_address(entry): self._changed(entry["change"]) for entry in entries}
        return {address: changed for address, changed in values.items() if changed}

    def invocations(self, invocations: list[dict[str, Any]]) -> dict[str, dict[str, str]]:
        """Hash the configuration of each action that the plan invokes."""
        values: dict[str, dict[str, str]] = {}
        for invocation in invocations:
            prefix = join("", self._hash(invocation["trigger"]))
            leaves = _leaves({"config": invocation["after"], "runs": True}, prefix)
            hashes = values.setdefault(invocation["address"], {})
            hashes.update((pointer, self._hash(value)) for pointer, value in leaves)
        return values

    def _changed(self, change: Mapping[str, Any]) -> dict[str, str]:
        """Hash the attributes that an update changes, or all attributes of a new object."""
        after = dict(_leaves(redact(change.get("after"), change.get("after_unknown"), change.get("after_sensitive"))))
        if "create" in change["actions"]:
            return {pointer: self._hash(value) for pointer, value in after.items()}
        if change["actions"] != ["update"]:
            return {}
        before = _leaves(change.get("before"))
        removed = [pointer for pointer, _ in before if after.keys().isdisjoint(with_parents(pointer))]
        changed = {
            pointer: self._hash(value) for pointer, value in after.items() if _may_change(change, pointer, value)
        }
        return dict.fromkeys(removed, NO_VALUE) | changed

    def _hash(self, value: Any) -> str:
        if has_marker(value, UNKNOWN):
            return UNKNOWN_VALUE
        text = json.dumps(value, sort_keys=True, ensure_ascii=False)
        if self.mask(text) != text:
            # The value's hash would reveal a short secret, and that of its masked text would match any other secret.
            return MASK
        hashed = [text, self.key] if has_marker(value, SENSITIVE) else text
        return digest(hashed)[-_VALUE_DIGEST_LENGTH:]


def object_address(resource: Mapping[str, Any]) -> str:
    """Return a resource's address, with the key of a deposed object."""
    deposed = f" (deposed object {resource['deposed']})" if "deposed" in resource else ""
    return f"{resource['address']}{deposed}"


def redact(value: Any, unknown: Any, sensitive: Any) -> Any:
    """Replace the parts of a value that are true in the same-shaped `unknown` and `sensitive` masks with markers."""
    if sensitive is True:
        return SENSITIVE
    if unknown is True:
        return UNKNOWN
    if isinstance(value, dict) or isinstance(unknown, dict) or isinstance(sensitive, dict):
        values, unknowns, sensitives = (tree if isinstance(tree, dict) else {} for tree in (value, unknown, sensitive))
        names = values | unknowns  # an unknown attribute is missing from `value`
        if not names and value != {}:
            return value
        return {name: redact(values.get(name), unknowns.get(name), sensitives.get(name)) for name in names}
    if isinstance(value, list) or isinstance(unknown, list):
        items, unknown_items, sensitive_items = (
            tree if isinstance(tree, list) else [] for tree in (value, unknown, sensitive)
        )
        length = max(len(items), len(unknown_items))
        return [redact(_at(items, i), _at(unknown_items, i), _at(sensitive_items, i)) for i in range(length)]
    return value


def has_marker(value: Any, marker: object) -> bool:
    """Return whether a redacted value contains `SENSITIVE` or `UNKNOWN` at any depth."""
    if value is marker or not isinstance(value, dict | list):
        return value is marker
    return any(has_marker(item, marker) for item in (value.values() if isinstance(value, dict) else value))


def edits(before: Any, after: Any, pointer: str = "") -> Iterator[list[Any]]:
    """Compare two redacted values, and yield the pointer and both values of each attribute that may change.

    An attribute that becomes unknown has no old value here, because it is often a counter or a time of the server.
    """
    if after is UNKNOWN or after is SENSITIVE:
        yield [pointer, after]
    elif isinstance(before, dict) and isinstance(after, dict):
        for name in sorted(before.keys() | after.keys()):
            yield from edits(before.get(name, _ABSENT), after.get(name, _ABSENT), join(pointer, name))
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after) == 1:
        yield from edits(before[0], after[0], join(pointer, "0"))
    elif json.dumps(before, sort_keys=True) != json.dumps(after, sort_keys=True):  # in Python, 1 == True
        yield [pointer, before, after]


def _at(items: list[Any], index: int) -> Any:
    return items[index] if index < len(items) else None


def _leaves(value: Any, pointer: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the attributes that are not null. A list of several items is one value, because sets have no order."""
    if type(value) is dict and value is not SENSITIVE and value is not UNKNOWN:
        for name, item in value.items():
            yield from _leaves(item, join(pointer, name))
    elif isinstance(value, list) and len(value) == 1:
        yield from _leaves(value[0], join(pointer, "0"))
    elif value not in (None, []):
        yield pointer, value


def _may_change(change: Mapping[str, Any], pointer: str, redacted: Any) -> bool:
    try:
        return has_marker(redacted, UNKNOWN) or get(change["before"], pointer) != get(change["after"], pointer)
    except KeyError:
        return True
