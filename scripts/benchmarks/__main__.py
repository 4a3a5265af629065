"""Run the benchmarks and print each job with its baseline, ratio and goal."""

import argparse
import math
import multiprocessing
import shutil
import subprocess
import sys
import tempfile
import venv
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from scripts.benchmarks import peers
from scripts.benchmarks.comments import commented_plan
from scripts.benchmarks.drivers import drivers
from scripts.benchmarks.environments import environments
from scripts.benchmarks.globs import globs
from scripts.benchmarks.growth import growth
from scripts.benchmarks.large_outputs import large_chart, plan_memory
from scripts.benchmarks.measure import Program, Sample, in_turns, median, middle
from scripts.benchmarks.network import network
from scripts.benchmarks.roots import root_growth, roots
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.scheduling import scheduling
from scripts.benchmarks.takeovers import DeadRun, takeover
from scripts.benchmarks.terragrunt import terragrunt
from scripts.benchmarks.trees import trees
from scripts.benchmarks.workloads import IDEMPOTENT, NylWorld, Yardstick, unit_document
from tests.support.process.git_processes import GitRecorder

ROOT = Path(__file__).parents[2]
READING = ("status", "plan", "reconcile")
LIBRARIES = "click, msgspec, yaml, sqlite3, subprocess, tomllib"
FIRST_RUN_GOALS = {"terraform": 0.5, "snakemake": 0.4}
NO_CHANGE_GOALS = {"terraform": 0.35, "snakemake": 0.3, "dvc": 0.05}


def start_up(bench: Bench) -> Iterator[Row]:
    """`nyl --version` and `nyl --help` against an empty Python, and a small plan against importing its libraries."""
    world = NylWorld.lay(bench.folder / "start", bench.nyl, 2)
    python = bench.nyl.parent / "python"
    empty = median(Program((str(python), "-c", "pass"), world.work, world.environ), bench.rounds * 2)
    for option in ("--version", "--help"):
        taken = median(world.program(option), bench.rounds * 2)
        yield bench.ratio(f"nyl {option}", taken, "python -c pass", empty, 5)
    world.reconcile().once()
    imports = Program((str(python), "-c", f"import {LIBRARIES}"), world.work, world.environ)
    taken, needed = in_turns(world.program("plan", "-e", "bench"), imports, max(bench.rounds * 2, 5))
    yield bench.cpu_ratio("plan of 2 units", taken, "importing its libraries", needed, 2)


def runs(bench: Bench) -> Iterator[Row]:
    """First runs, runs without changes, warm and cold, and their growth."""
    measured = _peers(bench) if bench.with_peers else []
    small = bench.units // 10
    manual = _first_run(bench, bench.units, fields="")
    first = {units: _first_run(bench, units, IDEMPOTENT) for units in (small, bench.units)}
    baseline = Yardstick.lay(bench.yardsticks / "floor.py", bench.folder / "floor", bench.units)
    full = _full(bench)
    yield bench.ratio("first run, idempotent units", first[bench.units], "floor full", full, 8)
    yield bench.ratio("first run, manual recovery", manual, "floor full", full, math.inf)
    yield bench.ratio(f"first run, growth from {small}", first[bench.units], f"{small} units", first[small], 12)
    for peer in measured:
        if peer.first:
            goal = FIRST_RUN_GOALS.get(peer.name, math.inf)
            yield bench.ratio("first run", first[bench.units], peer.name, peer.first, goal)
    baseline.program("full").once()
    plan = median(baseline.program("plan"), bench.rounds)
    world = NylWorld.at(bench.folder / f"nyl-{bench.units}", bench.nyl)
    for command in READING:
        taken, noop = in_turns(_command(world, command), baseline.program("noop"), bench.rounds)
        yield bench.ratio(f"{command}, warm", taken, "floor noop", noop, 1.3)
        for peer in measured:
            goal = NO_CHANGE_GOALS.get(peer.name, math.inf)
            yield bench.ratio(f"{command}, warm", taken, peer.name, peer.again, goal)
        if command == "reconcile":
            tiny = NylWorld.at(bench.folder / f"nyl-{small}", bench.nyl)
            less = median(_command(tiny, command), bench.rounds)
            yield bench.ratio(f"{command}, growth from {small}", taken, f"{small} units", less, 4)
            yield bench.count("memory, reconcile", taken.mebibytes, 120, " MiB")
    yield bench.ratio("validate", median(world.program("validate"), bench.rounds), "floor plan", plan, 3)
    yield from _cold(bench, world)


def _cold(bench: Bench, world: NylWorld) -> Iterator[Row]:
    baseline = Yardstick.lay(bench.yardsticks / "floor.py", bench.folder / "floor", bench.units, "--distinct")
    baseline.program("full").once()
    noop = median(baseline.program("noop"), bench.rounds)
    for command in READING:
        taken = median(_command(world, command), bench.rounds, world.forget_cache)
        yield bench.ratio(f"{command}, cold", taken, "floor noop --distinct", noop, 4)


def repository_size(bench: Bench) -> Iterator[Row]:
    """Memory in a repository with many files that no unit reads."""
    world = NylWorld.lay(bench.folder / "large", bench.nyl, bench.units, files=50_000)
    first = world.reconcile().once()
    yield bench.count("memory, first run, 50,000 files", first.mebibytes, 120, " MiB")
    again = median(world.reconcile(), 1)
    yield bench.count("memory, reconcile, 50,000 files", again.mebibytes, 120, " MiB")


def checkout(bench: Bench) -> Iterator[Row]:
    """The CPU that a full checkout adds to a unit's run, including its removal, against `git checkout`."""
    sources = [file.read_text("utf-8") for file in sorted(ROOT.glob("nyl/**/*.py"))]
    texts = {"source files": lambda number: f"{sources[number % len(sources)]}# {number}\n", "one-line files": str}
    for name, text in texts.items():
        added, plain = _checkout(bench, {f"src/{number // 20}/{number}.py": text(number) for number in range(20_000)})
        yield bench.cpu_ratio(f"full checkout of 20,000 {name}", added, "git checkout", plain, 1.5)


def _checkout(bench: Bench, files: dict[str, str]) -> tuple[Sample, Sample]:
    modes = ("full", "files")
    spec = {"command": ["true"], "idempotent": True}
    units = {f"{mode}.yaml": unit_document("Command", mode, spec | {"checkout": mode}) for mode in modes}
    world = NylWorld.with_files(bench.folder / "checkout", bench.nyl, files | units)
    world.git("repack", "-adq", "--window=0")  # packed as in a clone, but without deltas between the repeated files
    world.reconcile().once()
    clone = world.folder / "clone"
    added, plain = [], []
    for _ in range(bench.rounds * 2):
        full, partial = (world.reconcile("--unit", mode, "--reapply", "--reason", "bench").once() for mode in modes)
        added.append(Sample(full.seconds - partial.seconds, 0, full.cpu - partial.cpu))
        world.git("clone", "-q", "--shared", "--no-checkout", ".", str(clone))
        plain.append(Program(("git", "checkout", "-q", "main"), clone, world.environ).once())
        shutil.rmtree(clone)
    return middle(added), middle(plain)


def git_processes(bench: Bench) -> Iterator[Row]:
    """Git child processes and round trips, by a git that counts."""
    for units in (10, bench.units):
        world = NylWorld.lay(bench.folder / "counted", bench.nyl, units)
        recorder = GitRecorder.install(bench.folder / f"recorder-{units}")
        counted = NylWorld(world.folder, world.executable, world.environ | recorder.environ(world.environ["PATH"]))
        counted.reconcile().once()
        batches = recorder.subcommands().count("push") - 3
        yield bench.count(f"round trips, first run of {units}", len(recorder.round_trips()), 4 + max(batches, 1))
        recorder.forget()
        counted.reconcile().once()
        yield bench.count(f"git processes, reconcile of {units}", len(recorder.calls()), 12)
        yield bench.count(f"round trips, reconcile of {units}", len(recorder.round_trips()), 3)


def takeovers(bench: Bench) -> Iterator[Row]:
    """A run that imports a checkpoint of every unit against one that changes nothing."""
    taken, again = takeover(DeadRun.lay(bench.folder / "dead", bench.nyl, bench.units), bench.rounds)
    yield bench.ratio(f"takeover of {bench.units} checkpoints", taken, "reconcile, warm", again, 2)


def operations(bench: Bench) -> Iterator[Row]:
    """Holding, resuming and recovering one unit, against a run without changes."""
    world = NylWorld.lay(bench.folder / "operations", bench.nyl, bench.units)
    world.reconcile().once()
    unchanged = median(world.reconcile(), bench.rounds)
    world.fail("u0000")
    calls = {"hold": (), "resume": (), "recover": ("--retry", "--reason", "bench")}
    samples: dict[str, list[Sample]] = {name: [] for name in calls}
    for _ in range(bench.rounds):
        world.reconcile(exits=(3,)).once()
        for name, options in calls.items():
            samples[name].append(world.program(name, "-e", "bench", "--unit", "u0000", *options).once())
    for name, taken in samples.items():
        yield bench.ratio(f"{name} one unit", middle(taken), "reconcile, warm", unchanged, 1.3)


def hooks(bench: Bench) -> Iterator[Row]:
    """The pre-push hook for one new commit over 100 units, against the imports that a check may need."""
    world = NylWorld.lay(bench.folder / "hooks", bench.nyl, 100)
    world.program("hooks", "install").once()
    imports = (str(bench.nyl.parent / "python"), "-c", "import yaml, jinja2, jsonschema")
    needed, taken = [], []
    for _ in range(bench.rounds * 2):  # in turns, so that a machine that is busy for a while slows both
        needed.append(Program(imports, world.work, world.environ).once())
        world.commit_to_push("units/u0001.yaml")
        taken.append(world.pre_push().once())
    yield bench.ratio("pre-push hook, 100 units", middle(taken), "import yaml, jinja2, jsonschema", middle(needed), 3)


def comments(bench: Bench) -> Iterator[Row]:
    """Rendering a comment on 600 units, against the plan that it tells of."""
    world = NylWorld.lay(bench.folder / "comments", bench.nyl, 600)
    rendering, planning = commented_plan(world, bench.rounds)
    yield bench.ratio("comment on 600 units", rendering, "their plan", planning, 0.05)


def _peers(bench: Bench) -> list[peers.Measured]:
    programs = peers.install(ROOT / ".venv-bench")
    return peers.measure(bench.yardsticks, programs, bench.folder / "peers", bench.units, bench.rounds)


def _command(world: NylWorld, command: str) -> Program:
    return world.reconcile() if command == "reconcile" else world.program(command, "-e", "bench")


def _first_run(bench: Bench, units: int, fields: str) -> Sample:
    samples = []
    for _ in range(bench.rounds):
        world = NylWorld.lay(bench.folder / f"nyl-{units}", bench.nyl, units, fields=fields)
        samples.append(world.reconcile().once())
    return middle(samples)


def _full(bench: Bench) -> Sample:
    samples = []
    for _ in range(bench.rounds):
        baseline = Yardstick.lay(bench.yardsticks / "floor.py", bench.folder / "full", bench.units)
        samples.append(baseline.program("full").once())
    return middle(samples)


def _install_nyl(folder: Path) -> Path:
    """nyl from a wheel, in a virtual environment on the tmpfs."""
    venv.create(folder / "venv", with_pip=True)
    python = folder / "venv" / "bin" / "python"
    subprocess.run([python, "-m", "pip", "install", "-q", ROOT], check=True)
    return python.parent / "nyl"


def _print(group: str, rows: list[Row]) -> None:
    print(f"{group}:")
    widths = [max(len(getattr(row, name)) for row in rows) for name in ("job", "value", "against")]
    for row in rows:
        cells = [row.job.ljust(widths[0]), row.value.rjust(widths[1]), row.against.ljust(widths[2])]
        if row.against:
            cells += [f"{row.ratio:6.2f}", _goal(row)]
        print("  " + "  ".join(cells).rstrip(), flush=True)


def _goal(row: Row) -> str:
    if math.isinf(row.goal):
        return "for comparison"
    return f"goal {row.goal:g}" if row.reached else f"goal {row.goal:g}  MISSED"


BENCHMARKS = {
    "start-up": start_up,
    "runs": runs,
    "growth": growth,
    "roots": roots,
    "root-growth": root_growth,
    "globs": globs,
    "environments": environments,
    "network": network,
    "takeovers": takeovers,
    "repository-size": repository_size,
    "checkout": checkout,
    "git-processes": git_processes,
    "operations": operations,
    "comments": comments,
    "hooks": hooks,
    "trees": trees,
    "large-chart": large_chart,
    "drivers": drivers,
    "plan-memory": plan_memory,
    "terragrunt": terragrunt,
    "scheduling": scheduling,
}


def _rows(group: str, bench: Bench) -> list[Row]:
    return list(BENCHMARKS[group](bench))


def _in_own_process(group: str, bench: Bench) -> list[Row]:
    """Isolate a group, because Linux counts a parent's peak memory toward the programs that it starts later."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        return pool.submit(_rows, group, bench).result()


def main() -> int:
    """Run the selected benchmarks. Return 1 if a goal is missed."""
    parser = argparse.ArgumentParser(prog="scripts/bench", description=__doc__)
    parser.add_argument("--yardsticks", type=Path, default=Path(__file__).with_name("baselines"))
    parser.add_argument("--only", action="append", choices=BENCHMARKS, help="run only this group; repeatable")
    parser.add_argument("--peers", action="store_true", help="also measure doit, dvc, snakemake and terraform")
    parser.add_argument("--units", type=int, default=1000, help="the size of the large projects")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    if not (options.yardsticks / "floor.py").exists():
        parser.error(f"no floor.py in {options.yardsticks}; name its folder with --yardsticks")
    rows: list[Row] = []
    memory = Path("/dev/shm")
    folder = Path(tempfile.mkdtemp(prefix="nyl-bench-", dir=memory if memory.is_dir() else None))
    try:
        bench = Bench(
            folder, options.yardsticks.resolve(), _install_nyl(folder), options.units, options.rounds, options.peers
        )
        for group in options.only or BENCHMARKS:
            measured = _in_own_process(group, bench)
            _print(group, measured)
            rows += measured
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    return 0 if all(row.reached for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
