"""Compare nyl's peak memory with a release's, on jobs that start no large tool."""

from collections.abc import Iterator
from pathlib import Path

from scripts.benchmarks.installs import install_release
from scripts.benchmarks.measure import Sample
from scripts.benchmarks.roots import LARGE_ROOT, lay_roots
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import NylWorld, environment_names

_GOAL = 1.03
"""No increase, apart from the variation between runs of the same code."""


def memory(bench: Bench) -> Iterator[Row]:
    """Peak memory against that of --release. Each job runs once."""
    released = dict(_jobs(bench, install_release(bench.folder / "release", bench.release)))
    for job, sample in _jobs(bench, bench.nyl):
        yield bench.count(job, sample.mebibytes, unit=" MiB")
        yield bench.memory_ratio(job, sample, bench.release, released[job], _GOAL).off_page()


def _jobs(bench: Bench, nyl: Path) -> Iterator[tuple[str, Sample]]:
    world = NylWorld.lay(bench.folder / "memory", nyl, bench.units)
    yield f"first reconcile of {bench.units:,} Commands", world.reconcile().once()
    yield f"reconcile of {bench.units:,} unchanged Commands", world.reconcile().once()
    roots = bench.units // 5
    world = lay_roots(bench.folder / "memory", nyl, roots, environment_names(3), resources=LARGE_ROOT)
    world.forget_cache()
    yield f"`validate` of {roots} roots, empty cache", world.program("validate").once()
