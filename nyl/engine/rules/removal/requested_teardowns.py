"""Record the *request* of `nyl teardown` in a unit's desired document: who asked for the teardown, when and why.

For `nyl teardown --unit db`, `with_teardown_request` gives `db` a `Deletion` that contains the request:

    Option             Deletion's reason   After the teardown
    --unit, declared   REPLACE             the next run creates the unit again, unless --hold is given
    --unit, removed    TEARDOWN            the unit is forgotten, unless --hold is given
    --all              DECOMMISSION        the units that are still declared are held

Any later run carries out a recorded request, even without --allow-teardown. Suppose that `app` still uses `db`, so the
teardown is rejected. If the request stayed, `db` would be destroyed weeks later, when someone removes `app`.
`rejected_teardowns` therefore lists the requests that must not be stored.
"""

from collections.abc import Iterable, Mapping, Set

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.removal.lifecycle import is_recorded_as_declared, is_requested_or_started
from nyl.engine.rules.removal.teardown import TeardownDecision, TeardownStatus
from nyl.engine.rules.resources.attempts import is_unproven, may_exist
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    Hold,
    LifecycleState,
    ObservedUnit,
    TeardownRequested,
)

_REJECTED = (
    TeardownStatus.HAS_DEPENDENTS,  # A unit that stays depends on it.
    TeardownStatus.PROTECTS_PRODUCERS,  # It keeps its resources, but stays in the state to protect its producers.
    TeardownStatus.HAS_OBSTACLES,  # Its teardown would be incomplete.
    TeardownStatus.BROKEN,  # It has an error, such as a missing driver.
)
_WAITS_FOR_CONSUMERS = (TeardownStatus.AFTER_CONSUMERS, TeardownStatus.AFTER_UNFINISHED_TEARDOWN)
"""The statuses of a teardown that waits for those of its consumers, which the decision lists as `others`."""


class TeardownOptions(Struct, frozen=True):
    """The options of one `nyl teardown`. `everything` is --all, and `hold` is --hold."""

    requested: TeardownRequested
    everything: bool = False
    hold: bool = False


def with_teardown_request(document: DesiredUnit, options: TeardownOptions, effect: LeavingEffect) -> DesiredUnit:
    """Return the document with the teardown request. A held unit stays held.

    `effect` is what the unit's deletion policy asks for, which only `nyl teardown --all` obeys.
    A repeated request keeps the original author, time and reason unless it adds a hold. It also continues an
    interrupted teardown.
    """
    if document.unit.uid is None:
        return _with_hold_only(document, options)
    lifecycle = LifecycleState.HELD if document.lifecycle is LifecycleState.HELD else LifecycleState.DELETING
    return replace(document, lifecycle=lifecycle, deletion=_requested_deletion(document, options, effect))


def without_unproven_request(before: DesiredUnit, requested: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Take back the request that --all has added to a script that never succeeded. `before` lacks that request.

    If `mkdir reports` failed because someone else's directory exists, `rm -r reports` would delete it. Only a person
    who names the unit may request that. The unit stays marked for deletion, so that no run executes it again.
    """
    deletion = requested.deletion
    if deletion is None or deletion.intent is not DeletionIntent.TEARDOWN:
        return requested
    if is_requested_or_started(before):  # --all did not add this request.
        return requested
    ran_without_success = may_exist(before, observed) and is_unproven(before, observed)
    if not ran_without_success:
        return requested
    return replace(requested, deletion=replace(deletion, requested=None))


def rejected_teardowns(decisions: Mapping[str, TeardownDecision], denied: Iterable[str] = ()) -> frozenset[str]:
    """Return the units whose teardown cannot start or was `denied` by a policy, and the units that wait for them.

    Suppose that `app` uses `db`, and that a commit has removed `app`, a script that never succeeded. nyl tears such a
    unit down only on request, so its status is UNREQUESTED. `nyl teardown --unit db` would have to wait for `app`, so
    this returns `{"db"}`. `app` is left out, because it has no request to drop and must stay marked as leaving.
    """
    unrequested = _unrequested(decisions)
    rejected = {name for name, decision in decisions.items() if decision.status in _REJECTED}
    return _with_waiting_producers({*rejected, *denied, *unrequested}, decisions) - unrequested


def skipped_teardowns(decisions: Mapping[str, TeardownDecision]) -> frozenset[str]:
    """Return the units that are torn down only if a person names them, and the units that wait for them."""
    return _with_waiting_producers(_unrequested(decisions), decisions)


def unknown_units(named: Set[str], recorded: Mapping[str, DesiredUnit]) -> tuple[str, ...]:
    """Return the sorted names that are not in the state."""
    return tuple(sorted(named - recorded.keys()))


def _unrequested(decisions: Mapping[str, TeardownDecision]) -> frozenset[str]:
    return frozenset(name for name, decision in decisions.items() if decision.status is TeardownStatus.UNREQUESTED)


def _with_waiting_producers(units: Set[str], decisions: Mapping[str, TeardownDecision]) -> frozenset[str]:
    """Add the units whose teardown waits for that of one of `units`, directly or through others."""
    awaited_consumers = {name: each.others for name, each in decisions.items() if each.status in _WAITS_FOR_CONSUMERS}
    found = frozenset(units)
    while True:
        waiting = {name for name, consumers in awaited_consumers.items() if found.intersection(consumers)}
        if waiting <= found:
            return found
        found |= waiting


def _with_hold_only(document: DesiredUnit, options: TeardownOptions) -> DesiredUnit:
    """Apply --hold or --all to a unit that has no uid, because it never ran or is already torn down."""
    wants_hold = options.hold or options.everything
    if not wants_hold or document.lifecycle is LifecycleState.HELD:
        return document
    request = options.requested
    return replace(document, lifecycle=LifecycleState.HELD, hold=Hold(request.by, request.at, request.reason))


def _requested_deletion(document: DesiredUnit, options: TeardownOptions, effect: LeavingEffect) -> Deletion:
    previous = document.deletion
    is_declared = is_recorded_as_declared(document)
    kind_changed = previous is not None and previous.reason is DeletionReason.KIND_CHANGE
    # After a kind change, this unit is no longer declared, but a new one has its name. --all must hold that one too.
    would_be_recreated = is_declared or kind_changed
    # `Deletion.hold` does not hold the unit now. It does so after the teardown, so that no run creates the unit again.
    was_to_be_held = previous is not None and previous.hold
    is_held_by_all = options.everything and would_be_recreated
    hold_afterwards = is_held_by_all or options.hold or was_to_be_held

    if previous is not None and previous.intent is DeletionIntent.TEARDOWN:
        return _with_repeated_request(previous, options.requested, hold=hold_afterwards)
    keeps_resources = options.everything and effect is not LeavingEffect.TEARDOWN
    intent = DeletionIntent.RETAIN if keeps_resources else DeletionIntent.TEARDOWN
    reason = _deletion_reason(options, is_declared=is_declared)
    return Deletion(reason, intent, requested=options.requested, hold=hold_afterwards)


def _with_repeated_request(deletion: Deletion, new: TeardownRequested, *, hold: bool) -> Deletion:
    """Add a request to a deletion that is already a teardown. --confirm-removed applies if either request has it."""
    first = deletion.requested
    adds_hold = hold and not deletion.hold
    # A hold takes its author and reason from the request, so a request that adds the hold replaces the first one.
    kept = new if first is None or adds_hold else first
    confirm_removed = new.confirm_removed or (first is not None and first.confirm_removed)
    return replace(deletion, requested=replace(kept, confirm_removed=confirm_removed), hold=hold, interrupted=False)


def _deletion_reason(options: TeardownOptions, *, is_declared: bool) -> DeletionReason:
    if options.everything:
        return DeletionReason.DECOMMISSION
    return DeletionReason.REPLACE if is_declared else DeletionReason.TEARDOWN
