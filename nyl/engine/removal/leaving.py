"""Mark the units that leave an environment for deletion.

Suppose that a commit deletes the declaration of `db`. From its `deletionPolicy` and its driver, `leaving_rules` decides
the *effect* of leaving: `db` is torn down, retained as a tombstone, or released. `mark_leaving_units` writes a *mark*,
the field `deletion` of the unit's desired document. `nyl teardown` marks a unit with `with_request` instead, even if
the unit is still declared.
"""

from collections.abc import Mapping

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.attempts import for_teardown
from nyl.engine.rules.declarations import RecordedDrivers
from nyl.engine.rules.ledger import Edits, Ledger
from nyl.engine.rules.lifecycle import (
    RETURNS,
    Kind,
    LifecycleChange,
    LifecycleTransition,
    decide_lifecycle,
    with_successor,
)
from nyl.engine.rules.requested_teardowns import TeardownOptions, with_teardown_request, without_unproven_request
from nyl.state.model.documents import DesiredUnit


class LifecycleChanges(Struct, frozen=True):
    """The units that `mark_leaving_units` marked as leaving or returning."""

    owned: Mapping[str, Kind]
    """The ownership set with each unit's declared kind."""
    moves: Mapping[str, LifecycleTransition] = {}
    """Unit -> its change of lifecycle, such as from active to deleting."""
    before: Mapping[str, DesiredUnit] = {}
    """Unit -> its document before that change."""

    def having(self, change: LifecycleChange) -> tuple[str, ...]:
        """Return the sorted names of the units with this change."""
        return tuple(sorted(name for name, transition in self.moves.items() if transition.change is change))


def mark_leaving_units(
    ledger: Ledger, owned: Mapping[str, Kind], leaving_rules: RecordedDrivers, *, deletes: bool
) -> LifecycleChanges:
    """Mark the recorded units that have left the ownership set as deleting, and those that have returned as active.

    `owned` has the kind of each selected unit. In a run with --unit, `deletes` is false, because such a run must not
    start deleting other units. It still restores the units that have returned.
    """
    transitions: dict[str, LifecycleTransition] = {}
    documents_before: dict[str, DesiredUnit] = {}
    for name, document in ledger.documents.items():
        declared_kind = owned.get(name)
        recorded_kind = (document.unit.api_version, document.unit.kind)
        if declared_kind == recorded_kind:
            effect = LeavingEffect.TEARDOWN  # a placeholder, which `decide_lifecycle` ignores for a unit that stays
        else:
            with_newest_policy = leaving_rules.with_policy(document)
            if with_newest_policy != document and not ledger.is_held(name):
                document = with_newest_policy
                ledger.apply(Edits({name: document}))
            # A Command is torn down with its last successful spec, because a failed spec may name the wrong resources.
            document = for_teardown(document, ledger.observed_of(name))
            effect = leaving_rules.leaving_effect(document)
        transition = decide_lifecycle(document, declared_kind, effect)
        transition = with_successor(transition, _successor_address(ledger, name))
        is_unchanged = transition.change is LifecycleChange.KEPT
        may_apply = deletes or transition.change in RETURNS
        if is_unchanged or not may_apply:
            continue
        transitions[name] = transition
        documents_before[name] = document
        if transition.document is None:  # Nothing is left to record, as for a removed unit that never ran.
            ledger.drop(name)
        else:
            ledger.apply(Edits({name: transition.document}))
    return LifecycleChanges(owned, transitions, documents_before)


def _successor_address(ledger: Ledger, name: str) -> str | None:
    """Return the address of a leaving unit's *successor*: a unit whose resources its teardown would probably destroy.

    A successor is typically the same unit under a new name. --allow-teardown skips a unit that has a successor.
    """
    look_alike = ledger.look_alikes.get(name)
    # A unit that is merely similar causes a warning, but must not stop the teardown.
    if look_alike is None or not look_alike.shares_resources:
        return None
    return look_alike.address


def with_request(ledger: Ledger, name: str, options: TeardownOptions, leaving_rules: RecordedDrivers) -> DesiredUnit:
    """Return a unit's document, marked for `nyl teardown`.

    The mark is normally a *request*, which records the command's options and lets the teardown proceed. If the unit has
    a successor, it is marked as removed from the source instead, so that the successor's resources are not destroyed.
    With --all, a script that never succeeded is marked without a request too.
    """
    recorded = ledger.desired_of(name)
    assert recorded is not None
    document = for_teardown(leaving_rules.with_policy(recorded), ledger.observed_of(name))
    # Ignore any earlier mark, because `leaving_effect` would only repeat the effect that the mark records.
    effect = leaving_rules.leaving_effect(replace(document, deletion=None))
    successor = ledger.look_alikes.get(name)  # `teardown --all` lists the successors there, and no other units.
    if successor is not None:
        transition = decide_lifecycle(document, declared_kind=None, effect=effect)
        transition = with_successor(transition, successor.address)
        return transition.document or document  # If the unit is not deployed, there is nothing to mark.
    requested = with_teardown_request(document, options, effect)
    # A preview has no operator to request the teardown of a script that never succeeded.
    is_preview = ledger.snapshot.record.preview is not None
    if options.everything and not is_preview:
        return without_unproven_request(document, requested, ledger.observed_of(name))
    return requested
