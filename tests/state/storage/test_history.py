"""The order of the two state refs' transitions, and those that belong to one unit."""

import pytest

from nyl.core.clock import Instant
from nyl.state.model.commit_message import RUN_ID, TransitionRecord
from nyl.state.storage.history import TransitionCommit, follow_unit, merge_transitions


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


def transition(event):
    """Return the commit of an execution, such as `a`, or of a rename, such as `a>b`."""
    old, _, new = event.partition(">")
    summary = {"moved": {old: new}} if new else {"units": {old: {"result": "executed"}}}
    return TransitionCommit(event, Instant(0), "Dev", TransitionRecord(event, summary))


@pytest.mark.parametrize(
    ("newest_first", "unit", "expected"),
    [
        pytest.param("c b>c x b a>b a", "c", "c b>c b a>b a", id="two renames"),
        pytest.param("a b>a b a>b a", "a", "a b>a b a>b a", id="a reverted rename"),
        pytest.param("a b a>b a", "a", "a", id="a new unit reuses the name"),
        pytest.param("a b a>b a", "b", "b a>b a", id="its old name is reused"),
        pytest.param("c>a c a>b a", "a", "c>a c", id="a renamed unit reuses the name"),
        pytest.param("a>c a a>b a", "a", "a>c a", id="the last unit that had the name"),
    ],
)
def test_a_unit_is_followed_through_its_renames(newest_first, unit, expected):
    found = follow_unit(map(transition, newest_first.split()), unit)
    assert [each.transition.commit for each in found] == expected.split()
