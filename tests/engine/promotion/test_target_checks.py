"""Promotions into a target with several paths, and in repositories with an unusual default branch."""

import pytest

from nyl.core.codes import Code
from nyl.engine.model.requests import PromotionChoice, Selection
from nyl.engine.promotion.decision import PromoteRequest
from nyl.engine.promotion.promote import assume_promotion, promote
from tests.engine.projects import reconciled, refusal, workspace
from tests.support.worlds import pipeline
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.pipeline import IMAGE, PATH, declare_path
from tests.support.worlds.world import World

IN_STAGING = {"in": "staging"}
STAGING = Selection(("staging",))


@pytest.fixture
def pending(tmp_path) -> World:
    """`v1` (HEAD^) is promoted, and `v2` (HEAD) has settled in dev."""
    return copied(tmp_path, pipeline.pending)


def errors(world, path=PATH):
    """Return the codes that a dry run reports."""
    return [each.code for each in promote(workspace(world), PromoteRequest(path, dry_run=True)).all_diagnostics]


def staging(world, **spec):
    return world.environment("staging", unitSelector={"matchLabels": IN_STAGING}, **spec)


def other_path(world):
    """Declare the path `other` into staging, which has no promotion yet."""
    spec = {"from": {"environment": "dev"}, "to": {"environment": "staging"}, "values": IMAGE}
    return world.write("other.yaml", resource("gitops.nyl/v1", "PromotionPath", "other", spec))


def test_values_are_promoted_before_the_path_that_delivers_the_source_commit(pending):
    staging(other_path(pending), source={"fromPromotion": {"path": "other"}}).commit()
    assert errors(pending) == []


def test_values_are_checked_at_the_source_commit_that_another_path_has_delivered(pending):
    other_path(pending).unit("deploy", labels=IN_STAGING, timeout="soon").commit()
    reconciled(pending)
    assert (errors(pending), errors(pending, "other")) == ([Code.PROMOTION_INVALID], [])


def test_each_value_is_checked_only_when_its_own_path_is_promoted(pending):
    mapping = {"outputs": {"select": {"unit": "build", "input": "/outputs"}}}
    own = {"fromPromotion": {"path": PATH, "value": "outputs"}}
    waiting = {"image": {"fromPromotion": {"path": "other", "value": "image"}}}
    staging(other_path(declare_path(pending, values=mapping)))
    pending.unit("deploy", labels=IN_STAGING, values=own).unit("waits", labels=IN_STAGING, values=waiting).commit()
    assert errors(pending) == []
    assert "--reason" not in str(assume_promotion(workspace(pending), PromotionChoice("other"), STAGING).command)


def test_a_plan_of_a_named_state_does_not_waive_an_invalid_path(pending):
    pending.environment("dev", unitSelector={"matchLabels": {"in": "dev"}})
    declare_path(pending, evidence="attested").commit()
    choice = PromotionChoice(PATH, "HEAD^")
    refusal(lambda: assume_promotion(workspace(pending), choice, STAGING), Code.ATTESTATIONS_UNSUPPORTED)


def test_the_checkout_decides_the_rules_of_a_path_if_there_is_no_default_branch(pending):
    staging(pending, allowUnprotectedSource=True).commit(branch="feature")
    pending.git("update-ref", "-d", "refs/heads/main", cwd=pending.origin)
    assert errors(pending) == []


def test_a_default_branch_with_unrelated_history_still_decides_the_rules_of_a_path(pending):
    staging(pending, allowUnprotectedSource=True).commit(branch="feature")
    declare_path(pending, requiredSoakTime="1s").commit(push=False)
    squashed = pending.git("commit-tree", "HEAD^{tree}", "-m", "Squash")
    pending.git("push", "-qf", "origin", f"{squashed}:refs/heads/main")
    pending.git("reset", "-q", "--hard", "HEAD^")
    assert errors(pending) == [Code.SOURCE_SUPERSEDED]
