"""Reading earlier commits of a state whose tips were fetched without history."""

from itertools import islice

import pytest

from nyl.core.structs import replace
from nyl.git.commits import CommitSpec
from nyl.state.storage.fetcher import StateFetcher
from nyl.state.storage.history import walk
from nyl.state.store import StateStore
from tests.state.worlds import IDENTITY, LOCATION, World, transition


def shallow_store(world: World, protocol: str = "2") -> StateStore:
    world.edit("refs/heads/main", "file", "text")
    runner = world.runner("ci")
    runner.git("config", "protocol.version", protocol)
    runner.git("fetch", "-q", "--depth=1", str(world.origin), "main:source")
    return StateStore(replace(runner.parts, fetcher=StateFetcher(omits_history=True)), "dev", LOCATION)


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["0", "2"])
def test_recovery_compares_with_the_state_that_a_dead_run_read(world: World, protocol: str) -> None:
    alice = world.initialised()
    alice.reconcile("database")
    read = alice.reconcile("web").snapshot.observed_commit
    store = shallow_store(world, protocol)
    assert store.changed_since(store.read(), read) == {"web"}


@pytest.mark.slow
def test_reading_the_last_commits_fetches_no_others(world: World) -> None:
    world.initialised()
    commits = [world.edit(LOCATION.observed_ref, "note", str(index)) for index in range(3)]
    store = shallow_store(world)
    tip = store.read().observed_commit
    assert [entry.commit for entry in islice(walk(store.access, tip, 2), 2)] == commits[:0:-1]
    assert store.access.repository.resolve(commits[0]) is None
    assert len(list(walk(store.access, tip))) == 4


def test_worktree_snapshots_are_fetched_with_the_state(world: World) -> None:
    alice = world.initialised()
    (commit,) = alice.parts.writer.write([CommitSpec(b"snapshot", IDENTITY, 0)])
    session = alice.take()
    change = transition(session, "web")
    document = replace(change.desired["web"], source_commit=commit, source_revision=f"refs/nyl-worktrees/{commit}")
    session.commit(replace(change, desired={"web": document}))
    store = shallow_store(world)
    store.read()
    assert store.access.repository.resolve(commit) == commit
