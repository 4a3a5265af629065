"""Which plans stop at a loss of data that no one has seen, and how the next pass continues."""

import pytest

from nyl.core.structs import replace
from nyl.engine.commands.deploy.reconcile import _seen_losses_in
from nyl.engine.model.requests import ApprovalChoice, ReconcileRequest, Selection
from nyl.engine.model.results import Result
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import Losses
from nyl.engine.prepare.environments.plan_files import ShownPlans
from nyl.engine.rules.plans.lost_resources import has_seen_losses
from nyl.engine.rules.plans.passes import combined_report, remaining_request
from nyl.engine.rules.plans.permissions import Consent, SeenPlan, with_approval
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.engine.rules.plans.stops import check_change
from nyl.project.resources import Enforcement
from nyl.units.outcomes import Planned, ResourceAction, ResourceChange
from tests.engine.rules.tables import table
from tests.support.stopped_reports import CLAIM, DELETION, failed_policy, report, row, stopped

OTHER = ResourceChange("aws_s3_bucket.logs", ResourceAction.DELETE)
TASK = ResourceChange("terraform_data.task", ResourceAction.REPLACE)
LOSS = Planned("", "shown", resources=(DELETION,))
UNLISTED = Planned("", "shown", destructions=("db",))


def permission(*seen, losses=Losses.RESOURCES):
    return ReviewDecision().with_seen_losses(seen, losses).limit


@table(
    "planned, seen, is_allowed",
    {
        "an unseen loss": (LOSS, SeenPlan(), False),
        "a seen loss": (replace(LOSS, resources=(DELETION, TASK)), SeenPlan(resources=(DELETION,)), True),
        "one more loss": (replace(LOSS, resources=(DELETION, OTHER)), SeenPlan(resources=(DELETION,)), False),
        "a stateless replacement": (replace(LOSS, resources=(TASK,)), SeenPlan(), True),
        "unlisted losses": (UNLISTED, SeenPlan(digest="other"), False),
        "unlisted losses with a seen digest": (UNLISTED, SeenPlan(digest="shown"), True),
        "only text": (Planned("text", "shown"), SeenPlan(), True),
    },
)
def test_a_loss_must_be_in_a_seen_plan(planned, seen, is_allowed):
    stop = check_change(planned, permission(seen))
    assert (stop and stop.cause) is (None if is_allowed else Cause.UNSEEN)
    waiting = stopped(Cause.UNSEEN, resources=planned.resources, destructions=planned.destructions)
    assert has_seen_losses(waiting, [seen]) is is_allowed


@pytest.mark.parametrize(("change", "stops"), [(CLAIM, True), (replace(CLAIM, volume=None), False)])
def test_published_manifests_lose_only_volumes(change, stops):
    assert bool(check_change(replace(LOSS, resources=(change,)), permission(losses=Losses.VOLUMES))) is stops


@table(
    "approval, cause",
    {
        "an entered digest": (Consent("key", "shown"), None),
        "another digest": (Consent("key", "other"), Cause.PLAN_DIFFERS),
        "a copied digest": (Consent("key", "shown", by_person=False), Cause.UNSEEN),
        "no digest": (Consent("key"), Cause.UNSEEN),
    },
)
def test_only_a_digest_from_a_person_approves_a_loss(approval, cause):
    stop = check_change(LOSS, with_approval(approval, permission()))
    assert (stop and stop.cause) is cause


def test_the_plan_is_checked_and_a_missing_approval_is_reported_first():
    assert permission().needs_plan
    assert check_change(LOSS, replace(permission(), destruction_needs_approval=True)).cause is Cause.DESTRUCTIVE
    assert check_change(LOSS, permission(), failed_policy(Enforcement.APPROVAL)).cause is Cause.POLICY_WAIVER


@table(
    "seen, reviewed, expected",
    {
        "no limit": (None, set(), None),
        "the Action's first pass": ({}, set(), {}),
        "another environment's plans": ({"prod": {"db": []}}, set(), {}),
        "a review before the plan": (None, {"dev"}, {"db": []}),
    },
)
def test_an_environment_gets_its_own_seen_losses(seen, reviewed, expected):
    shown = ShownPlans({"dev": {"db": []}}, unattended=frozenset(), reviewed=frozenset(reviewed))
    assert _seen_losses_in("dev", seen, shown) == expected


@pytest.mark.parametrize(("cause", "is_kept"), [(Cause.UNSEEN, True), (Cause.INPUTS_DIFFER, False)])
def test_the_next_pass_keeps_the_approval_with_which_a_unit_reached_its_loss(cause, is_kept):
    request = ReconcileRequest(Selection(("dev",)), approval=ApprovalChoice(units=("db",), everything=True))
    approval = remaining_request(request, report(stopped(cause))).approval
    assert (bool(approval.units), approval.everything) == (is_kept, is_kept)


@table(
    "unit, expected",
    {
        "a failure": (row("web", Result.FAILED, duration_ms=0), True),
        "an unknown outcome": (row("web", Result.UNCERTAIN, duration_ms=0), True),
        "an earlier run's failure": (row("web", Result.FAILED), False),
        "a success": (row("web", Result.EXECUTED, duration_ms=0), False),
    },
)
def test_only_a_failure_in_this_pass_is_kept_from_the_next(unit, expected):
    assert bool(remaining_request(ReconcileRequest(Selection()), report(unit)).failed_units) is expected


@pytest.mark.parametrize("later", [row("web", Result.FAILED), row("web", Result.REMOVED, duration_ms=1)])
def test_a_failure_is_reported_unless_the_next_pass_ran_the_unit(later):
    failure = row("web", Result.FAILED, duration_ms=0)
    [section] = combined_report(report(failure), report(later)).environments
    assert section.units == (later if later.duration_ms else failure,)
