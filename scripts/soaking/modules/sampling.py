"""Attribute CPU time to OpenTofu's commands by sampling /proc.

A wrapper script could time them exactly, but nyl runs other commands when it detects one.
"""

import os
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple


class _Process(NamedTuple):
    pid: int
    parent: int
    name: str
    seconds: float


class CommandSampler:
    """Follows the `tofu` processes that descend from this one, and their providers."""

    def __init__(self) -> None:
        self._seconds: dict[str, dict[int, float]] = defaultdict(dict)

    @property
    def totals(self) -> dict[str, float]:
        return {command: sum(processes.values()) for command, processes in self._seconds.items()}

    def sample(self) -> None:
        processes = list(_processes())
        for process in _descendants(os.getpid(), processes):
            if process.name != "tofu":
                continue
            if command := _command(process.pid):
                for member in (process, *_descendants(process.pid, processes)):
                    self._seconds[command][member.pid] = member.seconds


def _processes() -> Iterator[_Process]:
    for directory in Path("/proc").glob("[0-9]*"):
        # The process may have exited.
        with suppress(OSError):
            start, _, rest = (directory / "stat").read_text().rpartition(")")
            fields = rest.split()
            user, system = map(int, fields[11:13])
            seconds = (user + system) / os.sysconf("SC_CLK_TCK")
            yield _Process(int(directory.name), parent=int(fields[1]), name=start.partition("(")[2], seconds=seconds)


def _descendants(pid: int, processes: list[_Process]) -> Iterator[_Process]:
    for process in processes:
        if process.parent == pid:
            yield process
            yield from _descendants(process.pid, processes)


def _command(pid: int) -> str:
    """Return the subcommand, or '' if the process has exited."""
    try:
        arguments = Path(f"/proc/{pid}/cmdline").read_text().split("\0")[1:]
    except OSError:
        return ""
    return next((argument for argument in arguments if not argument.startswith("-")), "")
