"""A driver that plans replacements and deletions as OpenTofu does, in a fraction of the time."""

import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from nyl_test_drivers.base import TestDriver

from nyl.core.canonical import digest
from nyl.units.completion import Completion
from nyl.units.driver import (
    Capability,
    Driver,
    ExecutionContext,
    ReceiptFacts,
    RecoveryPolicy,
    ResolvedUnit,
    TeardownOrder,
    confirms,
)
from nyl.units.inputs import Inputs
from nyl.units.outcomes import (
    Failed,
    FailureCategory,
    NativeCommand,
    NativeOutcome,
    Outcome,
    Planned,
    PlanOutcome,
    Removed,
    ResourceAction,
    ResourceChange,
    Succeeded,
    TeardownOutcome,
    Uncertain,
    Verified,
    VerifyOutcome,
    Waiting,
)
from nyl.units.source_project import SourceProject


class Disk(TestDriver):
    """A file in `$DISKS` that contains `values.zone`. Another zone replaces it.

    Each replacement and deletion appends its plan to `$DISKS/destroyed`. The file `$DISKS/<unit>.fault` makes the unit
    end with `failed` or `uncertain`, or keeps its teardown `waiting`. With `cancelled`, a person presses Ctrl-C.
    `unsafe` disables automatic retries.
    """

    api_version = "disks.nyl.example/v1"
    kind = "Disk"

    def schema(self) -> Mapping[str, Any]:
        fields = {"values": {"type": "object"}, "unsafe": {"type": "boolean"}}
        return {"type": "object", "properties": fields, "required": []}

    def capabilities(self, spec: Mapping[str, Any]) -> frozenset[Capability]:
        return frozenset(Capability) - {Capability.INSPECT}

    def recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        return RecoveryPolicy.MANUAL if spec.get("unsafe") else RecoveryPolicy.CONVERGE

    def teardown_recovery(self, spec: Mapping[str, Any]) -> RecoveryPolicy:
        return self.recovery(spec)

    def inputs(self, spec: Mapping[str, Any]) -> Inputs:
        return Inputs(private=True)  # an empty directory is faster than a checkout

    def plan(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> PlanOutcome:
        return _change(unit)

    def plan_teardown(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> PlanOutcome:
        return _deletion(unit)

    def verify(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> VerifyOutcome:
        return Verified(bool(_change(unit).text))

    def native(
        self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts, arguments: Sequence[str]
    ) -> NativeOutcome:
        return NativeCommand(arguments, {})

    @confirms
    def execute(self, unit: ResolvedUnit, context: ExecutionContext) -> Outcome:
        planned = _change(unit)
        if stopped := context.confirm(lambda: planned) or _fault(unit):
            return stopped
        return _apply(unit, planned)

    @confirms
    def teardown(
        self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts, order: TeardownOrder
    ) -> TeardownOutcome:
        planned = _deletion(unit)
        if stopped := context.confirm(lambda: planned) or _fault(unit):
            return stopped
        if _read(unit, ".fault") == "cancelled":
            context.cancellation.cancel()
            return Uncertain("the run was cancelled")
        if _read(unit, ".fault") == "waiting" and not order.confirm_removed:
            return Waiting("the disk is still attached")
        _record(planned)
        _file(unit).unlink()
        return Removed()


class SnapshottedDisk(Disk):
    """A disk whose teardown would be incomplete."""

    kind = "SnapshottedDisk"

    def complete(self, unit: ResolvedUnit, source: SourceProject) -> Completion:
        return Completion(unit.spec, readiness=("its snapshots would remain",))

    recall = complete


class UncheckedDisk(Disk):
    """A disk that can be planned, but whose execution neither submits its plan nor compares a digest."""

    kind = "UncheckedDisk"

    def capabilities(self, spec: Mapping[str, Any]) -> frozenset[Capability]:
        return frozenset({Capability.PLAN})

    def execute(self, unit: ResolvedUnit, context: ExecutionContext) -> Outcome:
        return _apply(unit, _change(unit))


class UnlistedDisk(UncheckedDisk):
    """A disk whose plan has `destructions` instead of `resources`."""

    kind = "UnlistedDisk"

    def plan(self, unit: ResolvedUnit, context: ExecutionContext, receipt: ReceiptFacts) -> PlanOutcome:
        planned = _change(unit)
        destroyed = tuple(change.address for change in planned.resources or () if change.is_destructive)
        return Planned(planned.text, planned.digest, destructions=destroyed)


def drivers() -> tuple[Driver, ...]:
    """The entry point."""
    return (Disk(), SnapshottedDisk(), UncheckedDisk(), UnlistedDisk())


def _apply(unit: ResolvedUnit, planned: Planned) -> Succeeded:
    _record(planned)
    _file(unit).write_text(unit.spec["values"]["zone"])
    return Succeeded(outputs={name: unit.spec["values"][name] for name in unit.outputs})


def _file(unit: ResolvedUnit, suffix: str = "") -> Path:
    return Path(os.environ["DISKS"], f"{unit.name}{suffix}")


def _read(unit: ResolvedUnit, suffix: str = "") -> str:
    file = _file(unit, suffix)
    return file.read_text() if file.exists() else ""


def _fault(unit: ResolvedUnit) -> Failed | Uncertain | None:
    failed = Failed(FailureCategory.EXECUTION, not unit.spec.get("unsafe"), "the quota is exceeded")
    return {"failed": failed, "uncertain": Uncertain("the connection was lost")}.get(_read(unit, ".fault"))


def _change(unit: ResolvedUnit) -> Planned:
    old = _read(unit)
    new = unit.spec["values"]["zone"]
    if old == new:
        return Planned("", digest(""), resources=(), document=b"")
    if not old:
        return _planned(unit, ResourceAction.CREATE, f"will be created in zone {new}")
    return _planned(unit, ResourceAction.REPLACE, f"must be replaced to move from zone {old} to zone {new}")


def _deletion(unit: ResolvedUnit) -> Planned:
    return _planned(unit, ResourceAction.DELETE, f"will be destroyed in zone {_read(unit)}")


def _planned(unit: ResolvedUnit, action: ResourceAction, description: str) -> Planned:
    change = ResourceChange(f"disk.{unit.name}", action)
    text = f"{change.address} {description}"
    return Planned(text, digest(text), resources=(change,), document=json.dumps(text).encode())


def _record(planned: Planned) -> None:
    if any(change.is_destructive for change in planned.resources or ()):
        with Path(os.environ["DISKS"], "destroyed").open("a") as log:
            log.write(f"{planned.text}\n")
