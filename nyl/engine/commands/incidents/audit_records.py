"""Read who approved a transition and why, for `nyl history` and the status page.

A transition commit's message has a YAML *summary*. Each of the keys that this module reads is optional:

    reason: TEXT                                        # the --reason of a run
    approved: {by: [NAME], identity: verified}          # the reviewers of the whole job
    approvals:
      db: {by: [NAME], identity: verified, url: URL}
    requested: {by: [NAME], reason: TEXT}               # who started an operation, such as a promotion
    reapplied: {units: [db], reason: TEXT}              # from --reapply
    units:
      db: {result: held, reason: TEXT}
"""

from collections import defaultdict
from collections.abc import Mapping
from typing import Any

from nyl.core.structs import replace
from nyl.engine.model.activity import Approvers
from nyl.engine.rules.plans.approvers import ApproverIdentity

_OPERATOR_RESULTS = ("held", "resumed", "repaired", "retry", "unchanged", "accepted", "teardown-abandoned")


def recorded_reason(summary: Mapping[str, Any]) -> str:
    """Return the first reason that a person gave, wherever the operation has stored it."""
    entries = [summary, as_mapping(summary.get("requested")), as_mapping(summary.get("reapplied"))]
    # In a run's summary, which always has `imported`, a unit's reason can quote tool output. That is omitted, because
    # the status page may be public.
    if "imported" not in summary:
        units = map(as_mapping, as_mapping(summary.get("units")).values())
        entries += [unit for unit in units if unit.get("result") in _OPERATOR_RESULTS]
    return next((str(entry["reason"]) for entry in entries if entry.get("reason")), "")


def recorded_approvers(summary: Mapping[str, Any]) -> tuple[Approvers, ...]:
    """Group the approved units by their approvers. The job's reviewers and the requester are listed without units."""
    # Each key is an `Approvers` whose `units` are still empty.
    approved_units = defaultdict[Approvers, list[str]](list)
    if "identity" in (requested := as_mapping(summary.get("requested"))):
        requester = _read_approvers(requested)
        # A promotion records its job's reviewers if they are known, and otherwise whoever started it.
        is_reviewed = requester.identity in (ApproverIdentity.VERIFIED, ApproverIdentity.ASSERTED)
        approved_units[replace(requester, is_requester=not is_reviewed)] = []
    if reviewers := as_mapping(summary.get("approved")):
        approved_units[_read_approvers(reviewers)] = []
    for unit, approval in as_mapping(summary.get("approvals")).items():
        approved_units[_read_approvers(as_mapping(approval))].append(unit)
    return tuple(replace(people, units=tuple(units)) for people, units in approved_units.items())


def as_mapping(value: object) -> Mapping[str, Any]:
    """Treat a malformed summary entry as empty, because commit messages have no schema."""
    return value if isinstance(value, dict) else {}


def _read_approvers(record: Mapping[str, Any]) -> Approvers:
    """Read an approval or a request. `by` has the names, and `identity` is how they were found, such as `verified`."""
    by = record.get("by") or []
    names = tuple(map(str, by if isinstance(by, list) else [by]))
    source = str(record.get("url") or record.get("source") or "")
    return Approvers(by=names, identity=str(record.get("identity") or ""), source=source)
