"""A driver that does not confirm its plan is limited through a separate plan and its digest."""

from unittest.mock import Mock

import pytest

from nyl.engine.execution.drivers.plan_checks import apply_after_separate_plan, apply_with_submitted_plan
from nyl.engine.rules.plans.ceilings import Ceiling
from nyl.engine.rules.plans.permissions import Consent, Permission
from nyl.units.outcomes import (
    AwaitingApproval,
    Failed,
    FailureCategory,
    Planned,
    ResourceAction,
    ResourceChange,
    Succeeded,
)
from tests.units.building import Bench, unit


def _apply(tmp_path, action, current):
    """Return the outcome for a driver whose plan has the digest `current` by the time it executes."""
    context = Bench(tmp_path).context
    planned = Planned("text", "checked", None, (ResourceChange("disk", action),))

    def execute():
        assert context.approved_digest == "checked"
        return Succeeded() if current == "checked" else AwaitingApproval(current)

    return apply_after_separate_plan(Permission(destruction_needs_approval=True), context, lambda: planned, execute)


def test_a_checked_plan_is_applied_by_its_digest(tmp_path):
    assert _apply(tmp_path, ResourceAction.UPDATE, "checked") == Succeeded()


def test_a_plan_outside_the_limit_is_reported(tmp_path):
    outcome = _apply(tmp_path, ResourceAction.DELETE, "checked")
    assert ("delete disk" in outcome.reason, outcome.planned.text) == (True, "text")


def test_a_plan_that_changes_after_its_check_is_not_applied(tmp_path):
    assert "changed after it was checked" in _apply(tmp_path, ResourceAction.UPDATE, "other").reason


@pytest.mark.parametrize(
    ("approved", "driver_compares", "plans", "outcome"),
    [
        ("fresh", False, 1, Succeeded),
        ("older", False, 1, AwaitingApproval),
        (None, False, 0, Succeeded),
        ("older", True, 0, Succeeded),
    ],
)
def test_nyl_compares_an_approved_digest_unless_the_driver_does(tmp_path, approved, driver_compares, plans, outcome):
    plan = Mock(return_value=Planned("text", "fresh"))
    permission = Permission(consents=(Consent("key", approved),))
    result = apply_after_separate_plan(
        permission, Bench(tmp_path).context, plan, Succeeded, driver_compares_digest=driver_compares
    )
    assert (plan.call_count, isinstance(result, outcome)) == (plans, True)


def test_a_stop_masks_a_secret_in_the_name_of_a_differing_attribute(tmp_path):
    context = Bench(tmp_path).context
    context.mask("hunter2-token")
    updates = (ResourceChange("web", ResourceAction.UPDATE),)
    planned = Planned("text", "new", None, updates, values={"web": {"/users/hunter2-token": "2"}}, outline="outline")
    outcome = apply_after_separate_plan(
        Permission(Ceiling("old", updates, values={})), context, lambda: planned, Succeeded
    )
    assert outcome.differing_attributes == ("web.users.***",)


def _submit(tmp_path, action, text):
    context = Bench(tmp_path).context
    planned = Planned("", f"sha256:{'0' * 64}", None, (ResourceChange("disk", action),))

    def execute():
        return context.confirm(lambda: planned, lambda: text) or Succeeded()

    return apply_with_submitted_plan(Permission(destruction_needs_approval=True), context, unit({}), execute, None)


def test_a_plan_is_offered_for_approval_only_if_its_driver_shows_it(tmp_path_factory):
    too_long = Failed(FailureCategory.EXECUTION, retryable=True, message="too long", started=False)
    assert _submit(tmp_path_factory.mktemp("a"), ResourceAction.DELETE, "text").planned.text == "text"
    assert _submit(tmp_path_factory.mktemp("b"), ResourceAction.DELETE, too_long) == too_long
    assert _submit(tmp_path_factory.mktemp("c"), ResourceAction.UPDATE, too_long) == Succeeded()
