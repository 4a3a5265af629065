"""Keep a receipt current if an upgrade of nyl or a `sensitive` mark is all that has changed the execution key.

Suppose that a one-time script has leaked an output, and a person marks it `sensitive: true`. That changes the key, but
must not run the script again. These functions compute the key as it was before such a change:

    Change                                               Function
    an output was marked as sensitive                    key_for_receipt, then without_sensitive_values
    nyl no longer hashes files that a unit never reads   key_for_receipt, through differs_only_in_unused_files
    nyl derives a `rerun: true` dependency               as_last_executed
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from itertools import combinations, islice
from typing import Any

from nyl.core.structs import replace
from nyl.engine.rules.attempts import last_success
from nyl.engine.rules.execution_key import dependency_keys, execution_key, without_reruns
from nyl.state.model.documents import DesiredUnit, InputRecord, ObservedUnit, Receipt
from nyl.units.driver import Driver, RecoveryPolicy

_MAX_SUBSETS = 256
"""Enough for every combination of eight sensitive outputs."""


def key_for_receipt(
    driver: Driver,
    spec: Mapping[str, Any],
    inputs: InputRecord,
    receipt: Receipt | None,
    recorded: DesiredUnit | None = None,
) -> str:
    """Return the execution key, or the receipt's key if only unused files or `sensitive` marks differ.

    `recorded` is the unit's desired document in nyl's state. Existing keys include the `sensitive` marks, so the hash
    cannot leave them out. Instead, this removes marks from the spec until its key matches the receipt's. It skips that
    search for a unit that is safe to repeat (`CONVERGE`), which just runs again.
    """
    key = execution_key(driver, spec, inputs)
    if receipt is None or receipt.execution_key == key:
        return key
    if differs_only_in_unused_files(driver, spec, inputs, receipt, recorded):
        return receipt.execution_key
    if not _sensitive_outputs(spec) or driver.recovery(spec) is RecoveryPolicy.CONVERGE:
        return key
    for outputs in _outputs_before_marks(spec):
        if execution_key(driver, {**spec, "outputs": outputs}, inputs) == receipt.execution_key:
            return receipt.execution_key
    return key


def differs_only_in_unused_files(
    driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, receipt: Receipt, recorded: DesiredUnit | None
) -> bool:
    """Return whether a receipt matches these inputs, except that an earlier nyl version hashed unused files too."""
    # If the unused files have not changed since, the old computation reproduces the receipt's key.
    unused = {(file.source, file.path) for file in inputs.files if file.unused}
    if unused and receipt.execution_key == key_with_unused_files(driver, spec, inputs, lambda _path: True):
        return True

    # Otherwise, use the old inputs in `recorded`, the desired document in nyl's state: hash them without the unused
    # files, and compare that with the present key. They must have produced the receipt, and with the same driver.
    if recorded is None or recorded.execution_key != receipt.execution_key:
        return False
    if receipt.behavior_version != driver.behavior_version or recorded.unit.kind != driver.kind:
        return False
    if not unused and not any(file.unused for file in recorded.inputs.files):
        return False  # No file is or was unused, so the keys differ for another reason.
    used_files = tuple(file for file in recorded.inputs.files if (file.source, file.path) not in unused)
    recomputed_key = execution_key(driver, recorded.resolved_spec, replace(recorded.inputs, files=used_files))
    return recomputed_key == execution_key(driver, spec, inputs)


def key_with_unused_files(
    driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, was_hashed: Callable[[str], bool]
) -> str:
    """Return the key of an earlier nyl version, which also hashed the unused files whose paths `was_hashed` accepts.

    An approval that has this key stays valid.
    """
    files = (replace(file, unused=file.unused and not was_hashed(file.path)) for file in inputs.files)
    return execution_key(driver, spec, replace(inputs, files=tuple(files)))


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
    `rerun: true` from it. Earlier versions added no such entry, so they computed another key. `app` read the outputs
    anyway, so its receipt stays valid until `db` runs again. In any other case, the spec is returned unchanged.

    `derived` has the receipts of the producers of such entries, here `db`. `recorded` and `observed` are the documents
    of `app` in nyl's state.
    """
    receipt = observed.receipt if observed else None
    deployed_document = last_success(recorded, observed) if recorded and derived else None
    if deployed_document is None or receipt is None:
        return resolved_spec
    # Each rerun entry has its producer's execution key. The upgrade added the entry if the last deployed spec lacked
    # that key, although the producer had finished before the unit started.
    known_rerun_keys = set(dependency_keys(deployed_document.resolved_spec).values())
    already_read = [producer for producer in derived if producer.finished_at.ns <= receipt.started_at.ns]
    keys_added_by_upgrade = {producer.execution_key for producer in already_read} - known_rerun_keys
    if not keys_added_by_upgrade:
        return resolved_spec
    earlier_spec = without_reruns(resolved_spec, keys_added_by_upgrade)
    return earlier_spec if execution_key(driver, earlier_spec, inputs) == receipt.execution_key else resolved_spec


def without_sensitive_values(
    desired: Mapping[str, DesiredUnit | None], observed: Mapping[str, ObservedUnit | None]
) -> dict[str, ObservedUnit]:
    """Remove the values of the outputs that `desired` marks as sensitive, and return only the changed documents."""
    cleaned = {}
    for name, document in desired.items():
        stored = observed.get(name)
        sensitive = _sensitive_outputs(document.resolved_spec) if document else []
        if stored is None or stored.receipt is None:
            continue
        if stored.receipt.outputs.keys() & sensitive:
            outputs = {output: value for output, value in stored.receipt.outputs.items() if output not in sensitive}
            cleaned[name] = replace(stored, receipt=replace(stored.receipt, outputs=outputs))
    return cleaned


def _sensitive_outputs(spec: Mapping[str, Any]) -> list[str]:
    return sorted(name for name, declaration in spec.get("outputs", {}).items() if declaration.get("sensitive"))


def _outputs_before_marks(spec: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the output declarations with some of the `sensitive` marks omitted or false."""
    outputs = spec["outputs"]
    for names in islice(_subsets(_sensitive_outputs(spec)), _MAX_SUBSETS):
        omitted = dict(outputs)
        set_to_false = dict(outputs)
        for name in names:
            omitted[name] = {field: value for field, value in outputs[name].items() if field != "sensitive"}
            set_to_false[name] = {**outputs[name], "sensitive": False}
        yield omitted
        yield set_to_false


def _subsets(names: list[str]) -> Iterator[tuple[str, ...]]:
    """Yield all the names first, and then each smaller selection, starting with single names."""
    yield tuple(names)
    for size in range(1, len(names)):
        yield from combinations(names, size)
