"""Reject the execution or teardown of a unit that claims another unit's resource.

If `dev/db` has applied a Terraform state, and `prod/db` has the same backend key, `execution_error` rejects `prod/db`.

    On validation         `duplicate_errors`: two units declare the same resource.
    Before an execution   `execution_error`: another unit owns the resource.
                          `adoption_error`: it already exists, and another unit declares it too.
    Before a teardown     `teardown_error`: another unit owns or declares it.
                          `successor_error`: a new unit may be the same unit under another name.
    Before either         `preview_adoption_error`: a preview would use resources that it did not create.

The checks compare the claims that a unit has recorded (`unit.claims`), is about to use (`wanted`), or sees at run time
(`found`) with those of the units in any environment's state (`owners`) or in a commit (`declared`). A claim is
*established* if its resource is known to have existed, and is otherwise only *reserved*.
"""

from collections.abc import Iterable, Iterator, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.rules.claim_advice import changes_kind, ownership_fix, separation_advice, successor_fix, transfer_advice
from nyl.engine.rules.claims import (
    Claimant,
    ClaimIndex,
    Declarations,
    claim_error,
    established,
    shared_resource,
)
from nyl.state.model.documents import Claims

SEPARATE_PREVIEW = (
    "use `{{ environment.metadata.name }}` in the unit's backend key, or in a Command's steps and `claims`"
)


def duplicate_errors(declared: Iterable[Claimant]) -> Iterator[NylError]:
    """Yield an error for each declaration that claims a resource of an earlier one."""
    earlier = ClaimIndex()
    for unit in declared:
        if error := duplicate_error(unit, earlier.candidates(unit.claims or {})):
            yield error
        else:
            earlier.add(unit)


def duplicate_error(unit: Claimant, others: Iterable[Claimant]) -> NylError | None:
    """Reject a unit that claims a resource of one of the other declarations."""
    conflict = _first_conflict(unit, others)
    if conflict is None:
        return None
    other, resource = conflict
    fix = separation_advice(unit)
    if unit.environment != other.environment:
        fix += "; if the environments share the resource, keep it and deploy it from only one of them"
    return claim_error(unit, f"Units {unit} and {other} both claim {resource}.", fix)


def execution_error(
    unit: Claimant,
    wanted: Claims,
    owners: Iterable[Claimant],
    *,
    in_preview: bool = False,
    declared: Declarations | None = None,
) -> NylError | None:
    """Reject an execution on a resource that another unit owns. `declared` is from the source commit."""
    # A unit that has already applied these resources is blocked only by an owner that has had resources too.
    has_applied_all_wanted = unit.applied and wanted.keys() <= established(unit.claims).keys()
    if has_applied_all_wanted:
        owners = filter(_has_had_resources, owners)
    conflict = _first_conflict(replace(unit, claims=wanted), owners)
    if conflict is None:
        return None
    owner, resource = conflict
    message = f"Unit {unit} claims {resource}, but unit {owner} owns it."
    if in_preview and owner.environment != unit.environment:
        fix = SEPARATE_PREVIEW  # a preview must never take over another environment's resources
    else:
        fix = ownership_fix(unit, owner, declared or {})
    error = claim_error(unit, message, fix)
    error.diagnostic = replace(error.diagnostic, related=owner.address)
    return error


def adoption_error(unit: Claimant, found: Claims, declared: Iterable[Claimant]) -> NylError | None:
    """Reject the first use of an existing resource that another unit also declares. It may belong to either unit."""
    already_used = established(unit.claims)
    existing = {name: instance_id for name, instance_id in found.items() if instance_id}  # a reserved one has no ID
    adopted = {name: instance_id for name, instance_id in existing.items() if name not in already_used}
    return duplicate_error(replace(unit, claims=adopted), declared)


def is_new_to(unit: Claimant, found: Claims) -> bool:
    """Return whether a preview's unit meets the `found` resources for the first time.

    That is so if `found` has at least one resource, the unit has reserved none of them, and it has no established
    claim at all. An established claim is instead compared with the resource, in `claim_continuity.py`.
    """
    if not found or established(unit.claims):
        return False
    return found.keys().isdisjoint(unit.claims or {})


def preview_adoption_error(unit: Claimant, found: Claims) -> NylError | None:
    """Reject existing resources that a preview did not create, because its removal would destroy them."""
    adopts_existing_resources = established(found) and is_new_to(unit, found)
    if not adopts_existing_resources:
        return None
    message = f"Unit {unit} claims {', '.join(found)}, which has resources that this preview did not create."
    return claim_error(unit, message, SEPARATE_PREVIEW)


def teardown_error(
    unit: Claimant, wanted: Claims, users: Iterable[Claimant], *, in_preview: bool = False
) -> NylError | None:
    """Reject the teardown of a resource that one of `users`, the recorded and the declared units, also claims."""
    conflict = _first_conflict(replace(unit, claims=wanted), users)
    if conflict is None:
        return None
    user, resource = conflict
    message = f"Tearing down {unit.kind} unit {unit} would destroy {resource}, but {user.kind} unit {user} uses it."
    if in_preview and user.environment != unit.environment:
        forget = command("state forget", unit.environment, unit=unit.name)
        return claim_error(unit, message, Sentence("delete the unit's other resources manually, then run ", forget))
    if changes_kind(unit, user):
        return claim_error(unit, message, transfer_advice(unit, user))
    fix = Sentence(transfer_advice(unit, user), f"; to destroy the resources, remove {user.name} first")
    return claim_error(unit, message, fix)


def successor_error(
    unit: Claimant, before: Declarations, declared: Iterable[Claimant], owners: Iterable[Claimant]
) -> NylError | None:
    """Reject a teardown while a new unit that has not run yet may be the same unit under another name.

    Suppose that `db` is renamed to `database` without `movedFrom`. The teardown of `db` would destroy the resources
    that `database`, its *successor*, is meant to use. `before` has the declarations at `db`'s recorded source commit.
    """
    successor = _find_successor(unit, before, declared, owners)
    if successor is None:
        return None
    message = f"The new unit {successor} has not run yet and may use the resources of unit {unit}."
    return claim_error(unit, message, successor_fix(unit, successor))


def _find_successor(
    leaving: Claimant, before: Declarations, declared: Iterable[Claimant], owners: Iterable[Claimant]
) -> Claimant | None:
    """Return the first new unit without resources that resembles the leaving one, or may have the same claims."""
    owners = list(owners)
    leaving_sources = before.get(leaving.declaration, leaving).sources
    refused_units = {unit.declaration for unit in owners if unit.refused and not leaving.is_same_unit(unit)}
    for unit in unproven_units(leaving, before, declared, owners):
        # A module that moves to another environment keeps its name. Without a source directory, a name shows nothing.
        has_same_name = unit.sources and unit.name == leaving.name
        has_same_source = unit.sources & leaving_sources
        # Either the new unit's claims are only known at run time, or it was refused a resource that another unit owns.
        # In both cases, it may want the leaving unit's resources.
        may_have_same_claims = unit.claims is None or unit.declaration in refused_units
        if has_same_name or has_same_source or may_have_same_claims:
            return unit
    return None


def unproven_units(
    leaving: Claimant, before: Declarations, declared: Iterable[Claimant], owners: Iterable[Claimant]
) -> list[Claimant]:
    """Return the new units that may still turn out to use the resources of a unit that is about to be torn down.

    A unit is new if it is not in `before`, the declarations when the `leaving` unit last ran. A new unit is *proven* to
    have other resources once it has a receipt or an established claim.
    """
    added = (unit for unit in declared if unit.declaration not in before and not leaving.is_same_unit(unit))
    # A script's claims are exact before it runs, so a script needs no such proof.
    new_units = [unit for unit in added if not unit.is_script]
    if not new_units or leaving.is_script:
        return []
    other_owners = (owner for owner in owners if not leaving.is_same_unit(owner))
    proven = {owner.declaration for owner in other_owners if _has_had_resources(owner)}

    def is_proven(unit: Claimant) -> bool:
        # Several environments can select one unit file. Suppose that dev/db is leaving and prod/web is new. If dev/web
        # already has resources of its own, then `web` is not a renamed `db`, in prod either.
        in_leaving_environment = (leaving.environment, unit.name, unit.kind)
        return unit.declaration in proven or in_leaving_environment in proven

    return [unit for unit in new_units if not is_proven(unit)]


def unknown_claims_error(unit: Claimant, new: Claimant, cause: str) -> NylError:
    """Reject a teardown while the claims of a new unit cannot be read."""
    message = f"Cannot check whether the new unit {new} uses the resources of unit {unit}: {cause.rstrip('.')}."
    return claim_error(unit, message, successor_fix(unit, new))


def unreadable_error(unit: Claimant, environment: str, cause: NylError) -> NylError:
    """Reject a unit with claims while another environment's claims cannot be read."""
    message = f"Cannot check whether environment {environment} owns the resources of unit {unit}."
    fix = Sentence(f"restore access to the state of {environment}: ", cause.diagnostic.fix)
    return claim_error(unit, f"{message} {cause.diagnostic.message}", fix)


def dropped_claims_warning(unit: Claimant, dropped: Sequence[str]) -> Diagnostic | None:
    """Warn about the resources of a recorded script that no declaration claims any longer."""
    if not dropped:
        return None
    return Diagnostic(
        Code.TEARDOWN_INCOMPLETE,
        f"unit {unit.name} of {unit.environment} no longer claims {enumerated(dropped)}, which nyl leaves in place",
        "if the unit now manages another resource, delete the old one manually once it is no longer needed",
        Severity.WARNING,
        unit.environment,
        unit.name,
        unit.location,
    )


def with_reconcile_fix(unit: Claimant, conflict: NylError) -> NylError:
    """Advise a reconcile if a teardown conflicts only because the commit that moved the unit is not deployed yet."""
    reconcile = command("reconcile", unit.environment)
    fix = Sentence("run ", reconcile, f" to deploy the commit that moved {unit.name}, then repeat the teardown")
    return claim_error(unit, conflict.diagnostic.message, fix)


def _has_had_resources(unit: Claimant) -> bool:
    return unit.applied or bool(established(unit.claims))


def _first_conflict(unit: Claimant, others: Iterable[Claimant]) -> tuple[Claimant, str] | None:
    for other in others:
        resource = shared_resource(unit.claims, other.claims)
        if resource and not unit.is_same_unit(other):
            return other, resource
    return None
