"""Draw the part of the progress display that is erased at the end. rich loads slowly, so import this module late."""

from collections.abc import Callable, Sequence
from typing import TextIO

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.progress_bar import ProgressBar
from rich.segment import Segment, Segments
from rich.table import Table
from rich.text import Text

_BAR_WIDTH = 30

Frame = tuple[int, int, Sequence[str]]
"""The finished and total units, and the lines to draw. Unless the total is 0, a bar precedes the first line."""


class Footer:
    """Lines that are redrawn below a scrolling log."""

    def __init__(self, stream: TextIO, frame: Callable[[], Frame]) -> None:
        console = _NonExitingConsole(file=stream, markup=False, highlight=False, emoji=False, force_terminal=True)
        self.live = Live(
            console=console,
            get_renderable=lambda: _render(*frame()),
            auto_refresh=False,
            transient=True,
            redirect_stdout=False,
            redirect_stderr=False,
        )

    def log(self, text: str) -> None:
        """Print lines above the footer as they are, with their colors."""
        self.live.console.print(Segments([Segment(text)]), crop=False)


class _NonExitingConsole(Console):
    """A console that does not exit the process on a broken pipe."""

    def on_broken_pipe(self) -> None:
        """Let the caller handle the error."""
        raise BrokenPipeError


def _render(done: int, total: int, lines: Sequence[str]) -> RenderableType:
    rows: list[RenderableType] = [Text(line, no_wrap=True, overflow="ellipsis") for line in lines]
    if total:
        head = Table.grid(padding=(0, 1))
        head.add_row(ProgressBar(total=total, completed=done, width=_BAR_WIDTH), rows[0])
        rows[0] = head
    return Group(*rows)
