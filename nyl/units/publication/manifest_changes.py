"""Describe changed manifests as resource actions and as diffs without Secret data."""

import re
from collections.abc import Iterator, Mapping
from typing import Any

from nyl.core.canonical import digest_bytes
from nyl.core.diagnostics import Location, NylError
from nyl.core.text import counted
from nyl.core.yaml.io import dump
from nyl.kubernetes.model.differences import file_difference
from nyl.kubernetes.model.manifests import Manifest
from nyl.kubernetes.model.tree import FileFacts
from nyl.kubernetes.model.yaml_reading import read_manifests
from nyl.units.outcomes import ResourceAction, ResourceChange, ResourceValues

_MAX_DIFFS = 100
_MAX_CHARACTERS = 30_000
"""Half of a pull request comment, which omits a plan that does not fit."""

_HEADER = re.compile(rb"\A(?:#.*\n)+")
_SECRET_FIELDS = ("data", "stringData")
_LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_EFFECTS = {
    ResourceAction.DELETE: "will be removed",
    ResourceAction.REPLACE: "moves to another directory and may be recreated",
}

_Files = Mapping[str, bytes]


def resource_changes(old: _Files, new: _Files, facts: Mapping[str, FileFacts]) -> tuple[ResourceChange, ...]:
    """Return one action per changed object or state file. `facts` describes the new files.

    An object that changes its path counts as replaced, because its former Application may prune it.
    """
    actions = {_address(path, old[path]): ResourceAction.DELETE for path in old.keys() - new.keys()}
    for path, content in new.items():
        address = str(facts[path].identity or path)
        if address in actions:
            actions[address] = ResourceAction.REPLACE
        elif path not in old:
            actions[address] = ResourceAction.CREATE
        elif _HEADER.sub(b"", old[path]) != _HEADER.sub(b"", content):
            actions[address] = ResourceAction.UPDATE
    return tuple(ResourceChange(address, action) for address, action in sorted(actions.items()))


def resource_values(new: _Files, facts: Mapping[str, FileFacts]) -> ResourceValues:
    """Identify the content of each written object, without its provenance comments."""
    return {
        str(facts[path].identity or path): {"": digest_bytes(_HEADER.sub(b"", content))}
        for path, content in new.items()
    }


def destructions(resources: tuple[ResourceChange, ...]) -> tuple[str, ...]:
    """Return one line per removed or replaced object."""
    return tuple(f"{change.address} {_EFFECTS[change.action]}" for change in resources if change.is_destructive)


def manifest_diffs(old: _Files, new: _Files) -> Iterator[str]:
    """Yield unified diffs within the size limit: changed files first, then added and removed ones."""
    paths = sorted(old.keys() | new.keys(), key=lambda path: (path not in new, path not in old, path))
    room = _MAX_CHARACTERS
    omitted = len(paths)
    for path in paths[:_MAX_DIFFS]:
        diff = redacted_diff(path, old.get(path), new.get(path))
        if len(diff) <= room:
            room = room - len(diff)
            omitted = omitted - 1
            yield diff
    if omitted:
        yield f"{counted(omitted, 'diff')} not shown; run `nyl diff-tree` to see all changes\n"


def redacted_diff(path: str, old: bytes | None, new: bytes | None) -> str:
    """Return a file's unified diff without Secret data, or a notice if it cannot be checked for Secrets."""
    before = _parse(path, old)
    after = _parse(path, new)
    if (old is not None and before is None) or (new is not None and after is None):
        return f"{path}: diff not shown, because the file is not a single Kubernetes object\n"
    old, new = (
        None if value is None else dump(_redact(value, previous)).encode()
        for value, previous in ((before, None), (after, before))
    )
    return f"{path}: only comments or formatting change\n" if old == new else file_difference(path, old, new).diff


def _redact(value: Any, previous: Any) -> Any:
    """Hide the data of Secrets, including those nested in other objects. Mark values that differ from `previous`."""
    if isinstance(value, list):
        return [_redact(item, _child(previous, index)) for index, item in enumerate(value)]
    if not isinstance(value, dict):
        return value
    hidden = _SECRET_FIELDS if value.get("kind") == "Secret" else (_LAST_APPLIED,)
    return {key: (_hide if key in hidden else _redact)(item, _child(previous, key)) for key, item in value.items()}


def _hide(value: Any, previous: Any) -> Any:
    if isinstance(value, dict):
        return {key: _hide(item, _child(previous, key)) for key, item in value.items()}
    return "(sensitive value)" if previous in (None, value) else "(sensitive value, changed)"


def _child(parent: Any, key: str | int) -> Any:
    try:
        return parent[key]
    except (LookupError, TypeError):
        return None


def _address(path: str, content: bytes) -> str:
    value = _parse(path, content)
    is_named = value is not None and _child(value.get("metadata"), "name")
    return str(Manifest(value, (), Location(path, 1)).identity) if value and is_named else path


def _parse(path: str, content: bytes | None) -> dict[str, Any] | None:
    try:
        manifests = read_manifests((content or b"").decode(), path)
    except (NylError, UnicodeDecodeError):
        return None
    return manifests[0].value if len(manifests) == 1 else None
