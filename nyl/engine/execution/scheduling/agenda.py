"""Define the interface between the scheduler and the work that it runs.

An *agenda* tells the scheduler which units may start, and turns their outcomes into checkpoints. There is one for
executions, one for teardowns, and one for *inspections*, in which a driver checks whether an uncertain execution was
applied. An agenda keeps a *decision* for each unit: its status, such as ready or blocked, and the reason.

Suppose that `app` depends on `db`. The scheduler calls the agenda in this order:

1. `ready` lists the units that may start: `db`.
2. `begin` returns the start record of `db` and its work, which runs after the record is pushed.
3. `checkpoint` turns the outcome into a result to push.
4. `advance` decides on `app`, which continues at step 2 if it is ready.
5. `renew` updates the remaining decisions once no unit is running. The scheduler then returns to step 1.

The decision on `app` may need a slow *evaluation*, such as running its `fingerprint` program. In step 4, `advance` then
returns the evaluation instead. The scheduler runs it on a worker thread, and calls `advance` again, for `app` itself.
"""

from collections.abc import Callable, Collection, Iterable
from typing import Protocol

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.diagnostics import NylError
from nyl.engine.model.results import Explanation, Result
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.executions.decision import Decision
from nyl.engine.rules.plans.stops import LimitExceeded, digest_mismatch_reason
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit
from nyl.units.outcomes import (
    AwaitingApproval,
    Failed,
    FailureCategory,
    InspectOutcome,
    NotApplied,
    Outcome,
    Removed,
    Succeeded,
    TeardownOutcome,
    Uncertain,
    Unknown,
    Waiting,
)

AnyOutcome = Outcome | TeardownOutcome | InspectOutcome


class Started(Struct, frozen=True):
    """A unit that is about to start. The scheduler pushes its start record, and only then calls `run`."""

    environment: str
    unit: CheckedUnit
    document: DesiredUnit
    """The start record."""
    decision: Decision
    run: Callable[[], AnyOutcome]
    changed: Explanation | None = None
    """How the unit's inputs differ from those of its receipt."""


class Unblocked(Struct):
    """The units that no longer wait for another unit."""

    ready: list[str] = []
    deferred: dict[str, Callable[[], None]] = {}
    """The evaluation of each unit that needs one before the agenda can decide on it."""
    stops: bool = False
    """Whether no more units may start, because one awaits approval under --fail-fast."""

    def revisit_after_push(self, name: str) -> None:
        """Have the scheduler call `advance` for a unit after the run's next push, with nothing to evaluate first."""
        self.deferred[name] = _evaluate_nothing


def _evaluate_nothing() -> None:
    pass


class Ended(Struct, frozen=True):
    """The outcome and duration of an execution, teardown or inspection."""

    started: Started
    outcome: AnyOutcome
    began_at: Instant
    ended_at: Instant
    seconds: float

    @property
    def unit(self) -> str:
        """The unit's name."""
        return self.started.unit.name

    @property
    def is_denied(self) -> bool:
        """Whether a policy denied the plan."""
        return isinstance(self.outcome, Failed) and self.outcome.category is FailureCategory.POLICY

    @property
    def is_stopped_by_variable(self) -> bool:
        """Whether nyl stopped the unit before any effect, because it would not have done what the operator meant.

        For example, the runner sets a `-target` in `TF_CLI_ARGS`, but the unit does not receive that variable. Its
        teardown would then destroy more than the target.
        """
        return isinstance(self.outcome, Failed) and self.outcome.category is FailureCategory.VARIABLES

    @property
    def result(self) -> Result:
        """The word that reports show for the outcome."""
        match self.outcome:
            case Succeeded():
                decision = self.started.decision
                was_uncertain = decision.recovering or decision.inspecting
                return Result.RECOVERED if was_uncertain else Result.EXECUTED
            case Removed():
                return Result.REMOVED
            case Waiting():
                return Result.TEARING_DOWN
            case Uncertain() | Unknown() | NotApplied():
                return Result.UNCERTAIN
            case AwaitingApproval():
                return Result.AWAITING_APPROVAL
            case Failed():
                return Result.FAILED

    @property
    def error(self) -> str:
        """The reason the unit did not complete; empty on success."""
        match self.outcome:
            case Succeeded() | Removed():
                return ""
            # `LimitExceeded` is the `AwaitingApproval` of a plan that nyl checked and stopped. It has its own reason.
            case Waiting() | Uncertain() | LimitExceeded():
                return self.outcome.reason
            case Unknown():
                return f"an inspection could not determine its effects: {self.outcome.reason}"
            case AwaitingApproval():  # the driver itself found that its plan differs from the approved one
                return digest_mismatch_reason(self.outcome.digest)
            case NotApplied():
                return "an inspection found no effects, so the unit can run again"
            case Failed():
                return self.outcome.message


class RunOutcome(Struct):
    """A run's progress and results, in dispatch order."""

    dispatched: list[str] = []
    ended: dict[str, Ended] = {}
    stopped_by: str | None = None
    """The unit after whose failure --fail-fast stopped the run."""
    cancelled: bool = False
    expired: bool = False
    """Whether the lease passed its deadline, after which no unit may start."""
    interruption: NylError | None = None
    """The error that prevented further writes, such as a lost lease."""
    unrecorded: dict[str, Checkpoint] = {}
    """Results that have not been pushed."""


class Agenda(Protocol):
    """A source of work for the scheduler. Used only from the run's thread."""

    @property
    def ledger(self) -> Ledger:
        """The units' current documents and results."""

    def total(self, ended: Collection[str]) -> int:
        """Return the total number of units, for progress output."""

    def done(self, ended: Collection[str]) -> int:
        """Return how many of them have finished or need no work."""

    def ready(self, ended: Collection[str]) -> list[str]:
        """Return the units that may start now, in order, excluding `ended`. Called while none is running."""

    def advance(self, name: str) -> Unblocked:
        """Decide again on the unit `name` and on the units that waited only for it. Return those that can continue.

        The unit has just finished, received a hold, or been evaluated. The scheduler pushes results only after
        this call, so return slow work in `Unblocked.deferred` instead of doing it here.
        """

    def begin(self, name: str) -> Started:
        """Return a unit's start record and the function to call after the record is pushed."""

    def checkpoint(self, ended: Ended) -> Checkpoint:
        """Return the checkpoint for a finished unit."""

    def renew(self, names: Iterable[str]) -> None:
        """Update all decisions that finished or held units affect. Called while none is running."""
