"""Progress on a terminal: a log of the units that run, above a footer that is erased at the end.

The footer has a summary such as `1 of 4 done, 2 running, 1 waiting`, a row for each running unit, and any warnings.

The engine's threads pass events to `LiveProgress`, which queues them. A background thread formats the queue with
`_Log`, writes it, and redraws the footer from `_frame`.
"""

import threading
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from types import TracebackType
from typing import Self, TextIO

from nyl.core.clock import Clock
from nyl.core.structs import replace
from nyl.core.text import without_colours
from nyl.engine.model.events import Event, OutputEnded, Step, UnitEnded, UnitOutput, UnitStarted, announced_message
from nyl.report.plain_progress import WorkProgress, elapsed, event_lines
from nyl.report.tables import verdict_color
from nyl.report.terminal import colored, formatting_for, inert_lines, one_line, terminal_width, wrapped
from nyl.report.tool_output import ToolLines
lazy from nyl.report.progress_bar import Footer, Frame

_REDRAW_SECONDS = 0.125
_MAX_BUFFERED_CHARACTERS = 256 * 1024
"""Beyond this, the thread that reports an event writes the queue itself, so a tool waits for the terminal."""
_MAX_HELD_LINES = 2000
_SHOWN_UNITS = 8


class LiveProgress:
    """Shows finished, running and waiting units.

    Set-up output, such as that of `tofu init`, is held back and logged only if its step fails. `holds_output` does the
    same for all output. The footer appears after `delay` seconds.

    Some events announce a warning while there is still time to cancel the run. Such a warning is shown in the footer
    and not logged, because the final report prints it again.

    Lines are buffered, so that a noisy tool causes eight redraws per second instead of one per line.
    """

    def __init__(
        self,
        stream: TextIO,
        clock: Clock,
        *,
        unit_output: bool = True,
        holds_output: bool = False,
        delay: float = 0,
        environ: Mapping[str, str] | None = None,
    ) -> None:
        self._stream = stream
        self._clock = clock
        self._unit_output = unit_output
        self._holds_output = holds_output
        self._delay = delay
        self._environ = environ or {}
        self._work = WorkProgress()
        self._log = _Log()
        self._started = clock.monotonic()
        self._unwritten_events: list[Event] = []
        self._buffered_characters = 0
        self._held_output = defaultdict[str, deque[UnitOutput]](lambda: deque(maxlen=_MAX_HELD_LINES))
        self._warnings: list[str] = []
        self._lock = threading.Lock()  # guards the queue and the data for the footer
        self._flush_lock = threading.Lock()  # lets one thread at a time write the log
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._redraw, name="nyl-progress", daemon=True)
        self._footer: Footer | None = None
        self._has_logged = False

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None, /
    ) -> None:
        """Remove the footer and restore the cursor."""
        self._closed.set()
        self._thread.join()
        with suppress(OSError, ValueError):
            self._flush()
            if self._footer is not None:
                self._footer.live.stop()
            if self._has_logged:
                self._stream.write("\n")
                self._stream.flush()

    def __call__(self, event: Event) -> None:
        """Show an event. Thread-safe."""
        with self._lock:
            self._work.note(event, self._clock.monotonic())
            logged = list(self._route(event))
            self._unwritten_events += logged
            self._buffered_characters += sum(len(event.line) + 1 for event in logged if isinstance(event, UnitOutput))
        if self._buffered_characters > _MAX_BUFFERED_CHARACTERS:
            with suppress(OSError, ValueError):
                self._flush()

    def _route(self, event: Event) -> Iterable[Event]:
        """Store a warning or held output for later, and return the events to log now."""
        if message := announced_message(event):
            self._warnings.append(message)
            return ()
        match event:
            case UnitOutput() if not self._unit_output:
                return ()
            case UnitOutput() if event.is_setup or self._holds_output:
                self._held_output[_address(event)].append(event)
                return ()
            case OutputEnded():
                held = self._held_output.pop(_address(event), ())
                return held if event.failed else ()
            case UnitStarted() | UnitEnded() | UnitOutput() | Step(is_lasting=True):
                return (event,)
        return ()

    def _redraw(self) -> None:
        with suppress(OSError, ValueError):  # continue without progress if the terminal closes
            while not self._closed.wait(_REDRAW_SECONDS):
                if self._footer is None and self._clock.monotonic() - self._started >= self._delay:
                    with self._flush_lock:
                        self._footer = Footer(self._stream, self._frame)
                        self._footer.live.start()
                self._flush()
                if self._footer is not None:
                    self._footer.live.refresh()

    def _flush(self) -> None:
        with self._flush_lock:
            with self._lock:
                events = self._unwritten_events
                self._unwritten_events = []
                self._buffered_characters = 0
            with formatting_for(self._stream, self._environ):
                text = "".join(f"{line}\n" for event in events for line in self._log.lines(event))
            self._has_logged |= bool(text)
            if text and self._footer is not None:
                self._footer.log(text)
            elif text:
                self._stream.write(text)
                self._stream.flush()

    def _frame(self) -> Frame:
        """Return the footer's contents: the finished units, the bar's total or 0 for no bar, and the lines."""
        with self._lock:
            now = self._clock.monotonic()
            work = self._work
            done = work.done
            total = work.total
            step = work.step
            warnings = list(dict.fromkeys(self._warnings))
            running = {unit: elapsed(now - since) for unit, since in work.running.items()}
            last_lines = {unit: without_colours(held[-1].line).strip() for unit, held in self._held_output.items()}
        unit_rows = []
        for unit in {**running, **last_lines}:
            columns = (unit, running.get(unit), last_lines.get(unit))
            unit_rows.append("  ".join(filter(None, columns)))
        if len(unit_rows) > _SHOWN_UNITS:
            unit_rows[_SHOWN_UNITS:] = [f"and {len(unit_rows) - _SHOWN_UNITS} more"]
        waiting = max(total - done - len(running), 0)
        duration = elapsed(now - self._started)
        shows_bar = bool(running or waiting)
        counts = f"{done} of {total} done, {len(running)} running, {waiting} waiting, {duration}"
        heading = counts if shows_bar else f"{step} ({duration})"
        rows = [heading, *(f"  {row}" for row in unit_rows)]
        with formatting_for(self._stream, self._environ):
            rows += (line for message in warnings for line in wrapped(f"warning: {message}", "", "  "))
        bar_total = total if shows_bar else 0
        return done, bar_total, list(map(one_line, rows))


class _Log:
    """Formats events as lines.

    A heading such as `dev/app:` is printed when the output switches to another unit, because a prefix on every line
    would wrap a diff.
    """

    def __init__(self) -> None:
        self._current_heading = ""
        self._tools = defaultdict[str, ToolLines](ToolLines)

    def lines(self, event: Event) -> Iterator[str]:
        """Yield an event's escaped lines."""
        match event:
            case UnitOutput():
                for line in self._tools[_address(event)].feed(inert_lines(without_colours(event.line)) or [""]):
                    if self._current_heading != _address(event):
                        yield colored(one_line(f"{_address(event)}:"), None, bold=True)
                    self._current_heading = _address(event)
                    yield f"  {line}".rstrip()
            case UnitStarted():
                self._current_heading = _address(event)
                yield from _with_bold_address(_address(event), event_lines(event)[0], None)
            case UnitEnded():
                self._current_heading = ""
                self._tools.pop(_address(event), None)
                # The diagnostic at the end has the whole reason, so only a short one is repeated here.
                line = event_lines(event)[0]
                if len(line) > (terminal_width() or len(line)):
                    line = event_lines(replace(event, reason=""))[0]
                yield from _with_bold_address(_address(event), line, verdict_color(event.result.value))
            case _:
                self._current_heading = ""
                yield from wrapped(event_lines(event)[0], "", "  ")


def _address(event: UnitStarted | UnitEnded | UnitOutput | OutputEnded) -> str:
    return f"{event.environment}/{event.unit}"


def _with_bold_address(address: str, text: str, color: str | None) -> list[str]:
    first, *rest = wrapped(text, "", "    ")
    return [first.replace(address, colored(address, color, bold=True), 1), *rest]
