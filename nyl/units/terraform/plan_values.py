"""Redact, compare and hash the attribute values in a JSON plan.

`terraform show -json` describes a resource's new value with three trees of the same shape. `redact` merges them:

    after            {"size": 2, "password": "hunter2"}
    after_unknown    {"id": true}
    after_sensitive  {"password": true}
    redacted         {"size": 2, "password": SENSITIVE, "id": UNKNOWN}

`edits` compares two redacted values for the change digest. `ValueHasher` hashes each attribute separately, so that
`reconcile --plan` can apply the remainder of a reviewed plan. An attribute is identified by a JSON Pointer: `/size`.
"""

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
"""Represents a missing attribute, which differs from a null one."""
_VALUE_DIGEST_LENGTH = 16


class ValueHasher(Struct, frozen=True):
    """Hashes planned values, as in `{"aws_instance.web": {"/size": HASH, "/id": UNKNOWN_VALUE}}`.

    In place of a hash, an unknown attribute has the string `UNKNOWN_VALUE`, and a removed one has `NO_VALUE`.
    """

    key: str
    """The unit's execution key. It is hashed in place of a sensitive value, which redaction has removed."""
    mask: Callable[[str], str]
    """Masks the unit's secrets in a string."""

    def resources(self, entries: list[Any]) -> dict[str, dict[str, str]]:
        """Hash the new values in entries of the plan's `resource_changes`."""
        values = {object_address(entry): self._changed(entry["change"]) for entry in entries}
        return {address: changed for address, changed in values.items() if changed}

    def invocations(self, invocations: list[dict[str, Any]]) -> dict[str, dict[str, str]]:
        """Hash the configuration of each `action` block that the plan invokes."""
        values: dict[str, dict[str, str]] = {}
        for invocation in invocations:
            # One action can have several triggers, so pointers start with the trigger's hash: `/HASH/config/command`.
            # `/HASH/runs` is present even if the action has no configuration.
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
        # An attribute is not removed if its parent has a new value as a whole, such as an unknown one.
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
            # The value contains a secret. Its hash would reveal a short secret, and a hash of the masked text would be
            # the same for any other secret.
            return MASK
        hashed = [text, self.key] if has_marker(value, SENSITIVE) else text
        return digest(hashed)[-_VALUE_DIGEST_LENGTH:]


def object_address(resource: Mapping[str, Any]) -> str:
    """Return a resource's address, with the key of a deposed object."""
    deposed = f" (deposed object {resource['deposed']})" if "deposed" in resource else ""
    return f"{resource['address']}{deposed}"


def instance_address(resource: Mapping[str, Any], instance: Mapping[str, Any]) -> str:
    """Return the address of a resource's instance in a state file, such as `module.db.data.aws_vpc.main["eu"]`."""
    mode = "data" if resource.get("mode") == "data" else None
    name = ".".join(filter(None, (resource.get("module"), mode, resource.get("type"), resource.get("name"))))
    key = instance.get("index_key")
    if key is None:
        return name
    return name + json.dumps([key], ensure_ascii=False).replace("${", "$${").replace("%{", "%%{")  # HCL's escapes


def redact(value: Any, unknown: Any, sensitive: Any) -> Any:
    """Put `UNKNOWN` or `SENSITIVE` in `value` wherever the tree `unknown` or `sensitive` has `true`."""
    if sensitive is True:
        return SENSITIVE
    if unknown is True:
        return UNKNOWN
    if isinstance(value, dict) or isinstance(unknown, dict) or isinstance(sensitive, dict):
        values, unknowns, sensitives = (tree if isinstance(tree, dict) else {} for tree in (value, unknown, sensitive))
        names = values | unknowns  # an unknown attribute is missing from `value`
        if not names and value != {}:  # only the other trees are objects, as in redact(None, {}, {}), which is None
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
    """Compare two redacted values, and yield `[pointer, old, new]` for each attribute that may change.

    An attribute that becomes unknown or sensitive yields only `[pointer, new]`. The old value of an unknown attribute
    is often a counter or a timestamp that the server changes at any time.
    """
    if after is UNKNOWN or after is SENSITIVE:
        yield [pointer, after]
    elif isinstance(before, dict) and isinstance(after, dict):
        for name in sorted(before.keys() | after.keys()):
            yield from edits(before.get(name, _ABSENT), after.get(name, _ABSENT), join(pointer, name))
    elif isinstance(before, list) and isinstance(after, list) and len(before) == len(after) == 1:
        # Longer lists are compared as a whole, because they may be sets, whose items have no fixed position.
        yield from edits(before[0], after[0], join(pointer, "0"))
    elif json.dumps(before, sort_keys=True) != json.dumps(after, sort_keys=True):  # in Python, 1 == True
        yield [pointer, before, after]


def _at(items: list[Any], index: int) -> Any:
    return items[index] if index < len(items) else None


def _leaves(value: Any, pointer: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the pointer and value of each nested attribute that is not null, `[]` or `{}`.

    A list of several items is yielded as one value, because it may be a set, whose items have no fixed position.
    """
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
