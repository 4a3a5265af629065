"""Compare many Command units with a minimal script that keeps the same records in Git, and with a release.

The Commands run four at a time against a local remote.
"""

import math
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from scripts.benchmarks.installs import install_release
from scripts.benchmarks.measure import Sample, in_turns, middle, rotated
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import SERVICES, NylWorld, Yardstick, monorepo_files, unit_document
from tests.support.process.git_processes import GitRecorder

_SLOTS = 4
_SPARE_PUSHES = 10
"""Allowed in addition to one push per set of slots, for the lease, the desired state and the results."""


def commands(bench: Bench) -> Iterator[Row]:
    """First and unchanged reconciles of --units Commands, against a minimal script."""
    samples: dict[str, list[Sample]] = {"nyl": [], "script": []}
    for number in range(bench.rounds):
        world = NylWorld.lay(bench.folder / "commands", bench.nyl, bench.units)
        script = Yardstick.lay(bench.yardsticks / "floor.py", bench.folder / "commands-script", bench.units)
        programs = {"nyl": world.reconcile(), "script": script.program("full")}
        for side in rotated(list(programs), number):
            samples[side].append(programs[side].once())
    job = f"first reconcile of {bench.units:,} Commands"
    yield bench.cpu_ratio(job, middle(samples["nyl"]), "script", middle(samples["script"]), 2)
    yield bench.count(job, _pushes(bench), math.ceil(bench.units / _SLOTS) + _SPARE_PUSHES, " pushes")
    unchanged, baseline = in_turns(world.reconcile(), script.program("noop"), bench.rounds)
    yield bench.cpu_ratio(f"reconcile of {bench.units:,} unchanged Commands", unchanged, "script", baseline)


def command_reads(bench: Bench) -> Iterator[Row]:
    """First reconciles of Commands against those of --release. 0.11.0 does not watch their reads."""
    installs = {"nyl": bench.nyl, bench.release: install_release(bench.folder / "reads-release", bench.release)}
    folder = bench.folder / "reads"
    jobs: list[tuple[str, Callable[[Path], NylWorld], float]] = [
        ("100 Commands, 27,000 files", lambda nyl: _monorepo(folder, nyl), 1.3),
        (f"{bench.units:,} Commands", lambda nyl: NylWorld.lay(folder, nyl, bench.units), 1.05),
    ]
    for units, lay, goal in jobs:
        samples: dict[str, list[Sample]] = {side: [] for side in installs}
        for number in range(bench.rounds):
            for side in rotated(list(installs), number):
                samples[side].append(lay(installs[side]).reconcile().once())
        taken, released = middle(samples["nyl"]), middle(samples[bench.release])
        job = f"first reconcile of {units}"
        yield bench.cpu_ratio(job, taken, bench.release, released, goal)
        yield bench.ratio(job, taken, bench.release, released)


def unchanged_commands(bench: Bench) -> Iterator[Row]:
    """A reconcile of --units unchanged Commands against that of --release."""
    release = install_release(bench.folder / "unchanged-release", bench.release)
    current = NylWorld.lay(bench.folder / "unchanged", bench.nyl, bench.units)
    released = NylWorld.lay(bench.folder / "unchanged-released", release, bench.units)
    # The first round runs the units, and does not count.
    taken, baseline = in_turns(current.reconcile(), released.reconcile(), bench.rounds)
    yield bench.cpu_ratio(f"reconcile of {bench.units:,} unchanged Commands", taken, bench.release, baseline, 1.05)


def _monorepo(folder: Path, nyl: Path) -> NylWorld:
    """Create 100 Commands that each read the 100 files of a service."""
    files = monorepo_files()
    for service in SERVICES[:100]:
        name = service.removeprefix("services/")
        spec = {"command": f"cat {service}/src/*/* >/dev/null", "files": [service]}
        files[f"units/{name}.yaml"] = unit_document("Command", name, spec)
    return NylWorld.with_files(folder, nyl, files)


def _pushes(bench: Bench) -> int:
    """Count in a separate run, because the wrapper around Git costs time."""
    world = NylWorld.lay(bench.folder / "commands-counted", bench.nyl, bench.units)
    recorder = GitRecorder.install(bench.folder / "commands-recorder")
    replace(world, environ=world.environ | recorder.environ(world.environ["PATH"])).reconcile().once()
    return recorder.subcommands().count("push")
