"""Compute the execution key, a digest of everything that determines a unit's effects, and explain why it changed.

Editing a unit's `command` changes its `execution_key`, so the unit runs again. Editing its `timeout` does not, because
that field is *neutral*: it is left out of the key. See docs/concepts/how-nyl-works.md.

The functions form four groups, in this order:

1. The key. It includes the keys of the `dependsOn` entries that have `rerun: true`.
2. Run IDs. A producer can execute again with the same key, as for a drift repair. A consumer's receipt therefore also
   records its producers' run IDs, and `rerun_reason` compares them. Two functions add these IDs to the inputs:
   * `with_dependency_runs` is for `rerun: true` dependencies. Each of their executions runs the consumer again.
   * `with_followed_runs` is for producers whose resources the unit reads, as through a Terraform remote state. Only an
     execution that may have changed an output or replaced a resource runs the consumer again.
3. Keys of earlier nyl versions, which `as_last_executed` and `differs_only_in_unused_files` accept, so that an upgrade
   does not run a unit again. `key_with_unused_files` computes such a key, so that an earlier approval stays valid.
4. `changed_inputs`, which lists the differences for a report.
"""

import json
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from nyl.core import pointers, structs
from nyl.core.canonical import canonical_json, digest
from nyl.core.masking import combined_masker
from nyl.core.sentences import phrased
from nyl.core.text import enumerated
from nyl.engine.model.references import substitute
from nyl.engine.model.results import Explanation, ValueChange
from nyl.engine.rules.attempts import last_success
from nyl.project.units import DEPENDENCY_DIRECTORIES, DEPENDENCY_RESOURCES, UnitAddress
from nyl.state.model.documents import DesiredUnit, InputFile, InputRecord, ObservedUnit, Receipt
from nyl.units.driver import Driver

_MAX_VALUE_LENGTH = 500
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
_NEUTRAL_UNLESS_REDEFINED = ("attestations", "forwardOnly")
_VERSIONS_WITHOUT_OUTPUT_TRACKING = ("0.1.0", "0.2.0", "0.3.0", "0.4.0")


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
    common = (name for name in _NEUTRAL_UNLESS_REDEFINED if name in spec and not defines_field(driver, name))
    excluded = _NEUTRAL_COMMON.union(driver.neutral_fields, common)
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
    """Return the spec without `rerun: true` on the `dependsOn` entries that have one of these execution keys."""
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


def with_dependency_runs(
    inputs: InputRecord, spec: Mapping[str, Any], receipt_of: Callable[[UnitAddress], Receipt | None]
) -> InputRecord:
    """Add to the inputs the ID of the run that last executed each dependency with `rerun: true`.

    After a drift repair, --reapply or a recreation, a dependency has the same key but a new run ID. Run IDs differ
    between environments, so they stay out of the consumer's key.
    """
    runs = {str(address): run for address in rerun_dependencies(spec) if (run := followed_run(receipt_of(address)))}
    return structs.replace(inputs, dependency_runs=runs) if runs else inputs


def followed_run(receipt: Receipt | None) -> str | None:
    """Return the run ID that `with_dependency_runs` records, or None if the dependency's receipt is missing or too old.

    Earlier nyl versions recorded no `dependency_runs`. Counting their runs as new would rerun consumers on an upgrade.
    """
    return receipt.run if receipt and receipt.dependency_runs is not None else None


def with_followed_runs(
    inputs: InputRecord, key: str, receipt: Receipt | None, producers: Mapping[UnitAddress, Receipt]
) -> InputRecord:
    """Add to the inputs a run ID for each producer whose resources the unit reads, as with a Terraform remote state.

    `key` and `receipt` belong to that consumer, called the *reader*. It runs again if its receipt lacks an added ID.
    """
    runs = {}
    for address, producer in producers.items():
        name = str(address)
        run = _run_to_record(name, producer, receipt, key)
        if run is not None:
            runs[name] = run
    return structs.replace(inputs, dependency_runs={**inputs.dependency_runs, **runs}) if runs else inputs


def _run_to_record(producer_name: str, producer: Receipt, reader: Receipt | None, reader_key: str) -> str | None:
    """Return the run ID to record for a producer. It is `outputs_run`, with two exceptions for older receipts."""
    if reader is None or reader.execution_key != reader_key:  # The reader runs in any case.
        return outputs_run(producer)
    recorded_run = (reader.dependency_runs or {}).get(producer_name)
    if recorded_run is None:
        # The reader last ran before nyl knew of this producer. It runs again only if the producer has changed since.
        return outputs_run(producer) if _missed_change(reader, producer) else None
    if recorded_run == producer.run:
        # nyl 0.5.0 records the producer's latest run instead of `outputs_run`. That reader is up to date too.
        return producer.run
    return outputs_run(producer)


def outputs_run(receipt: Receipt) -> str:
    """Return the run that may last have changed one of a producer's outputs or replaced one of its resources."""
    return receipt.outputs_run or receipt.run


def _missed_change(reader: Receipt, producer: Receipt) -> bool:
    """Return whether the producer's outputs may have changed after the reader's last execution started."""
    # These versions did not record whether an output changed. Assume that none did, so that an upgrade reruns nothing.
    if producer.nyl_version in _VERSIONS_WITHOUT_OUTPUT_TRACKING:
        return False
    changed_at = producer.outputs_changed_at or producer.finished_at
    return changed_at.ns > reader.started_at.ns


def rerun_reason(inputs: InputRecord, receipt: Receipt | None) -> str:
    """Name the dependencies with `rerun: true` that have executed since a receipt, or return ""."""
    recorded = (receipt.dependency_runs or {}) if receipt else {}
    # Compare run IDs, not names, so that renaming a dependency reruns nothing. Count the IDs, because one run can
    # execute several dependencies.
    new_runs = Counter(inputs.dependency_runs.values()) - Counter(recorded.values())
    names = [name for name, run in inputs.dependency_runs.items() if run in new_runs and recorded.get(name) != run]
    return f"{enumerated(names)} ran again" if names else ""


def as_last_executed(
    driver: Driver,
    resolved_spec: Mapping[str, Any],
    inputs: InputRecord,
    recorded: DesiredUnit | None,
    observed: ObservedUnit | None,
    derived: Collection[Receipt],
) -> Mapping[str, Any]:
    """Return the spec without the reruns that a nyl upgrade has added, if that reproduces the receipt's key.

    Suppose that the Terragrunt unit `app` has a `dependency` block for `db`. nyl derives a `dependsOn` entry with
    `rerun: true` from it, and `derived` has the receipt of `db`. Earlier versions added no such entry, so they computed
    another key. `app` read the outputs anyway, so its receipt stays valid until `db` runs again.

    In any other case, the spec is returned unchanged.
    """
    receipt = observed.receipt if observed else None
    last_deployed = last_success(recorded, observed) if recorded and derived else None
    if last_deployed is None or receipt is None:
        return resolved_spec
    # Remove a rerun only if the deployed spec lacked it, and its producer had finished before the unit last started.
    deployed_keys = set(dependency_keys(last_deployed.resolved_spec).values())
    already_read = [producer for producer in derived if producer.finished_at.ns <= receipt.started_at.ns]
    keys_added_by_upgrade = {producer.execution_key for producer in already_read} - deployed_keys
    if not keys_added_by_upgrade:
        return resolved_spec
    earlier_spec = without_reruns(resolved_spec, keys_added_by_upgrade)
    return earlier_spec if execution_key(driver, earlier_spec, inputs) == receipt.execution_key else resolved_spec


def key_with_unused_files(
    driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, was_hashed: Callable[[str], bool]
) -> str:
    """Return the key of an earlier nyl version, which also hashed the unused files whose paths `was_hashed` accepts."""
    files = (structs.replace(file, unused=file.unused and not was_hashed(file.path)) for file in inputs.files)
    return execution_key(driver, spec, structs.replace(inputs, files=tuple(files)))


def differs_only_in_unused_files(
    driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, receipt: Receipt, recorded: DesiredUnit | None
) -> bool:
    """Return whether a receipt matches these inputs, except that an earlier nyl version hashed unused files too."""
    # If the unused files have not changed since, the old computation reproduces the receipt's key.
    unused = {(file.source, file.path) for file in inputs.files if file.unused}
    if unused and receipt.execution_key == key_with_unused_files(driver, spec, inputs, lambda _path: True):
        return True

    # Otherwise, hash the `recorded` document again without the unused files, and compare that with the present key.
    # This requires that the document produced the receipt, and that the driver has not changed since.
    if recorded is None or recorded.execution_key != receipt.execution_key:
        return False
    if receipt.behavior_version != driver.behavior_version or recorded.unit.kind != driver.kind:
        return False
    if not unused and not any(file.unused for file in recorded.inputs.files):
        return False  # No file is or was unused, so the keys differ for another reason.
    used_files = tuple(file for file in recorded.inputs.files if (file.source, file.path) not in unused)
    recomputed_key = execution_key(driver, recorded.resolved_spec, structs.replace(recorded.inputs, files=used_files))
    return recomputed_key == execution_key(driver, spec, inputs)


def changed_inputs(
    driver: Driver,
    spec: Mapping[str, Any] | None,
    inputs: InputRecord | None,
    recorded: DesiredUnit | None,
    receipt: Receipt | None,
    promoted: Mapping[str, Any] | None = None,
) -> Explanation | None:
    """Compare a unit's spec and inputs with the desired document that produced its receipt.

    Returns None if there is nothing to compare, as when a failed execution has replaced that document.

    Without `promoted`, `spec` must be resolved. For a unit that still waits for its producers, pass the unresolved spec
    and its `promoted` values by JSON pointer, or `{}`. The producers' values and the fingerprint are then not compared.
    """
    if spec is None or inputs is None or recorded is None or receipt is None:
        return None
    if receipt.execution_key != recorded.execution_key:
        return None
    if promoted is None:  # `spec` is resolved
        old_spec, new_spec = recorded.resolved_spec, spec
        other = _other_differences(driver, spec, inputs, recorded, receipt)
    else:
        previously_promoted = dict(_values_at(recorded.resolved_spec, promoted))
        old_spec, new_spec = substitute(recorded.spec, previously_promoted), substitute(spec, promoted)
        other = list(_variable_differences(recorded.inputs, inputs))
    if receipt.behavior_version != driver.behavior_version:
        other.append(f"driver behavior version changed from {receipt.behavior_version} to {driver.behavior_version}")
    before = keyed_spec(driver, old_spec, recorded.inputs.sources)
    after = keyed_spec(driver, new_spec, inputs.sources)
    # Each field is a sign and a JSON pointer, such as `~/command`.
    fields = tuple(_field_differences(before, after, ""))
    values = tuple(
        ValueChange(pointers.field_path(pointer, "spec"), _value_text(before, pointer), _value_text(after, pointer))
        for pointer in (field[1:] for field in fields)
    )
    return Explanation(fields, tuple(_file_differences(recorded.inputs, inputs)), tuple(other), values)


def _other_differences(
    driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, recorded: DesiredUnit, receipt: Receipt
) -> list[str]:
    """Describe the changes to a resolved unit's fingerprint, environment variables and `rerun` dependencies."""
    differences = list[str]()
    if recorded.inputs.fingerprint != inputs.fingerprint:
        # A driver with `complete`, as for a Kubernetes publication, supplies the fingerprint itself by rendering.
        subject = "the target's source files" if hasattr(driver, "complete") else "the fingerprint's output"
        differences.append(f"{subject} changed")
    differences += _variable_differences(recorded.inputs, inputs)
    differences += _dependency_differences(dependency_keys(recorded.resolved_spec), dependency_keys(spec))
    if not differences and (reason := rerun_reason(inputs, receipt)):
        differences.append(reason)
    return differences


def _variable_differences(before: InputRecord, after: InputRecord) -> Iterator[str]:
    if before.variables != after.variables:
        yield f"the unit's environment variables changed from {_variable_names(before)} to {_variable_names(after)}"


def _variable_names(inputs: InputRecord) -> str:
    return ", ".join(inputs.variables) or "none"


def _values_at(spec: Mapping[str, Any], wanted: Iterable[str]) -> Iterator[tuple[str, Any]]:
    for pointer in wanted:
        with suppress(KeyError):
            yield pointer, pointers.get(spec, pointer)


def _dependency_differences(before: Mapping[UnitAddress, str], after: Mapping[UnitAddress, str]) -> Iterator[str]:
    if sorted(before.values()) == sorted(after.values()):
        return
    for address in sorted({*before, *after}, key=str):
        if address not in before or address not in after:
            yield f"the rerun dependency on {address} was {'added' if address in after else 'removed'}"
        elif before[address] != after[address]:
            yield phrased(
                f"the execution key of dependency {address} changed", f"the inputs of dependency {address} changed"
            )


def _field_differences(before: object, after: object, pointer: str) -> Iterator[str]:
    """Yield the pointers of the added (`+`), removed (`-`) and changed (`~`) values."""
    pairs = _children(before, after)
    if pairs is None:
        if canonical_json(before) != canonical_json(after):  # as in execution keys, 1 equals 1.0 but not true
            yield f"~{pointer}"
        return
    old, new = pairs
    for key in sorted({*old, *new}):
        child = pointers.join(pointer, key)
        if key not in old:
            yield f"+{child}"
        elif key not in new:
            yield f"-{child}"
        else:
            yield from _field_differences(old[key], new[key], child)


def _children(before: object, after: object) -> tuple[Mapping[str, object], Mapping[str, object]] | None:
    if isinstance(before, Mapping) and isinstance(after, Mapping):
        return before, after
    if isinstance(before, list) and isinstance(after, list):
        return _by_index(before), _by_index(after)
    return None


def _by_index(items: list[object]) -> dict[str, object]:
    return {str(at): item for at, item in enumerate(items)}


def _value_text(spec: Mapping[str, Any], pointer: str) -> str | None:
    """Format a spec value. Specs are stored in Git and only refer to secrets, so masking is a precaution."""
    try:
        text = combined_masker().mask(json.dumps(pointers.get(spec, pointer), ensure_ascii=False))
    except KeyError:
        return None
    return text if len(text) <= _MAX_VALUE_LENGTH else f"{text[:_MAX_VALUE_LENGTH]}…"


def _file_differences(before: InputRecord, after: InputRecord) -> Iterator[str]:
    old = {(file.source, file.path): file for file in before.files if not file.unused}
    new = {(file.source, file.path): file for file in after.files}
    for key in sorted({*old, *new}):
        if key in new and new[key].unused:
            continue
        if key not in old:
            yield _file_entry("+", new[key])
        elif key not in new:
            yield _file_entry("-", old[key])
        elif old[key] != new[key]:
            yield _file_entry("~", new[key])


def _file_entry(sign: str, file: InputFile) -> str:
    entry = sign + file.path
    return phrased(f"{entry} (of {file.source})", for_people=entry) if file.source else entry
