"""A run is a rollback only if the unit has left the commit that it returns to."""

import pytest

from nyl.engine.execution.drivers.past_deployments import was_replaced
from nyl.state.model.commit_message import SOURCE_COMMIT, TransitionRecord


@pytest.mark.parametrize(
    ("runs", "expected"),
    [
        ("v1:executed v2:executed", True),
        ("v1:current v2:failed v1:failed", True),
        ("v1:executed", False),
        ("v1:executed v2:current", False),
        ("v1:executed v2:executed v1:executed", False),
        ("v1:failed v2:executed", False),
    ],
)
def test_a_commit_was_replaced_if_the_unit_has_since_run_from_another(runs, expected):
    pairs = (run.split(":") for run in reversed(runs.split()))
    records = [TransitionRecord("", {"units": {"db": {"result": result}}}, {SOURCE_COMMIT: at}) for at, result in pairs]
    assert was_replaced(records, "db", "v1") == expected
