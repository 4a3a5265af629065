"""The reasons and approvers that a transition's summary has."""

from nyl.engine.commands.incidents.audit_records import recorded_approvers, recorded_reason
from tests.engine.rules.tables import table


@table(
    "summary, reason",
    {
        "a run": ({"reason": "Release"}, "Release"),
        "a promotion": ({"requested": {"reason": "Release"}}, "Release"),
        "--reapply": ({"reapplied": {"reason": "Rotation"}}, "Rotation"),
        "a hold": ({"units": {"db": {"result": "held", "reason": "Outage"}}}, "Outage"),
        "a retry": ({"units": {"db": {"result": "retry", "reason": "Checked"}}}, "Checked"),
        "a tool's output": ({"units": {"db": {"result": "failed", "reason": "Denied"}}, "imported": []}, ""),
        "a run that meets a hold": ({"units": {"db": {"result": "held", "reason": "Outage"}}, "imported": []}, ""),
        "a malformed summary": ({"units": ["db"], "requested": "yes"}, ""),
    },
)
def test_only_a_reason_that_a_person_gave_is_read(summary, reason):
    assert recorded_reason(summary) == reason


@table("identity, is_requester", {"a reviewer": ("verified", False), "the Git user": ("local", True)})
def test_a_promotion_is_approved_only_by_a_reviewer(identity, is_requester):
    (people,) = recorded_approvers({"requested": {"by": ["alice"], "identity": identity}})
    assert people.is_requester is is_requester


def test_a_reviewer_who_also_approved_a_unit_is_listed_once():
    alice = {"by": ["alice"], "identity": "verified"}
    (people,) = recorded_approvers({"approved": alice, "approvals": {"db": alice}})
    assert (people.by, people.units) == (("alice",), ("db",))
