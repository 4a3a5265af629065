"""A pull request's check fails only on errors that no producer could fix."""

import pytest

from nyl.engine.rules.plans.own_errors import ErrorCheck, error_check
from nyl.units.outcomes import Failed, FailureCategory

TYPO = Failed(FailureCategory.EXECUTION, True, "Unsupported attribute")
NO_SECRET = Failed(FailureCategory.CREDENTIALS, True, "a secret is not set")


@pytest.mark.parametrize(
    ("failed", "is_edited", "inputs_may_change", "expected"),
    [
        (TYPO, True, False, ErrorCheck.FAIL),
        (TYPO, True, True, ErrorCheck.VALIDATE),
        (TYPO, False, False, ErrorCheck.PASS),
        (TYPO, False, True, ErrorCheck.PASS),
        (None, True, False, ErrorCheck.VALIDATE),
        (None, True, True, ErrorCheck.VALIDATE),
        (None, False, True, ErrorCheck.PASS),
        (NO_SECRET, True, False, ErrorCheck.PASS),
        (NO_SECRET, True, True, ErrorCheck.PASS),
    ],
)
def test_a_failed_plan_counts_if_the_deployment_would_repeat_it(failed, is_edited, inputs_may_change, expected):
    assert error_check(failed, is_edited=is_edited, inputs_may_change=inputs_may_change) is expected
