"""Where a step without `require-review` finds the plans that a person has seen."""

import json
from types import SimpleNamespace

import pytest

from nyl.cli.action import loss_review
from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.comment_approvals import CommentApproval, Objection
from nyl.engine.rules.plans.permissions import SeenPlan
from nyl.engine.rules.plans.reviewed_plan import ShownUnit
from tests.cli.action.review_inputs import DIGEST, approval, step
from tests.support.stopped_reports import DELETION, stopped

PROCESS = SimpleNamespace(environ={})


@pytest.mark.parametrize(
    ("is_earlier", "reviewed", "counts"), [(True, "prod", True), (True, "staging", False), (False, "prod", False)]
)
def test_the_plan_file_counts_only_with_a_review_that_followed_it(is_earlier, reviewed, counts, tmp_path, monkeypatch):
    shown = CommentApproval(ShownUnit(resources=(DELETION,)), (2,), ((1, Objection.UNATTENDED),))
    monkeypatch.setattr(loss_review, "has_earlier_plan", lambda *_: is_earlier)
    monkeypatch.setattr(loss_review, "run_reviews", lambda *_: approval("mona", reviewed))
    monkeypatch.setattr(loss_review, "comment_approvals", lambda *_: {"db": shown})
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"environments": {"prod": {"units": {"db": {"changeDigest": DIGEST}}}}}))
    review = loss_review.LossReview(step(require_review="", plan_file=str(plan)), PROCESS)

    seen = review.seen_plans("prod", [stopped(Cause.UNSEEN)])

    assert seen == {"db": [SeenPlan(DIGEST) if counts else SeenPlan(resources=(DELETION,))]}
    assert review.objections == (() if counts else (("db", 1, Objection.UNATTENDED),))
