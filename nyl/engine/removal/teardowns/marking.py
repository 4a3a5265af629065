"""Decide how to mark the units that leave an environment.

Suppose that a commit deletes the declaration of `db`. `decide_marks` gives `db` a *mark*: the field `deletion` of its
desired document in nyl's state. The mark records why `db` is being deleted, and whether it is to be torn down or keeps
its resources. The teardown itself comes later, possibly in another run. If a commit declares `db` again before then,
`decide_marks` removes the mark.

If the commit has only renamed `db` to `store`, without `movedFrom`, `store` is its *twin*: another unit that appears to
have the same resources. The mark then names `store`, and --allow-teardown skips `db`.

`nyl teardown --unit db` marks `db` with `mark_for_request`, even if it is still declared.

Both functions read the *ledger*, the run's working copy of nyl's state, and return the changes without applying them.
"""

from collections.abc import Mapping

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.removal.evidence.similar_units import SimilarUnit
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.lifecycle import (
    RETURNS,
    Kind,
    LifecycleChange,
    LifecycleTransition,
    decide_lifecycle,
    with_twin,
    without_teardown_condition,
)
from nyl.engine.rules.resources.attempts import for_teardown
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit
lazy from nyl.engine.rules.removal.requested_teardowns import (
    TeardownOptions,
    with_teardown_request,
    without_unproven_request,
)


class Marks(Struct, frozen=True):
    """The units that leave an environment or return to it."""

    declared_kinds: Mapping[str, Kind]
    """The declared units that the state was compared with, and the `(api_version, kind)` of each."""
    transitions: Mapping[str, LifecycleTransition] = {}
    """Unit -> its change, such as from active to deleting, and its new document."""
    before: Mapping[str, DesiredUnit] = {}
    """Unit -> its document before that change."""
    edits: Edits = Edits()
    """The changes to apply to the ledger."""

    def having(self, change: LifecycleChange) -> tuple[str, ...]:
        """Return the sorted names of the units with this change."""
        return tuple(sorted(name for name, transition in self.transitions.items() if transition.change is change))


def decide_marks(
    ledger: Ledger,
    declared_kinds: Mapping[str, Kind],
    drivers: RecordedDrivers,
    similar_units: Mapping[str, SimilarUnit],
    *,
    deletes: bool,
) -> Marks:
    """Mark the recorded units that are not in `declared_kinds`, and unmark those that are declared again.

    `similar_units` maps `db` to a declared unit that resembles it, which may be its twin. With `deletes=False`, as in a
    run with --unit, no unit is marked, but the returning units are still unmarked.
    """
    transitions: dict[str, LifecycleTransition] = {}
    before: dict[str, DesiredUnit] = {}
    edited: dict[str, DesiredUnit | None] = {}
    for name, document in ledger.documents.items():
        declared_kind = declared_kinds.get(name)
        is_declared = declared_kind == (document.unit.api_version, document.unit.kind)
        effect = LeavingEffect.TEARDOWN  # `decide_lifecycle` ignores the effect of a declared unit.
        if not is_declared:
            updated = drivers.with_newest_policy(document)
            if updated != document and not ledger.is_held(name):
                document = updated
                edited[name] = document
            # A script is torn down with its last successful spec, because a failed spec may name the wrong resources.
            document = for_teardown(document, ledger.observed_of(name))
            effect = drivers.leaving_effect(document)
        transition = decide_lifecycle(document, declared_kind, effect)
        transition = with_twin(transition, _twin_address(similar_units.get(name)))
        is_unchanged = transition.change is LifecycleChange.KEPT
        may_apply = deletes or transition.change in RETURNS
        if is_unchanged or not may_apply:
            continue
        transitions[name] = transition
        before[name] = document
        edited[name] = transition.document  # None deletes the records, as for a removed unit that never ran.
    return Marks(declared_kinds, transitions, before, Edits(edited, _cleared_conditions(ledger, transitions)))


def _twin_address(similar_unit: SimilarUnit | None) -> str | None:
    # A unit that only resembles `db`, without having its resources, causes a warning but does not stop the teardown.
    if similar_unit is None or not similar_unit.shares_resources:
        return None
    return similar_unit.address


def _cleared_conditions(ledger: Ledger, transitions: Mapping[str, LifecycleTransition]) -> dict[str, Checkpoint]:
    """Return a checkpoint for each returning unit that has a teardown's condition, with that condition cleared.

    Earlier versions of nyl recorded a refused teardown as a condition, which would make such a unit run again.
    """
    results = {}
    for name in sorted(transitions):
        observed = ledger.observed_of(name)
        if transitions[name].change is not LifecycleChange.RETURNED or observed is None:
            continue
        cleared = without_teardown_condition(observed)
        if cleared is not observed:
            results[name] = Checkpoint(cleared)
    return results


def mark_for_request(
    ledger: Ledger, name: str, options: TeardownOptions, drivers: RecordedDrivers, twin: SimilarUnit | None
) -> DesiredUnit:
    """Return a unit's document, marked for `nyl teardown`.

    The mark normally includes a *request*, which records who ran the command and lets the teardown proceed. --all
    leaves the request out if the teardown may destroy another unit's resources, so that a person must name the unit
    with --unit:

    * The unit has a `twin` that stays. Pass None if it has none, and always without --all.
    * The unit is a script that never succeeded, perhaps because its resource already existed.
    """
    recorded = ledger.desired_of(name)
    assert recorded is not None
    observed = ledger.observed_of(name)
    document = for_teardown(drivers.with_newest_policy(recorded), observed)
    # Ignore any earlier mark, because `leaving_effect` would only repeat the effect that the mark records.
    effect = drivers.leaving_effect(replace(document, deletion=None))
    if twin is not None:
        as_if_removed = decide_lifecycle(document, declared_kind=None, effect=effect)
        marked = with_twin(as_if_removed, twin.address).document
        return marked or document  # If the unit is not deployed, there is nothing to mark.
    requested = with_teardown_request(document, options, effect)
    # A preview has no operator to request the teardown of a script that never succeeded.
    is_preview = ledger.snapshot.record.preview is not None
    if options.everything and not is_preview:
        return without_unproven_request(document, requested, observed)
    return requested
