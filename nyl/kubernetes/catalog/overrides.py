"""Merge a Release's `applicationOverride` into the Argo CD Application that nyl generates for it.

`customized` splits an override such as `{metadata: {labels: {team: web}}}` into its leaves, and checks and sets each
one. The Release's ApplicationGroup must allow each field with a dotted glob, which `glob_matches` evaluates. Examples
are `metadata.labels.*`, `spec.info.**` and, for a key that contains dots, `metadata.annotations."example.com/*"`.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError, Problems
from nyl.core.structs import replace
from nyl.kubernetes.catalog.options import merged_options
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.resources import ApplicationGroup, ReleaseCustomization

_Path = tuple[str, ...]
_Glob = tuple[re.Pattern[str] | None, ...]
"""A regular expression for each segment of a glob, or None for `**`."""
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
"""Fields that a Release cannot override, regardless of its group's settings."""
_SEGMENT = re.compile(r'"([^"]+)"|([^."]+)')
"""One segment of a dotted glob, with or without quotes."""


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


@lru_cache(maxsize=1024)
def parse_path_glob(text: str) -> _Glob:
    """Parse a glob. `*` is a wildcard even in quotes. Raises ValueError."""
    segments: list[re.Pattern[str] | None] = []
    position = 0
    while match := _SEGMENT.match(text, position):
        quoted, plain = match.groups()
        segments.append(None if plain == "**" else re.compile(_segment_regex(quoted or plain)))
        position = match.end()
        if position == len(text):
            return tuple(segments)
        if text[position] != ".":
            break
        position += 1
    raise ValueError(f"{text!r} is not a valid path pattern")


def glob_matches(pattern: str, path: Sequence[str]) -> bool:
    """Match a whole path: `*` matches within one segment, `**` any number of segments. Raises ValueError."""
    return _matches(parse_path_glob(pattern), tuple(path))


def _segment_regex(segment: str) -> str:
    return "(?s:" + ".*".join(re.escape(part) for part in re.split(r"\*+", segment)) + ")"


def _matches(pattern: _Glob, path: tuple[str, ...]) -> bool:
    # `**` can match any number of keys, so track every position in the pattern that the keys so far can reach.
    positions = _skip_globstars(pattern, {0})
    for key in path:
        next_positions = set()
        for position in positions - {len(pattern)}:
            segment = pattern[position]
            if segment is None:  # `**` consumes the key, and may consume more.
                next_positions.add(position)
            elif segment.fullmatch(key):
                next_positions.add(position + 1)
        positions = _skip_globstars(pattern, next_positions)
    return len(pattern) in positions


def _skip_globstars(pattern: _Glob, positions: set[int]) -> set[int]:
    """Add the positions that follow a `**`, which may also match no key."""
    reachable = set(positions)
    for position in positions:
        while position < len(pattern) and pattern[position] is None:
            position += 1
            reachable.add(position)
    return reachable
