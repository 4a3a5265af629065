"""Run a driver's operations in isolation, so that the conformance checks can observe how it behaves.

For example, a driver must not report success if the second tool that its `execute` starts is killed:

    with Trial(checkout).copied() as trial:
        trace = trial.with_fault(lambda context: driver.execute(unit, context), ToolFault.KILLED, at=2)
    assert not isinstance(trace.answer, Succeeded)

An *operation* is a method of the driver, such as `execute`, and a *tool* is a program that it starts with
`context.run`. `trial_steps` lists a driver's operations, and a `Trial` runs one of them in three ways:

    run          normally, and reports if the driver starts a process or prints without using its context
    cancelled    in a run that is already cancelled
    with_fault   with a `ToolFault` injected into one tool call
"""

import shutil
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import cast

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.masking import Masker
from nyl.core.structs import replace
from nyl.core.tool_result import ToolResult
from nyl.units.admission import base_variables
from nyl.units.conformance.activity import monitor_activity
from nyl.units.context import UnitContext, private_folder
from nyl.units.driver import (
    Capability,
    Driver,
    Inspects,
    Plans,
    ReceiptFacts,
    ResolvedUnit,
    TeardownOrder,
    TearsDown,
    Verifies,
)
from nyl.units.outcomes import NotApplied, Planned, Removed, Succeeded, Verified

_HANGING_COMMAND = ("/bin/sh", "-c", "echo at work >&2; exec sleep 3600")
_NO_RECEIPT = ReceiptFacts()
_NEW_TEARDOWN = TeardownOrder()
_EXECUTION_KEY = f"sha256:{'7' * 64}"


class ToolFault(StrEnum):
    """A fault injected into a tool call. The value describes it in messages."""

    OVERRUN = "times out"
    CANCELLED = "is cancelled"
    KILLED = "is killed"
    MISSING = "cannot be started"


_FAULTY_COMMANDS: Mapping[ToolFault, tuple[str, ...]] = {
    ToolFault.OVERRUN: _HANGING_COMMAND,
    ToolFault.CANCELLED: _HANGING_COMMAND,
    ToolFault.KILLED: ("/bin/sh", "-c", "kill -KILL $$"),
    ToolFault.MISSING: ("/nowhere/no-such-program",),
}


@dataclass
class TrialContext(UnitContext):
    """A context that records tool calls and injects a fault into one of them."""

    mishap: ToolFault | None = None
    """The fault to inject, if any."""
    at: int = 0
    """The number of the tool call that gets the fault, starting at 1."""
    started: list[tuple[str, ...]] = field(default_factory=list)
    """The command line of each tool call so far."""
    shown: list[str] = field(default_factory=list)
    """The lines of output that a user would have seen. `UnitContext` passes each line to `sink`."""
    _fault_time: float | None = None

    def __post_init__(self) -> None:
        super().__post_init__()
        self.sink = self.shown.append

    def seconds_after_fault(self) -> float:
        """Return the seconds since the faulty call returned, or 0 if no fault was injected."""
        return 0.0 if self._fault_time is None else time.monotonic() - self._fault_time

    def run(
        self,
        argv: Sequence[str],
        *,
        variables: Mapping[str, str] | None = None,
        cwd: Path | None = None,
        capture_stdout: bool = False,
        translate: Callable[[bytes], str | None] | None = None,
    ) -> ToolResult:
        """Run a tool, or a substitute that produces the fault."""
        self.started.append(tuple(argv))
        gets_fault = self.mishap is not None and len(self.started) == self.at
        if gets_fault:
            argv = self._inject_fault()
        result = super().run(argv, variables=variables, cwd=cwd, capture_stdout=capture_stdout, translate=translate)
        if gets_fault:
            self._fault_time = time.monotonic()
        return result

    def _inject_fault(self) -> Sequence[str]:
        """Set up the timeout or cancellation, and return the command to run instead of the driver's tool."""
        assert self.mishap is not None
        if self.mishap is ToolFault.OVERRUN:
            self.deadline = time.monotonic()
        if self.mishap is ToolFault.CANCELLED:
            # The hanging command prints a line, so the cancellation arrives while it is running.
            self.sink = self._cancel_on_output
        return _FAULTY_COMMANDS[self.mishap]

    def _cancel_on_output(self, _line: str) -> None:
        if not self.cancellation.cancelled:
            self.cancellation.cancel()


class FaultTrace(Struct, frozen=True):
    """A driver's response to an injected fault."""

    answer: object
    """The operation's outcome, or None if it raised `error`."""
    error: Exception | None
    tool: tuple[str, ...] | None
    """The command that was replaced with the fault, or None if the operation ended before that tool call."""
    seconds: float
    """The time from the fault until the driver returned."""


class TrialStep(Struct, frozen=True):
    """An operation under test, such as `verify`."""

    name: str
    ask: Callable[[TrialContext], object]
    """Calls the driver's method and returns its outcome."""
    claims: tuple[type, ...]
    """The outcome types with which the operation claims to have finished, such as `Succeeded` for `execute`."""
    executed: bool = True
    """Whether the operation needs a unit that was already executed, as `verify` does."""
    has_effects: bool = False


class Trial(Struct, frozen=True):
    """The files and variables with which operations are tested. Each operation gets a new temporary directory."""

    checkout: Path
    checkouts: Mapping[str, Path] = {}
    """The checkout for each spec field that refers to files, by the field's JSON Pointer."""
    variables: Mapping[str, str] = {}
    """Environment variables in addition to PATH, HOME and LANG."""
    secrets: Mapping[str, str] = {}
    """Values to mask. The driver receives them both as environment variables and in `context.secrets`."""
    shared: Path | None = None
    """The directory for `context.cache`. By default, each operation starts with an empty cache."""

    def run[OutcomeT](
        self, act: Callable[[TrialContext], OutcomeT], approved_digest: str | None = None
    ) -> tuple[OutcomeT, list[str]]:
        """Run the operation `act`. Return its outcome, and a list of its warnings and unsupervised activity."""
        with private_folder() as temporary, monitor_activity() as monitor:
            context = self._context(temporary)
            context.approved_digest = approved_digest
            outcome = act(context)
        # A driver may report an attestation that the unit does not declare, so that warning is not a problem.
        warnings = (warning.message for warning in context.warnings if warning.code is not Code.ATTESTATION_IGNORED)
        return outcome, [*warnings, *monitor.problems()]

    def _context(self, temporary: Path) -> TrialContext:
        variables = {**base_variables({}), **self.variables, **self.secrets}
        masker = Masker(self.secrets.values())
        context = TrialContext(self.checkout, temporary, variables, self.checkouts, masker, shared=self.shared)
        context.execution_key = _EXECUTION_KEY
        context.secrets = self.secrets
        return context

    @contextmanager
    def copied(self) -> Iterator[Trial]:
        """Yield a trial that uses temporary copies of the checkouts."""
        with private_folder() as directory:
            copies: dict[Path, Path] = {}
            for number, path in enumerate(dict.fromkeys((self.checkout, *self.checkouts.values()))):
                copies[path] = directory / str(number)
                shutil.copytree(path, copies[path], symlinks=True)
            checkouts = {pointer: copies[path] for pointer, path in self.checkouts.items()}
            yield replace(self, checkout=copies[self.checkout], checkouts=checkouts)

    def cancelled(
        self, act: Callable[[TrialContext], object], outcomes: tuple[type, ...], during: str = ""
    ) -> list[str]:
        """Run an operation in a run that is already cancelled. Report a problem unless it returns one of `outcomes`.

        With `during=" during plan"`, the problem says "when its run is cancelled during plan".
        """
        when = f"when its run is cancelled{during}"

        def cancel_and_act(context: TrialContext) -> object:
            context.cancellation.cancel()
            return act(context)

        try:
            outcome, _ = self.run(cancel_and_act)
        except Exception as error:
            return [f"raises {type(error).__name__} {when}: {error}"]
        return [] if isinstance(outcome, outcomes) else [f"returns {outcome!r} instead of an outcome {when}"]

    def with_fault(self, act: Callable[[TrialContext], object], fault: ToolFault, at: int) -> FaultTrace:
        """Run an operation with a fault injected into tool call number `at`."""
        outcome = None
        error = None
        with private_folder() as temporary, monitor_activity():
            context = self._context(temporary)
            context.mishap = fault
            context.at = at
            try:
                outcome = act(context)
            except Exception as raised:
                error = raised
            tool = context.started[at - 1] if len(context.started) >= at else None
            return FaultTrace(answer=outcome, error=error, tool=tool, seconds=context.seconds_after_fault())


def trial_steps(driver: Driver, unit: ResolvedUnit, receipt: ReceiptFacts) -> Iterator[TrialStep]:
    """Yield the supported operations in lifecycle order. `receipt` comes from an execution of the unit."""
    capabilities = driver.capabilities(unit.spec)
    planner = cast(Plans, driver)
    verifier = cast(Verifies, driver)
    inspector = cast(Inspects, driver)
    remover = cast(TearsDown, driver)
    if Capability.PLAN in capabilities:
        yield TrialStep("plan", lambda context: planner.plan(unit, context, _NO_RECEIPT), (Planned,), executed=False)
    yield TrialStep(
        "execute", lambda context: driver.execute(unit, context), (Succeeded,), executed=False, has_effects=True
    )
    if Capability.INSPECT in capabilities:
        yield TrialStep(
            "inspect", lambda context: inspector.inspect(unit, context, _NO_RECEIPT), (Succeeded, NotApplied)
        )
    if Capability.VERIFY in capabilities:
        yield TrialStep("verify", lambda context: verifier.verify(unit, context, receipt), (Verified,))
    if Capability.TEARDOWN not in capabilities:
        return
    if Capability.PLAN in capabilities:
        yield TrialStep("plan_teardown", lambda context: planner.plan_teardown(unit, context, receipt), (Planned,))
    yield TrialStep(
        "teardown",
        lambda context: remover.teardown(unit, context, receipt, _NEW_TEARDOWN),
        (Removed,),
        has_effects=True,
    )
