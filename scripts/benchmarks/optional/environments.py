"""One script in several independent environments: how its steps overlap, and how often the repository is copied."""

import statistics
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import NylWorld, environment_names, select, unit_document

_ENVIRONMENTS = 8
_SLOTS = 4
_STEP_SECONDS = 2


def environments(bench: Bench) -> Iterator[Row]:
    """Count the durations that `plan` and `verify` take, and the copies that `reconcile` makes."""
    yield from _overlap(bench)
    yield _copies(bench)


def _overlap(bench: Bench) -> Iterator[Row]:
    names = environment_names(_ENVIRONMENTS)
    log = bench.folder / "overlap.log"
    step = ["sh", "-c", f"date +%s.%N >> '{log}'; sleep {_STEP_SECONDS}; date +%s.%N >> '{log}'"]
    unit = unit_document("Command", "app", {"command": ["/bin/true"], "plan": step, "verify": step})
    world = NylWorld.with_files(bench.folder / "overlap", bench.nyl, {"app.yaml": unit}, names)
    yield _durations(bench, world, "plan", names, log)
    world.program("reconcile", *select(names)).once()
    yield _durations(bench, world, "verify", names, log)


def _durations(bench: Bench, world: NylWorld, command: str, names: Sequence[str], log: Path) -> Row:
    """Measure from the start of the first step to the end of the last one, in whole durations of a step."""
    spans = []
    for _ in range(bench.rounds):
        log.write_text("")
        world.program(command, *select(names), "--concurrency", str(_SLOTS)).once()
        times = [float(line) for line in _lines(log, 2 * len(names))]
        spans.append(max(times) - min(times))
    job = f"{command} of {len(names)} environments with {_SLOTS} slots"
    return bench.count(job, round(statistics.median(spans) / _STEP_SECONDS), len(names) / _SLOTS, " durations")


def _copies(bench: Bench) -> Row:
    """Identify each copy by the inode and modification time of a file that the script does not declare."""
    names = environment_names(4)
    log = bench.folder / "copies.log"
    unit = unit_document("Command", "app", {"command": ["sh", "-c", f"stat -c '%i %y' other.txt >> '{log}'"]})
    world = NylWorld.with_files(bench.folder / "copies", bench.nyl, {"app.yaml": unit, "other.txt": "other\n"}, names)
    log.write_text("")
    world.program("reconcile", *select(names), "--concurrency", "1").once()
    job = f"copies of the repository, one script in {len(names)} environments with 1 slot"
    return bench.count(job, len(set(_lines(log, len(names)))), 1)


def _lines(log: Path, expected: int) -> list[str]:
    lines = log.read_text().splitlines()
    if len(lines) != expected:
        sys.exit(f"{log.name}: expected {expected} lines from the unit's steps, but found {len(lines)}")
    return lines
