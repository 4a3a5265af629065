"""Decide whether a unit without a usable plan fails a pull request's check.

If `app` uses an output that the same pull request adds to `network`, its plan fails until `network` is deployed. The
check fails only on errors that no producer could fix.
"""

from enum import Enum, auto

from nyl.units.outcomes import Failed, FailureCategory


class ErrorCheck(Enum):
    """What the check does with a unit that has no usable plan."""

    PASS = auto()
    VALIDATE = auto()
    FAIL = auto()


def error_check(failed: Failed | None, *, is_edited: bool, inputs_may_change: bool) -> ErrorCheck:
    """Decide how to check a unit. `failed` is None if it was not planned, because an input is unknown."""
    lacks_credentials = failed is not None and failed.category is FailureCategory.CREDENTIALS
    if not is_edited or lacks_credentials:
        return ErrorCheck.PASS
    if failed is None or inputs_may_change:
        return ErrorCheck.VALIDATE
    return ErrorCheck.FAIL  # The deployment would run the same plan.
