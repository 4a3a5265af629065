"""Memory with large plans and noisy units, and CPU time for a large chart."""

import json
import os
import statistics
from collections.abc import Iterator

from scripts.benchmarks.kubernetes_worlds import KubernetesWorld
from scripts.benchmarks.measure import Program
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import ENVIRONMENT, NylWorld

_MEBIBYTES = 150
_PLAN = 'yes "+ $NYL_UNIT: add one row to the table of accounts" | head -c 900000'
_FLOOD = "head -c 300000000 /dev/zero | tr '\\0' x"


def plan_memory(bench: Bench) -> Iterator[Row]:
    """Measure peak memory with 200 plans of 0.9 MB, and with eight units that print a line of 300 MB each."""

    def row(job: str, program: Program) -> Row:
        return bench.count(f"memory, {job}", program.once().mebibytes, _MEBIBYTES, " MiB")

    world = _commands(bench, 200, {"command": "true", "plan": _PLAN})
    reports = [f"--report={form}:../plan.{form}" for form in ("json", "markdown", "summary")]
    yield row("180 MB of plans, text and reports", world.program("plan", "-e", "bench", *reports))
    yield row("180 MB of plans, reconcile --plan", world.program("reconcile", "-e", "bench", "--plan", "../plan.json"))
    world = _commands(bench, 8, dict.fromkeys(("plan", "command", "verify"), _FLOOD))
    for command, exit_code in (("plan", 1), ("reconcile", 0), ("verify", 0)):
        program = world.program(command, "-e", "bench", "--concurrency", "8", exits=(exit_code,))
        yield row(f"8 units print 300 MB, {command}", program)


def large_chart(bench: Bench) -> Iterator[Row]:
    """Compare the CPU time of a cold render of a 5 MB chart with that of `helm template`."""
    world = KubernetesWorld.charts(bench.folder / "large-chart", bench.nyl, bench.yardsticks / "gen_large_chart.py", 1)
    samples = []
    for _ in range(bench.rounds):
        world.forget()
        samples.append((_cpu_seconds(world.render()), _cpu_seconds(world.helm())))
    nyl, helm = map(statistics.median, zip(*samples, strict=True))
    yield Row("render-tree, 5 MB chart, cold, CPU", f"{nyl:.2f} s", f"helm template {helm:.2f} s", nyl / helm, 4)


def _commands(bench: Bench, units: int, spec: dict[str, str]) -> NylWorld:
    world = NylWorld.at(bench.folder / f"output-{units}", bench.nyl)
    world.work.mkdir(parents=True)
    (world.work / "nyl.toml").touch()
    (world.work / ".gitignore").write_text(".nyl/\n")
    (world.work / "bench.yaml").write_text(ENVIRONMENT)
    for number in range(units):
        envelope = f"apiVersion: units.gitops.nyl/v1\nkind: Command\nmetadata: {{name: u{number}}}\n"
        (world.work / f"u{number}.yaml").write_text(f"{envelope}spec: {json.dumps(spec)}\n")
    world.publish()
    return world


def _cpu_seconds(program: Program) -> float:
    before = os.times()
    program.once()
    after = os.times()
    return after.children_user + after.children_system - before.children_user - before.children_system
