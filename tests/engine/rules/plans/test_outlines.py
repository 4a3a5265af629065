"""A value binds only if a person saw it, and that person can release it. The outline always binds."""

import pytest

from nyl.core.structs import replace
from nyl.engine.model.policies import PolicyOutcome, PolicyResult
from nyl.engine.model.results import Action
from nyl.engine.model.stops import Cause
from nyl.engine.rules.advice.next_steps import varying_plan_advice
from nyl.engine.rules.plans.ceilings import Ceiling
from nyl.engine.rules.plans.permissions import Consent, Permission, SeenPlan, outline_digest
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision, ReviewedUnit, _Preview, allow_other_values
from nyl.engine.rules.plans.stops import check_change
from nyl.project.resources import Enforcement
from nyl.project.units import UnitAddress
from nyl.units.outcomes import Planned, ResourceAction, ResourceChange
from tests.engine.builders import receipt
from tests.engine.rules.tables import NO_DESTROY_GUARD, table

UPDATE = ResourceChange("web", ResourceAction.UPDATE)
DELETE = ResourceChange("disk", ResourceAction.DELETE)
VALUES = {"web": {"/size": "2", "/tags/at": "later"}}
FRESH = Planned("", "new", None, (UPDATE, DELETE), values=VALUES, outline="outline")
OUTLINE = outline_digest(FRESH)
REVIEWED = Ceiling("old", FRESH.resources, values={"web": {"/size": "2", "/tags/at": "earlier"}})
UNATTENDED = replace(REVIEWED, ignores_values=True, ignores_copied_digest=True)
COPIED = Consent("key", "old", by_person=False)
TIME = ("web.tags.at",)


def policy(name, outcome=PolicyOutcome.FAIL, enforcement=Enforcement.APPROVAL):
    return PolicyResult(name, enforcement, outcome, "commit", "")


@table(
    "permission, attributes",
    {
        "a reviewed value": (Permission(REVIEWED), TIME),
        "a previewed value": (Permission(replace(REVIEWED, digest=None)), TIME),
        "a value and an action": (Permission(replace(REVIEWED, resources=(UPDATE,))), TIME),
        "a digest alone": (Permission(consents=(Consent("key", "old"),)), ()),
        "an unseen deletion": (Permission(UNATTENDED, destruction_needs_showing=True), TIME),
        "when: destructive": (Permission(UNATTENDED, destruction_needs_approval=True), TIME),
        "a deleted object": (Permission(replace(REVIEWED, values=VALUES), destruction_needs_showing=True), ()),
    },
)
def test_a_stop_names_the_differing_attributes_and_offers_the_outline(permission, attributes):
    stop = check_change(FRESH, permission)
    assert (stop.outline_digest, stop.differing_attributes) == (OUTLINE, attributes)
    assert all(text in varying_plan_advice(stop) for text in (OUTLINE, *attributes))


@table(
    "planned, permission",
    {
        "the same plan": (FRESH, Permission(Ceiling("new", FRESH.resources), destruction_needs_showing=True)),
        "only another action": (FRESH, Permission(Ceiling("old", (UPDATE,), values=VALUES))),
        "an assumed input": (FRESH, Permission(replace(REVIEWED, resources=(UPDATE,), ignores_updates=True))),
        "a newer commit": (FRESH, Permission(replace(REVIEWED, newer_commit_message="it waits"))),
        "a driver without outlines": (replace(FRESH, outline=""), Permission(REVIEWED)),
    },
)
def test_other_stops_offer_no_outline(planned, permission):
    stop = check_change(planned, permission)
    assert (stop.outline_digest, stop.differing_attributes, varying_plan_advice(stop)) == ("", (), "")


@pytest.mark.parametrize(("digest", "is_outline"), [("new", False), (OUTLINE, True)])
def test_each_digest_approves_its_own_plan_and_no_other(digest, is_outline):
    consents = (Consent("key", digest), SeenPlan(digest=digest))
    permission = Permission(REVIEWED, consents, destruction_needs_showing=True, loss_guard=NO_DESTROY_GUARD)
    assert (check_change(FRESH, permission), permission.is_by_outline(FRESH)) == (None, is_outline)

    other_values = replace(FRESH, digest="newer")
    assert (check_change(other_values, permission) is None) is is_outline
    assert check_change(replace(other_values, outline="other"), permission)


def test_each_attribute_is_named_once_before_any_is_repeated():
    values = {"mail": {"/time": "2"}, "search": {"/time": "2"}, "web": {"/ami": "2"}}
    updates = tuple(replace(UPDATE, address=address) for address in values)
    stop = check_change(replace(FRESH, resources=updates, values=values), Permission(Ceiling("a", updates, values={})))
    assert stop.differing_attributes == ("mail.time", "web.ami", "search.time")


@table(
    "results, waives",
    {
        "the shown failure": ([policy("cost"), policy("security", PolicyOutcome.PASS)], True),
        "after its waiver": ([policy("cost", PolicyOutcome.WAIVED)], True),
        "a new warning": ([policy("cost"), policy("style", enforcement=Enforcement.WARN)], True),
        "a new failure": ([policy("cost"), policy("security")], False),
    },
)
def test_an_outline_waives_only_the_failures_that_its_stop_showed(results, waives):
    stop = check_change(FRESH, Permission(UNATTENDED), [policy("cost")])
    assert Permission(consents=(Consent("key", stop.outline_digest),)).waives_policies(FRESH, results) is waives


@table(
    "permission, cause",
    {
        "another value": (Permission(UNATTENDED), None),
        "another attribute": (Permission(replace(UNATTENDED, values={"web": {"/tags/at": "a"}})), Cause.OUTSIDE_PLAN),
        "another action": (Permission(replace(UNATTENDED, resources=(UPDATE,))), Cause.OUTSIDE_PLAN),
        "a copied digest": (Permission(UNATTENDED, (COPIED,)), None),
        "that and another action": (Permission(replace(UNATTENDED, resources=()), (COPIED,)), Cause.OUTSIDE_PLAN),
        "bind: plan": (Permission(replace(UNATTENDED, ignores_copied_digest=False), (COPIED,)), Cause.PLAN_DIFFERS),
        "a person's digest": (Permission(UNATTENDED, (Consent("key", "old"),)), Cause.PLAN_DIFFERS),
        "an exact copy": (
            Permission(UNATTENDED, (replace(COPIED, digest="new"),), loss_guard=NO_DESTROY_GUARD),
            None,
        ),
    },
)
def test_an_unattended_run_compares_the_outline(permission, cause):
    stop = check_change(FRESH, permission)
    assert (stop and stop.cause) == cause


PLANNED = ReviewedUnit("OpenTofu", Action.EXECUTE, "key")
FOLLOWS = ReviewedUnit("OpenTofu", Action.BLOCKED, may_run=True, preview=_Preview(outputs_runs={"net": "old"}))


@table(
    "entry, removed_output, ceiling",
    {
        "the planned key": (PLANNED, True, UNATTENDED),
        "another key": (replace(PLANNED, execution_key="other"), False, REVIEWED),
        "a consumer": (FOLLOWS, False, UNATTENDED),
        "a reader that loses an output": (FOLLOWS, True, REVIEWED),
        "an unplanned unit": (None, False, REVIEWED),
    },
)
def test_values_still_bind_if_only_they_can_show_that_new_inputs_are_harmless(entry, removed_output, ceiling):
    producers = {UnitAddress("net"): receipt(run="new", removed_output=removed_output)}
    review = allow_other_values(ReviewDecision(limit=Permission(REVIEWED)), entry, "key", producers, binds_plan=False)
    assert review.limit.ceiling == ceiling
    assert allow_other_values(ReviewDecision("refused"), entry, "key", producers, binds_plan=False) == ReviewDecision(
        "refused"
    )
