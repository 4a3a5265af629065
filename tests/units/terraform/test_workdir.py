"""Only the failure to create a missing state lets a plan use an empty one. `tests/clouds` runs the real backends."""

import pytest

from nyl.core.tool_result import ToolResult
from nyl.units.terraform.initialization import cannot_create_state


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ('Error loading state: writing "gs://a/b c/default.tflock" failed: googleapi: Error 403', True),
        ("Error: Error loading state: failed to lock azure state: unexpected status 403", True),
        ('Error: Error loading state\n\nwriting\n"gs://a/default.tflock"\nfailed: Error 403', True),  # OpenTofu 1.12
        ("Error loading state: Failed to open state file at gs://a/default.tfstate: 403", False),
        ("Error loading state: error downloading azure blob: 403", False),
        ('Error acquiring the state lock: writing "gs://a/default.tflock" failed', False),
    ],
)
def test_a_missing_state_differs_from_a_denied_read_and_a_held_lock(output, expected):
    lines = tuple(output.splitlines())
    assert cannot_create_state(ToolResult(exit_code=1, last_lines=lines)) == expected
    assert not cannot_create_state(ToolResult(exit_code=0, last_lines=lines))
