"""Compute the execution key, a digest of everything that determines a unit's effects.

Editing a unit's `command` changes its `execution_key`, so the unit runs again. Editing its `timeout` does not, because
that field is *neutral*: `keyed_spec` leaves it out of the key.

A unit with `dependsOn: [{unit: db, rerun: true}]` also runs when the key of `db` changes. `with_dependency_keys` writes
that key into the entry, from which `execution_key` reads it. See docs/concepts/how-nyl-works.md.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from typing import Any

from nyl.core import pointers
from nyl.core.canonical import digest
from nyl.project.units import DEPENDENCY_DIRECTORIES, DEPENDENCY_RESOURCES, UnitAddress
from nyl.state.model.documents import InputRecord
from nyl.units.driver import Driver

_NEUTRAL_COMMON = frozenset(
    {
        "enabled",
        "dependsOn",
        DEPENDENCY_DIRECTORIES,
        DEPENDENCY_RESOURCES,
        "approval",
        "deletionPolicy",
        "timeout",
        "movedFrom",
    }
)
_NEUTRAL_UNLESS_REDEFINED = ("attestations", "forwardOnly")  # A driver may have its own fields with these names.


def execution_key(driver: Driver, resolved_spec: Mapping[str, Any], inputs: InputRecord) -> str:
    """Hash the kind, behavior version, resolved spec, input files, fingerprint and environment variable names.

    A driver increases its *behavior version* to run all its units again. The *fingerprint* is the digest of what the
    unit's `fingerprint` command printed. A file is `unused` if the unit does not read it, as with the variable file of
    another environment, or the configuration of a nested root module.

    Commit IDs, provenance, and nyl and tool versions are excluded. The keys of `rerun` dependencies are included
    without their names, so that renaming a dependency does not change the key.
    """
    dependencies = sorted(dependency_keys(resolved_spec).values())
    return digest(
        {
            "apiVersion": driver.api_version,
            "kind": driver.kind,
            "behaviorVersion": driver.behavior_version,
            "spec": keyed_spec(driver, resolved_spec, inputs.sources),
            "files": [
                [file.source, file.path, file.digest, file.executable] for file in inputs.files if not file.unused
            ],
            "fingerprint": inputs.fingerprint,
            "variables": list(inputs.variables),
            **({"dependencies": dependencies} if dependencies else {}),
        }
    )


def keyed_spec(driver: Driver, spec: Mapping[str, Any], sources: Iterable[str]) -> dict[str, Any]:
    """Return the part of a spec that is included in the key. `sources` has the JSON pointers of its source fields.

    Neutral fields are excluded. So are pinned commits, because the key includes the content read from them.
    """
    not_redefined = (name for name in _NEUTRAL_UNLESS_REDEFINED if name in spec and not defines_field(driver, name))
    excluded = _NEUTRAL_COMMON.union(driver.neutral_fields, not_redefined)
    kept = {name: value for name, value in spec.items() if name not in excluded}
    # `env.allowEmptySecrets` is neutral too. If `env` has nothing else, the key is that of a spec without `env`.
    if "allowEmptySecrets" in kept.get("env", ()):
        env = {name: value for name, value in kept.pop("env").items() if name != "allowEmptySecrets"}
        kept |= {"env": env} if env else {}
    for pointer in sources:
        with suppress(KeyError):  # a neutral source field was already removed
            source = pointers.get(kept, pointer)
            kept = pointers.replace(kept, pointer, {name: value for name, value in source.items() if name != "commit"})
    return kept


def defines_field(driver: Driver | None, name: str) -> bool:
    """Return whether a kind has its own field of this name, which replaces the common one."""
    return driver is not None and name in driver.schema().get("properties", ())


def with_dependency_keys(spec: Mapping[str, Any], key_of: Callable[[UnitAddress], str]) -> Mapping[str, Any]:
    """Resolve the `dependsOn` entries that have `rerun: true` by adding the dependency's `executionKey` to each."""
    if not any(map(_reruns, spec.get("dependsOn", ()))):
        return spec
    entries = [
        {**entry, "executionKey": key_of(_address(entry))} if _reruns(entry) else entry for entry in spec["dependsOn"]
    ]
    return {**spec, "dependsOn": entries}


def dependency_keys(resolved_spec: Mapping[str, Any]) -> dict[UnitAddress, str]:
    """Return the execution keys that `with_dependency_keys` added, by dependency."""
    return {_address(entry): entry["executionKey"] for entry in resolved_spec.get("dependsOn", ()) if _reruns(entry)}


def rerun_dependencies(spec: Mapping[str, Any]) -> list[UnitAddress]:
    """Return the `dependsOn` entries that have `rerun: true`."""
    return [_address(entry) for entry in spec.get("dependsOn", ()) if _reruns(entry)]


def without_reruns(resolved_spec: Mapping[str, Any], keys: Collection[str]) -> Mapping[str, Any]:
    """Remove `rerun: true` from the entries with these `keys`, to get the key of a nyl version that did not add it."""
    entries = list[Any]()
    for entry in resolved_spec.get("dependsOn", ()):
        if _reruns(entry) and entry["executionKey"] in keys:
            entries.append({name: value for name, value in entry.items() if name not in ("rerun", "executionKey")})
        else:
            entries.append(entry)
    return {**resolved_spec, "dependsOn": entries}


def _reruns(entry: object) -> bool:
    return isinstance(entry, dict) and bool(entry.get("rerun"))


def _address(entry: Mapping[str, Any]) -> UnitAddress:
    return UnitAddress(entry["unit"], entry.get("environment"))
