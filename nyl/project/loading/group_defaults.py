"""Merge the defaults of the EnvironmentGroups that select an Environment into its spec.

| One group | Another group | The Environment | Result |
| --- | --- | --- | --- |
| `values: {a: 1}` | `values: {b: 2}` | `values: {a: 3}` | `values: {a: 3, b: 2}` |
| `source: {revision: main}` | | `source: {}` | `source: {}`, because only `values` is merged recursively |
| `values: {a: 1}` | `values: {a: 2}` | Anything | NYL-GROUP-CONFLICT |
"""

from collections.abc import Iterable, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, Problems
from nyl.project.resources import EnvironmentGroup

_VALUES = "values"
_Origins = dict[str, EnvironmentGroup]
"""The group that first set each default, by a field path such as `values.region`."""


class _Conflict(Struct, frozen=True):
    """Two groups that set different defaults for the field at `path`."""

    path: str
    one: EnvironmentGroup
    other: EnvironmentGroup


def merged_spec(
    spec: Mapping[str, Any],
    name: str,
    labels: Mapping[str, str],
    groups: Iterable[EnvironmentGroup],
    problems: Problems,
) -> dict[str, Any]:
    """Return the spec of the Environment `name` with its defaults, and add each conflict to `problems`."""
    defaults: dict[str, Any] = {}
    origins: _Origins = {}
    for group in sorted(groups, key=lambda group: group.name):
        if all(labels.get(key) == value for key, value in group.match_labels.items()):
            for conflict in _add_defaults(defaults, group, origins):
                problems.add(_conflict_error(name, conflict))
    result = {**defaults, **spec}
    if _VALUES in defaults:
        result[_VALUES] = deep_merge(defaults[_VALUES], spec.get(_VALUES, {}))
    return result


def deep_merge(under: Mapping[str, Any], over: Mapping[str, Any]) -> dict[str, Any]:
    """Merge two mappings recursively. `over` takes precedence."""
    result = dict(under)
    for key, value in over.items():
        existing = result.get(key)
        if isinstance(existing, dict) and isinstance(value, dict):
            result[key] = deep_merge(existing, value)
        else:
            result[key] = value
    return result


def _add_defaults(defaults: dict[str, Any], group: EnvironmentGroup, origins: _Origins) -> list[_Conflict]:
    conflicts: list[_Conflict] = []
    for field, value in group.defaults.items():
        if field == _VALUES:
            conflicts += _add_values(defaults.setdefault(_VALUES, {}), value, (_VALUES,), group, origins)
        elif field in defaults and not _json_equal(defaults[field], value):
            conflicts.append(_Conflict(field, origins[field], group))
        else:
            defaults[field] = value
            origins.setdefault(field, group)
    return conflicts


def _add_values(
    into: dict[str, Any], values: Mapping[str, Any], path: tuple[str, ...], group: EnvironmentGroup, origins: _Origins
) -> list[_Conflict]:
    conflicts: list[_Conflict] = []
    for key, value in values.items():
        field = ".".join((*path, key))
        existing = into.get(key)
        if key not in into:
            into[key] = _copy_mappings(value)
            _record_origin(into[key], (*path, key), group, origins)
        elif isinstance(existing, dict) and isinstance(value, dict):
            conflicts += _add_values(existing, value, (*path, key), group, origins)
        elif not _json_equal(existing, value):
            conflicts.append(_Conflict(field, origins[field], group))
    return conflicts


def _copy_mappings(value: Any) -> Any:
    """Copy nested mappings for merging in place. Unlike `deepcopy`, this also separates YAML aliases."""
    return {key: _copy_mappings(item) for key, item in value.items()} if isinstance(value, dict) else value


def _record_origin(value: Any, path: tuple[str, ...], group: EnvironmentGroup, origins: _Origins) -> None:
    origins.setdefault(".".join(path), group)
    if isinstance(value, dict):
        for key, child in value.items():
            _record_origin(child, (*path, key), group, origins)


def _json_equal(one: Any, other: Any) -> bool:
    """Compare JSON values strictly: `true` differs from `1`."""
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(_json_equal(one[key], other[key]) for key in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(map(_json_equal, one, other, strict=False))
    return type(one) is type(other) and bool(one == other)


def _conflict_error(environment: str, conflict: _Conflict) -> NylError:
    one = conflict.one
    other = conflict.other
    return NylError(
        Code.GROUP_CONFLICT,
        f"{other.location}: EnvironmentGroups {one.name} ({one.location}) and {other.name} set conflicting "
        f"defaults for `spec.{conflict.path}` of Environment {environment}.",
        "remove the default from one group, or change its `spec.environmentSelector`",
        location=other.location,
        environment=environment,
    )
