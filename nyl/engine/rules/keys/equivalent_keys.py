"""Keep a receipt current if an upgrade of nyl or a `sensitive` mark is all that has changed the execution key.

Suppose that the Terraform unit `db` in `prod` has `dev.tfvars` in its directory, and never reads it. nyl marks such a
file as `unused`, and leaves it out of the key. An earlier version hashed it too, so the receipt that it wrote has
another key. The upgrade alone must not run `db` again, so `key_for_receipt` returns the receipt's key.
`without_upgrade_reruns` does the same for a dependency that only the new version detects.

Likewise, a one-time script must not run again because a person marks a leaked output `sensitive: true`. It keeps its
receipt, without that value. Throughout, `recorded` is the unit's desired document in nyl's state.
"""

from collections.abc import Collection, Iterator, Mapping
from itertools import combinations, islice
from typing import Any

from nyl.core.structs import replace
from nyl.engine.rules.keys.execution_key import dependency_keys, execution_key, without_reruns
from nyl.engine.rules.resources.attempts import last_success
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
    """Return the execution key, or the receipt's key if only unused files or `sensitive` marks differ."""
    key = execution_key(driver, spec, inputs)
    if receipt is None or receipt.execution_key == key:
        return key
    is_equivalent = (
        _matches_with_unused_files(driver, spec, inputs, receipt)
        or _only_unused_files_changed(driver, spec, inputs, receipt, recorded)
        or _only_marks_changed(driver, spec, inputs, receipt)
    )
    return receipt.execution_key if is_equivalent else key


def _matches_with_unused_files(driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, receipt: Receipt) -> bool:
    """Check by hashing all files, as the earlier version did. This matches unless `dev.tfvars` was edited since."""
    if not any(file.unused for file in inputs.files):
        return False
    all_files = tuple(replace(file, unused=False) for file in inputs.files)
    return receipt.execution_key == execution_key(driver, spec, replace(inputs, files=all_files))


def _only_unused_files_changed(
    driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, receipt: Receipt, recorded: DesiredUnit | None
) -> bool:
    """Check by hashing the recorded inputs without the unused files. This matches even if `dev.tfvars` was edited."""
    # The recorded inputs must be those that produced the receipt, and with the same driver.
    if recorded is None or recorded.execution_key != receipt.execution_key:
        return False
    if receipt.behavior_version != driver.behavior_version or recorded.unit.kind != driver.kind:
        return False
    unused = {(file.source, file.path) for file in inputs.files if file.unused}
    if not unused and not any(file.unused for file in recorded.inputs.files):
        return False  # No file is or was unused, so the keys differ for another reason.
    used_files = tuple(file for file in recorded.inputs.files if (file.source, file.path) not in unused)
    recomputed_key = execution_key(driver, recorded.resolved_spec, replace(recorded.inputs, files=used_files))
    return recomputed_key == execution_key(driver, spec, inputs)


def _only_marks_changed(driver: Driver, spec: Mapping[str, Any], inputs: InputRecord, receipt: Receipt) -> bool:
    """Check by removing `sensitive` marks from the spec. Existing keys include them, so the hash cannot omit them."""
    # A unit that is safe to repeat (`CONVERGE`) just runs again.
    if not _sensitive_outputs(spec) or driver.recovery(spec) is RecoveryPolicy.CONVERGE:
        return False
    earlier_specs = ({**spec, "outputs": outputs} for outputs in _outputs_before_marks(spec))
    return any(execution_key(driver, earlier, inputs) == receipt.execution_key for earlier in earlier_specs)


def without_upgrade_reruns(
    driver: Driver,
    resolved_spec: Mapping[str, Any],
    inputs: InputRecord,
    recorded: DesiredUnit | None,
    observed: ObservedUnit | None,
    producer_receipts: Collection[Receipt],
) -> Mapping[str, Any]:
    """Return the spec without the dependencies that a nyl upgrade has added, if that reproduces the receipt's key.

    Suppose that the Terragrunt unit `app` has a `dependency` block for `db`. nyl derives a `dependsOn` entry with
    `rerun: true` from it, a *rerun entry*, so that `app` runs again whenever `db` does. Earlier versions added no such
    entry, so they computed another key. `app` read the outputs anyway, so its receipt stays valid until `db` runs
    again. In any other case, the spec is returned unchanged.
    """
    receipt = observed.receipt if observed else None
    deployed_document = last_success(recorded, observed) if recorded and producer_receipts else None
    if deployed_document is None or receipt is None:
        return resolved_spec
    # If `db` finished before `app` last started, `app` has read its outputs.
    already_read = [producer for producer in producer_receipts if producer.finished_at.ns <= receipt.started_at.ns]
    # A rerun entry has its producer's execution key. If `app` was deployed without the key of `db`, it is new.
    deployed_rerun_keys = set(dependency_keys(deployed_document.resolved_spec).values())
    keys_added_by_upgrade = {producer.execution_key for producer in already_read} - deployed_rerun_keys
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
