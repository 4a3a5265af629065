"""Explain how a unit's inputs differ from those of its receipt, as `nyl plan --explain` shows it.

After an edit of `spec.command` and `main.py`, `changed_inputs` returns the field `~/command` with its old and new
value, and the file `~main.py`. `+` marks an addition, and `-` a removal. Only what the execution key covers counts.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from nyl.core import pointers
from nyl.core.canonical import canonical_json
from nyl.core.sentences import phrased
from nyl.engine.model.reads import ChangedRead
from nyl.engine.model.references import substitute
from nyl.engine.model.results import Explanation, ValueChange
from nyl.engine.rules.keys.dependency_runs import rerun_reason
from nyl.engine.rules.keys.execution_key import dependency_keys, keyed_spec
from nyl.project.units import UnitAddress
from nyl.state.model.documents import DesiredUnit, InputFile, InputRecord, Receipt
from nyl.units.driver import Driver
lazy from nyl.core.masking import combined_masker

_MAX_VALUE_LENGTH = 500


def changed_inputs(
    driver: Driver,
    spec: Mapping[str, Any] | None,
    inputs: InputRecord | None,
    recorded: DesiredUnit | None,
    receipt: Receipt | None,
    promoted: Mapping[str, Any] | None = None,
    reads: Iterable[ChangedRead] = (),
) -> Explanation | None:
    """Compare a unit's spec and inputs with the desired document that produced its receipt.

    Returns None if there is nothing to compare, as when a failed execution has replaced that document.

    If the unit still waits for a producer, its `spec` is unresolved. The caller then passes its `promoted` values
    by JSON pointer, even if there are none. The producers' outputs and the fingerprint are not compared in that case.
    """
    if spec is None or inputs is None or recorded is None or receipt is None:
        return None
    if receipt.execution_key != recorded.execution_key:
        return None
    if promoted is not None:
        # The unit waits for a producer, so compare the unresolved specs, with only the promoted values filled in.
        previously_promoted = dict(_values_at(recorded.resolved_spec, promoted))
        old_spec: Mapping[str, Any] = substitute(recorded.spec, previously_promoted)
        new_spec: Mapping[str, Any] = substitute(spec, promoted)
        other = list(_variable_differences(recorded.inputs, inputs))
    else:
        old_spec, new_spec = recorded.resolved_spec, spec
        other = _differences_outside_spec(driver, spec, inputs, recorded, receipt)
    if receipt.behavior_version != driver.behavior_version:
        other.append(f"driver behavior version changed from {receipt.behavior_version} to {driver.behavior_version}")
    before = keyed_spec(driver, old_spec, recorded.inputs.sources)
    after = keyed_spec(driver, new_spec, inputs.sources)
    fields = tuple(_field_differences(before, after, ""))
    changed_pointers = (field[1:] for field in fields)  # without the sign
    values = tuple(
        ValueChange(pointers.field_path(pointer, "spec"), _value_text(before, pointer), _value_text(after, pointer))
        for pointer in changed_pointers
    )
    files = (*_file_differences(recorded.inputs, inputs), *(file.sign + file.name for file in reads))
    return Explanation(fields, files, tuple(other), values)


def _differences_outside_spec(
    driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, recorded: DesiredUnit, receipt: Receipt
) -> list[str]:
    differences = list[str]()
    if recorded.inputs.fingerprint != inputs.fingerprint:
        # The fingerprint is normally the digest of what the unit's `fingerprint` command printed. A driver that
        # publishes Kubernetes manifests supplies it instead, by rendering the files of its deployment target.
        driver_supplies_fingerprint = hasattr(driver, "complete")
        subject = "the target's source files" if driver_supplies_fingerprint else "the fingerprint's output"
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
    # The execution key has the dependencies' keys without their names, so a renamed dependency is no change.
    if sorted(before.values()) == sorted(after.values()):
        return
    for address in sorted({*before, *after}, key=str):
        if address not in before or address not in after:
            yield f"the rerun dependency on {address} was {'added' if address in after else 'removed'}"
        elif before[address] != after[address]:
            text = f"the execution key of dependency {address} changed"
            yield phrased(text, for_people=f"the inputs of dependency {address} changed")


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
    # A file that the unit never reads, such as `dev.tfvars` in `prod`, is `unused` and does not count in the key.
    old = {(file.source, file.path): file for file in before.files if not file.unused}
    new = {(file.source, file.path): file for file in after.files}
    for key in sorted({*old, *new}):
        if key in new and new[key].unused:  # Leaving it out of `new` would report a newly unused file as removed.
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
