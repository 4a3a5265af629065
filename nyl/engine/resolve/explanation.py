"""Compare a unit's inputs with those of its receipt for `nyl plan --explain`."""

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import Any

from nyl.core.canonical import canonical_json
from nyl.core.masking import combined_masker
from nyl.core.pointers import field_path, get, join
from nyl.core.structs import replace
from nyl.engine.model.references import substitute
from nyl.engine.model.results import Explanation, ValueChange
from nyl.engine.prepare.preflight import CheckedUnit
from nyl.engine.recovery.ledger import Ledger
from nyl.engine.resolve.resolver import Resolution
from nyl.engine.rules.decision import outdated_reason
from nyl.engine.rules.execution_key import dependency_keys, keyed_spec
from nyl.project.units import UnitAddress
from nyl.state.model.documents import InputRecord

_MAX_VALUE_LENGTH = 500

OUTSIDE = Explanation(other=("the unit is outside the ownership set and has no new inputs to compare",))


def explain(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> Explanation:
    """Compare a resolution with the desired document that produced the receipt.

    This is impossible after a failed attempt, which replaces that document.
    """
    if resolution.resolved_spec is None or resolution.inputs is None:
        return Explanation(other=(resolution.decision.reason or "the unit is not resolved",))
    return _compare(unit, resolution.resolved_spec, resolution.inputs, ledger, {})


def explain_own_inputs(
    unit: CheckedUnit, inputs: InputRecord, ledger: Ledger, promoted: Mapping[str, Any], *, has_fingerprint: bool
) -> Explanation:
    """Compare a blocked unit's unresolved spec, promoted values and files with those of its receipt."""
    recorded = ledger.desired_of(unit.name)
    inputs = replace(inputs, fingerprint=recorded.inputs.fingerprint if recorded else None)
    explanation = _compare(unit, None, inputs, ledger, promoted)
    if has_fingerprint and recorded is not None:
        note = "its fingerprint or rendered manifests depend on its producers and were not compared"
        return replace(explanation, other=(*explanation.other, note))
    return explanation


def _compare(
    unit: CheckedUnit,
    resolved: Mapping[str, Any] | None,
    inputs: InputRecord,
    ledger: Ledger,
    promoted: Mapping[str, Any],
) -> Explanation:
    observed, recorded = ledger.observed_of(unit.name), ledger.desired_of(unit.name)
    receipt = observed.receipt if observed else None
    if receipt is None or recorded is None:
        return Explanation(other=("the unit has no receipt to compare with",))
    if receipt.execution_key != recorded.execution_key:
        return Explanation(other=("the receipt's inputs are no longer stored because a later execution failed",))
    other = list(_other(recorded.inputs, inputs))
    if resolved is None:
        old = substitute(recorded.spec, dict(_values_at(recorded.resolved_spec, promoted)))
        new = substitute(unit.rendered.spec, promoted)
    else:
        old, new = recorded.resolved_spec, resolved
        other += _dependencies(dependency_keys(old), dependency_keys(new))
    if receipt.behavior_version != unit.driver.behavior_version:
        other.append(outdated_reason(receipt, unit.driver.behavior_version))
    before = keyed_spec(unit.driver, old, recorded.inputs.sources)
    after = keyed_spec(unit.driver, new, inputs.sources)
    fields = tuple(_differences(before, after, ""))
    values = tuple(
        ValueChange(field_path(pointer, "spec"), _value_text(before, pointer), _value_text(after, pointer))
        for pointer in (field[1:] for field in fields)
    )
    return Explanation(fields, tuple(_files(recorded.inputs, inputs)), tuple(other), values)


def _values_at(spec: Mapping[str, Any], pointers: Iterable[str]) -> Iterator[tuple[str, Any]]:
    for pointer in pointers:
        with suppress(KeyError):
            yield pointer, get(spec, pointer)


def _value_text(spec: Mapping[str, Any], pointer: str) -> str | None:
    """Format a spec value. Specs are stored in Git and only refer to secrets, so masking is a precaution."""
    try:
        text = combined_masker().mask(json.dumps(get(spec, pointer), ensure_ascii=False))
    except KeyError:
        return None
    return text if len(text) <= _MAX_VALUE_LENGTH else f"{text[:_MAX_VALUE_LENGTH]}…"


def _differences(before: object, after: object, pointer: str) -> Iterator[str]:
    pairs = _children(before, after)
    if pairs is None:
        if canonical_json(before) != canonical_json(after):  # as in execution keys, 1 equals 1.0 but not true
            yield f"~{pointer}"
        return
    old, new = pairs
    for key in sorted({*old, *new}):
        child = join(pointer, key)
        if key not in old:
            yield f"+{child}"
        elif key not in new:
            yield f"-{child}"
        else:
            yield from _differences(old[key], new[key], child)


def _children(before: object, after: object) -> tuple[Mapping[str, object], Mapping[str, object]] | None:
    if isinstance(before, Mapping) and isinstance(after, Mapping):
        return before, after
    if isinstance(before, list) and isinstance(after, list):
        return _by_index(before), _by_index(after)
    return None


def _by_index(items: list[object]) -> dict[str, object]:
    return {str(at): item for at, item in enumerate(items)}


def _files(before: InputRecord, after: InputRecord) -> Iterator[str]:
    old = {(file.source, file.path): file for file in before.files}
    new = {(file.source, file.path): file for file in after.files}
    for key in sorted({*old, *new}):
        name = f"{key[1]} (of {key[0]})" if key[0] else key[1]
        if key not in old:
            yield f"+{name}"
        elif key not in new:
            yield f"-{name}"
        elif old[key] != new[key]:
            yield f"~{name}"


def _other(before: InputRecord, after: InputRecord) -> Iterator[str]:
    if before.fingerprint != after.fingerprint:
        yield "the fingerprint's output changed"
    if before.variables != after.variables:
        yield f"the unit's environment variables changed from {_names(before)} to {_names(after)}"


def _dependencies(before: Mapping[UnitAddress, str], after: Mapping[UnitAddress, str]) -> Iterator[str]:
    if sorted(before.values()) == sorted(after.values()):
        return
    for address in sorted({*before, *after}, key=str):
        if address not in before or address not in after:
            yield f"the rerun dependency on {address} was {'added' if address in after else 'removed'}"
        elif before[address] != after[address]:
            yield f"the execution key of dependency {address} changed"


def _names(inputs: InputRecord) -> str:
    return ", ".join(inputs.variables) or "none"
