"""The order of the transitions that the two state refs received within one second."""

import pytest

from nyl.core.clock import Instant
from nyl.state.model.commit_message import RUN_ID, TransitionRecord
from nyl.state.storage.history import TransitionCommit, merge_transitions


def commits(ref, names):
    """Return a ref's commits. In a name such as `1-hold`, the digit is the run ID."""
    records = {name: TransitionRecord(name, {}, {RUN_ID: name[0]}) for name in names.split()}
    return [TransitionCommit(f"{ref}:{name}", Instant(0), "Dev", record) for name, record in records.items()]


@pytest.mark.parametrize(
    ("desired", "observed", "expected"),
    [
        pytest.param("2-hold 1-run", "1-run", "d:2-hold o:1-run", id="a hold after a run"),
        pytest.param("3-resume 1-hold", "2-exec", "d:3-resume o:2-exec d:1-hold", id="alternating refs"),
        pytest.param("1-hold 1-run", "1-run", "d:1-hold o:1-run", id="a hold that the run wrote afterwards"),
        pytest.param("1-resume 2-hold", "", "d:1-resume d:2-hold", id="a command that waited for the lease"),
    ],
)
def test_transitions_of_one_second_are_listed_newest_first(desired, observed, expected):
    merged = merge_transitions(commits("d", desired), commits("o", observed))
    assert [each.commit for each in merged] == expected.split()
