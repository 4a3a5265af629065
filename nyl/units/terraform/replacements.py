"""Recognize the replacements that are part of an ordinary release."""

import re
from collections.abc import Container, Iterable, Mapping
from dataclasses import replace
from typing import Any

from nyl.units.outcomes import ResourceAction, ResourceChange

ROUTINE_REPLACEMENTS = "routineReplacements"

_MODULE = r'module\.[^.\[]+(?:\[(?:\d+|"(?:[^"\\]|\\.)*")\])?\.'
_TYPE = re.compile(rf"(?:{_MODULE})*([^.]*)")


def routine_types(spec: Mapping[str, Any]) -> frozenset[str]:
    """Return the resource types that a unit lists in `routineReplacements`."""
    return frozenset(spec.get(ROUTINE_REPLACEMENTS, ()))


def resource_type(address: str) -> str:
    """Return the type in a resource's address, such as `aws_vpc` for `module.network["eu"].aws_vpc.main`."""
    match = _TYPE.match(address)
    return match[1] if match else ""


def replaces(change: ResourceChange, types: Container[str]) -> bool:
    """Return whether a change replaces a resource of one of the types."""
    return change.action is ResourceAction.REPLACE and resource_type(change.address) in types


def with_routine(changes: Iterable[ResourceChange], types: Container[str]) -> tuple[ResourceChange, ...]:
    """Mark the replacements of resources of the given types."""
    return tuple(replace(change, routine=replaces(change, types)) for change in changes)
