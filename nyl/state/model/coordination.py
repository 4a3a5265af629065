"""The documents on coordination refs: leases, run records, checkpoints and signals."""

from collections.abc import Mapping
from enum import StrEnum
from typing import Any

from msgspec import Struct, field

from nyl._moved import offer_released_names
from nyl.core.clock import Instant
from nyl.project.resources import StateLocation
from nyl.state.model.attestations import Attestations
from nyl.state.model.documents import Data, Document, Hold, ObservedUnit, StateRecord, Work


class LeaseState(StrEnum):
    """Whether a lease holds its environment."""

    HELD = "held"
    LANDED = "landed"
    FINISHED = "finished"
    BROKEN = "broken"


class Break(Document, frozen=True):
    """The record of an operator breaking a run's lease."""

    run: str
    by: str
    at: Instant
    reason: str
    extra: Data = {}


class Lease(Document, frozen=True):
    """An environment's holder and deadline: lease.yaml on the lease ref."""

    environment: str
    run: str
    operation: str
    runner: str
    nonce: str
    state: LeaseState
    taken_at: Instant
    deadline: Instant
    executing: tuple[str, ...] = ()
    broken: Break | None = None
    taken_over: tuple[Break, ...] = ()
    """Breaks that no transition has recorded yet, oldest first."""
    consumed: Mapping[str, str] = {}
    """On a landed lease: imported run -> the commit of its run ref, which is to be deleted."""
    retired: tuple[str, ...] = ()
    """The subset of `consumed` kept as evidence refs."""
    received: Mapping[str, str] = field(default_factory=dict, name="heard")
    """On a landed lease: run -> the commit of its signals ref whose holds the transition recorded."""
    extra: Data = {}


class RunState(StrEnum):
    """Whether a run is still in progress."""

    RUNNING = "running"
    FINISHED = "finished"


class RunRecord(Document, frozen=True):
    """A run's progress: run.yaml on its run ref."""

    environment: str
    run: str
    operation: str
    runner: str
    state: RunState
    source_commit: str
    started_at: Instant
    deadline: Instant
    executing: Mapping[str, str] = {}
    """Unit -> the execution key it runs with."""
    read_observed: str | None = None
    """The observed commit that the run read. Later changes are newer than the run's results."""
    after: tuple[str, ...] = ()
    """The dead runs that it took over from. Its results are newer than theirs."""
    approvals: Data = {}
    """Unit -> its approval record."""
    breaks: tuple[Break, ...] = ()
    """Lease breaks that had no state to be recorded in. The run's importer records them."""
    location: Data = {}
    """The refs and directory of the run's state; empty in records from earlier versions."""
    extra: Data = {}
    local: bool = False
    """Whether it was a --local run, published after the remote state had changed."""
    chosen_by: str | None = None
    """The person who selected the source commit with --source."""


class Checkpoint(Struct, frozen=True):
    """The result of one execution or teardown: checkpoints/<unit>.yaml on the run ref."""

    observed: ObservedUnit
    artifacts: Mapping[str, Data] = {}
    effects: bool = True
    """Whether the unit may have had effects."""
    work: Work = Work.EXECUTION
    removed: bool = False
    """Whether a teardown completed, which deletes the unit's files. `incomplete` describes possible leftovers."""
    incomplete: str = ""
    confirmed: str = ""
    """How a waiting teardown was confirmed."""
    attestations: Attestations | None = None
    """The results that the receipt's execution reported."""

    @property
    def is_unstarted_teardown(self) -> bool:
        """Whether a teardown failed before its destructive step, so that `observed` is unchanged."""
        if self.work is not Work.TEARDOWN or self.effects:
            return False
        condition = self.observed.condition
        return condition is None or condition.work is Work.EXECUTION


class Signal(Struct, frozen=True):
    """A hold sent to a live run: holds/<unit>.yaml on its signals ref."""

    environment: str
    unit: str
    hold: Hold


def stored_location(location: StateLocation) -> dict[str, str]:
    """Return a state's refs and directory in their stored form."""
    path = {"path": location.path} if location.path else {}
    return {"desiredRef": location.desired_ref, "observedRef": location.observed_ref, **path}


def is_foreign(run: RunRecord, location: StateLocation, record: StateRecord) -> bool:
    """Check whether a run is known to belong to another state that shares the coordination refs.

    The state's previous locations count as its own. A run without a recorded location is never foreign.
    """
    if not run.location:
        return False
    previous_locations = [event["from"] for event in record.events if isinstance(event.get("from"), dict)]
    own_locations = (stored_location(location), record.location, *previous_locations)
    return _location_key(run.location) not in map(_location_key, own_locations)


def run_location(location: StateLocation, record: StateRecord) -> dict[str, str]:
    """Return a run's `location`. The refs of a disposable state are reused, so it includes the state's creation."""
    created = {"initializedAt": record.initialized_at.iso()} if location.is_disposable else {}
    return {**stored_location(location), **created}


def predates(run: RunRecord, record: StateRecord) -> bool:
    """Check whether a run belongs to a disposable state that was deleted before this one was created."""
    return run.location.get("initializedAt") not in (None, record.initialized_at.iso())


def _location_key(place: Data) -> tuple[Any, ...]:
    return place.get("desiredRef"), place.get("observedRef"), place.get("path", "")


offer_released_names(__name__)
