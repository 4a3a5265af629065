"""Growth of time and memory when a project has ten times as many units."""

import shutil
from collections.abc import Iterator

from scripts.benchmarks.measure import Sample, middle
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import IDEMPOTENT, TEARDOWN, NylWorld

_FACTOR = 10


def growth(bench: Bench) -> Iterator[Row]:
    """Compare `--units` with ten times as many. The larger project takes minutes, so its jobs run once."""
    units = bench.units * _FACTOR
    against = f"{bench.units} units"
    rounds = [dict(_jobs(bench, bench.units)) for _ in range(bench.rounds)]
    for job, large in _jobs(bench, units):
        name = f"{job}, {units} units"
        small = middle([samples[job] for samples in rounds])
        yield bench.ratio(name, large, against, small)
        yield bench.memory_ratio(name, large, against, small, _FACTOR)


def _jobs(bench: Bench, units: int) -> Iterator[tuple[str, Sample]]:
    world = NylWorld.lay(bench.folder / "growth", bench.nyl, units, fields=IDEMPOTENT + TEARDOWN)
    world.forget_cache()
    yield "validate, cold", world.program("validate").once()
    yield "first run", world.reconcile().once()
    world.forget_cache()
    yield "reconcile, cold", world.reconcile().once()
    yield "reconcile, warm", world.reconcile().once()
    for command in ("plan", "status"):
        yield f"{command}, warm", world.program(command, "-e", "bench").once()
    world.change_one_unit()
    yield "one changed unit", world.reconcile().once()
    world.remove_every_unit()
    yield "removal of all units", world.reconcile("--allow-teardown").once()
    shutil.rmtree(world.folder)
