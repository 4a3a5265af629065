"""Mark the units that leave an environment for deletion, and classify the marked ones.

Suppose that a commit deletes the declaration of `db`. Its `deletionPolicy` and its driver determine the *effect* of
leaving: `db` is torn down, retained as a tombstone, or released. `mark_leaving_units` records that in the field
`deletion` of its desired document, and puts the document into `ledger.desired`, the run's changes to the state.
`nyl teardown` marks a unit with `with_request` instead, even if it is still declared.

`owned` maps the units that the environment selects to their kinds. `kinds` determines a unit's effect. It asks the
unit's driver, and prefers the deletion policies in `kinds.policies`, which are newer than those in the state.
"""

from collections.abc import Mapping, Set

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.attempts import for_teardown
from nyl.engine.rules.declarations import RecordedKinds, policy_of
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.lifecycle import (
    RETURNS,
    Kind,
    LifecycleChange,
    LifecycleTransition,
    decide_lifecycle,
    with_successor,
)
from nyl.engine.rules.requested_teardowns import TeardownOptions, with_teardown_request
from nyl.state.model.documents import DesiredUnit


class LifecycleChanges(Struct, frozen=True):
    """The units that `mark_leaving_units` marked as leaving or returning."""

    owned: Mapping[str, Kind]
    """The ownership set with each unit's declared kind."""
    moves: Mapping[str, LifecycleTransition] = {}
    """Unit -> its change of lifecycle, such as from active to deleting."""
    before: Mapping[str, DesiredUnit] = {}
    """Unit -> its document before that change."""
    updated: frozenset[str] = frozenset()
    """The units whose deletion policy differs from the stored one."""

    def having(self, change: LifecycleChange) -> tuple[str, ...]:
        """Return the sorted names of the units with this change."""
        return tuple(sorted(name for name, transition in self.moves.items() if transition.change is change))


def mark_leaving_units(
    ledger: Ledger, owned: Mapping[str, Kind], kinds: RecordedKinds, *, deletes: bool
) -> LifecycleChanges:
    """Mark the recorded units that have left the ownership set as deleting, and those that have returned as active.

    `deletes` is false in a run with --unit. It restores the units that have returned, but must not start the deletion
    of units that it was not asked about.
    """
    transitions: dict[str, LifecycleTransition] = {}
    before: dict[str, DesiredUnit] = {}
    for name, document in ledger.recorded.items():
        declared_kind = owned.get(name)
        recorded_kind = (document.unit.api_version, document.unit.kind)
        if declared_kind == recorded_kind:
            effect = LeavingEffect.TEARDOWN  # a placeholder, which `decide_lifecycle` ignores for a unit that stays
        else:
            document = _apply_newest_policy(ledger, document, kinds)
            # Give a script its last successful spec, because a spec that failed may name someone else's resources.
            document = for_teardown(document, ledger.observed_of(name))
            effect = kinds.leaving_effect(document)
        transition = decide_lifecycle(document, declared_kind, effect)
        transition = with_successor(transition, _successor_address(ledger, name))
        if transition.change is LifecycleChange.KEPT:
            continue
        may_apply = deletes or transition.change in RETURNS
        if not may_apply:
            continue
        transitions[name] = transition
        before[name] = document
        if transition.document is None:  # Nothing is left to record, as for a removed unit that never ran.
            ledger.drop(name)
        else:
            ledger.desired[name] = transition.document
    return LifecycleChanges(owned, transitions, before, _units_with_changed_policy(ledger))


def undo_marks(ledger: Ledger, changes: LifecycleChanges, kept: Set[str]) -> None:
    """Undo `mark_leaving_units`, so that it can be repeated after another writer has changed the state.

    `kept` lists the units whose marks stay, because this run has started them or imported their results.
    """
    changed = changes.moves.keys() | changes.updated
    for name in changed - kept:
        ledger.dropped.discard(name)
        ledger.desired.pop(name, None)


def _apply_newest_policy(ledger: Ledger, document: DesiredUnit, kinds: RecordedKinds) -> DesiredUnit:
    """Give a leaving unit its newest deletion policy, unless it is held. Writes `ledger` and `kinds.policies`."""
    name = document.unit.name
    uid = document.unit.uid
    # The state may say Teardown, while this run has found a newer Retain and written it to `ledger.desired`.
    # `undo_marks` would discard that document. `kinds.policies` survives it, so the next marking finds the Retain.
    if uid is not None and name in ledger.desired:
        kinds.policies.setdefault(uid, policy_of(document.resolved_spec))
    updated = kinds.with_policy(document)
    if updated == document or ledger.is_held(name):
        return document
    ledger.desired[name] = updated
    return updated


def _successor_address(ledger: Ledger, name: str) -> str | None:
    """Return the address of the unit whose resources a leaving unit's teardown would probably destroy.

    This *successor* is typically the same unit under a new name, which the run has stored in
    `ledger.look_alikes`. --allow-teardown skips a leaving unit that has a successor.
    """
    look_alike = ledger.look_alikes.get(name)
    # A unit that is merely similar causes a warning, but must not stop the teardown.
    if look_alike is None or not look_alike.shares_resources:
        return None
    return look_alike.address


def _units_with_changed_policy(ledger: Ledger) -> frozenset[str]:
    """Return the leaving units whose deletion policy differs from the stored one."""
    changed = set()
    for name, document in ledger.desired.items():
        stored = ledger.snapshot.desired.get(name)
        if document.deletion is None or stored is None:
            continue
        if policy_of(document.resolved_spec) != policy_of(stored.resolved_spec):
            changed.add(name)
    return frozenset(changed)


def with_request(ledger: Ledger, name: str, intent: TeardownOptions, kinds: RecordedKinds) -> DesiredUnit:
    """Return a unit's document with a *request*: the record that a person ran `nyl teardown`, with its options.

    If a unit that stays has the same resources, the document is marked as deleting, but gets no request.
    """
    recorded = ledger.desired_of(name)
    assert recorded is not None
    document = for_teardown(kinds.with_policy(recorded), ledger.observed_of(name))
    # For a unit that is already marked, `leaving_effect` would repeat that decision. Decide afresh, without the mark.
    effect = kinds.leaving_effect(replace(document, deletion=None))
    # No check of `shares_resources` is needed: the look-alikes of `nyl teardown --all` always share them, and stay.
    successor = ledger.look_alikes.get(name)
    if successor is None:
        return with_teardown_request(document, intent, effect)
    # With a request, the teardown would proceed and destroy the resources of both units. Mark the unit as if the
    # source had removed it instead, so that its successor stops the teardown.
    transition = decide_lifecycle(document, declared_kind=None, effect=effect)
    transition = with_successor(transition, successor.address)
    return transition.document or document
