"""Count the network operations of CI jobs, each in a new depth-1 clone from a loopback HTTP server with latency.

These cases need more operations than the measured jobs:

* Commands with `verify` or `teardown` scripts need one more per environment, to compare those with the deployed ones.
* A pinned or promoted commit needs one more if it is more than four commits behind its branch.
* A plan with `--source`, or of a recorded promotion, may fetch history to list its commits.
* A publication with charts fetches its deploy branch.
* Backdated commits, reused workspaces, live runs and separate state repositories also need more.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from scripts.benchmarks.measure import Program, middle
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import ENVIRONMENT, TEARDOWN, NylWorld, environment_names, select
from tests.support.servers.http_git import HttpGit, serve

_LATENCY_SECONDS = 0.3


@dataclass(frozen=True)
class _Job:
    """A command with its limit on network operations."""

    name: str
    program: Program
    operations: int


def network(bench: Bench) -> Iterator[Row]:
    """Network operations of everyday CI jobs, and their time against one `git ls-remote`."""
    for scenario in (_changes, _many_environments):
        world = NylWorld.lay(bench.folder / "network", bench.nyl, 10, chain=10, fields=TEARDOWN)
        with serve(world.folder, world.environ) as server:
            world.git("remote", "set-url", "origin", server.url("remote.git"))
            for job in scenario(world):
                yield from _measure(bench, world, server, job)


def _changes(world: NylWorld) -> Iterator[_Job]:
    world.reconcile().once()
    yield _Job("reconcile without changes", world.reconcile(), operations=3)
    world.change_one_unit()
    yield _Job("reconcile of one changed unit", world.reconcile(), operations=6)
    world.change_every_unit()
    yield _Job("reconcile of a chain of 10 units", world.reconcile(), operations=16)


def _many_environments(world: NylWorld) -> Iterator[_Job]:
    names = environment_names(20)[1:]
    for name in names:
        (world.work / f"{name}.yaml").write_text(ENVIRONMENT.replace("bench", name))
    world.git("rm", "-q", "units/u000[1-9].yaml")
    world.push("Add environments")
    options = select(names)
    world.program("state", "init", *options).once()
    world.reconcile(*options).once()
    yield _Job("plan of 20 environments", world.program("plan", "-e", "bench", *options), operations=3)
    yield _Job("reconcile of 20 unchanged environments", world.reconcile(*options), operations=5)


def _measure(bench: Bench, world: NylWorld, server: HttpGit, job: _Job) -> Iterator[Row]:
    """Run a job from new clones, restoring the remote after each round."""
    samples = []
    baselines = []
    for _ in range(bench.rounds):
        with world.trial_clone(server.url("remote.git"), "--depth=1") as clone:
            server.latency = _LATENCY_SECONDS
            baselines.append(Program(("git", "ls-remote", "origin"), clone, world.environ).once())
            server.reset()
            samples.append(replace(job.program, cwd=clone).once())
            server.latency = 0
    operations = server.round_trips()
    yield bench.ratio(job.name, middle(samples), "git ls-remote", middle(baselines)).off_page()
    yield bench.count(job.name, operations, job.operations, " network operation" + "s" * (operations != 1))
    yield bench.count(job.name, server.bytes_sent() / 1024, unit=" KiB").off_page()
