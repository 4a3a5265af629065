"""Merge a Release's `applicationOverride` into the Argo CD Application that nyl generates for it.

`customized` splits an override such as `{metadata: {labels: {team: web}}}` into its leaves, and checks and sets each
one. The Release's ApplicationGroup must allow each field with a dotted glob, such as `metadata.labels.*`.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.structs import replace
from nyl.kubernetes.catalog.field_globs import glob_matches
from nyl.kubernetes.catalog.options import merged_options
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import ApplicationGroup, ReleaseCustomization

_Path = tuple[str, ...]
_ADDED_OPTIONS: _Path = ("spec", "syncPolicy", "+syncOptions")
_PROTECTED: tuple[_Path, ...] = (
    ("apiVersion",),
    ("kind",),
    ("metadata", "name"),
    ("metadata", "namespace"),
    ("metadata", "finalizers"),
    ("spec", "project"),
    ("spec", "source"),
    ("spec", "sources"),
    ("spec", "sourceHydrator"),
    ("spec", "destination"),
    ("spec", "syncPolicy"),
    ("operation",),
    ("status",),
)
"""Fields that a Release cannot override, regardless of its group's settings. `_ADDED_OPTIONS` is exempt."""


class _Change(Struct, frozen=True):
    """One leaf of an override: a scalar, a list or an empty mapping."""

    path: _Path
    value: Any

    def __str__(self) -> str:
        return ".".join(f'"{key}"' if "." in key else key for key in self.path)


def customized(application: Manifest, override: Mapping[str, Any], group: ApplicationGroup, at: Location) -> Manifest:
    """Merge the override of the Release located at `at` into its Application.

    `spec.syncPolicy.+syncOptions` adds options and replaces those with the same key. Raises NYL-OVERRIDE-REFUSED for
    each field that is not allowed.
    """
    if not override:
        return application
    problems = Problems()
    value: dict[str, Any] = dict(application.value)
    for change in _changes(override, ()):
        reason = _reason_to_reject(change, group.customization) or _type_mismatch(change, application.value)
        if reason is not None:
            problems.add(_override_error(change, reason, group, at))
        elif change.path == _ADDED_OPTIONS:
            options = merged_options(value["spec"]["syncPolicy"].get("syncOptions", ()), change.value)
            value = _set_path(value, (*change.path[:-1], "syncOptions"), options)
        else:
            value = _set_path(value, change.path, change.value)
    problems.raise_any()
    return replace(application, value=value, provenance=(*application.provenance, f"customized by {at.file}"))


def _changes(override: Mapping[str, Any], parent: _Path) -> Iterator[_Change]:
    for key, value in override.items():
        path = (*parent, key)
        if isinstance(value, Mapping) and value:
            yield from _changes(value, path)
        else:
            yield _Change(path, value)


def _reason_to_reject(change: _Change, customization: ReleaseCustomization) -> str | None:
    if change.path == _ADDED_OPTIONS:
        return _reason_to_reject_options(change.value, customization.allowed_sync_options)
    if _is_protected(change):
        return "Releases can never override this field"
    if change.path[-1].startswith("+"):
        return "only `spec.syncPolicy.+syncOptions` supports appending to a list"
    if change.value is None:
        return "an override cannot remove fields"
    paths = [change.path, *_nested_paths(change.value, change.path)]
    if any(glob_matches(pattern, path) for pattern in customization.denied_paths for path in paths):
        return "the field matches `deniedPaths`"
    if not any(glob_matches(pattern, change.path) for pattern in customization.allowed_paths):
        return "the field does not match `allowedPaths`"
    return None


def _reason_to_reject_options(options: Any, allowed: tuple[str, ...]) -> str | None:
    if not isinstance(options, list) or not all(isinstance(option, str) for option in options):
        return "the value must be a list of strings"
    refused = [option for option in options if option not in allowed and option.partition("=")[0] not in allowed]
    return f"`allowedSyncOptions` does not include {', '.join(refused)}" if refused else None


def _is_protected(change: _Change) -> bool:
    return any(change.path[: len(prefix)] == prefix for prefix in _PROTECTED)


def _nested_paths(value: Any, parent: _Path) -> Iterator[_Path]:
    """Yield the paths inside a list, such as `spec.info.0.name`. Setting the list sets them too."""
    if not isinstance(value, list | Mapping):
        return
    items = enumerate(value) if isinstance(value, list) else value.items()
    for key, child in items:
        path = (*parent, str(key))
        yield path
        yield from _nested_paths(child, path)


def _type_mismatch(change: _Change, application: Mapping[str, Any]) -> str | None:
    """Return the reason to reject a change that replaces a mapping with another type, or the reverse.

    Such a change would affect more than the path that the group allows.
    """
    current: Any = application
    for key in change.path:
        if not isinstance(current, Mapping):
            return "its parent field is not a mapping"
        if key not in current:
            return None
        current = current[key]
    if isinstance(current, Mapping) != isinstance(change.value, Mapping):
        return "an override cannot change a field to or from a mapping"
    return None


def _override_error(change: _Change, reason: str, group: ApplicationGroup, at: Location) -> NylError:
    fix = "remove the field from the override"
    if not _is_protected(change):
        fix += ", or allow it in the group's `spec.releaseCustomization`"
    return NylError(
        Code.OVERRIDE_REFUSED,
        f"The `applicationOverride` at {at} sets `{change}`, which ApplicationGroup {group.name} at {group.location} "
        f"does not allow: {reason}.",
        fix,
        location=at,
    )


def _set_path(value: Mapping[str, Any], path: _Path, new: Any) -> dict[str, Any]:
    key, *rest = path
    if rest:
        return {**value, key: _set_path(value.get(key) or {}, tuple(rest), new)}
    if isinstance(new, Mapping):  # Mappings are merged, so `labels: {}` keeps the existing labels.
        return {**value, key: {**value.get(key, {}), **new}}
    return {**value, key: new}
