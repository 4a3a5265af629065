"""Reject a teardown while a new unit that has not run yet may be the same unit under another name.

Suppose that `db` is renamed to `database` without `movedFrom`. The teardown of `db`, the *leaving* unit, would destroy
the resources that `database`, its *successor*, is meant to use. Each unit is a `Claimant`, from one of three places:

* `declared` has the units of the source commit. Their `sources` identify their source directories, such as a module.
* `before` has the same for the commit at which `db` last ran, by `declaration`, which is `(environment, name, kind)`.
* `owners` has the units in any environment's state. Only these have results, such as `refused` or a receipt.
"""

from collections.abc import Iterable

from nyl.core.diagnostics import NylError
from nyl.engine.rules.resources.claim_advice import successor_fix
from nyl.engine.rules.resources.claims import Claimant, Declarations, claim_error


def successor_error(
    unit: Claimant, before: Declarations, declared: Iterable[Claimant], owners: Iterable[Claimant]
) -> NylError | None:
    """Return the error for the teardown of `unit` if it may have a successor."""
    successor = _find_successor(unit, before, declared, owners)
    if successor is None:
        return None
    message = f"The new unit {successor} has not run yet and may use the resources of unit {unit}."
    return claim_error(unit, message, successor_fix(unit, successor))


def _find_successor(
    leaving: Claimant, before: Declarations, declared: Iterable[Claimant], owners: Iterable[Claimant]
) -> Claimant | None:
    owners = list(owners)
    leaving_sources = before.get(leaving.declaration, leaving).sources
    lost_a_conflict = {other.declaration for other in owners if other.had_conflict and not leaving.is_same_unit(other)}
    for other in unproven_units(leaving, before, declared, owners):
        # For example, `dev/db` may have become `shared/db`. The name counts only for a unit with a source directory.
        may_have_moved = other.sources and other.name == leaving.name
        has_same_source = other.sources & leaving_sources
        # If the claims are only known at run time (None), or have already conflicted, they may be those of `db`.
        may_have_same_claims = other.claims is None or other.declaration in lost_a_conflict
        if may_have_moved or has_same_source or may_have_same_claims:
            return other
    return None


def unproven_units(
    leaving: Claimant, before: Declarations, declared: Iterable[Claimant], owners: Iterable[Claimant]
) -> list[Claimant]:
    """Return the new units that may still turn out to use the resources of a unit that is about to be torn down.

    A unit is new if it is not in `before`. It is *proven* to be a separate unit once it `has_had_resources` of its own,
    which means that it has a receipt, or a claim on a resource that has existed.
    """
    added = (unit for unit in declared if unit.declaration not in before and not leaving.is_same_unit(unit))
    # If the new unit is a script, it needs no such proof, because its claims are exact before it runs.
    new_units = [unit for unit in added if not unit.traits.declares_claims]
    # If the leaving unit is a script, a new unit of another kind cannot be its successor.
    if not new_units or leaving.traits.declares_claims:
        return []
    other_owners = (owner for owner in owners if not leaving.is_same_unit(owner))
    proven = {owner.declaration for owner in other_owners if owner.has_had_resources}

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
