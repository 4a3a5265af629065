"""Find the changes in a Terraform plan that can lose data."""

import re
from collections.abc import Iterable

from nyl.units.outcomes import ResourceAction, ResourceChange

ROUTINE_TYPES = frozenset({"terraform_data", "null_resource", "aws_ecs_task_definition"})
"""Ordinary releases replace these. They are built in because a rollback's old commit cannot be given a new setting."""

_MODULE = r'module\.[^.\[]+(?:\[(?:\d+|"(?:[^"\\]|\\.)*")\])?\.'
_TYPE = re.compile(rf"(?:{_MODULE})*([^.]*)")


def lost_resources(changes: Iterable[ResourceChange]) -> tuple[ResourceChange, ...]:
    """Return the deletions, and the replacements of resources that may contain data."""
    return tuple(change for change in changes if change.is_destructive and not _is_routine(change))


def _is_routine(change: ResourceChange) -> bool:
    return change.action is ResourceAction.REPLACE and _resource_type(change.address) in ROUTINE_TYPES


def _resource_type(address: str) -> str:
    match = _TYPE.match(address)
    return match[1] if match else ""
