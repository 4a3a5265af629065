"""Compare a freeze and one unit's rollback with an ordinary release of that unit, in a small and a large project.

The Action's figures are elapsed times of whole workflows on a simulated GitHub, without Python's start-up.
"""

import sys
import time
from collections.abc import Callable, Iterator

from scripts.benchmarks.measure import Program, Sample
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import IDEMPOTENT, NylWorld
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.world import World

_SMALL = 10
_UNIT = "u0000"
_REASON = ("--reason", "Benchmark")


def incidents(bench: Bench) -> Iterator[Row]:
    """A freeze and `rollback --unit` through the CLI, the hook and the Action. Each job runs once."""
    for units in (_SMALL, bench.units):
        yield from _in_terminal(bench, units)
        yield from _in_workflows(bench, units)


def _in_terminal(bench: Bench, units: int) -> Iterator[Row]:
    world = NylWorld.lay(bench.folder / "incidents", bench.nyl, units, fields=IDEMPOTENT)
    world.reconcile().once()
    world.change_one_unit()
    release = world.reconcile().once()
    world.program("hooks", "install").once()
    ordinary_push = _push(world)
    jobs = {
        "freeze": world.program("freeze", "-e", "bench", *_REASON),
        "rollback --unit": world.program("rollback", "-e", "bench", "--unit", _UNIT, "--yes"),
        "reconcile beside the held unit": world.reconcile(),
        "unfreeze": world.program("unfreeze", "-e", "bench"),
    }
    for job, program in jobs.items():
        yield bench.cpu_ratio(f"{job}, {units:,} units", program.once(), "release of one unit", release)
    yield bench.cpu_ratio(f"hook beside the held unit, {units:,} units", _push(world), "no hold", ordinary_push)


def _push(world: NylWorld) -> Sample:
    """Push a comment in a declaration, which makes the hook validate the project."""
    world.write({"bench.yaml": (world.work / "bench.yaml").read_text() + "# edited\n"})
    world.git("commit", "-qam", "Add a comment")
    return Program(("git", "push", "origin", "main"), world.work, world.environ).once()


def _in_workflows(bench: Bench, units: int) -> Iterator[Row]:
    with serve_git_host(World(bench.folder / f"incident-workflows-{units}")) as host:
        world = host.world.environment("prod")
        for number in range(units):
            world.unit(f"u{number:04}", idempotent=True)
        world.nyl("init", "--github")
        world.initialise("prod").nyl("reconcile", "-e", "prod")
        world.unit(_UNIT, arguments=["v2"], idempotent=True).commit(push=False)
        github = Hosting(host)
        merge = _elapsed(github, github.merge)
        form = {"environment": "prod", "reason": "Benchmark"}
        jobs: dict[str, Callable[[], bool]] = {
            "freeze": lambda: github.dispatch("nyl-operate", operation="freeze", **form),
            "rollback of one unit": lambda: github.dispatch("nyl-operate", operation="rollback", unit=_UNIT, **form),
        }
        for job, run in jobs.items():
            yield bench.ratio(f"nyl-operate: {job}, {units:,} units", _elapsed(github, run), "merge", merge)


def _elapsed(github: Hosting, run: Callable[[], bool]) -> Sample:
    started = time.monotonic()
    if not run():
        sys.exit(f"a workflow failed\n{github.log}")
    return Sample(time.monotonic() - started, 0)
