"""Progress events emitted during a run."""

from typing import Protocol, Self

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.engine.model.results import Explanation, Result


class Announcement(str):
    """A line of progress that shows a warning while there is still time to cancel the run. The report has its fix."""

    message: str

    def __new__(cls, warning: Diagnostic, prefix: str = "") -> Self:
        """Build the line from the warning's message."""
        line = super().__new__(cls, f"{prefix}{warning.message}")
        line.message = warning.message
        return line


class UnitStarted(Struct, frozen=True):
    """A unit was dispatched."""

    environment: str
    unit: str
    reason: str
    changed: Explanation | None = None


class UnitEnded(Struct, frozen=True):
    """A unit's execution ended; `reason` is short, and empty on success."""

    environment: str
    unit: str
    result: Result
    seconds: float
    reason: str = ""


class UnitOutput(Struct, frozen=True):
    """One masked line of a unit's tool output, without the newline."""

    environment: str
    unit: str
    line: str
    is_setup: bool = False
    """Whether the line only reports preparation, such as the output of `tofu init`."""
    is_plan: bool = False
    """Whether the line belongs to a plan, or to its policy checks, and the unit may still stop at that plan."""


class OutputEnded(Struct, frozen=True):
    """A unit finished a step, such as planning or execution, and prints nothing until its next step."""

    environment: str
    unit: str
    failed: bool = False


class Step(Struct, frozen=True):
    """A slow operation, such as a fetch, started or finished."""

    environment: str | None
    text: str
    is_lasting: bool = False
    """Whether the text stays on a terminal after the operation."""


class WaveStarted(Struct, frozen=True):
    """A wave of `starting` units begins."""

    environment: str
    starting: int
    done: int
    total: int


Event = UnitStarted | UnitEnded | UnitOutput | OutputEnded | Step | WaveStarted | Diagnostic


class Listener(Protocol):
    """Receives events from any thread."""

    def __call__(self, event: Event) -> None:
        """Handle one event."""


def announced_message(event: Event) -> str | None:
    """Return the message of the warning that an event announces, if it does."""
    match event:
        case UnitOutput(line=Announcement() as text) | Step(text=Announcement() as text):
            return text.message
    return None
