"""Request and withdraw teardowns for `nyl preview up`, so that they need no manual step.

`deployment.py` handles these cases, in this order:

1. A Command's claim changes from `db/a` to `db/b`. `commands_losing_claims` finds the Command, and
   `request_claim_teardowns` requests the teardown of `db/a` before the deployment.
2. An earlier command has left teardowns unfinished. `revive` withdraws those that would obstruct the deployment.
3. `web` is renamed to `site` without `movedFrom`. The deployment records `site` as the *successor* of `web`, and skips
   the teardown of `web`, which would delete the resources of `site`. `renamed_commands` then finds the pair, and
   `request_renamed_teardowns` requests that teardown, and another execution of `site` to recreate the resources.

The changes are returned as a `DraftTransition`, which the caller commits.
"""

from collections.abc import Mapping, Set

from nyl.core.structs import replace
from nyl.engine.model.traits import traits_of
from nyl.engine.rules.removal.lifecycle import is_in_progress, is_requested_or_started, mark_active, without_teardown
from nyl.engine.rules.resources.attempts import for_teardown, with_attempts
from nyl.engine.rules.resources.claims import named_claims, script_claims, shared_resource
from nyl.engine.run.state_operations import DraftTransition
from nyl.project.units import RenderedUnit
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
    """Withdraw the unfinished teardowns that would obstruct a deployment of the `declared` units."""
    desired = dict[str, DesiredUnit]()
    observed = dict[str, ObservedUnit | None]()
    for name, document in snapshot.desired.items():
        if document.lifecycle is not LifecycleState.DELETING or document.deletion is None:
            continue
        has_teardown_started = is_in_progress(document)
        if name in declared and has_teardown_started:
            # The teardown has started but not finished, so the unit must run again.
            records = snapshot.observed.get(name)
            desired[name] = _must_run_again(mark_active(document), records)
            if records is not None:
                observed[name] = _without_teardown_records(records)
        elif name in declared and document.deletion.reason is DeletionReason.DECOMMISSION:
            # A removal of the whole preview has not reached this unit.
            desired[name] = mark_active(document)
        elif is_requested_or_started(document) and _successor_of(document, declared):
            # This teardown would delete what the successor creates. Case 3 requests it again after the deployment.
            desired[name] = without_teardown(document)
    return DraftTransition(desired=desired, observed=observed)


def renamed_commands(snapshot: StateSnapshot, declared: Set[str]) -> dict[str, str]:
    """Return the removed Commands that have a declared successor, as in `{"web": "site"}`."""
    successors = {name: _successor_of(document, declared) for name, document in snapshot.desired.items()}
    return {name: successor for name, successor in successors.items() if successor}


def request_renamed_teardowns(
    snapshot: StateSnapshot, declared: Set[str], request: TeardownRequested
) -> DraftTransition:
    """Request the teardown of the renamed Commands, and make their successors run again afterwards."""
    desired = dict[str, DesiredUnit]()
    for name, successor in renamed_commands(snapshot, declared).items():
        document = snapshot.desired[name]
        successor_document = snapshot.desired.get(successor)
        assert document.deletion is not None
        desired[name] = replace(document, deletion=replace(document.deletion, requested=request))
        # A unit without a uid has never run, or was torn down.
        if successor_document is not None and successor_document.unit.uid is not None:
            desired[successor] = _must_run_again(successor_document, snapshot.observed.get(successor))
    return DraftTransition(desired=desired)


def commands_losing_claims(snapshot: StateSnapshot, units: Mapping[str, RenderedUnit]) -> frozenset[str]:
    """Return the Commands that give up a claim in `units`, and must be torn down before the deployment."""
    declared_claims = {name: named_claims(unit.spec) for name, unit in units.items() if traits_of(unit).declares_claims}
    # Skip the Commands that `movedFrom` renames, because a teardown would prevent the rename. `deployment.py` warns
    # if their old resources are then never torn down.
    new_units = [unit for name, unit in units.items() if name not in snapshot.desired]
    renamed = {old for unit in new_units for old in unit.former_names}
    losing = set[str]()
    for name, document in snapshot.desired.items():
        observed = snapshot.observed.get(name)
        if not _is_command_with_teardown(document, observed) or document.hold or name in renamed:
            continue
        new_claims = declared_claims.get(name, {})
        # Claims map resource names to IDs. With the empty ID `ABSENT`, `shared_resource` compares only the names.
        dropped = {resource: ABSENT for resource in script_claims(document, observed) if resource not in new_claims}
        if not dropped:
            continue
        # A Command with no claims left, such as a removed one, is torn down first only if another claims its resource.
        is_claimed_by_another = any(shared_resource(dropped, claims) for claims in declared_claims.values())
        if new_claims or is_claimed_by_another:
            losing.add(name)
    return frozenset(losing)


def request_claim_teardowns(snapshot: StateSnapshot, names: Set[str], request: TeardownRequested) -> DraftTransition:
    """Request the teardown of the `commands_losing_claims`, each with the spec of its last success, if any."""
    deletion = Deletion(DeletionReason.REPLACE, DeletionIntent.TEARDOWN, requested=request)
    desired = dict[str, DesiredUnit]()
    for name in snapshot.desired.keys() & names:
        document = for_teardown(snapshot.desired[name], snapshot.observed.get(name))
        if not is_requested_or_started(document):
            desired[name] = replace(document, lifecycle=LifecycleState.DELETING, deletion=deletion)
    return DraftTransition(desired=desired)


def _without_teardown_records(observed: ObservedUnit) -> ObservedUnit | None:
    """Forget the teardown's condition and saved progress. Return None, to delete the document, if nothing remains."""
    has_other_records = bool(observed.receipt or observed.repair or observed.claims)
    return replace(observed, condition=None, teardown=None) if has_other_records else None


def _is_command_with_teardown(document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    return traits_of(document.unit).tears_down_last_success and "teardown" in for_teardown(document, observed).spec


def _successor_of(document: DesiredUnit, declared: Set[str]) -> str | None:
    """Return the declared unit that appears to manage the same resources as a removed Command."""
    if document.lifecycle is not LifecycleState.DELETING or not traits_of(document.unit).tears_down_last_success:
        return None
    successor = document.deletion.successor if document.deletion else None
    return successor if successor in declared else None


def _must_run_again(document: DesiredUnit, observed: ObservedUnit | None) -> DesiredUnit:
    """Make the next reconcile run the unit. A start record that is newer than its receipt has that effect."""
    return with_attempts(document, previous=document, observed=observed)
