"""Result rows and benchmark settings."""

import math
from dataclasses import dataclass, replace
from pathlib import Path

from scripts.benchmarks.measure import Sample
from tests.support.versions import RELEASES


@dataclass(frozen=True)
class Row:
    """One result, either compared with a baseline or as a plain number."""

    job: str
    value: str
    against: str
    """The baseline's name, or '' for a plain number."""
    figure: float
    """The ratio to the baseline, or the plain number."""
    goal: float = math.inf
    """The highest acceptable figure."""
    baseline_value: str = ""
    on_page: bool = True
    """Whether the tables for the Performance page include this row, provided that they include its group."""
    unit: str = ""
    """The unit of a plain number."""

    @property
    def reached(self) -> bool:
        """Whether the goal is met."""
        return self.figure <= self.goal

    def off_page(self) -> Row:
        """Return a copy that the tables for the Performance page omit."""
        return replace(self, on_page=False)


@dataclass(frozen=True)
class Bench:
    """Benchmark settings: a directory on a tmpfs, the baseline scripts and an installed nyl."""

    folder: Path
    yardsticks: Path
    nyl: Path
    units: int
    rounds: int
    release: str = RELEASES[-1]
    """The version or commit whose memory use is the limit."""
    charts: Path | None = None
    """A directory of chart archives and their values."""

    def ratio(self, job: str, sample: Sample, against: str, other: Sample, goal: float = math.inf) -> Row:
        """Return a row with the ratio of two elapsed times."""
        value = f"{_seconds(sample.seconds)} elapsed"
        return Row(job, value, against, sample.seconds / other.seconds, goal, _seconds(other.seconds))

    def cpu_ratio(self, job: str, sample: Sample, against: str, other: Sample, goal: float = math.inf) -> Row:
        """Return a row with the ratio of two CPU times."""
        return Row(job, _seconds(sample.cpu), against, sample.cpu / other.cpu, goal, _seconds(other.cpu))

    def memory_ratio(self, job: str, sample: Sample, against: str, other: Sample, goal: float) -> Row:
        """Return a row with the ratio of two memory peaks."""
        value = f"{sample.mebibytes:.1f} MiB"
        baseline = f"{other.mebibytes:.1f} MiB"
        return Row(f"{job}, memory", value, against, sample.mebibytes / other.mebibytes, goal, baseline)

    def count_ratio(self, job: str, value: float, against: str, other: float, goal: float, unit: str) -> Row:
        """Return a row with the ratio of two plain numbers."""
        return Row(job, f"{value:.0f}{unit}", against, value / other, goal, f"{other:.0f}{unit}", unit=unit.strip())

    def count(self, job: str, value: float, goal: float = math.inf, unit: str = "") -> Row:
        """Return a row with a plain number."""
        return Row(job, f"{value:.0f}{unit}", "", value, goal, unit=unit.strip())


def _seconds(value: float) -> str:
    decimals = 1 if value >= 1 else 3 if value < 0.1 else 2
    return f"{value:.{decimals}f} s"
