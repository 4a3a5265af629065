"""Select the progress display for stderr."""

import sys
from collections.abc import Callable, Mapping
from enum import StrEnum
from types import TracebackType
from typing import Protocol, Self

from nyl.core.clock import Clock
from nyl.engine.model.events import Event
from nyl.report.plain_progress import Arrangement, InOrder, PlainProgress
lazy from nyl.report.live_progress import LiveProgress

_PATIENCE_SECONDS = 0.8


class ProgressMode(StrEnum):
    """The values of `--progress`, plus PATIENT."""

    AUTO = "auto"
    BAR = "bar"
    PLAIN = "plain"
    OFF = "off"
    PATIENT = "patient"
    """Internal mode for fast commands: print lines only if the work is slow."""


class Progress(Protocol):
    """An event listener that is open for the duration of an operation."""

    def __enter__(self) -> Self:
        """Start the display."""

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, /
    ) -> None:
        """Stop the display."""

    def __call__(self, event: Event) -> None:
        """Handle an event. Thread-safe."""


class SilentProgress:
    """Shows nothing (`--progress off`)."""

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, /
    ) -> None:
        """Stop the display."""

    def __call__(self, event: Event) -> None:
        """Handle an event. Thread-safe."""


def progress_view(
    mode: ProgressMode,
    environ: Mapping[str, str],
    clock: Clock,
    *,
    unit_output: bool,
    groups: Callable[[], Arrangement] = InOrder,
    holds_output: bool = False,
) -> Progress:
    """Return the display for a mode. AUTO and PATIENT redraw on a capable terminal outside CI.

    `groups` creates collapsible log groups in GitHub Actions, unless the user chose a mode. With `holds_output`, a
    display that redraws shows the output of a tool only if it fails.
    """
    if mode is ProgressMode.OFF or sys.stderr is None:
        return SilentProgress()
    if mode is ProgressMode.BAR or (mode is not ProgressMode.PLAIN and _redraws(environ)):
        delay = _PATIENCE_SECONDS if mode is ProgressMode.PATIENT else 0
        return LiveProgress(
            sys.stderr, clock, unit_output=unit_output, holds_output=holds_output, delay=delay, environ=environ
        )
    return PlainProgress(
        sys.stderr,
        clock,
        unit_output=unit_output,
        steps_at_once=mode is not ProgressMode.PATIENT,
        arrangement=groups() if mode is not ProgressMode.PLAIN and environ.get("GITHUB_ACTIONS") == "true" else None,
    )


def streams_output(progress: Progress, *, holds_output: bool) -> bool:
    """Return whether a display that accepts the output of tools shows it even if the tool succeeds."""
    return isinstance(progress, PlainProgress) or not (holds_output or isinstance(progress, SilentProgress))


def _redraws(environ: Mapping[str, str]) -> bool:
    dumb = environ.get("TERM", "dumb") in ("", "dumb")
    return sys.stderr.isatty() and not dumb and not environ.get("CI")
