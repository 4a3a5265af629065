"""Run a consumer again if its producer has executed without a change of its execution key.

Suppose that run 7 repairs the drift of `db`. Its key stays the same, and so does that of its consumer `app`. The inputs
and the receipt of `app` therefore have `dependency_runs`, such as `{"db": RUN}`. `rerun_reason` compares the two.

    Function that adds the IDs   Producers                                The consumer runs again after
    with_dependency_runs         `dependsOn` entries with `rerun: true`   each execution
    with_followed_runs           those whose resources it reads           an execution that may have changed an output
                                                                          or replaced a resource
"""

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

from nyl.core import structs
from nyl.core.text import enumerated
from nyl.engine.rules.keys.execution_key import rerun_dependencies
from nyl.project.units import UnitAddress
from nyl.state.model.documents import InputRecord, Receipt
from nyl.state.model.receipt_versions import records_output_changes


def with_dependency_runs(
    inputs: InputRecord, spec: Mapping[str, Any], receipt_of: Callable[[UnitAddress], Receipt | None]
) -> InputRecord:
    """Add to the inputs the ID of the run that last executed each dependency with `rerun: true`.

    Run IDs differ between environments, so they stay out of the consumer's key.
    """
    runs = {
        str(address): run for address in rerun_dependencies(spec) if (run := last_execution_run(receipt_of(address)))
    }
    return structs.replace(inputs, dependency_runs=runs) if runs else inputs


def last_execution_run(receipt: Receipt | None) -> str | None:
    """Return the run that last executed a `rerun: true` dependency, or None if its receipt is missing or too old.

    Suppose that an old nyl version, which wrote no `dependency_runs`, deployed both `db` and `app`. The receipt of
    `app` lacks the run of `db`, so returning that run would rerun `app` after the upgrade.
    """
    return receipt.run if receipt and receipt.dependency_runs is not None else None


def with_followed_runs(
    inputs: InputRecord, key: str, receipt: Receipt | None, producers: Mapping[UnitAddress, Receipt]
) -> InputRecord:
    """Add to the inputs a run ID for each producer whose resources the unit reads, as with a Terraform remote state.

    `key` and `receipt` belong to the reading unit. It runs again if its receipt lacks an added ID.
    """
    runs = {}
    for address, producer in producers.items():
        name = str(address)
        run = _run_id_for_reader(name, producer, receipt, key)
        if run is not None:
            runs[name] = run
    return structs.replace(inputs, dependency_runs={**inputs.dependency_runs, **runs}) if runs else inputs


def _run_id_for_reader(producer_name: str, producer: Receipt, reader: Receipt | None, reader_key: str) -> str | None:
    """Return the producer's `outputs_run`, unless that would rerun an up-to-date reader with an older nyl's receipt."""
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
    # If that is unknown, assume that no output changed, so that an upgrade reruns nothing.
    if not records_output_changes(producer):
        return False
    changed_at = producer.outputs_changed_at or producer.finished_at
    return changed_at.ns > reader.started_at.ns


def rerun_reason(inputs: InputRecord, receipt: Receipt | None) -> str:
    """Name the dependencies with `rerun: true` that have executed since a receipt, or return ""."""
    names = rerun_producers(inputs, receipt)
    return f"{enumerated(names)} ran again" if names else ""


def rerun_producers(inputs: InputRecord, receipt: Receipt | None) -> list[str]:
    """Return the producers whose executions since a receipt make the unit run again."""
    recorded = (receipt.dependency_runs or {}) if receipt else {}
    # Compare run IDs, not names, so that renaming a dependency reruns nothing. Count the IDs: if `db` and `cache` now
    # both have run 7, and the receipt has it only once, one of them is new.
    new_runs = Counter(inputs.dependency_runs.values()) - Counter(recorded.values())
    return [name for name, run in inputs.dependency_runs.items() if run in new_runs and recorded.get(name) != run]
