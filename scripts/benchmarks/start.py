"""Measure the CPU time of starting nyl, which grows with the source that it imports."""

import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from scripts.benchmarks.installs import install_nyl, install_release
from scripts.benchmarks.measure import Program, in_turns
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import NylWorld

_GOAL = 1.05


def start(bench: Bench) -> Iterator[Row]:
    """A reconcile of one unchanged Command against that of --release, with and without bytecode."""
    # The other groups need the bytecode of `bench.nyl`, so install another copy.
    current = install_nyl(bench.folder / "start-current")
    released = install_release(bench.folder / "start-release", bench.release)
    reconciles = (_reconcile(current), _reconcile(released))

    taken, baseline = in_turns(*reconciles, bench.rounds)
    yield bench.cpu_ratio("start with bytecode", taken, bench.release, baseline, _GOAL)

    _remove_bytecode(current)
    _remove_bytecode(released)
    taken, baseline = in_turns(*reconciles, bench.rounds)
    yield bench.cpu_ratio("start without bytecode", taken, bench.release, baseline, _GOAL)


def _reconcile(nyl: Path) -> Program:
    """Create a project for an installation. Its reconcile writes no bytecode."""
    program = NylWorld.lay(_venv(nyl).with_name("project"), nyl, 1).reconcile()
    return replace(program, environ={**program.environ, "PYTHONDONTWRITEBYTECODE": "1"})


def _remove_bytecode(nyl: Path) -> None:
    """Leave an installation as uv would: only the standard library is compiled."""
    for directory in list(_venv(nyl).rglob("__pycache__")):
        shutil.rmtree(directory)


def _venv(nyl: Path) -> Path:
    return nyl.parents[1]
