"""Large runs spread their checkpoints over several directories."""

from collections import Counter
from posixpath import dirname

import pytest

from nyl.core.diagnostics import NylError
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.snapshot import Batch
from nyl.state.storage import coordination, run_parts
from tests.state.worlds import desired, observed


def test_directories_do_not_grow_with_the_run():
    files = run_parts.RunLayout().files(Batch({f"u{n}": Checkpoint(observed(f"u{n}")) for n in range(1200)}))
    assert sorted(Counter(map(dirname, files)).values()) == [100, 100, 1001]


@pytest.fixture
def large_run(alice, monkeypatch):
    monkeypatch.setattr(run_parts, "ROOT_UNITS", 1)
    monkeypatch.setattr(run_parts, "PART_UNITS", 2)
    session = alice.take()
    session.checkpoint(Batch(starting={name: desired(name) for name in "abcd"}))
    session.checkpoint(Batch({name: Checkpoint(observed(name), effects=False) for name in "dca"}))
    session.cancel(Batch({name: Checkpoint(observed(name)) for name in "abcd"}))
    return session.run.run


@pytest.mark.slow
def test_latest_results_are_read_from_all_parts(alice, large_run):
    run = alice.store.read().runs[large_run]
    assert run.desired == {name: desired(name) for name in "abcd"}
    assert run.checkpoints == {name: Checkpoint(observed(name)) for name in "abcd"}


@pytest.mark.slow
def test_reader_without_support_for_parts_rejects_the_run(alice, large_run, monkeypatch):
    monkeypatch.setattr(coordination, "merge_parts", dict)
    with pytest.raises(NylError, match="has apiVersion"):
        alice.store.read()
