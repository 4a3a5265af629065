"""The commands of the operation `rollback`."""

import pytest

from nyl.action.inputs import ActionInputs, Command
from nyl.action.operations import rollback_rules as rules
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.requests import PromotionChoice
from nyl.engine.rules.rollbacks.choice import RollbackSpec

PROMOTION = PromotionChoice("images", state_revision="abc")
ROLLBACK = RollbackSpec("prod", "bad", 2, "good", source="good", units=("app",), promotion=PROMOTION)
FIRST_JOB = ActionInputs(Command.PLAN, ("prod",), operation_name="rollback")
SECOND_JOB = ActionInputs(Command.OPERATE, ("prod",), operation_name="rollback")


def test_the_first_job_only_assumes_the_promotion():
    assert "--dry-run" in rules.promoting_inputs(FIRST_JOB, ROLLBACK, PROMOTION).arguments
    arguments = rules.planning_inputs(FIRST_JOB, ROLLBACK).arguments
    assert arguments == ("--source=good", "--unit=app", "--promote=images", "--state-revision=abc")


def test_the_second_job_repeats_its_comparison_under_the_lease():
    promote = rules.promoting_inputs(SECOND_JOB, ROLLBACK, PROMOTION)
    reconcile = rules.applying_inputs(SECOND_JOB, ROLLBACK)
    assert promote.arguments == ("--state-revision=abc", "--expect-sequence=3", "--ignore-freeze", "--wait-lease=30m")
    limits = ("--planned-against=bad", "--ignore-freeze", "--wait-lease=30m")
    assert reconcile.arguments == ("--source=good", "--unit=app", *limits)
    assert reconcile.require_review


@pytest.mark.parametrize("change", [{"environment": "dev"}, {"source": "work"}, {"promotion": PromotionChoice("qa")}])
def test_a_plan_file_selects_no_other_environment_or_commit(change):
    rules.check_stored(ROLLBACK, "prod", ["images"])
    with pytest.raises(NylError, match="does not describe a rollback of prod"):
        rules.check_stored(replace(ROLLBACK, **change), "prod", ["images"])
