"""Decide how `nyl preview up` changes the teardowns that would otherwise need an operator."""

from collections.abc import Mapping, Set

from nyl.core.structs import replace
from nyl.engine.rules.attempts import for_teardown, start_record
from nyl.engine.rules.claims import named_claims, script_claims, shared_resource
from nyl.engine.rules.lifecycle import is_in_progress, is_permitted, mark_active, without_teardown
from nyl.engine.run.transaction import DraftTransition
from nyl.project.units import SCRIPT_KIND, RenderedUnit
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    LifecycleState,
    ObservedUnit,
    TeardownRequested,
)
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.claims import ABSENT


def revive(snapshot: StateSnapshot, declared: Set[str]) -> DraftTransition:
    """Abandon the unfinished teardowns of the declared units, which then run again with their corrected specs.

    The teardown of a renamed Command is withdrawn too, because it must not follow its twin's execution.
    """
    desired = dict[str, DesiredUnit]()
    observed = dict[str, ObservedUnit | None]()
    for name, document in snapshot.desired.items():
        if document.lifecycle is not LifecycleState.DELETING or document.deletion is None:
            continue
        if name in declared and is_in_progress(document):
            before = snapshot.observed.get(name)
            desired[name] = _outdated(mark_active(document), before)
            if before is not None:
                keeps = before.receipt or before.repair or before.claims
                observed[name] = replace(before, condition=None, teardown=None) if keeps else None
        elif name in declared and document.deletion.reason is DeletionReason.DECOMMISSION:
            desired[name] = mark_active(document)
        elif is_permitted(document) and _twin_of(document, declared):
            desired[name] = without_teardown(document)
    return DraftTransition(desired=desired, observed=observed)


def renamed_commands(snapshot: StateSnapshot, declared: Set[str]) -> dict[str, str]:
    """Return the leaving Commands whose teardown would delete a declared unit's resources, each with that twin."""
    return {name: twin for name, document in snapshot.desired.items() if (twin := _twin_of(document, declared))}


def replace_renamed(snapshot: StateSnapshot, declared: Set[str], request: TeardownRequested) -> DraftTransition:
    """Request the teardown of the renamed Commands, and make their twins run again afterwards."""
    desired = dict[str, DesiredUnit]()
    for name, twin in renamed_commands(snapshot, declared).items():
        document = snapshot.desired[name]
        other = snapshot.desired.get(twin)
        assert document.deletion is not None
        desired[name] = replace(document, deletion=replace(document.deletion, requested=request))
        if other is not None and other.unit.uid is not None:
            desired[twin] = _outdated(other, snapshot.observed.get(twin))
    return DraftTransition(desired=desired)


def commands_losing_claims(snapshot: StateSnapshot, units: Mapping[str, RenderedUnit]) -> frozenset[str]:
    """Return the recorded Commands that must be torn down first, because they drop a claim or pass it to another."""
    claims = {name: named_claims(unit.spec) for name, unit in units.items() if unit.kind == SCRIPT_KIND}
    # A unit cannot be renamed while it is being deleted, so one with a new `movedFrom` only gets a warning.
    renamed = {old for name, unit in units.items() if name not in snapshot.desired for old in unit.former_names}
    losing = set[str]()
    for name, document in snapshot.desired.items():
        observed = snapshot.observed.get(name)
        has_teardown = document.unit.kind == SCRIPT_KIND and "teardown" in for_teardown(document, observed).spec
        if not has_teardown or document.hold or name in renamed:
            continue
        kept = claims.get(name, {})
        dropped = {each: ABSENT for each in script_claims(document, observed) if each not in kept}
        is_taken = any(shared_resource(dropped, other) for other in claims.values())
        if dropped and (kept or is_taken):
            losing.add(name)
    return frozenset(losing)


def replace_losing(snapshot: StateSnapshot, names: Set[str], request: TeardownRequested) -> DraftTransition:
    """Request the teardown of the `commands_losing_claims`, with their recorded specs."""
    deletion = Deletion(DeletionReason.REPLACE, DeletionIntent.TEARDOWN, requested=request)
    desired = dict[str, DesiredUnit]()
    for name in snapshot.desired.keys() & names:
        document = for_teardown(snapshot.desired[name], snapshot.observed.get(name))
        if not is_permitted(document):
            desired[name] = replace(document, lifecycle=LifecycleState.DELETING, deletion=deletion)
    return DraftTransition(desired=desired)


def _twin_of(document: DesiredUnit, declared: Set[str]) -> str | None:
    is_leaving_script = document.lifecycle is LifecycleState.DELETING and document.unit.kind == SCRIPT_KIND
    twin = document.deletion.successor if document.deletion and is_leaving_script else None
    return twin if twin in declared else None


def _outdated(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Record an attempt, so that the unit's receipt is no longer current."""
    return start_record(document, document, observed)
