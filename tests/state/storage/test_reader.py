"""The state that was read or written last, as the cache keeps it."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType

import pytest

from nyl.core.cache import Cache
from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.masking import secret_ranges
from nyl.core.structs import replace
from nyl.git.objects import ObjectReader
from nyl.state.model.documents import (
    Condition,
    ConditionState,
    Deletion,
    DeletionIntent,
    DeletionReason,
    EnvironmentRecord,
    Hold,
    InputRecord,
    LifecycleState,
    Observation,
    ObservationType,
    PendingChange,
    SourceRecord,
    StateRecord,
    TeardownRequested,
    TeardownWait,
    Work,
)
from nyl.state.storage.cached_state import CachedState, Section, StateCache
from nyl.state.store import StateStore
from tests.state.worlds import KEY, SOURCE, START, Runner, World, desired, identity, observed, transition

ASKED = TeardownRequested("bob", START, "old")
PENDING = PendingChange(SOURCE, KEY, DeletionReason.OMISSION)
FULL_DESIRED = replace(
    desired("a"),
    lifecycle=LifecycleState.HELD,
    deletion=Deletion(
        DeletionReason.OMISSION,
        DeletionIntent.TEARDOWN,
        requested=TeardownRequested("bob", START, "old", True),
        hold=True,
    ),
    hold=Hold("bob", START, "incident", LifecycleState.DELETING, PENDING),
    inputs=InputRecord(sources={"/source": SourceRecord(SOURCE, "x", "y", {"later": 1})}, variables=("A",)),
    extra={"later": [1, None, 0.5, 2**70]},
)
FULL_OBSERVED = replace(
    observed("a", host="db", nested={"a": [True, "é"]}),
    condition=Condition(
        ConditionState.FAILED, "01a1", START, "it broke", KEY, "tool", True, Work.TEARDOWN, {"later": {}}
    ),
    teardown=TeardownWait("01a1", START, "waits", {"phase": 1}),
)
FULL_OBSERVATION = Observation(
    identity("a"), ObservationType.DRIFT, "drifted", "01a1", START, KEY, "moved", {"n": [2**70]}, {"later": 1}
)
RECORD = StateRecord("dev", START, "Alice", {"path": ""}, ({"at": "now"},), {"to": "x"})
STATE = CachedState(
    ("tree", None),
    Section({"desired": "1"}, {"desired": RECORD}),
    Section({"": "2"}, {"": EnvironmentRecord("dev", SOURCE, ("a", "b"), {"on": "no"})}),
    Section({"a": "3", "b": "4"}, {"a": FULL_DESIRED, "b": desired("b")}),
    Section({"a": "5", "b": "6"}, {"a": FULL_OBSERVED, "b": replace(observed("b"), receipt=None)}),
    Section({"drift\0a": "7"}, {"drift\0a": FULL_OBSERVATION}),
)


class CountingReader(ObjectReader):
    """Reads, and records the requests."""

    asked: list[str]

    def read_many(self, oids: Iterable[str]) -> dict[str, bytes]:
        wanted = list(oids)
        self.asked.extend(wanted)
        return super().read_many(wanted)


@dataclass
class Reading:
    """A new process of a runner, which counts the YAML documents that it reads."""

    runner: Runner
    reader: CountingReader = field(init=False)

    def __post_init__(self) -> None:
        self.reader = CountingReader(self.runner.repository)
        self.reader.asked = []
        parts = replace(self.runner.parts, reader=self.reader, cache=Cache(self.runner.cache))
        self.store = StateStore(parts, self.runner.environment, self.runner.location)

    @property
    def documents(self) -> int:
        kinds = (self.runner.git("cat-file", "-t", oid) for oid in self.reader.asked)
        return sum(kind == "blob" for kind in kinds)


@pytest.fixture
def warm(tmp_path: Path, world: World) -> Runner:
    runner = world.runner("alice", cache=tmp_path / "cache.db").init()
    runner.reconcile("database", "cache", host="db")
    return runner


def test_every_document_is_recalled_as_it_was_kept(tmp_path: Path) -> None:
    StateCache(Cache(tmp_path / "cache.db"), "dev").keep(STATE)
    assert StateCache(Cache(tmp_path / "cache.db"), "dev").recall() == STATE


@pytest.mark.parametrize("fields", [{"extra": {"later": (1, 2)}}, {"execution_key": 1}], ids=["changed", "invalid"])
def test_a_state_with_a_document_that_does_not_decode_as_it_was_is_not_kept(tmp_path: Path, fields: dict) -> None:
    section = Section({"db": "oid"}, {"db": replace(desired("db"), **fields)})
    cache = Cache(tmp_path / "cache.db")
    StateCache(cache, "dev").keep(STATE)
    StateCache(cache, "dev").keep(replace(STATE, desired=section))
    assert StateCache(cache, "dev").recall() == STATE


def test_environments_are_remembered_apart(tmp_path: Path) -> None:
    cache = Cache(tmp_path / "cache.db")
    StateCache(cache, "dev").keep(STATE)
    assert StateCache(cache, "prod").recall() == CachedState()


@pytest.mark.slow
def test_documents_that_a_run_wrote_are_read_without_parsing(warm: Runner) -> None:
    reading = Reading(warm)
    snapshot = reading.store.read()
    assert snapshot.desired.keys() == snapshot.observed.keys() == {"database", "cache"}
    assert reading.documents == 0


@pytest.mark.slow
def test_documents_are_read_again_without_parsing(tmp_path: Path, world: World, warm: Runner) -> None:
    other = world.runner("bob", cache=tmp_path / "bob.db")
    first, second = Reading(other), Reading(other)
    assert first.store.read() == second.store.read() == warm.store.read()
    assert first.documents > 0
    assert second.documents == 0


@pytest.mark.slow
def test_of_what_another_runner_changed_only_that_is_parsed(world: World, warm: Runner) -> None:
    world.runner("bob").reconcile("queue")
    reading = Reading(warm)
    assert reading.store.read().desired.keys() == {"database", "cache", "queue"}
    assert reading.documents == 3  # environment, desired and observed document


@pytest.mark.slow
def test_a_run_sees_its_writes_as_other_readers_do(world: World, warm: Runner) -> None:
    session = warm.take()
    change = transition(session, "database")
    held = replace(desired("database"), spec=MappingProxyType({}), extra={"later": (1, 2)})
    session.commit(replace(change, desired={"database": held}))
    session.release()
    assert Reading(warm).store.read() == world.runner("bob").store.read()


@pytest.mark.slow
def test_an_edit_manually_of_a_known_document_is_checked(world: World, warm: Runner) -> None:
    path = "observed/units/database.yaml"
    document = warm.git("show", f"{warm.store.read().observed_commit}:{path}")
    world.edit(warm.location.observed_ref, path, document.replace("environment: dev", "environment: prod"))
    with pytest.raises(NylError) as caught:
        Reading(warm).store.read()
    assert caught.value.diagnostic.code is Code.STATE_CORRUPT


@pytest.mark.slow
def test_reading_an_artifact_collects_the_secret_that_its_receipt_locates(warm: Runner) -> None:
    artifacts, document = {"image": {"reference": "210987654321.ecr/app"}}, observed("database")
    assert document.receipt is not None
    checksum, ranges = digest(artifacts["image"]), secret_ranges(artifacts, ["210987654321"])
    receipt = replace(document.receipt, artifacts={"image": checksum}, artifact_secret_ranges=ranges)
    session = warm.take()
    written = {"observed": {"database": replace(document, receipt=receipt)}, "artifacts": {"database": artifacts}}
    session.commit(replace(transition(session, "database"), **written))

    secrets = set[str]()
    store = StateStore(replace(warm.parts, secrets=secrets), warm.environment, warm.location)
    store.artifact(store.read().observed_commit, "database", "image", checksum)
    assert secrets == {"210987654321"}
