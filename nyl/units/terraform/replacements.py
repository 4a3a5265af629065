"""Recognize the replacements in a plan or an apply, and those that are part of an ordinary release."""

import re
from collections.abc import Collection, Container, Iterable, Mapping
from dataclasses import replace
from typing import Any

from nyl.units.outcomes import ResourceAction, ResourceChange

ROUTINE_REPLACEMENTS = "routineReplacements"
DEFAULT_ROUTINE_TYPES = frozenset({"aws_ecs_task_definition"})
"""Every new image replaces a task definition, which contains no data."""
SCRIPT_TYPES = frozenset({"null_resource", "terraform_data"})
"""These exist only in the state. Replacing one runs its provisioners, which can do anything."""

_MODULE = r'module\.[^.\[]+(?:\[(?:\d+|"(?:[^"\\]|\\.)*")\])?\.'
_TYPE = re.compile(rf"(?:{_MODULE})*([^.]*)")


def routine_types(spec: Mapping[str, Any]) -> frozenset[str]:
    """Return the resource types whose replacement counts as an update in a unit."""
    return default_routine_types(spec).union(spec.get(ROUTINE_REPLACEMENTS, ()))


def default_routine_types(spec: Mapping[str, Any]) -> frozenset[str]:
    """Return the routine types that a unit need not list. `when: destructive` stops every unlisted replacement."""
    approval = spec.get("approval")
    if isinstance(approval, Mapping) and approval.get("when") == "destructive":
        return frozenset()
    return DEFAULT_ROUTINE_TYPES


def resource_type(address: str) -> str:
    """Return the type in a resource's address, such as `aws_vpc` for `module.network["eu"].aws_vpc.main`."""
    match = _TYPE.match(address)
    return match[1] if match else ""


def is_replacement(actions: Collection[str]) -> bool:
    """Return whether the `actions` of a resource in a JSON plan replace it.

    With `lifecycle { destroy = false }`, the old object is forgotten instead of deleted. Its users still get a new one.
    """
    return "create" in actions and ("delete" in actions or "forget" in actions)


def replaces(change: ResourceChange, types: Container[str]) -> bool:
    """Return whether a change replaces a resource of one of the types."""
    return change.action is ResourceAction.REPLACE and resource_type(change.address) in types


def keeps_resources(changes: Collection[ResourceChange], stored: Collection[str]) -> bool:
    """Return whether no resource is deleted, replaced or created again. Routine replacements do not count.

    `stored` has the addresses in the state. A resource that was deleted outside Terraform is still among them.
    """
    if any(change.is_destructive for change in changes):
        return False
    created = {change.address for change in changes if change.action is ResourceAction.CREATE}
    moved = {change.address for change in changes if change.action is ResourceAction.MOVE}
    return created.isdisjoint(stored) and created.isdisjoint(moved)


def with_routine(changes: Iterable[ResourceChange], types: Container[str]) -> tuple[ResourceChange, ...]:
    """Mark the replacements of resources of the given types."""
    return tuple(replace(change, routine=replaces(change, types)) for change in changes)
