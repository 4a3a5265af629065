"""The order of deployment stages, and the jobs that they need."""

import pytest

from nyl.action.stages.job_rules import EarlyPlan, Jobs, Units, WorkflowFacts, jobs_after, reason_to_plan_later
from nyl.action.stages.stage_rules import unknown_stage_names
from nyl.core.exits import Exit
from nyl.engine.rules.promotions.stages import order_stages

LABELS = {"dev": {}, "eu": {"stage": "prod"}, "prod-us": {}, "staging": {}}
APP = Units({"app"})


@pytest.mark.parametrize(
    ("lines", "producers", "expected"),
    [
        ("dev|*|prod-*, stage=prod", {}, "dev|staging|eu prod-us"),
        ("staging # not dev|missing", {}, "staging|dev eu prod-us"),
        ("dev eu|*|stage=prod", {}, "dev|prod-us staging|eu"),
        ("dev|*|eu prod-us", {"dev": {"staging"}, "eu": {"prod-us"}}, "staging|dev|prod-us|eu"),
        ("dev|*|eu prod-us", {"dev": {"eu"}}, "staging|eu prod-us|dev"),
    ],
)
def test_stages_follow_the_list_and_the_dependencies(lines: str, producers: dict[str, set[str]], expected: str) -> None:
    stages = order_stages(lines.split("|"), LABELS, {name: producers.get(name, set()) for name in LABELS})
    assert "|".join(map(" ".join, stages)) == expected


@pytest.mark.parametrize(
    ("decided", "producers", "leased", "sourced", "is_deferred"),
    [
        ({"dev": Jobs.APPLY}, set(), set(), set(), False),
        ({"dev": Jobs.NONE}, set(), {"prod"}, set(), True),
        ({}, set(), {"dev"}, set(), True),
        ({"dev": Jobs.NONE}, set(), {"sibling", "later"}, set(), False),
        ({"dev": Jobs.NONE}, {"dev", "skipped"}, set(), {"prod"}, False),
        ({"dev": Jobs.APPLY}, {"dev"}, set(), set(), True),
        ({"dev": Jobs.PLAN_AND_APPLY}, {"dev"}, set(), set(), True),
        ({}, {"dev"}, set(), set(), True),
        ({"dev": Jobs.APPLY}, set(), set(), {"prod"}, True),
    ],
)
def test_an_environment_is_planned_in_its_stage_if_it_may_change_before(
    decided: dict[str, Jobs], producers: set[str], leased: set[str], sourced: set[str], is_deferred: bool
) -> None:
    available = {"dev", "prod", "sibling", "later"} - leased
    deployment = WorkflowFacts([["dev"], ["sibling", "prod"], ["later"]], {"prod": producers}, available, sourced)
    reason = reason_to_plan_later("prod", deployment, decided, lambda name: APP, lambda name: False)
    assert (reason is not None) == is_deferred


@pytest.mark.parametrize(
    ("dev", "prod", "reason"),
    [
        (APP, APP, None),
        (APP, Units({"app", "alerts"}), None),
        (Units({"app"}, with_outside_inputs={"app"}), APP, None),
        (Units({"app"}, removed={"old"}), Units({"app"}, removed={"old"}), None),
        (Units({"app", "network"}), APP, "only that environment deploys or removes network"),
        (Units({"app"}, removed={"old"}), APP, "only that environment deploys or removes old"),
        (Units({"app", "moved"}), Units({"app"}, removed={"moved"}), "only that environment deploys or removes moved"),
        (APP, Units({"app"}, with_outside_inputs={"app"}), "the commit does not contain all inputs of app"),
        (None, APP, "their units cannot be compared"),
        (APP, None, "their units cannot be compared"),
    ],
)
def test_other_units_and_outside_inputs_defer_a_plan_only_after_a_stage_with_work(dev, prod, reason):
    deployment = WorkflowFacts([["dev"], ["prod"]], {"prod": set()}, {"dev", "prod"})
    units = {"dev": dev, "prod": prod}
    for decided in ({"dev": Jobs.APPLY}, {"dev": Jobs.PLAN_AND_APPLY}, {}):
        expected = reason and f"dev may change first, and {reason}"
        assert reason_to_plan_later("prod", deployment, decided, units.get, lambda name: False) == expected
    assert reason_to_plan_later("prod", deployment, {"dev": Jobs.NONE}, units.get, lambda name: True) is None


@pytest.mark.parametrize(("working", "is_deferred"), [({"dev"}, False), ({"dev", "prod"}, True)])
def test_a_data_source_defers_only_an_environment_with_work(working, is_deferred):
    deployment = WorkflowFacts([["dev"], ["prod"]], {"prod": set()}, {"dev", "prod"})
    units = Units({"app"}, reading_outside_data={"app"})
    reason = reason_to_plan_later("prod", deployment, {"dev": Jobs.APPLY}, lambda name: units, working.__contains__)
    assert (reason is not None) == is_deferred


@pytest.mark.parametrize(
    ("plan", "jobs"),
    [
        (EarlyPlan(Exit.OK, is_up_to_date=True), Jobs.NONE),
        (EarlyPlan(Exit.OK), Jobs.APPLY),
        (EarlyPlan(Exit.WAITING), Jobs.APPLY),
        (EarlyPlan(Exit.ERROR), Jobs.PLAN_AND_APPLY),
        (EarlyPlan(Exit.FAILED), Jobs.PLAN_AND_APPLY),
        (EarlyPlan(Exit.OK, has_unplanned_units=True), Jobs.PLAN_AND_APPLY),
        (EarlyPlan(Exit.OK, is_up_to_date=True, is_superseded=True), Jobs.PLAN_AND_APPLY),
        (EarlyPlan(Exit.OK, fits_summary=False), Jobs.PLAN_AND_APPLY),
    ],
)
def test_only_a_complete_plan_replaces_the_plan_job(plan: EarlyPlan, jobs: Jobs) -> None:
    assert jobs_after(plan) is jobs


@pytest.mark.parametrize(
    ("lines", "unknown"),
    [("dev stagin|stagin", ["stagin"]), ("production", ["production"]), ("dev development|qa-* stage=qa", [])],
)
def test_a_stage_name_is_unknown_unless_it_is_a_pattern_label_or_default(lines: str, unknown: list[str]) -> None:
    assert unknown_stage_names(lines.split("|"), LABELS) == unknown
