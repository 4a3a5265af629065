"""Which fresh plans a reviewed plan covers."""

import pytest

from nyl.core.canonical import digest, keyed_digest
from nyl.core.structs import replace
from nyl.engine.model.results import Action, LeavingEffect
from nyl.engine.rules.permissions import Consent
from nyl.engine.rules.reviewed_plan import (
    ChangeLimit,
    ReviewDecision,
    ReviewedUnit,
    ShownChanges,
    _Preview,
    allowed_change,
    incarnation_digest,
    limit_teardown_to_shown,
    limit_violation,
    review_deletion,
    review_execution,
)
from nyl.units.outcomes import Planned, ResourceAction, ResourceChange
from tests.engine.builders import OTHER_KEY, desired
from tests.engine.rules.tables import table, with_identity

_ACTIONS = {action.value for action in ResourceAction}


def _changes(action):
    return (ResourceChange("web", ResourceAction(action)),) if action else ()


def _covered(limit):
    return {name for name in _ACTIONS if not limit_violation(limit, Planned("", "new", None, _changes(name)))}


@pytest.mark.parametrize(
    ("previewed", "provisional", "covered"),
    [
        (None, {}, {"create"}),
        (None, {"/id": None}, {"create", "update"}),
        ("", {"/id": digest("new")}, set()),
        ("", {"/id": digest("old")}, {"create", "update"}),
        ("delete", {}, {"delete"}),
        ("replace", {"/id": digest("old")}, {"create", "update", "replace"}),
    ],
)
def test_a_changed_assumption_covers_only_creations_and_updates(previewed, provisional, covered):
    resources = None if previewed is None else _changes(previewed)
    preview = _Preview(provisional_values=provisional)
    entry = ReviewedUnit("Any", Action.BLOCKED, inputs_digest="a", resources=resources, may_run=True, preview=preview)
    review = review_execution(entry, "Any", "key", lambda _: "a", reports_digest=True, references={"/id": "new"})
    assert _covered(review.limit) == covered


@pytest.mark.parametrize(
    ("reviewed", "targets", "fresh", "values", "covered"),
    [
        ("update", {"/size": "2"}, "", {}, True),
        ("update", {"/size": "2", "/tag": "a"}, "update", {"/size": "2"}, True),
        ("update", {"/size": "2"}, "update", {"/size": "3"}, False),
        ("update", {"/size": "2"}, "update", {"/size": "2", "/tag": "null"}, False),
        ("update", {"/size": "2"}, "update", {"/size": "unknown"}, False),
        ("update", {"/size": "2"}, "replace", {"/size": "2"}, False),
        ("create", {"/size": "2"}, "update", {"/size": "2", "/tag": "null"}, True),
        ("create", {"/size": "2"}, "replace", {"/size": "2"}, False),
        ("create", {"/peer": "unknown"}, "create", {"/peer/id": "7"}, True),
        ("replace", {"/size": "2"}, "create", {"/size": "2"}, True),
        ("replace", {"/size": "2"}, "replace", {"/size": "3"}, False),
        ("replace", {}, "delete", {}, False),
        ("delete", {}, "update", {}, False),
    ],
)
def test_a_change_is_covered_if_it_leads_to_the_reviewed_result(reviewed, targets, fresh, values, covered):
    limit = ChangeLimit("old", _changes(reviewed), values={"web": targets})
    assert (not limit_violation(limit, Planned("", "new", None, _changes(fresh), values={"web": values}))) is covered


HARMLESS = _ACTIONS - {"delete", "replace"}
UNSEEN = HARMLESS - {"invoke"}


@table(
    "limit, covered",
    {
        "no limit": (ChangeLimit(), _ACTIONS),
        "the reviewed digest": (ChangeLimit("new"), _ACTIONS),
        "another digest": (ChangeLimit("old"), set()),
        "another digest, without values": (ChangeLimit("old", _changes("update")), set()),
        "another digest, approved": (ChangeLimit("old", _changes("update"), approved="new"), _ACTIONS),
        "the reviewed digest, but another is approved": (ChangeLimit("new", approved="old"), set()),
        "previewed actions": (ChangeLimit(resources=_changes("update")), {"update"}),
        "when destructive": (ChangeLimit(non_destructive=True), HARMLESS),
        "behind the tip": (ChangeLimit(destruction_refusal="it waits"), HARMLESS),
        "behind the tip, approved": (ChangeLimit(destruction_refusal="it waits", approved="new"), HARMLESS),
        "not shown, approved": (ChangeLimit(shown=ShownChanges(), approved="new"), UNSEEN),
        "a shown replacement": (ChangeLimit(shown=ShownChanges(frozenset(_changes("replace")))), UNSEEN | {"replace"}),
        "a shown digest": (ChangeLimit(shown=ShownChanges(digests=frozenset({"new"}))), _ACTIONS),
        "a teardown that was not shown": (ChangeLimit(shown=ShownChanges(exact=True)), set()),
        "a teardown's shown digest": (
            ChangeLimit(shown=ShownChanges(digests=frozenset({"new"}), exact=True)),
            _ACTIONS,
        ),
    },
)
def test_a_limit_covers_only_these_actions(limit, covered):
    assert _covered(limit) == covered
    assert limit.covers_nothing is (limit.shown is not None and not covered)


TEXT_ONLY, DESTROYS = Planned("changes", "new"), Planned("changes", "new", ("web",))
KEEPS = Planned("changes", "new", ())


@table(
    "limit, planned, stops",
    {
        "when destructive, unknown changes": (ChangeLimit(non_destructive=True), TEXT_ONLY, True),
        "when destructive, no changes": (ChangeLimit(non_destructive=True), Planned("", "new"), False),
        "when destructive, a destruction": (ChangeLimit(non_destructive=True), DESTROYS, True),
        "when destructive, no destruction": (ChangeLimit(non_destructive=True), KEEPS, False),
        "behind the tip, a destruction": (ChangeLimit(destruction_refusal="it waits"), DESTROYS, True),
        "not previewed, a destruction": (ChangeLimit(creates_only=True), DESTROYS, True),
        "not shown, a destruction": (ChangeLimit(shown=ShownChanges()), DESTROYS, True),
        "not shown, no destruction": (ChangeLimit(shown=ShownChanges()), KEEPS, False),
        "the preview listed actions": (ChangeLimit(resources=_changes("update")), TEXT_ONLY, True),
        "the plan listed no action": (ChangeLimit("old", ()), TEXT_ONLY, True),
        "an earlier release's digest": (ChangeLimit("old", key="key"), Planned("", keyed_digest("old", "key")), False),
    },
)
def test_a_plan_without_resource_actions_is_limited_too(limit, planned, stops):
    assert bool(limit_violation(limit, planned)) is stops


@table(
    "limit, values, stops",
    {
        "the fresh plan has no values": (ChangeLimit("old", _changes("update"), values={}), None, True),
        "the reviewed plan has no values": (ChangeLimit("old", _changes("update")), {}, True),
        "an assumed input changed": (
            ChangeLimit(resources=_changes("replace"), values={}, ignores_updates=True),
            {"web": {"/zone": "b"}},
            False,
        ),
    },
)
def test_values_are_compared_only_if_both_plans_know_them(limit, values, stops):
    assert bool(limit_violation(limit, Planned("", "new", None, limit.resources, values=values))) is stops


PLANNED = ReviewedUnit("Any", Action.EXECUTE, "key", "change", "spec", own_inputs_digest="own")
OTHER_VALUE = replace(PLANNED, execution_key="old")
PREVIEWED = ReviewedUnit("Any", Action.BLOCKED, inputs_digest="own", may_run=True)
REFUSED, LIMIT = "refused", ChangeLimit("change", key="key")


def _result(review):
    return REFUSED if review.refusal else review.limit


@table(
    "entry, with_digest, without_digest",
    {
        "unchanged": (PLANNED, LIMIT, None),
        "awaiting approval": (replace(PLANNED, action=Action.AWAIT_APPROVAL), LIMIT, None),
        "not in the plan": (None, REFUSED, REFUSED),
        "another kind": (replace(PLANNED, kind="Other"), REFUSED, REFUSED),
        "planned as blocked": (replace(PLANNED, action=Action.BLOCKED), REFUSED, REFUSED),
        "its spec changed": (replace(PLANNED, inputs_digest="old"), REFUSED, REFUSED),
        "a producer's value changed": (OTHER_VALUE, replace(LIMIT, key="old"), REFUSED),
        "its files changed": (replace(OTHER_VALUE, own_inputs_digest="old"), REFUSED, REFUSED),
        "a value changed, and it has no plan": (replace(OTHER_VALUE, change_digest=None), REFUSED, REFUSED),
        "its plan failed": (
            replace(PLANNED, change_digest=None, plan_error="locked"),
            ChangeLimit(creates_only=True),
            None,
        ),
        "it has no plan": (replace(PLANNED, change_digest=None), None, None),
        "waits for a producer": (PREVIEWED, ChangeLimit(creates_only=True), None),
        "waits for a producer, and its files changed": (replace(PREVIEWED, inputs_digest="old"), REFUSED, REFUSED),
    },
)
def test_a_unit_starts_only_with_its_reviewed_inputs(entry, with_digest, without_digest):
    reviews = (
        review_execution(entry, "Any", "key", lambda _: "own", reports_digest=reports, spec_digest="spec")
        for reports in (True, False)
    )
    assert list(map(_result, reviews)) == [with_digest, without_digest]


@table(
    "entry",
    {
        "a previewed unit": replace(PREVIEWED, inputs_digest=None),
        "a planned unit": replace(OTHER_VALUE, own_inputs_digest=None),
    },
)
def test_unknown_inputs_do_not_count_as_unchanged(entry):
    assert review_execution(entry, "Any", "key", lambda _: None, reports_digest=True, spec_digest="spec").refusal


TEARDOWN = ReviewedUnit("Any", Action.TEARDOWN, change_digest="change", inputs_digest=incarnation_digest(desired()))


@table(
    "entry, document, reports_digest, expected",
    {
        "as planned": (TEARDOWN, desired(), True, ChangeLimit("change")),
        "as planned, for a script": (TEARDOWN, desired(), False, None),
        "not in the plan": (None, desired(), True, REFUSED),
        "planned as retained": (replace(TEARDOWN, action=Action.RETAIN), desired(), True, REFUSED),
        "executed since": (TEARDOWN, desired(key=OTHER_KEY), True, REFUSED),
        "recreated since": (TEARDOWN, with_identity(desired(), uid="new"), True, REFUSED),
    },
)
def test_a_plan_covers_the_teardown_of_one_incarnation(entry, document, reports_digest, expected):
    assert _result(review_deletion(entry, document, LeavingEffect.TEARDOWN, reports_digest=reports_digest)) == expected


SEEN = ShownChanges(teardown=True)


@table(
    "review, shown, reports_digest, expected",
    {
        "a script, shown": (ReviewDecision(), SEEN, False, None),
        "a script, not shown": (ReviewDecision(), ShownChanges(), False, REFUSED),
        "shown": (ReviewDecision(limit=LIMIT), SEEN, True, replace(LIMIT, shown=SEEN)),
        "not shown": (ReviewDecision(), ShownChanges(), True, ChangeLimit(shown=ShownChanges(exact=True))),
        "shown, but not in the plan": (ReviewDecision("why"), SEEN, True, REFUSED),
    },
)
def test_a_teardown_waits_until_a_person_has_seen_it(review, shown, reports_digest, expected):
    assert _result(limit_teardown_to_shown(review, shown, reports_digest=reports_digest)) == expected


@table(
    "approval, limit, expected",
    {
        "neither": (None, None, None),
        "an approval": (Consent("key", "new"), None, "new"),
        "a limit": (None, LIMIT, LIMIT),
        "both": (Consent("key", "new"), LIMIT, replace(LIMIT, approved="new")),
    },
)
def test_a_driver_receives_both_the_approved_digest_and_the_limit(approval, limit, expected):
    assert allowed_change(approval, limit) == expected
