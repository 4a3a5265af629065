"""Compare the plan that a run is about to apply (the *fresh* plan) with the plan that was reviewed (the *ceiling*).

If the reviewed plan resizes `db`, and the fresh plan also deletes a disk, `describe_excess` returns "it would also
delete ...". A fresh plan with the reviewed digest is always allowed. For any other, this table shows what is allowed:

    The two plans              The reviewed plan has a digest     The reviewed plan is provisional (has no digest)
    list actions and values    the reviewed actions and values    the reviewed actions and values
    list only actions          only a plan without actions        the reviewed actions, with any values
    do not both list actions   nothing                            anything, unless the reviewed plan lists an action

Three flags of a `Ceiling` allow more than the table: `is_unplanned`, `ignores_updates` and `ignores_values`.

nyl *masks* a secret in an address or an attribute's name, as in `disk.data["***"]`. In two plans, the same masked text
can mean different objects, so it is no evidence that a change was reviewed.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.core.pointers import field_path, with_parents
from nyl.core.text import enumerated
from nyl.units.outcomes import NO_VALUE, UNKNOWN_VALUE, Planned, ResourceAction, ResourceChange, ResourceValues
lazy from nyl.core.masking import MASK

_CREATE_OR_UPDATE = (ResourceAction.CREATE, ResourceAction.UPDATE)
_NEW_OBJECT = (ResourceAction.CREATE, ResourceAction.REPLACE)


class Ceiling(Struct, frozen=True):
    """The most that a unit's plan may do. The reviewed plan usually comes from `nyl reconcile --plan FILE`."""

    digest: str | None = None
    """The reviewed change digest. A provisional plan has none."""
    resources: tuple[ResourceChange, ...] | None = None
    """The reviewed resource actions, or None if the reviewed plan does not list them."""
    is_unplanned: bool = False
    """Whether the unit had no plan to review, not even a provisional one. Only `destructions_and_invocations` wait."""
    ignores_updates: bool = False
    """Whether any creation or in-place update is allowed, because a provisional plan's inputs have since changed."""
    values: ResourceValues | None = None
    """The reviewed attribute values by address, or None if the reviewed plan does not list them."""
    key: str = ""
    """The reviewed execution key."""
    ignores_values: bool = False
    """Whether the attributes in `values` may get any value. Set if CI applies its own plan without a person."""

    # The remaining fields do not affect the comparison. `stops.py` applies them.
    newer_commit_message: str = ""
    """If set, the plan must not destroy anything, because a newer commit may need it. This text explains why."""
    accepts_key: bool = False
    """Whether a script whose plan differs each time, as by printing the time, may run if its `key` is unchanged."""
    ignores_copied_digest: bool = False
    """Whether to ignore a mismatch with the digest in --approve, if a CI job copied that digest from its own plan."""


def describe_excess(planned: Planned, ceiling: Ceiling) -> str:
    """Describe how a plan exceeds the reviewed one, or return ""."""
    if planned.digest == ceiling.digest:
        return ""
    if ceiling.is_unplanned:
        listed = enumerated(destructions_and_invocations(planned.resources or ()) or planned.destructions or ())
        # In this message, "preview" means a provisional plan.
        return f"it had no plan or preview, and it would {listed}" if listed else ""
    # If either plan does not list its actions, the plans cannot be compared. This is the table's last row.
    if ceiling.resources is None:
        return "the planned values changed" if ceiling.digest else ""
    if planned.resources is None:
        return "its plan no longer lists resource actions" if ceiling.resources or ceiling.digest else ""
    if ceiling.values is not None and planned.values is not None and not ceiling.ignores_updates:
        return _describe_excess_by_value(planned, ceiling, ceiling.values)
    return _describe_excess_by_action(planned.resources, ceiling)


def _describe_excess_by_action(changes: Sequence[ResourceChange], ceiling: Ceiling) -> str:
    """Describe the changes that were not reviewed, in a plan whose values are not compared."""
    if ceiling.ignores_updates:
        changes = [change for change in changes if not _creates_or_updates(change)]
    if added := describe_extra_changes(changes, ceiling.resources or ()):
        return f"it would also {added}"
    # The actions were reviewed. But if the review has a digest, that digest did not match, so the values may differ.
    return "the planned values changed" if ceiling.digest and changes else ""


def _describe_excess_by_value(planned: Planned, ceiling: Ceiling, reviewed_values: ResourceValues) -> str:
    if ceiling.ignores_values:
        reviewed_values = {address: _with_any_values(attributes) for address, attributes in reviewed_values.items()}
    parts = list[str]()
    if added := describe_extra_changes(planned.resources or (), _reviewed_changes(planned, ceiling)):
        parts.append(f"it would also {added}")
    if altered := enumerated(differing_pointers_by_address(planned, ceiling, reviewed_values)):
        parts.append(f"the planned values changed for {altered}")
    return "; ".join(parts)


def describe_extra_changes(changes: Iterable[ResourceChange], covered: Iterable[ResourceChange]) -> str:
    """List the `changes` that are not `covered`, or return ""."""
    known = set(covered)
    extra = [change for change in changes if change not in known]
    if any(change.is_masked for change in extra):
        return f"{enumerated(extra)} (a review covers a masked address only if the whole plan is unchanged)"
    return enumerated(extra)


def differing_pointers_by_address(
    planned: Planned, ceiling: Ceiling, reviewed: ResourceValues | None
) -> dict[str, list[str]]:
    """Return the attributes that do not get their reviewed values, such as `{"aws_instance.web": ["/ami"]}`."""
    if reviewed is None or planned.values is None or ceiling.ignores_updates:
        return {}
    created = _created_addresses(ceiling)
    altered = {}
    for change in _reviewed_changes(planned, ceiling):
        address = change.address
        values = planned.values.get(address, {})
        if pointers := list(_differing_pointers(values, reviewed.get(address, {}), is_new_object=address in created)):
            altered[address] = pointers
    return altered


def differing_attributes(planned: Planned, ceiling: Ceiling) -> tuple[str, ...]:
    """Name the attributes whose new values differ from those in the plan file, such as `aws_instance.web.ami`.

    Reports show only the start of the list. If 20 functions have a new build time and one also has a new image, the
    image must not be cut off. The list therefore has the first occurrence of each attribute before any repetition.
    """
    # The list explains why a digest differs. A driver reports a separate `outline` only if its digest covers values.
    digest_covers_values = bool(planned.outline)
    if not digest_covers_values:
        return ()
    occurrences = Counter[str]()
    attributes = []
    for address, pointers in differing_pointers_by_address(planned, ceiling, ceiling.values).items():
        occurrences.update(pointers)
        attributes += [(occurrences[pointer], field_path(pointer, address)) for pointer in pointers]
    return tuple(name for _, name in sorted(attributes))


def destructions_and_invocations(changes: Iterable[ResourceChange]) -> tuple[ResourceChange, ...]:
    """Return the changes that a person must see first: destructions, and one-time operations (Terraform `action`s)."""
    return tuple(change for change in changes if change.is_destructive or change.action is ResourceAction.INVOKE)


def _with_any_values(attributes: Mapping[str, str]) -> dict[str, str]:
    """Replace each reviewed value with "unknown", which matches any value, unless the attribute's name is masked."""
    return {pointer: value if MASK in pointer else UNKNOWN_VALUE for pointer, value in attributes.items()}


def _reviewed_changes(planned: Planned, ceiling: Ceiling) -> Iterator[ResourceChange]:
    """Yield the fresh plan's changes whose action was reviewed.

    A reviewed creation or replacement also covers an update, because another run may have done part of the work.
    """
    reviewed_actions = set(ceiling.resources or ())
    created = _created_addresses(ceiling)
    for change in planned.resources or ():
        was_reviewed_as_new = change.address in created and not change.is_masked
        if change in reviewed_actions or (_creates_or_updates(change) and was_reviewed_as_new):
            yield change


def _created_addresses(ceiling: Ceiling) -> set[str]:
    return {change.address for change in ceiling.resources or () if change.action in _NEW_OBJECT}


def _creates_or_updates(change: ResourceChange) -> bool:
    """Return whether a change is a creation, an update, or a replacement that counts as one (`routineReplacements`)."""
    return change.action in _CREATE_OR_UPDATE or change.routine


def _differing_pointers(
    values: Mapping[str, str], reviewed: Mapping[str, str], *, is_new_object: bool
) -> Iterator[str]:
    """Yield the JSON pointers of the attributes that differ from the review. A value reviewed as unknown may differ."""
    for pointer, value in values.items():
        # If the object is new, the review lists all its attributes, so an unlisted attribute must have no value.
        expected = reviewed.get(pointer, NO_VALUE if is_new_object else None)
        if value == expected:
            continue
        was_unknown = any(reviewed.get(each) == UNKNOWN_VALUE for each in with_parents(pointer))
        if not was_unknown:
            yield pointer
