"""Which fresh plans a reviewed plan covers."""

from types import SimpleNamespace

import pytest

from nyl.core.canonical import digest
from nyl.core.structs import replace
from nyl.engine.model.policies import PolicyOutcome, PolicyResult
from nyl.engine.model.results import Action, LeavingEffect
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import Losses
from nyl.engine.rules.plans.ceilings import Ceiling
from nyl.engine.rules.plans.permissions import Consent, Permission, SeenPlan, with_approval
from nyl.engine.rules.plans.reviewed_plan import (
    ReviewDecision,
    ReviewedUnit,
    ShownUnit,
    _Preview,
    allow_updates_after_producers,
    incarnation_digest,
    limit_teardown_to_shown,
    review_deletion,
    review_execution,
)
from nyl.engine.rules.plans.stops import LimitExceeded, check_change
from nyl.project.resources import Enforcement
from nyl.project.units import UnitAddress
from nyl.units.outcomes import Planned, ResourceAction, ResourceChange
from tests.engine.builders import KEY, OTHER_KEY, desired, receipt
from tests.engine.rules.tables import NO_DESTROY_GUARD, table, with_identity

_ACTIONS = {action.value for action in ResourceAction}
HARMLESS = _ACTIONS - {"delete", "replace"}
UNSEEN = HARMLESS - {"invoke"}
NO_DESTROY = ReviewDecision().guarding(NO_DESTROY_GUARD, Losses.RESOURCES).limit
OUTDATED = ReviewDecision().with_known_states(frozenset({"an earlier serial"})).limit


def _changes(action):
    return (ResourceChange("web", ResourceAction(action)),) if action else ()


def below(*reviewed, **fields):
    return Permission(Ceiling(*reviewed, **fields))


def approved(permission, digest):
    return with_approval(Consent("key", digest), permission)


def shown(*consents, is_teardown=False):
    return Permission(consents=consents, destruction_needs_showing=True, is_teardown=is_teardown)


WHEN_DESTRUCTIVE, BEHIND = Permission(destruction_needs_approval=True), below(newer_commit_message="it waits")


def _covered(limit):
    return {name for name in _ACTIONS if not check_change(Planned("", "new", None, _changes(name)), limit)}


@pytest.mark.parametrize(
    ("previewed", "provisional", "covered"),
    [
        (None, {}, UNSEEN),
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
    review = review_execution(entry, "Any", "key", lambda _: "a", has_plan=True, references={"/id": "new"})
    assert _covered(review.limit) == covered


@pytest.mark.parametrize(
    ("previewed", "covered"),
    [
        ({}, set()),
        ({"net": "new", "tagged": "old"}, set()),
        ({"net": "old"}, {"create", "update"}),
        ({"net": None}, {"create", "update"}),
        ({"net": "old", "renamed": "new"}, {"create", "update"}),
        ({"net": "old", "renamed": "old"}, set()),
    ],
)
def test_a_changed_state_covers_creations_and_updates_unless_it_lost_an_output(previewed, covered):
    producers = {
        UnitAddress("net"): receipt(run="new"),
        UnitAddress("tagged"): receipt(run="new", outputs_run="old"),
        UnitAddress("renamed"): receipt(run="new", removed_output=True),
    }
    entry = ReviewedUnit("Any", Action.BLOCKED, preview=_Preview(outputs_runs=previewed))
    assert (
        _covered(allow_updates_after_producers(ReviewDecision(limit=below(resources=())), entry, producers).limit)
        == covered
    )
    assert allow_updates_after_producers(ReviewDecision("refused"), entry, producers) == ReviewDecision("refused")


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
    limit = below("old", _changes(reviewed), values={"web": targets})
    assert (not check_change(Planned("", "new", None, _changes(fresh), values={"web": values}), limit)) is covered


@table(
    "limit, covered",
    {
        "no limit": (below(), _ACTIONS),
        "the reviewed digest": (below("new"), _ACTIONS),
        "another digest": (below("old"), set()),
        "another digest, without values": (below("old", _changes("update")), set()),
        "another digest, approved": (approved(below("old", _changes("update")), "new"), _ACTIONS),
        "the reviewed digest, but another is approved": (approved(below("new"), "old"), set()),
        "previewed actions": (below(resources=_changes("update")), {"update"}),
        "when destructive": (WHEN_DESTRUCTIVE, HARMLESS),
        "--no-destroy": (NO_DESTROY, HARMLESS),
        "--no-destroy, approved without a digest": (approved(NO_DESTROY, None), HARMLESS),
        "--no-destroy, approved": (approved(NO_DESTROY, "new"), _ACTIONS),
        "--no-destroy, another plan is approved": (approved(NO_DESTROY, "old"), set()),
        "a current clone": (Permission(known_states=frozenset({Planned.state_version})), _ACTIONS),
        "an outdated clone": (OUTDATED, HARMLESS),
        "an outdated clone, approved without a digest": (approved(OUTDATED, None), HARMLESS),
        "an outdated clone, approved": (approved(OUTDATED, "new"), _ACTIONS),
        "a clone that knows no state": (Permission(known_states=frozenset()), HARMLESS),
        "behind the tip": (BEHIND, HARMLESS),
        "behind the tip, approved": (approved(BEHIND, "new"), HARMLESS),
        "not shown, approved": (approved(shown(), "new"), UNSEEN),
        "a shown replacement": (shown(SeenPlan(), SeenPlan(resources=_changes("replace"))), UNSEEN | {"replace"}),
        "a shown digest": (shown(SeenPlan(digest="old"), SeenPlan(digest="new")), _ACTIONS),
        "a teardown that was not shown": (shown(is_teardown=True), set()),
        "a teardown that was only approved": (approved(shown(is_teardown=True), "new"), set()),
        "a shown teardown": (shown(SeenPlan(teardown=True), is_teardown=True), UNSEEN),
        "a teardown that was shown as an execution": (shown(SeenPlan(), is_teardown=True), set()),
        "a teardown without --shown": (Permission(is_teardown=True), _ACTIONS),
        "a teardown's shown digest": (shown(SeenPlan(digest="new"), is_teardown=True), _ACTIONS),
    },
)
def test_a_limit_covers_only_these_actions(limit, covered):
    assert _covered(limit) == covered
    assert limit.is_unseen_teardown is (limit.is_teardown and not covered)


@table(
    "permission, cause",
    {
        "behind the tip": (
            replace(approved(shown(), "old"), ceiling=Ceiling("old", newer_commit_message="it waits")),
            Cause.NEWER_COMMIT,
        ),
        "outside the plan": (replace(approved(shown(), "old"), ceiling=Ceiling("old")), Cause.OUTSIDE_PLAN),
        "not shown": (approved(shown(), "old"), Cause.UNSEEN),
        "another digest is approved": (approved(WHEN_DESTRUCTIVE, "old"), Cause.PLAN_DIFFERS),
        "when destructive": (WHEN_DESTRUCTIVE, Cause.DESTRUCTIVE),
    },
)
def test_the_stop_that_is_hardest_to_lift_is_reported(permission, cause):
    stop = check_change(Planned("", "new", None, _changes("delete")), permission)
    assert (stop.cause, stop.needs_consent) == (cause, cause is not Cause.NEWER_COMMIT)


@table(
    "consent, waives",
    {
        "the plan's digest": (Consent("key", "new"), True),
        "another digest": (Consent("key", "old"), False),
        "no digest": (Consent("key"), False),
        "a digest that CI copied": (Consent("key", "new", by_person=False), False),
        "a plan that was only shown": (SeenPlan(digest="new"), False),
    },
)
def test_only_a_persons_approval_of_the_digest_waives_a_policy(consent, waives):
    assert Permission(consents=(consent,)).waives_policies(Planned("", "new")) is waives


@table(
    "limit, is_covered",
    {
        "when destructive": (WHEN_DESTRUCTIVE, True),
        "--no-destroy": (NO_DESTROY, True),
        "--shown": (shown(), True),
        "no plan": (Permission(Ceiling(is_unplanned=True)), True),
        "an assumed input has changed": (Permission(Ceiling(resources=(), ignores_updates=True)), True),
        "a reviewed creation": (below("old", _changes("create"), values={}), True),
        "a reviewed plan without it": (below(resources=()), False),
    },
)
def test_a_routine_replacement_counts_as_an_update(limit, is_covered):
    for change in (ResourceChange("web", ResourceAction.REPLACE, routine=True), *_changes("update")):
        assert (check_change(Planned("", "new", (), (change,), values={}), limit) is None) is is_covered


@table(
    "permission, needs_plan",
    {
        "only an approved digest": (approved(Permission(), "new"), False),
        "a ceiling": (BEHIND, True),
        "when destructive": (WHEN_DESTRUCTIVE, True),
        "--shown": (shown(), True),
    },
)
def test_a_driver_submits_its_plan_only_if_a_limit_needs_it(permission, needs_plan):
    assert permission.needs_plan is needs_plan


@pytest.mark.parametrize("cause", [Cause.NEWER_COMMIT, Cause.OUTSIDE_PLAN])
def test_an_approval_lifts_every_limit_except_a_newer_commit(cause):
    assert LimitExceeded("new", "why", cause=cause).stop.needs_consent is (cause is not Cause.NEWER_COMMIT)


TEXT_ONLY, DESTROYS = Planned("changes", "new"), Planned("changes", "new", ("web",))
KEEPS = Planned("changes", "new", ())


@table(
    "limit, planned, stops",
    {
        "when destructive, unknown changes": (WHEN_DESTRUCTIVE, TEXT_ONLY, True),
        "when destructive, no changes": (WHEN_DESTRUCTIVE, Planned("", "new"), False),
        "when destructive, a destruction": (WHEN_DESTRUCTIVE, DESTROYS, True),
        "when destructive, no destruction": (WHEN_DESTRUCTIVE, KEEPS, False),
        "behind the tip, a destruction": (BEHIND, DESTROYS, True),
        "not previewed, a destruction": (below(is_unplanned=True), DESTROYS, True),
        "not shown, a destruction": (shown(), DESTROYS, True),
        "not shown, no destruction": (shown(), KEEPS, False),
        "the preview listed actions": (below(resources=_changes("update")), TEXT_ONLY, True),
        "the plan listed no action": (below("old", ()), TEXT_ONLY, True),
    },
)
def test_a_plan_without_resource_actions_is_limited_too(limit, planned, stops):
    assert bool(check_change(planned, limit)) is stops


@table(
    "limit, values, stops",
    {
        "the fresh plan has no values": (below("old", _changes("update"), values={}), None, True),
        "the reviewed plan has no values": (below("old", _changes("update")), {}, True),
        "an assumed input changed": (
            below(resources=_changes("replace"), values={}, ignores_updates=True),
            {"web": {"/zone": "b"}},
            False,
        ),
    },
)
def test_values_are_compared_only_if_both_plans_know_them(limit, values, stops):
    assert bool(check_change(Planned("", "new", None, limit.ceiling.resources, values=values), limit)) is stops


PLANNED = ReviewedUnit("Any", Action.EXECUTE, "key", "change", "spec", own_inputs_digest="own")
OTHER_VALUE = replace(PLANNED, execution_key="old")
PREVIEWED = ReviewedUnit("Any", Action.BLOCKED, inputs_digest="own", may_run=True)
REFUSED, LIMIT = "refused", below("change", key="key")


def _result(review):
    return REFUSED if review.refusal else review.limit


@table(
    "entry, with_plan, without_plan",
    {
        "unchanged": (PLANNED, LIMIT, None),
        "awaiting approval": (replace(PLANNED, action=Action.AWAIT_APPROVAL), LIMIT, None),
        "not in the plan": (None, REFUSED, REFUSED),
        "another kind": (replace(PLANNED, kind="Other"), REFUSED, REFUSED),
        "planned as blocked": (replace(PLANNED, action=Action.BLOCKED), REFUSED, REFUSED),
        "its spec changed": (replace(PLANNED, inputs_digest="old"), REFUSED, REFUSED),
        "a producer's value changed": (OTHER_VALUE, below("change", key="old"), REFUSED),
        "its files changed": (replace(OTHER_VALUE, own_inputs_digest="old"), REFUSED, REFUSED),
        "a value changed, and it has no plan": (replace(OTHER_VALUE, change_digest=None), REFUSED, REFUSED),
        "its plan failed": (
            replace(PLANNED, change_digest=None, plan_error="locked"),
            below(is_unplanned=True),
            None,
        ),
        "it has no plan": (replace(PLANNED, change_digest=None), None, None),
        "waits for a producer": (PREVIEWED, below(is_unplanned=True), None),
        "waits for a producer, and its files changed": (replace(PREVIEWED, inputs_digest="old"), REFUSED, REFUSED),
    },
)
def test_a_unit_starts_only_with_its_reviewed_inputs(entry, with_plan, without_plan):
    reviews = (
        review_execution(entry, "Any", "key", lambda _: "own", has_plan=has_plan, spec_digest="spec")
        for has_plan in (True, False)
    )
    assert list(map(_result, reviews)) == [with_plan, without_plan]


@table(
    "entry",
    {
        "a previewed unit": replace(PREVIEWED, inputs_digest=None),
        "a planned unit": replace(OTHER_VALUE, own_inputs_digest=None),
    },
)
def test_unknown_inputs_do_not_count_as_unchanged(entry):
    assert review_execution(entry, "Any", "key", lambda _: None, has_plan=True, spec_digest="spec").refusal


TEARDOWN = ReviewedUnit("Any", Action.TEARDOWN, change_digest="change", inputs_digest=incarnation_digest(desired()))


@table(
    "entry, document, reports_digest, expected",
    {
        "as planned": (TEARDOWN, desired(), True, below("change")),
        "as planned, for a script": (TEARDOWN, desired(), False, None),
        "not in the plan": (None, desired(), True, REFUSED),
        "planned as retained": (replace(TEARDOWN, action=Action.RETAIN), desired(), True, REFUSED),
        "executed since": (TEARDOWN, desired(key=OTHER_KEY), True, REFUSED),
        "recreated since": (TEARDOWN, with_identity(desired(), uid="new"), True, REFUSED),
    },
)
def test_a_plan_covers_the_teardown_of_one_incarnation(entry, document, reports_digest, expected):
    assert _result(review_deletion(entry, document, LeavingEffect.TEARDOWN, reports_digest=reports_digest)) == expected


SEEN = SeenPlan(teardown=True)


@table(
    "review, seen, reports_digest, expected",
    {
        "a script, shown": (ReviewDecision(), [SEEN], False, None),
        "a script, not shown": (ReviewDecision(), [SeenPlan()], False, REFUSED),
        "shown": (
            ReviewDecision(limit=LIMIT),
            [SEEN],
            True,
            replace(shown(SEEN, is_teardown=True), ceiling=LIMIT.ceiling),
        ),
        "not shown": (ReviewDecision(), [], True, shown(is_teardown=True)),
        "shown, but not in the plan": (ReviewDecision("why"), [SEEN], True, REFUSED),
    },
)
def test_a_teardown_waits_until_a_person_has_seen_it(review, seen, reports_digest, expected):
    assert _result(limit_teardown_to_shown(review, seen, reports_digest=reports_digest)) == expected


DELETED = _changes("delete")


@table(
    "verdict, destructions, resources, shown",
    {
        "a teardown": (Action.TEARDOWN, 0, None, ShownUnit("teardown")),
        "a harmless plan": (Action.EXECUTE, 0, None, ShownUnit()),
        "a deletion with an address": (Action.EXECUTE, 1, DELETED, ShownUnit(resources=DELETED)),
        "a deletion without an address": (Action.EXECUTE, 1, None, ShownUnit(change_digest=OTHER_KEY)),
    },
)
def test_a_person_accepts_only_the_destruction_that_was_shown(verdict, destructions, resources, shown):
    unit = SimpleNamespace(verdict=verdict, destructions=destructions, resources=resources, change_digest=OTHER_KEY)
    assert ShownUnit.of(unit) == shown
    assert shown.consent.teardown is (verdict is Action.TEARDOWN)


@table(
    "shown, planned, is_covered",
    {
        "the same deletion": (ShownUnit(resources=DELETED), ShownUnit(resources=DELETED), True),
        "a new deletion": (ShownUnit(), ShownUnit(resources=DELETED), False),
        "a new teardown": (ShownUnit(), ShownUnit("teardown"), False),
        "an execution instead of a teardown": (ShownUnit("teardown"), ShownUnit(), True),
        "another digest": (ShownUnit(change_digest=KEY), ShownUnit(change_digest=OTHER_KEY), False),
    },
)
def test_a_shown_plan_covers_no_further_destruction(shown, planned, is_covered):
    assert shown.covers(planned) is is_covered


def test_a_fingerprint_is_evaluated_with_the_previewed_values():
    entry = replace(PREVIEWED, preview=_Preview(fingerprint_values={"/id": "assumed"}))
    digests = {"assumed": "own", "real": "other"}
    review = review_execution(
        entry, "Any", "key", lambda values: digests[values["/id"]], has_plan=False, references={"/id": "real"}
    )
    assert review == ReviewDecision()


def test_a_teardown_outside_the_plan_keeps_that_reason():
    assert limit_teardown_to_shown(ReviewDecision("why"), [], reports_digest=False).refusal == "why"


@table(
    "permission, outcome, cause",
    {
        "a passed policy": (Permission(), PolicyOutcome.PASS, None),
        "a failed policy": (Permission(), PolicyOutcome.FAIL, Cause.POLICY_WAIVER),
        "a failed policy and a newer commit": (BEHIND, PolicyOutcome.FAIL, Cause.NEWER_COMMIT),
    },
)
def test_a_failed_policy_asks_for_a_waiver_unless_another_stop_comes_first(permission, outcome, cause):
    stop = check_change(DESTROYS, permission, [PolicyResult("cost", Enforcement.APPROVAL, outcome, "commit", "")])
    assert (stop and stop.cause) == cause


@pytest.mark.parametrize(
    ("fresh", "accepts_key", "consents", "applies"),
    [
        ("key", True, (), True),
        ("key", True, (Consent("key"),), True),
        ("key", True, (Consent("key", "reviewed", by_person=False),), True),
        ("key", True, (Consent("key", "reviewed"),), False),
        ("key", False, (), False),
        ("key", False, (Consent("key", "key"),), True),
        ("another key", True, (), False),
    ],
)
def test_the_reviewed_inputs_cover_a_varying_plan_unless_its_text_was_required(fresh, accepts_key, consents, applies):
    permission = Permission(Ceiling("reviewed", key="key", accepts_key=accepts_key), consents)
    assert (check_change(Planned("text", fresh), permission) is None) == applies


@pytest.mark.parametrize(
    ("permission", "may_vary"),
    [
        (below("old", _changes("replace")), True),
        (approved(None, "old"), True),
        (approved(shown(), "old"), True),
        (approved(below("old", ()), "old"), True),
        (below("old", _changes("update")), False),
        (below(is_unplanned=True), False),
        (shown(), False),
        (WHEN_DESTRUCTIVE, False),
    ],
)
def test_a_plan_may_vary_if_its_values_or_its_approved_digest_differ(permission, may_vary):
    stop = check_change(Planned("", "new", None, _changes("replace")), permission)
    assert stop.plan_may_vary is may_vary


@table(
    "fields, waits",
    {
        "only destructions": ({"destructions": ("topic.a",)}, True),
        "no destructions": ({"destructions": ()}, False),
        "only text": ({}, False),
        "a routine replacement": (
            {"destructions": ("topic.a",), "resources": (ResourceChange("topic.a", ResourceAction.REPLACE, True),)},
            False,
        ),
    },
)
def test_no_destroy_reads_destructions_only_if_a_plan_has_no_resources(fields, waits):
    stop = check_change(Planned("text", "digest", **fields), NO_DESTROY)
    assert (stop is not None) is waits


@table(
    "version, action, digest, waits",
    {
        "an update": ("serial 6", "update", None, True),
        "a creation": ("serial 6", "create", None, True),
        "an approved update": ("serial 6", "update", "new", False),
        "no resource changes": ("serial 6", None, None, False),
        "the recorded state": ("serial 5", "update", None, False),
        "an empty state": ("", "create", None, False),
    },
)
def test_a_local_run_without_a_source_changes_no_resource_of_an_unknown_state(version, action, digest, waits):
    permission = ReviewDecision().with_known_states(frozenset({"serial 5"}), stops_all=True).limit
    planned = Planned("text", "new", resources=_changes(action), state_version=version)
    stop = check_change(planned, approved(permission, digest))
    assert (stop and stop.cause) is (Cause.OUTDATED_CLONE if waits else None)
