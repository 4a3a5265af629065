"""Read from a unit's desired document in nyl's state whether the unit is being deleted, and what will remain of it.

When a commit removes `db`, a run *marks* it: the document's `lifecycle` becomes DELETING, and its `deletion` says why.
What remains afterwards depends on the unit:

    The unit has            What remains
    Retain                  a tombstone, whose resources are kept
    only a teardown         nothing
    neither, as `migrate`   normally nothing, but sometimes a *receipt-only* tombstone, which has no resources

`migrate` keeps its receipt if it has `forwardOnly`, or if it is only missing from a hotfix that branched off before it
was added. The receipt stops it from running a second time.

`declared_kinds` maps the name of each declared unit to its `(api_version, kind)`. `drivers.tears_down` returns whether
a unit has a teardown.
"""

from collections.abc import Mapping

from nyl.engine.rules.removal.declarations import RecordedDrivers, policy_of
from nyl.engine.rules.removal.lifecycle import Kind, is_tombstone
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import DeletionReason, DesiredUnit, LifecycleState

_TEARDOWN_ALL = DeletionReason.DECOMMISSION


def is_marked_for_deletion(document: DesiredUnit, declared_kinds: Mapping[str, Kind]) -> bool:
    """Return whether a deployed unit is marked for deletion, or would be if it were not held."""
    unit = document.unit
    if unit.uid is None or is_tombstone(document):  # A unit without a uid has never run, or was torn down.
        return False
    if document.lifecycle is not LifecycleState.HELD:
        return document.lifecycle is LifecycleState.DELETING
    # A hold pauses a deletion without cancelling it.
    if document.deletion is not None:
        return True
    return declared_kinds.get(unit.name) != (unit.api_version, unit.kind)  # The unit was removed or changed its kind.


def keeps_resources(document: DesiredUnit, stored: DesiredUnit | None, drivers: RecordedDrivers) -> bool:
    """Return whether `nyl teardown --all` has marked a unit, but keeps its resources.

    That applies to a unit with Retain, and to one that was a tombstone with resources. The mark has overwritten the
    tombstone, so pass the document from before this run as `stored`.
    """
    if document.deletion is None or document.deletion.reason is not _TEARDOWN_ALL:
        return False
    if policy_of(document.resolved_spec) is DeletionPolicy.RETAIN:
        return True
    if stored is None or not is_tombstone(stored):
        return False
    return not keeps_only_receipt(stored, drivers)


def keeps_only_receipt(document: DesiredUnit, drivers: RecordedDrivers) -> bool:
    """Return whether a unit is a receipt-only tombstone."""
    if not is_tombstone(document):
        return False
    if policy_of(document.resolved_spec) is DeletionPolicy.RETAIN:
        return False
    return not drivers.tears_down(document)


def may_be_recreated(document: DesiredUnit, declared_kinds: Mapping[str, Kind]) -> bool:
    """Return whether a unit is created again after its teardown, because it is still declared or changed its kind."""
    reason = document.deletion.reason if document.deletion else None
    if reason is DeletionReason.KIND_CHANGE:
        return True
    if reason is _TEARDOWN_ALL:  # `nyl teardown --all` is meant to remove even the declared units.
        return False
    return document.unit.name in declared_kinds
