"""Timing programs: wall seconds, CPU seconds and peak memory."""

import resource
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO

_LAUNCHER = Path(__file__).with_name("launcher.py")


@dataclass(frozen=True)
class Sample:
    """One run of a program: wall seconds and the most memory that it, or a child of it, held in MiB."""

    seconds: float
    mebibytes: float
    cpu: float = 0
    """User and system seconds, including child processes."""


@dataclass(frozen=True)
class Program:
    """Something to run: arguments, folder, variables, and the exits that are fine."""

    argv: tuple[str, ...]
    cwd: Path
    environ: Mapping[str, str]
    exits: tuple[int, ...] = (0,)

    def once(self) -> Sample:
        """Run the program and discard its output. Exit if it fails."""
        return self._run(subprocess.DEVNULL)

    def capture(self) -> tuple[Sample, str]:
        """Run the program and also return its standard output. Exit if it fails."""
        with tempfile.TemporaryFile() as output:
            sample = self._run(output)
            output.seek(0)
            return sample, output.read().decode(errors="replace")

    def _run(self, output: IO[bytes] | int) -> Sample:
        with tempfile.TemporaryFile() as errors, tempfile.TemporaryFile() as report:
            launcher = subprocess.run(
                (sys.executable, "-I", "-S", _LAUNCHER, str(report.fileno()), *self.argv),
                cwd=self.cwd,
                env=dict(self.environ),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=errors,
                pass_fds=(report.fileno(),),
            )
            errors.seek(0)
            report.seek(0)
            message = errors.read().decode(errors="replace")[-2000:]
            if launcher.returncode:
                sys.exit(f"{' '.join(self.argv)}: could not start\n{message}")
            exit_code, seconds, kibibytes, cpu = map(float, report.read().split())
        if exit_code not in self.exits:
            sys.exit(f"{' '.join(self.argv)}: exit {exit_code:.0f}\n{message}")
        return Sample(seconds, kibibytes / 1024, cpu)


def child_cpu() -> float:
    """Return the user and system seconds of all child processes that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def in_turns(one: Program, other: Program, rounds: int) -> tuple[Sample, Sample]:
    """The medians of two programs that run in turns, so that a machine that is busy for a while slows both.

    The first round does not count.
    """
    samples = [(one.once(), other.once()) for _ in range(rounds + 1)]
    return middle([each for each, _ in samples[1:]]), middle([each for _, each in samples[1:]])


def rotated[Side](sides: Sequence[Side], round_number: int) -> list[Side]:
    """Return the order of the sides in a round. Each side goes first in turn."""
    first = round_number % len(sides)
    return [*sides[first:], *sides[:first]]


def middle(samples: Sequence[Sample]) -> Sample:
    """Return the median times and the highest memory of several samples."""
    return Sample(
        statistics.median(each.seconds for each in samples),
        max(each.mebibytes for each in samples),
        statistics.median(each.cpu for each in samples),
    )
