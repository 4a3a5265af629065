"""Record the request of `nyl teardown` in a unit's desired state.

For `nyl teardown --unit db`, `with_teardown_request` gives `db` a `Deletion` with the person's name and reason. Later
runs continue it without --allow-teardown, so the caller drops the requests that `rejected_teardowns` returns.

    Option             Deletion's reason   After the teardown
    --unit, declared   REPLACE             the next run creates the unit again, unless --hold is given
    --unit, removed    TEARDOWN            the unit is forgotten, unless --hold is given
    --all              DECOMMISSION        the units that are still declared are held
"""

from collections.abc import Iterable, Mapping, Set

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.lifecycle import Kind
from nyl.engine.rules.teardown import TeardownDecision, TeardownStatus
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    Hold,
    LifecycleState,
    TeardownRequested,
)

_REJECTED = (
    TeardownStatus.HAS_DEPENDENTS,
    TeardownStatus.HAS_PRODUCERS,
    TeardownStatus.UNREADY,
    TeardownStatus.BROKEN,
)
"""The statuses for which a request from `nyl teardown` is not recorded."""
_WAITS_FOR_CONSUMERS = (TeardownStatus.BEHIND, TeardownStatus.WAITING)


class TeardownIntent(Struct, frozen=True):
    """The options of one `nyl teardown`. `everything` is --all, and `hold` is --hold."""

    requested: TeardownRequested
    everything: bool = False
    hold: bool = False


def with_teardown_request(document: DesiredUnit, options: TeardownIntent, effect: LeavingEffect) -> DesiredUnit:
    """Return the document with the teardown request. A held unit stays held.

    `effect` is what the unit's deletion policy asks for, which only `nyl teardown --all` obeys.
    A repeated request keeps the original author, time and reason unless it adds a hold.
    """
    if document.unit.uid is None:
        return _with_hold_only(document, options)
    lifecycle = LifecycleState.HELD if document.lifecycle is LifecycleState.HELD else LifecycleState.DELETING
    return replace(document, lifecycle=lifecycle, deletion=_requested_deletion(document, options, effect))


def rejected_teardowns(decisions: Mapping[str, TeardownDecision], denied: Iterable[str] = ()) -> frozenset[str]:
    """Return the units whose teardown cannot start or was `denied` by a policy, and the units that wait for them.

    Their requests must not be recorded, or a rejected teardown would start automatically once it is unblocked.

    The units that wait for an UNREQUESTED unit are returned, but not that unit itself. It has no request to drop, and
    stays marked as leaving so that nyl can forget it.
    """
    unrequested = {name for name, decision in decisions.items() if decision.status is TeardownStatus.UNREQUESTED}
    cannot_start = {name for name, decision in decisions.items() if decision.status in _REJECTED}
    cannot_start.update(denied, unrequested)
    while True:
        waiting = {
            name
            for name, decision in decisions.items()
            if decision.status in _WAITS_FOR_CONSUMERS and cannot_start.intersection(decision.others)
        }
        if waiting <= cannot_start:
            return frozenset(cannot_start - unrequested)
        cannot_start |= waiting


def is_owned(document: DesiredUnit) -> bool:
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


def owned_kinds(recorded: Mapping[str, DesiredUnit]) -> dict[str, Kind]:
    """Derive the ownership set and its kinds from recorded documents."""
    return {name: (doc.unit.api_version, doc.unit.kind) for name, doc in recorded.items() if is_owned(doc)}


def unknown_units(named: Set[str], recorded: Mapping[str, DesiredUnit]) -> tuple[str, ...]:
    """Return the sorted names that are not in the state."""
    return tuple(sorted(named - recorded.keys()))


def _with_hold_only(document: DesiredUnit, options: TeardownIntent) -> DesiredUnit:
    """Apply --hold or --all to a unit without a uid, which has nothing to tear down."""
    if not (options.hold or options.everything) or document.lifecycle is LifecycleState.HELD:
        return document
    request = options.requested
    return replace(document, lifecycle=LifecycleState.HELD, hold=Hold(request.by, request.at, request.reason))


def _requested_deletion(document: DesiredUnit, options: TeardownIntent, effect: LeavingEffect) -> Deletion:
    previous = document.deletion
    owned = is_owned(document)
    kind_changed = previous is not None and previous.reason is DeletionReason.KIND_CHANGE
    is_declared = owned or kind_changed  # After a kind change, the source still has a unit of this name.
    had_hold = previous is not None and previous.hold
    # `hold` keeps later runs from creating the unit again. --all sets it for every unit that is still declared.
    hold = (options.everything and is_declared) or options.hold or had_hold

    if previous is not None and previous.intent is DeletionIntent.TEARDOWN:
        return _with_repeated_request(previous, options.requested, hold=hold)
    keeps_resources = options.everything and effect is not LeavingEffect.TEARDOWN
    intent = DeletionIntent.RETAIN if keeps_resources else DeletionIntent.TEARDOWN
    return Deletion(_deletion_reason(options, owned=owned), intent, requested=options.requested, hold=hold)


def _with_repeated_request(deletion: Deletion, new: TeardownRequested, *, hold: bool) -> Deletion:
    """Add a request to a deletion that is already a teardown. --confirm-removed counts from either request."""
    first = deletion.requested
    adds_hold = hold and not deletion.hold
    # A hold takes its author and reason from the request, so a request that adds the hold replaces the first one.
    kept = new if first is None or adds_hold else first
    confirm_removed = new.confirm_removed or (first is not None and first.confirm_removed)
    return replace(deletion, requested=replace(kept, confirm_removed=confirm_removed), hold=hold)


def _deletion_reason(options: TeardownIntent, *, owned: bool) -> DeletionReason:
    if options.everything:
        return DeletionReason.DECOMMISSION
    return DeletionReason.REPLACE if owned else DeletionReason.TEARDOWN
