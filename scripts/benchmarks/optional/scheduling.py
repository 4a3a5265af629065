"""Compare a run of a seeded graph of sleeping units with the graph's critical path."""

import random
from collections.abc import Iterator

from scripts.benchmarks.measure import Sample, middle
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import ENVIRONMENT, NylWorld

_UNITS = 30
_MAX_ROUNDS = 3
_UNIT = """\
apiVersion: units.gitops.nyl/v1
kind: Command
metadata: {{name: {name}}}
spec: {{command: [sleep, '{seconds}'], dependsOn: {needs}}}
"""


def scheduling(bench: Bench) -> Iterator[Row]:
    """Time a first run of units that last 1 to 10 seconds, with a slot for each."""
    samples = []
    for number in range(min(bench.rounds, _MAX_ROUNDS)):
        world = NylWorld.at(bench.folder / f"scheduling-{number}", bench.nyl)
        critical_path = Sample(_create_graph(world), 0)
        samples.append(world.program("reconcile", "-e", "bench", "--concurrency", str(_UNITS)).once())
    yield bench.ratio(f"graph of {_UNITS} units of 1 to 10 s", middle(samples), "critical path", critical_path)


def _create_graph(world: NylWorld) -> int:
    """Publish units that each need up to two earlier ones, and return the critical path in seconds."""
    world.work.mkdir(parents=True)
    (world.work / "nyl.toml").touch()
    (world.work / "bench.yaml").write_text(ENVIRONMENT)
    choice = random.Random(0)
    ends = dict[str, int]()
    for number in range(_UNITS):
        name = f"u{number:02}"
        seconds = choice.randint(1, 10)
        needs = choice.sample(sorted(ends), min(number, choice.randint(0, 2)))
        ends[name] = seconds + max((ends[need] for need in needs), default=0)
        (world.work / f"{name}.yaml").write_text(_UNIT.format(name=name, seconds=seconds, needs=needs))
    world.publish()
    return max(ends.values())
