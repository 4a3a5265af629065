"""Reject a unit that no longer finds the resources that it applied, because it would create them again.

Suppose that `db` has recorded the claim `{"s3://a/db": "lineage 4f2a, serial 5"}`. The lineage is the *instance id*
of its Terraform state, and the *serial* increases with each change. Before `db` runs, its driver reports what it has
`found`. `continuity_error` accepts that lineage at any location, but not another lineage, none, or a lower serial.

A resource that does not exist is found as "". A recorded claim is `UNKNOWN_ID` if nyl did not record its id.
"""

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import Sentence
from nyl.engine.rules.resources.claims import (
    UNKNOWN_ID,
    Claimant,
    claim_error,
    established,
    forget_command,
    instance_ids,
)
from nyl.state.model.documents import Claims
from nyl.units.claims import split_serial


def continuity_error(unit: Claimant, found: Claims) -> NylError | None:
    """Return NYL-RESOURCE-CHANGED if a recorded resource is missing or older, as after an edit of the backend."""
    if unit.traits.declares_claims:  # it cannot report whether its resources exist
        return None
    if error := _older_copy_error(unit, found):
        return error
    expected = established(unit.claims)  # the claims on resources that are known to have existed
    # An older nyl release applied the unit without recording claims. Its configured resources must at least exist.
    if unit.claims is None and unit.applied:
        expected = dict.fromkeys(found, UNKNOWN_ID)
    for resource, instance in instance_ids(expected).items():
        if not _is_found(resource, instance, found):
            return _changed_error(unit, resource, instance, found)
    return None


def _is_found(resource: str, instance: str | None, found: Claims) -> bool:
    # A moved resource keeps its instance id, so it may be found under any name.
    if instance in instance_ids(found).values():
        return True
    # Without a recorded id, any resource that exists under the same name is accepted.
    exists = bool(found.get(resource))
    return instance is UNKNOWN_ID and exists


def _changed_error(unit: Claimant, resource: str, instance: str | None, found: Claims) -> NylError:
    if resource in found:
        is_replaced = bool(found[resource])
        problem = f"now finds {instance_ids(found)[resource]} there" if is_replaced else "it no longer exists"
        remedy = "restore it from a backup, or run nyl where it is available"
    else:
        problem = f"is now configured for {', '.join(found) or 'an empty location'}"
        new_location_exists = any(found.values())
        if new_location_exists:
            remedy = "restore the previous configuration, or check that the new location has the migrated data"
        else:
            remedy = (
                "restore the previous configuration, or migrate the data (Terraform: `init -migrate-state`; "
                "Terragrunt: `backend migrate OLD NEW`)"
            )
    applied_to = f"{resource} ({instance})" if instance else resource
    message = f"Unit {unit} was applied to {applied_to}, but {problem}."
    fix = Sentence(
        remedy, "; to accept the change and stop tracking the old resource, run ", forget_command(unit, claims=True)
    )
    return claim_error(unit, message, fix, Code.RESOURCE_CHANGED)


def _older_copy_error(unit: Claimant, found: Claims) -> NylError | None:
    """Reject an older copy of a resource, such as a restored backup or the state that a migration left behind."""
    recorded_serials = dict(map(split_serial, established(unit.claims).values()))
    for resource, instance_and_serial in found.items():
        instance, serial = split_serial(instance_and_serial)
        # Accept a resource without a serial, one with no recorded serial, and one that is at least as new as recorded.
        if serial is None or serial >= (recorded_serials.get(instance) or 0):
            continue
        last_serial = recorded_serials[instance]
        message = (
            f"Unit {unit} last used serial {last_serial} of its state, but {resource} has serial {serial}. "
            "An older copy may lack resources, which would be created again."
        )
        fix = Sentence(
            "restore the latest version of the state, or the backend configuration that refers to it; if you "
            "restored the older version deliberately, run ",
            forget_command(unit, claims=True),
        )
        return claim_error(unit, message, fix, Code.RESOURCE_CHANGED)
    return None
