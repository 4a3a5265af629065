"""Recognize a plan that only reruns scripts whose triggers differ every time.

A `null_resource` with the trigger `timestamp()` is replaced in every plan. That is not drift, because no apply would
make the next plan empty. A trigger can also watch a live value, such as a server's address, so the type is not enough:
each new value must be unknown, or differ in a second plan.

Other types always count as drift, because their providers can plan real work with only unknown values.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from nyl.core.pointers import join, with_parents
from nyl.units.outcomes import ResourceAction, ResourceChange
from nyl.units.terraform.replacements import SCRIPT_TYPES, resource_type

_Json = Mapping[str, Any]
_NewValue = tuple[str, str]
"""An attribute's pointer and its JSON text, which is empty if the attribute is removed."""


def only_reruns_scripts(changes: Sequence[ResourceChange], plan: _Json, plan_again: Callable[[], _Json]) -> bool:
    """Return whether a JSON plan, which has these `changes`, only does what every plan would.

    `plan_again` is called only if a new value is known, such as a time that an `external` data source returns.
    """
    if not changes or not all(map(_is_rerun, changes)):
        return False
    values = _new_values(plan)
    # A plain `plantimestamp()` is known to vary, which saves the second plan.
    if time := plan.get("timestamp"):
        values = {(pointer, text) for pointer, text in values if time not in text}
    if not values:
        return True
    return values.isdisjoint(_new_values(plan_again()))


def _is_rerun(change: ResourceChange) -> bool:
    # A tainted script is replaced whatever its triggers are, and an apply does repair that.
    if change.leftover:
        return False
    is_script = resource_type(change.address) in SCRIPT_TYPES
    return is_script and change.action in (ResourceAction.REPLACE, ResourceAction.UPDATE)


def _new_values(plan: _Json) -> set[_NewValue]:
    """Return the known values that a plan changes in its scripts and outputs."""
    values = set[_NewValue]()
    for resource in plan.get("resource_changes", ()):
        if resource_type(resource["address"]) in SCRIPT_TYPES:
            values.update(_known_edits(resource["change"], join("/resources", resource["address"])))
    for name, change in plan.get("output_changes", {}).items():
        values.update(_known_edits(change, join("/outputs", name)))
    return values


def _known_edits(change: _Json, root: str) -> Iterator[_NewValue]:
    before = dict(_scalars(change.get("before"), root))
    after = dict(_scalars(change.get("after"), root))
    unknown = {pointer for pointer, text in _scalars(change.get("after_unknown"), root) if text == "true"}
    for pointer in before.keys() | after.keys():
        if before.get(pointer) != after.get(pointer) and unknown.isdisjoint(with_parents(pointer)):
            yield pointer, after.get(pointer, "")


def _scalars(value: Any, pointer: str) -> Iterator[tuple[str, str]]:
    """Yield each scalar separately, so that a varying one cannot hide a change in the same map or list."""
    if isinstance(value, list):
        value = dict(enumerate(value))
    if not isinstance(value, dict):
        yield pointer, json.dumps(value)
        return
    yield pointer, "{}"  # adding or removing an empty collection is a change too
    for key, item in value.items():
        yield from _scalars(item, join(pointer, key))
