"""Apply and lift a unit's hold, and record the change that waits for it.

Suppose that a person holds `db`, and a commit then changes it. `apply_hold` stores the unit's lifecycle state in
`hold.before`, and `with_pending` records the waiting change in `hold.pending`. `nyl resume` calls `lift_hold`.

A unit can also be held before its first run or after its removal, so that no run creates it. It then has no
incarnation, and its `uid` is None. See docs/operations/teardown.md.
"""

from collections.abc import Mapping

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.rules.executions.exec_repairs import describe_repair, repair_of
from nyl.state.model.documents import (
    DeletionReason,
    DesiredUnit,
    Hold,
    InputRecord,
    LifecycleState,
    ObservedUnit,
    PendingChange,
    UnitIdentity,
)

_PLACEHOLDER_KIND = ("unknown", "Unknown")


class DeclaredKinds(Struct, frozen=True):
    """The kinds declared at a source commit, for holding units that have no incarnation."""

    source_commit: str
    kinds: Mapping[str, tuple[str, str]]
    """Unit -> apiVersion and kind."""

    def kind_of(self, unit: str) -> tuple[str, str]:
        """Return a unit's apiVersion and kind, or placeholders if it is not declared."""
        return self.kinds.get(unit, _PLACEHOLDER_KIND)


class HeldDeclaration(Struct, frozen=True):
    """A held unit as the source commit declares it, which may differ from its frozen document."""

    source_commit: str
    kind: tuple[str, str] | None
    """The apiVersion and kind, or None if the unit is outside the ownership set."""
    key: str | None
    """The execution key, or None if a producer has no current receipt or the unit was not evaluated."""


def apply_hold(document: DesiredUnit, hold: Hold) -> DesiredUnit:
    """Return the document with a hold. An existing hold is kept."""
    if document.lifecycle is LifecycleState.HELD:
        return document
    fresh = replace(hold, before=document.lifecycle, pending=None)
    return replace(document, lifecycle=LifecycleState.HELD, hold=fresh)


def ensure_held(
    environment: str, unit: str, recorded: DesiredUnit | None, hold: Hold, declared: DeclaredKinds
) -> DesiredUnit:
    """Return a held document for a recorded or unrecorded unit."""
    if recorded is None:
        return hold_unrecorded_unit(environment, unit, hold, declared)
    return apply_hold(recorded, hold)


def hold_unrecorded_unit(environment: str, unit: str, hold: Hold, declared: DeclaredKinds) -> DesiredUnit:
    """Build a held document for an unrecorded unit, which prevents its creation."""
    api_version, kind = declared.kind_of(unit)
    return DesiredUnit(
        unit=UnitIdentity(environment, unit, None, api_version, kind),
        lifecycle=LifecycleState.HELD,
        source_commit=declared.source_commit,
        source_revision=declared.source_commit,
        spec={},
        resolved_spec={},
        execution_key="",
        inputs=InputRecord(),
        hold=replace(hold, before=LifecycleState.ACTIVE, pending=None),
    )


def lift_hold(document: DesiredUnit) -> DesiredUnit:
    """Return the document without its hold, in the lifecycle state that it had before.

    If it has a deletion, even one that was requested during the hold, it becomes DELETING instead.
    """
    if document.lifecycle is not LifecycleState.HELD:
        return document
    return replace(document, lifecycle=_after_hold(document), hold=None)


def held_without_incarnation(document: DesiredUnit, hold: Hold) -> DesiredUnit:
    """Hold a removed unit's last document, so that no run recreates the unit."""
    return replace(
        document,
        unit=replace(document.unit, uid=None),
        lifecycle=LifecycleState.HELD,
        deletion=None,
        hold=replace(hold, before=LifecycleState.ACTIVE, pending=None),
    )


def with_pending(document: DesiredUnit, declared: HeldDeclaration) -> DesiredUnit:
    """Store in `hold.pending` the change that will apply once the hold is lifted.

    For a unit without an incarnation, the pending change is its creation.
    """
    hold = document.hold
    if document.lifecycle is not LifecycleState.HELD or hold is None:
        return document
    if document.unit.uid:
        pending = _pending_change(document, declared, hold.pending)
    else:
        pending = _pending_creation(declared, hold.pending)
    return document if pending == hold.pending else replace(document, hold=replace(hold, pending=pending))


def describe_held_unit(document: DesiredUnit | None, observed: ObservedUnit | None, obstacle: str = "") -> str:
    """Describe a held unit's condition, pending teardown, pending change and manual repair with `nyl exec`.

    An example is "a teardown is pending; a change is pending at <commit>". If the unit has none of the four, return
    `obstacle`, such as the reason that the unit cannot be resolved.
    """
    pending = document.hold.pending if document and document.hold else None
    condition = observed.condition if observed else None
    repair = repair_of(observed)
    parts = [f"{condition.state}: {condition.reason}"] if condition else []
    if document is not None and document.deletion is not None:
        requested = document.deletion.requested
        by = f" requested by {requested.by}" if requested else ""
        parts.append(f"a teardown{by} is pending")
    if pending is not None:
        parts.append(f"{_describe_pending(pending.deletion)} at {pending.source_commit}")
    if repair is not None:
        parts.append(describe_repair(repair))
    return "; ".join(parts) or obstacle


def _after_hold(document: DesiredUnit) -> LifecycleState:
    if document.deletion is not None:
        return LifecycleState.DELETING
    return LifecycleState.RETAINED if _was_tombstone(document) else LifecycleState.ACTIVE


def _was_tombstone(document: DesiredUnit) -> bool:
    return document.hold is not None and document.hold.before is LifecycleState.RETAINED


def _pending_change(
    document: DesiredUnit, declared: HeldDeclaration, previous: PendingChange | None
) -> PendingChange | None:
    """Return the removal, new kind or new execution key that waits for a hold. `previous` is the stored change."""
    if declared.kind is None:
        has_already_left = document.deletion is not None or _was_tombstone(document)
        if has_already_left:
            return None
        return _earliest(previous, PendingChange(declared.source_commit, deletion=DeletionReason.OMISSION))
    if declared.kind != (document.unit.api_version, document.unit.kind):
        return _earliest(previous, PendingChange(declared.source_commit, deletion=DeletionReason.KIND_CHANGE))
    if declared.key is None:
        # The new key is unknown, so keep a stored update. Drop a stored deletion, because the unit is declared again.
        return previous if previous and previous.deletion is None else None
    if declared.key == document.execution_key:
        return None
    return _earliest(previous, PendingChange(declared.source_commit, declared.key))


def _earliest(previous: PendingChange | None, found: PendingChange) -> PendingChange:
    """Prefer the previous change if it is equivalent, to keep the commit at which it first appeared."""
    if previous is not None and (previous.execution_key, previous.deletion) == (found.execution_key, found.deletion):
        return previous
    return found


def _pending_creation(declared: HeldDeclaration, previous: PendingChange | None) -> PendingChange | None:
    if declared.kind is None:
        return None
    if declared.key is None:
        return previous
    return _earliest(previous, PendingChange(declared.source_commit, declared.key))


def _describe_pending(deletion: DeletionReason | None) -> str:
    if deletion is None:
        return "a change is pending"
    return "a kind change is pending" if deletion is DeletionReason.KIND_CHANGE else "a deletion is pending"
