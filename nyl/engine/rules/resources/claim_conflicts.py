"""Reject the execution or teardown of a unit that claims another unit's resource.

Suppose that `dev/db` has applied a Terraform state, and `prod/db` has the same backend key. `execution_error` then
rejects `prod/db`. Each unit is described by a `Claimant`, in which `applied` means that the unit has a receipt:

    Claimant("dev", "db", api_version, kind, claims={"s3://a/db": "lineage 4f2a, serial 5"}, applied=True)

A claim maps a resource to its *instance ID*. Until the resource exists, the ID is "" and the claim is only *reserved*.
After that, it is *established*. A unit `has_had_resources` if it has a receipt or an established claim.

For a unit that is about to run, `unit.claims` are its recorded claims, and `wanted` or `found` are those that it would
use now. `owners` are the units in any environment's state, and `declared` are the units in the source commit.
"""

from collections.abc import Iterable, Iterator, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.rules.resources.claims import (
    Claimant,
    ClaimIndex,
    Declarations,
    claim_error,
    established,
    shared_resource,
)
from nyl.state.model.documents import Claims
lazy from nyl.engine.rules.resources.claim_advice import changes_kind, ownership_fix, separation_advice, transfer_advice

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
    """Reject an execution on a resource that another unit owns."""
    # If the unit has already applied all these resources, another unit's mere reservation must not block it.
    has_applied_all_wanted = unit.applied and wanted.keys() <= established(unit.claims).keys()
    if has_applied_all_wanted:
        owners = (owner for owner in owners if owner.has_had_resources)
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
    """Reject a unit that would *adopt* (start to use) an existing resource that another unit declares.

    For example, `prod/db` runs for the first time and finds `s3://a/db`, which `dev/db` declares and may have created.
    """
    already_used = established(unit.claims)
    # Unlike `established`, this omits a claim whose ID is None, which means that the ID is unknown.
    existing = {name: instance_id for name, instance_id in found.items() if instance_id}
    adopted = {name: instance_id for name, instance_id in existing.items() if name not in already_used}
    return duplicate_error(replace(unit, claims=adopted), declared)


def is_new_to(unit: Claimant, found: Claims) -> bool:
    """Return whether the `found` claims are the unit's first ones, so that it cannot have created their resources."""
    if not found or established(unit.claims):
        return False
    # If the unit has reserved a found resource, a run may have created that resource and then died.
    return found.keys().isdisjoint(unit.claims or {})


def preview_adoption_error(unit: Claimant, found: Claims) -> NylError | None:
    """Reject a preview's unit that would adopt an existing resource, which the preview's removal would destroy."""
    adopts_existing_resources = established(found) and is_new_to(unit, found)
    if not adopts_existing_resources:
        return None
    message = f"Unit {unit} claims {', '.join(found)}, which has resources that this preview did not create."
    return claim_error(unit, message, SEPARATE_PREVIEW)


def teardown_error(
    unit: Claimant, wanted: Claims, users: Iterable[Claimant], *, in_preview: bool = False
) -> NylError | None:
    """Reject a teardown if one of the recorded or declared units, `users`, also claims a `wanted` resource."""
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


def unreadable_error(unit: Claimant, environment: str, cause: NylError) -> NylError:
    """Reject a unit with claims while another environment's claims cannot be read."""
    message = f"Cannot check whether environment {environment} owns the resources of unit {unit}."
    fix = Sentence(f"run this command again with read access to the state of {environment}: ", cause.diagnostic.fix)
    return claim_error(unit, f"{message} {cause.diagnostic.message}", fix)


def dropped_claims_warning(unit: Claimant, dropped: Sequence[str]) -> Diagnostic | None:
    """Warn that a script has claimed the `dropped` resources before, and that no declaration claims them now."""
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
    """Make a teardown's error advise a reconcile. The caller has found that a newer commit resolves the conflict."""
    reconcile = command("reconcile", unit.environment)
    fix = Sentence("run ", reconcile, f" to deploy the commit that moved {unit.name}, then repeat the teardown")
    return claim_error(unit, conflict.diagnostic.message, fix)


def _first_conflict(unit: Claimant, others: Iterable[Claimant]) -> tuple[Claimant, str] | None:
    for other in others:
        resource = shared_resource(unit.claims, other.claims)
        if resource and not unit.is_same_unit(other):
            return other, resource
    return None
