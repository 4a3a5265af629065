"""Change a unit's desired document in nyl's state as the unit leaves its environment or returns to it.

Suppose that a commit deletes the file of `cache`. `decide_lifecycle` changes its `lifecycle` from ACTIVE to DELETING,
and back if the file is restored before the teardown starts. There are four values:

    ACTIVE    declared. Becomes DELETING if it is removed or changes its kind, or through `nyl teardown`.
    DELETING  `document.deletion` says why. Ends with the deletion of the document, or becomes RETAINED.
    RETAINED  a tombstone. Becomes ACTIVE if it is declared again with the same kind.
    HELD      stopped in one of the other three, which `document.hold.before` stores.

The other functions read or change `document.deletion`, which has these fields:

    reason       OMISSION or KIND_CHANGE after a commit. After `nyl teardown`: REPLACE for a declared unit, TEARDOWN
                 for any other, and DECOMMISSION with --all.
    intent       whether the resources are to be torn down or retained
    requested    who ran `nyl teardown`, if anyone did
    teardown     PENDING, or IN_PROGRESS once the driver was started
    interrupted  whether the run was cancelled or killed during the teardown
    hold         whether the unit is to be held after its teardown
    successor    the unit's twin; see `with_twin`
"""

from collections.abc import Mapping
from enum import Enum

from msgspec import Struct

from nyl.core.sentences import REASON, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.executions.holds import apply_hold, held_without_incarnation
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    Hold,
    LifecycleState,
    ObservedUnit,
    TeardownProgress,
    UnitIdentity,
    Work,
)
from nyl.units.outcomes import FailureCategory

Kind = tuple[str, str]
"""apiVersion and kind."""

_CAUSED_BY_SOURCE = (DeletionReason.OMISSION, DeletionReason.KIND_CHANGE)
"""The deletions that a commit causes. The others are requested, as with `nyl teardown`."""


class LifecycleChange(Enum):
    """The type of a lifecycle transition."""

    KEPT = "kept"
    LEFT = "left"
    """The unit is no longer declared; its deletion begins."""
    KIND_CHANGED = "kind-changed"
    """The name is now declared with another kind; its deletion begins."""
    TWIN_CHANGED = "twin-changed"
    """The unit is still being deleted, but `with_twin` has changed which unit appears to have its resources."""
    RETURNED = "returned"
    """The unit is declared again before its teardown started."""
    ADOPTED = "adopted"
    """A tombstone is declared again."""
    DROPPED = "dropped"
    """The unit left while it was not deployed (it has no uid), so its record is deleted."""
    RELEASED = "released"
    """Another kind replaces a tombstone. Its record is deleted and its resources are kept."""


RETURNS = frozenset({LifecycleChange.RETURNED, LifecycleChange.ADOPTED})
"""The changes in which a unit becomes active again."""


class LifecycleTransition(Struct, frozen=True):
    """A lifecycle transition and the resulting document, which is None if it is deleted."""

    change: LifecycleChange
    document: DesiredUnit | None


def decide_lifecycle(document: DesiredUnit, declared_kind: Kind | None, effect: LeavingEffect) -> LifecycleTransition:
    """Return how a recorded unit's document must change to match the source commit.

    `declared_kind` is None if the commit does not declare the unit. `effect` says whether the unit is torn down,
    retained or released if it leaves.
    """
    is_declared = declared_kind is not None
    is_same_kind = declared_kind == (document.unit.api_version, document.unit.kind)
    match document.lifecycle:
        case LifecycleState.ACTIVE:
            return _decide_active(document, effect, is_declared=is_declared, is_same_kind=is_same_kind)
        case LifecycleState.DELETING:
            return _decide_deleting(document, is_same_kind=is_same_kind)
        case LifecycleState.RETAINED:
            return _decide_retained(document, is_declared=is_declared, is_same_kind=is_same_kind)
        case LifecycleState.HELD:
            return LifecycleTransition(LifecycleChange.KEPT, document)


def _decide_active(
    document: DesiredUnit, effect: LeavingEffect, *, is_declared: bool, is_same_kind: bool
) -> LifecycleTransition:
    # A unit that was never created, or was torn down, has nothing to delete. It can change its kind, and is forgotten
    # if it leaves.
    is_deployed = document.unit.uid is not None
    if is_same_kind:
        return LifecycleTransition(LifecycleChange.KEPT, document)
    if not is_deployed and is_declared:
        return LifecycleTransition(LifecycleChange.KEPT, document)
    if not is_deployed:
        return LifecycleTransition(LifecycleChange.DROPPED, None)
    if is_declared:
        deleting = mark_deleting(document, DeletionReason.KIND_CHANGE, effect)
        return LifecycleTransition(LifecycleChange.KIND_CHANGED, deleting)
    return LifecycleTransition(LifecycleChange.LEFT, mark_deleting(document, DeletionReason.OMISSION, effect))


def _decide_deleting(document: DesiredUnit, *, is_same_kind: bool) -> LifecycleTransition:
    deletion = document.deletion
    source_can_cancel = deletion is None or deletion.reason in _CAUSED_BY_SOURCE
    if is_same_kind and source_can_cancel and not is_requested_or_started(document):
        return LifecycleTransition(LifecycleChange.RETURNED, mark_active(document))
    return LifecycleTransition(LifecycleChange.KEPT, document)


def _decide_retained(document: DesiredUnit, *, is_declared: bool, is_same_kind: bool) -> LifecycleTransition:
    if is_same_kind:
        return LifecycleTransition(LifecycleChange.ADOPTED, mark_active(document))
    if is_declared:
        return LifecycleTransition(LifecycleChange.RELEASED, None)
    return LifecycleTransition(LifecycleChange.KEPT, document)


def is_tombstone(document: DesiredUnit) -> bool:
    """Return whether a unit is a tombstone, even a held one."""
    if document.lifecycle is LifecycleState.RETAINED:
        return True
    was_retained_before_hold = document.hold is not None and document.hold.before is LifecycleState.RETAINED
    # It stops being a tombstone if a teardown is requested during the hold.
    return was_retained_before_hold and document.deletion is None


def is_in_progress(document: DesiredUnit) -> bool:
    """Return whether the driver's teardown was started."""
    return document.deletion is not None and document.deletion.teardown is TeardownProgress.IN_PROGRESS


def is_partly_removed(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    """Return whether a teardown is known to have had effects: it failed while executing, or continues in a later run.

    Being uncertain is not enough, because the run may have died while it was still planning.
    """
    if observed is None or not is_in_progress(document):
        return False
    continues_later = observed.teardown is not None
    condition = observed.condition
    if condition is None or condition.work != Work.TEARDOWN:
        return continues_later
    return continues_later or condition.category == FailureCategory.EXECUTION


def is_requested_or_started(document: DesiredUnit) -> bool:
    """Return whether a teardown was started or requested, and so no longer needs --allow-teardown."""
    return is_in_progress(document) or (document.deletion is not None and document.deletion.requested is not None)


def is_decommissioned(document: DesiredUnit) -> bool:
    """Return whether `nyl teardown --all` has begun a unit's deletion, even without requesting its teardown."""
    return document.deletion is not None and document.deletion.reason is DeletionReason.DECOMMISSION


def with_twin(transition: LifecycleTransition, twin: str | None) -> LifecycleTransition:
    """Store or clear a leaving unit's *twin*: a declared unit that appears to have the same resources.

    Suppose that `db` is renamed to `store` without `movedFrom`. The teardown of `db` would destroy the resources of
    `store`, so --allow-teardown skips it. The name is stored, because later runs cannot detect that `store` was new.
    """
    document = transition.document
    if document is None or document.lifecycle is not LifecycleState.DELETING:
        return transition
    if is_requested_or_started(document):  # A twin no longer stops this teardown.
        return transition
    if document.deletion is None or document.deletion.successor == twin:
        return transition
    change = LifecycleChange.TWIN_CHANGED if transition.change is LifecycleChange.KEPT else transition.change
    return LifecycleTransition(change, replace(document, deletion=replace(document.deletion, successor=twin)))


def twin_of(document: DesiredUnit) -> str | None:
    """Return the twin that `with_twin` stored, unless the teardown was requested or has started anyway."""
    if document.deletion is None or is_requested_or_started(document):
        return None
    return document.deletion.successor


def mark_in_progress(document: DesiredUnit) -> DesiredUnit:
    """Mark a document's teardown as started."""
    assert document.deletion is not None
    return replace(document, deletion=replace(document.deletion, teardown=TeardownProgress.IN_PROGRESS))


def mark_pending(document: DesiredUnit) -> DesiredUnit:
    """Mark a document's teardown as not started. An operator's request stays recorded."""
    assert document.deletion is not None
    return replace(document, deletion=replace(document.deletion, teardown=TeardownProgress.PENDING))


def is_interrupted(document: DesiredUnit) -> bool:
    """Return whether a run was cancelled or killed during a teardown, and no person has continued it since."""
    return document.deletion is not None and document.deletion.interrupted


def was_removed_by_source(document: DesiredUnit) -> bool:
    """Return whether a commit caused a unit's deletion. A later commit may have restored the unit."""
    return document.deletion is not None and document.deletion.reason in _CAUSED_BY_SOURCE


def is_cut_short(result: Checkpoint) -> bool:
    """Return whether a teardown with this last result counts as interrupted, if its run was cancelled or killed.

    A teardown that has recorded its progress does not. It has handed the removal to a system such as Argo CD, and every
    later run checks on it, so cancelling one of those runs stops nothing.
    """
    return not result.removed and result.observed.teardown is None


def with_interruption(document: DesiredUnit, *, interrupted: bool) -> DesiredUnit:
    """Make a document's teardown wait for a person, or let it continue. A document without one is unchanged."""
    if document.deletion is None:
        return document
    return replace(document, deletion=replace(document.deletion, interrupted=interrupted))


def without_teardown(document: DesiredUnit) -> DesiredUnit:
    """Return a document as it was before its teardown was requested or started.

    A hold that is in force (`document.hold`) is kept. A request to hold the unit after its teardown (`deletion.hold`)
    is dropped.
    """
    deletion = document.deletion
    assert deletion is not None
    # The reason shows whether the unit was still declared. `nyl teardown` of such a unit records REPLACE.
    # `nyl teardown --all` records DECOMMISSION, and marks the declared units with `deletion.hold`.
    is_decommission_of_declared = deletion.reason is DeletionReason.DECOMMISSION and deletion.hold
    is_teardown_of_declared = deletion.reason is DeletionReason.REPLACE or is_decommission_of_declared
    if was_removed_by_source(document):
        # The commit's removal still stands, so the teardown is pending again.
        pending = replace(deletion, teardown=TeardownProgress.PENDING, requested=None, hold=False, interrupted=False)
        restored = replace(document, lifecycle=LifecycleState.DELETING, deletion=pending, hold=None)
    elif is_teardown_of_declared:
        restored = mark_active(document)
    else:
        # `nyl teardown` was run on a tombstone, so it becomes one again. `mark_active` only serves to clear `hold` and
        # `twin`, which `mark_retained` would keep.
        restored = mark_retained(mark_active(document), document.spared_since)
    return apply_hold(restored, document.hold) if document.hold else restored


def without_teardown_condition(observed: ObservedUnit) -> ObservedUnit:
    """Clear the unit's condition if it belongs to a teardown, and keep one that belongs to an execution.

    In state from earlier nyl releases, even a teardown that never started can have a condition.
    """
    is_teardown = observed.condition is not None and observed.condition.work is Work.TEARDOWN
    return replace(observed, condition=None) if is_teardown else observed


def abandon_command(unit: UnitIdentity) -> str:
    """Return the command that abandons a unit's teardown, quoted for a message."""
    return Sentence(command("recover", unit.environment, unit=unit.name, abandon_teardown=True, reason=REASON))


def mark_retained(document: DesiredUnit, spared_since: str | None = None) -> DesiredUnit:
    """Turn a document into a tombstone.

    A hotfix from an older commit may lack a unit without having removed it. In that case, pass as `spared_since` the
    last deployed commit that declared the unit. A later commit that does remove the unit can then still tear it down.
    """
    return replace(document, lifecycle=LifecycleState.RETAINED, deletion=None, spared_since=spared_since)


def after_removal(document: DesiredUnit | None) -> DesiredUnit | None:
    """Return the document that remains after a unit's teardown, or None if nyl forgets the unit.

    A document remains only to keep a hold, so that no run creates the unit again.
    """
    if document is None:
        return None
    if document.hold is not None:  # Someone held the unit while a run, since killed, was tearing it down.
        return held_without_incarnation(document, document.hold)
    deletion = document.deletion
    if deletion is None or deletion.requested is None or not deletion.hold:
        return None
    requested = deletion.requested
    return held_without_incarnation(document, Hold(requested.by, requested.at, requested.reason))


def mark_deleting(document: DesiredUnit, reason: DeletionReason, effect: LeavingEffect) -> DesiredUnit:
    """Mark a document for deletion."""
    intent = DeletionIntent.TEARDOWN if effect is LeavingEffect.TEARDOWN else DeletionIntent.RETAIN
    deletion = Deletion(reason, intent)
    return replace(document, lifecycle=LifecycleState.DELETING, deletion=deletion, hold=None, spared_since=None)


def mark_active(document: DesiredUnit) -> DesiredUnit:
    """Mark a document as active, and clear its hold and the fields that only a leaving or retained unit has."""
    return replace(document, lifecycle=LifecycleState.ACTIVE, deletion=None, hold=None, twin=None, spared_since=None)


def is_recorded_as_declared(document: DesiredUnit) -> bool:
    """Return whether a document records the unit as one that the environment still declares."""
    hold = document.hold
    deletion = document.deletion
    lifecycle_before_hold = hold.before if hold is not None else None
    is_held_tombstone = lifecycle_before_hold is LifecycleState.RETAINED
    if document.lifecycle is LifecycleState.RETAINED or is_held_tombstone:
        return False
    # The source has removed the unit, and only the hold delays its deletion.
    delayed_change = hold.pending if hold is not None else None
    if delayed_change is not None and delayed_change.deletion is DeletionReason.OMISSION:
        return False
    if deletion is None:
        return True
    # After `nyl teardown` of a declared unit, the next run creates it again (REPLACE), or it stays recorded as held.
    return deletion.reason is DeletionReason.REPLACE or deletion.hold


def declared_kinds_in(recorded: Mapping[str, DesiredUnit]) -> dict[str, Kind]:
    """Return the units that nyl's state records as declared, with their kinds."""
    return {
        name: (doc.unit.api_version, doc.unit.kind) for name, doc in recorded.items() if is_recorded_as_declared(doc)
    }
