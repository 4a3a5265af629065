"""Arrange the output of concurrent units in the collapsible groups of a GitHub Actions log.

Only one group can be open. If `dev/db` and `dev/web` run concurrently, the output of `dev/db` *streams*, so it is
printed as it arrives, while that of `dev/web` is buffered:

| Event | Effect |
| --- | --- |
| `dev/db` finishes a step, or the log is idle | `dev/web` streams instead, starting with its buffer |
| `dev/web` finishes first | Its buffer is printed in a group of its own |
| nyl prints a message | The group closes first. The unit's next output opens `dev/db (continued)` |
"""

import tempfile
from collections.abc import Callable, Iterable, Iterator
from typing import IO

from nyl.engine.model.events import Event, OutputEnded, UnitEnded, UnitOutput
from nyl.github.actions import new_token, resume_commands, stop_commands, workflow_command

_MAX_BUFFER_BYTES = 1 << 20
"""Above this size, a unit's buffer moves from memory to a file."""


class UnitGroups:
    """The groups of one log. Not thread-safe: the caller holds a lock.

    A unit's output is wrapped in `stop-commands` with a fresh token, so that it cannot issue workflow commands.
    Each method returns the lines to print. Call `arrange` for every event, and `end` last.
    """

    def __init__(self, token: Callable[[], str] = new_token) -> None:
        self._new_token = token
        self._open_token: str | None = None
        """The `stop-commands` token of the open group, or None if no group is open."""
        self._streaming_unit: str | None = None
        self._units_with_group: set[str] = set()
        """Running units that have already had a group."""
        self._buffers: dict[str, _Buffer] = {}

    def arrange(self, event: Event, rendered: Iterable[str]) -> Iterator[str]:
        """Return the lines to print now for an event. `rendered` is the event's text."""
        match event:
            case UnitOutput():
                return self._on_output(f"{event.environment}/{event.unit}", rendered)
            case OutputEnded():
                return self._on_output_end(f"{event.environment}/{event.unit}")
            case UnitEnded():
                return self._on_unit_end(f"{event.environment}/{event.unit}", rendered)
        return self._print_ungrouped(rendered)

    def on_idle(self, rendered: Iterable[str]) -> Iterator[str]:
        """Yield the message that nyl prints while the log is idle, outside any group. Then stream a buffered unit."""
        yield from self._print_ungrouped(rendered)
        if self._buffers:
            yield from self._stream_next()

    def emit_commands(self, commands: Iterable[str]) -> Iterator[str]:
        """Yield nyl's own workflow commands, such as `::add-mask::`. In a group, lift `stop-commands` around them."""
        if self._open_token is None:
            yield from commands
            return
        yield resume_commands(self._open_token)
        yield from commands
        self._open_token = self._new_token()
        yield stop_commands(self._open_token)

    def end(self) -> Iterator[str]:
        """Flush all buffers, close all groups and resume workflow commands."""
        yield from self._close_group()
        for unit in list(self._buffers):
            yield from self._flush(unit)

    def _on_output(self, unit: str, lines: Iterable[str]) -> Iterator[str]:
        if self._streaming_unit is None:
            self._streaming_unit = unit
        if unit != self._streaming_unit:
            self._buffers.setdefault(unit, _Buffer()).add(lines)
            return
        yield from self._open_group(unit)
        yield from lines

    def _on_output_end(self, unit: str) -> Iterator[str]:
        """Handle the end of a step, such as planning. The unit prints no more output until its next step."""
        if unit == self._streaming_unit or unit in self._buffers:
            yield from self._on_unit_end(unit, ())

    def _on_unit_end(self, unit: str, lines: Iterable[str]) -> Iterator[str]:
        yield from self._close_group()
        yield from self._flush(unit)
        yield from lines
        self._units_with_group.discard(unit)
        if unit == self._streaming_unit:
            yield from self._stream_next()

    def _print_ungrouped(self, lines: Iterable[str]) -> Iterator[str]:
        yield from self._close_group()
        yield from lines

    def _stream_next(self) -> Iterator[str]:
        """Start streaming the unit that has waited longest."""
        self._streaming_unit = next(iter(self._buffers), None)
        if self._streaming_unit is not None:
            yield from self._open_group(self._streaming_unit)
            yield from self._buffers.pop(self._streaming_unit).lines()

    def _flush(self, unit: str) -> Iterator[str]:
        if unit in self._buffers:
            yield from self._open_group(unit)
            yield from self._buffers.pop(unit).lines()
            yield from self._close_group()

    def _open_group(self, unit: str) -> Iterator[str]:
        if self._open_token is None:
            title = f"{unit} (continued)" if unit in self._units_with_group else unit
            self._units_with_group.add(unit)
            self._open_token = self._new_token()
            yield workflow_command("group", title)
            yield stop_commands(self._open_token)

    def _close_group(self) -> Iterator[str]:
        if self._open_token is not None:
            token = self._open_token
            self._open_token = None
            yield resume_commands(token)
            yield workflow_command("endgroup")


class _Buffer:
    def __init__(self) -> None:
        self._file: IO[str] = tempfile.SpooledTemporaryFile(  # noqa: SIM115 -- closed when it is read
            _MAX_BUFFER_BYTES, "w+", encoding="utf-8", newline="\n"
        )

    def add(self, lines: Iterable[str]) -> None:
        self._file.writelines(f"{line}\n" for line in lines)

    def lines(self) -> Iterator[str]:
        with self._file as file:
            file.seek(0)
            for line in file:
                yield line.removesuffix("\n")
