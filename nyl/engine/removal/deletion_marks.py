"""Read from a unit's desired document whether it is being deleted, and what will remain of it."""

from collections.abc import Mapping

from nyl.engine.rules.declarations import RecordedKinds, policy_of
from nyl.engine.rules.lifecycle import Kind, is_tombstone
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DeletionReason, DesiredUnit, LifecycleState

_TEARDOWN_ALL = DeletionReason.DECOMMISSION


def is_marked_for_deletion(document: DesiredUnit, owned: Mapping[str, Kind]) -> bool:
    """Return whether a deployed unit is marked for deletion, or would be if it were not held."""
    unit = document.unit
    if unit.uid is None or is_tombstone(document):  # Without a uid, it has never run or was torn down.
        return False
    if document.lifecycle is not LifecycleState.HELD:
        return document.lifecycle is LifecycleState.DELETING
    # A hold pauses a deletion without cancelling it.
    if document.deletion is not None:
        return True
    return owned.get(unit.name) != (unit.api_version, unit.kind)  # It is no longer selected with this kind.


def keeps_resources(document: DesiredUnit, stored: DesiredUnit | None, kinds: RecordedKinds) -> bool:
    """Return whether `nyl teardown --all` keeps a unit's resources, because it has Retain or was a tombstone.

    `stored` is the unit's document before this run.
    """
    if document.deletion is None or document.deletion.reason is not _TEARDOWN_ALL:
        return False
    if policy_of(document.resolved_spec) is DeletionPolicy.RETAIN:
        return True
    if stored is None or not is_tombstone(stored):
        return False
    return not keeps_only_receipt(stored, kinds)  # A tombstone without resources has nothing to keep.


def keeps_only_receipt(document: DesiredUnit, kinds: RecordedKinds) -> bool:
    """Return whether a unit is a tombstone without resources to keep: it has neither Retain nor a teardown.

    Such a unit, like an image build, is normally released. It becomes a tombstone that keeps its receipt in two cases:

    * A hotfix branched off before the unit was added, and therefore lacks it without having removed it.
    * It has `forwardOnly`, which needs the receipt to prevent an older version from running.
    """
    if not is_tombstone(document):
        return False
    if policy_of(document.resolved_spec) is DeletionPolicy.RETAIN:
        return False
    return not kinds.tears_down(document)


def may_be_recreated(document: DesiredUnit, declared_kinds: Mapping[str, Kind]) -> bool:
    """Return whether a unit is created again after its teardown, because it is still declared or changed its kind."""
    reason = document.deletion.reason if document.deletion else None
    if reason is DeletionReason.KIND_CHANGE:
        return True
    if reason is _TEARDOWN_ALL:  # It also removes the units that are still declared.
        return False
    return document.unit.name in declared_kinds
