"""Fault injection for the conformance suite."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from nyl.core.tool_result import ToolResult
from nyl.units.context import UnitContext


class ToolFault(StrEnum):
    """A fault injected into a tool call. The value describes it in messages."""

    OVERRUN = "times out"
    CANCELLED = "is cancelled"
    KILLED = "is killed"
    MISSING = "cannot be started"


_ENDLESS = ("/bin/sh", "-c", "echo at work >&2; exec sleep 3600")
_SUBSTITUTES: Mapping[ToolFault, tuple[str, ...]] = {
    ToolFault.OVERRUN: _ENDLESS,
    ToolFault.CANCELLED: _ENDLESS,
    ToolFault.KILLED: ("/bin/sh", "-c", "kill -KILL $$"),
    ToolFault.MISSING: ("/nowhere/no-such-program",),
}


@dataclass
class TrialContext(UnitContext):
    """A context that records tool calls and injects a fault into one of them."""

    mishap: ToolFault | None = None
    at: int = 0
    """The number of the call that fails, starting at 1."""
    started: list[tuple[str, ...]] = field(default_factory=list)
    shown: list[str] = field(default_factory=list)
    _fault_time: float | None = None

    def __post_init__(self) -> None:
        super().__post_init__()
        self.sink = self.shown.append

    def seconds_after_mishap(self) -> float:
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
        inject = self.mishap is not None and len(self.started) == self.at
        if inject:
            argv = self._inject_fault()
        result = super().run(argv, variables=variables, cwd=cwd, capture_stdout=capture_stdout, translate=translate)
        if inject:
            self._fault_time = time.monotonic()
        return result

    def _inject_fault(self) -> Sequence[str]:
        assert self.mishap is not None
        if self.mishap is ToolFault.OVERRUN:
            self.deadline = time.monotonic()
        if self.mishap is ToolFault.CANCELLED:
            self.sink = self._cancel
        return _SUBSTITUTES[self.mishap]

    def _cancel(self, _line: str) -> None:
        if not self.cancellation.cancelled:
            self.cancellation.cancel()
