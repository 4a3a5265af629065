"""Measure nyl and its baselines in the same run, and exit with 1 if a goal is missed.

Without --only, this runs the groups of docs/project/performance.md and prints that page's figures last.

No workload measures renames without `movedFrom`, approvals, scanning a checkout without inotify, or updating the list
of Terraform state owners. Their cost per unit grows with the project.
Times are CPU seconds, including child processes, unless they are marked as elapsed.
"""

import argparse
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from scripts.benchmarks.action_install import action_install
from scripts.benchmarks.age import age
from scripts.benchmarks.aws_provider import aws_provider
from scripts.benchmarks.charts import chart_counts, real_charts
from scripts.benchmarks.commands import command_reads, commands
from scripts.benchmarks.images import image_plans, images
from scripts.benchmarks.installs import ROOT, install_nyl
from scripts.benchmarks.measure import Program, Sample, in_turns, median, middle
from scripts.benchmarks.memory import memory
from scripts.benchmarks.network import long_histories, network
from scripts.benchmarks.optional import peers
from scripts.benchmarks.optional.comments import commented_plan
from scripts.benchmarks.optional.drivers import drivers
from scripts.benchmarks.optional.environments import environments
from scripts.benchmarks.optional.globs import globs
from scripts.benchmarks.optional.growth import growth
from scripts.benchmarks.optional.large_outputs import large_chart, plan_memory
from scripts.benchmarks.optional.scheduling import scheduling
from scripts.benchmarks.optional.takeovers import DeadRun, takeover
from scripts.benchmarks.optional.trees import trees
from scripts.benchmarks.previews import previews
from scripts.benchmarks.pull_requests import pull_request
from scripts.benchmarks.roots import root_growth, roots
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.stalled_teams import stalled_teams
from scripts.benchmarks.tables import as_markdown, as_text
from scripts.benchmarks.terragrunt import terragrunt
from scripts.benchmarks.terragrunt_units import terragrunt_units
from scripts.benchmarks.workflow_counts import workflow_counts
from scripts.benchmarks.workloads import IDEMPOTENT, NylWorld, Yardstick, unit_document
from tests.support.process.git_processes import GitRecorder

READING = ("status", "plan", "reconcile")


def start_up(bench: Bench) -> Iterator[Row]:
    """`nyl --version` and `nyl --help` against an empty Python."""
    world = NylWorld.lay(bench.folder / "start", bench.nyl, 2)
    python = bench.nyl.parent / "python"
    empty = median(Program((str(python), "-c", "pass"), world.work, world.environ), bench.rounds * 2)
    for option in ("--version", "--help"):
        taken = median(world.program(option), bench.rounds * 2)
        yield bench.ratio(f"nyl {option}", taken, "python -c pass", empty)


def runs(bench: Bench) -> Iterator[Row]:
    """Commands without changes, with a warm and an empty cache. --peers adds other tools."""
    measured = _peers(bench) if bench.with_peers else []
    small = bench.units // 10
    first = {units: _first_run(bench, units) for units in (small, bench.units)}
    baseline = Yardstick.lay(bench.yardsticks / "floor.py", bench.folder / "floor", bench.units)
    yield bench.ratio(f"first run, growth from {small}", first[bench.units], f"{small} units", first[small])
    for peer in measured:
        if peer.first:
            yield bench.ratio("first run", first[bench.units], peer.name, peer.first)
    baseline.program("full").once()
    plan = median(baseline.program("plan"), bench.rounds)
    world = NylWorld.at(bench.folder / f"nyl-{bench.units}", bench.nyl)
    for command in READING:
        taken, noop = in_turns(_command(world, command), baseline.program("noop"), bench.rounds)
        yield bench.ratio(f"{command}, warm", taken, "floor noop", noop)
        for peer in measured:
            yield bench.ratio(f"{command}, warm", taken, peer.name, peer.again)
        if command == "reconcile":
            tiny = NylWorld.at(bench.folder / f"nyl-{small}", bench.nyl)
            less = median(_command(tiny, command), bench.rounds)
            yield bench.ratio(f"{command}, growth from {small}", taken, f"{small} units", less)
            yield bench.count("memory, reconcile", taken.mebibytes, 120, " MiB")
    yield bench.ratio("validate", median(world.program("validate"), bench.rounds), "floor plan", plan)
    yield from _cold(bench, world)


def _cold(bench: Bench, world: NylWorld) -> Iterator[Row]:
    baseline = Yardstick.lay(bench.yardsticks / "floor.py", bench.folder / "floor", bench.units, "--distinct")
    baseline.program("full").once()
    noop = median(baseline.program("noop"), bench.rounds)
    for command in READING:
        taken = median(_command(world, command), bench.rounds, world.forget_cache)
        yield bench.ratio(f"{command}, cold", taken, "floor noop --distinct", noop)


def repository_size(bench: Bench) -> Iterator[Row]:
    """Memory in a repository with many files that no unit reads."""
    world = NylWorld.lay(bench.folder / "large", bench.nyl, bench.units, files=50_000)
    first = world.reconcile().once()
    yield bench.count("memory, first run, 50,000 files", first.mebibytes, 120, " MiB")
    again = median(world.reconcile(), 1)
    yield bench.count("memory, reconcile, 50,000 files", again.mebibytes, 120, " MiB")


def checkout(bench: Bench) -> Iterator[Row]:
    """The CPU that a full checkout and its removal add to a unit's run, against `git checkout`."""
    sources = [file.read_text("utf-8") for file in sorted(ROOT.glob("nyl/**/*.py"))]
    texts = {"source files": lambda number: f"{sources[number % len(sources)]}# {number}\n", "one-line files": str}
    for name, text in texts.items():
        added, plain = _checkout(bench, {f"src/{number // 20}/{number}.py": text(number) for number in range(20_000)})
        yield bench.cpu_ratio(f"full checkout of 20,000 {name}", added, "git checkout", plain)


def _checkout(bench: Bench, files: dict[str, str]) -> tuple[Sample, Sample]:
    modes = ("full", "files")
    spec = {"command": ["true"], "idempotent": True}
    units = {f"{mode}.yaml": unit_document("Command", mode, spec | {"checkout": mode}) for mode in modes}
    world = NylWorld.with_files(bench.folder / "checkout", bench.nyl, files | units)
    world.git("repack", "-adq", "--window=0")  # packed as in a clone, but without deltas between the repeated files
    world.reconcile().once()
    clone = world.folder / "clone"
    added = []
    plain = []
    for _ in range(bench.rounds * 2):
        full, partial = (world.reconcile("--unit", mode, "--reapply", "--reason", "bench").once() for mode in modes)
        added.append(Sample(full.seconds - partial.seconds, 0, full.cpu - partial.cpu))
        world.git("clone", "-q", "--shared", "--no-checkout", ".", str(clone))
        plain.append(Program(("git", "checkout", "-q", "main"), clone, world.environ).once())
        shutil.rmtree(clone)
    return middle(added), middle(plain)


def git_processes(bench: Bench) -> Iterator[Row]:
    """Git child processes and round trips, counted by a wrapper."""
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
    yield bench.ratio(f"takeover of {bench.units} checkpoints", taken, "reconcile, warm", again)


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
        yield bench.ratio(f"{name} one unit", middle(taken), "reconcile, warm", unchanged)


def hooks(bench: Bench) -> Iterator[Row]:
    """The pre-push hook for one new commit over 100 units, against the imports that a check may need."""
    world = NylWorld.lay(bench.folder / "hooks", bench.nyl, 100)
    world.program("hooks", "install").once()
    imports = (str(bench.nyl.parent / "python"), "-c", "import yaml, jinja2, jsonschema")
    needed = []
    taken = []
    for _ in range(bench.rounds * 2):  # in turns, so that a machine that is busy for a while slows both
        needed.append(Program(imports, world.work, world.environ).once())
        world.commit_to_push("units/u0001.yaml")
        taken.append(world.pre_push().once())
    yield bench.ratio("pre-push hook, 100 units", middle(taken), "import yaml, jinja2, jsonschema", middle(needed))


def comments(bench: Bench) -> Iterator[Row]:
    """Rendering a comment on 600 units, against the plan that it reports."""
    world = NylWorld.lay(bench.folder / "comments", bench.nyl, 600)
    rendering, planning = commented_plan(world, bench.rounds)
    yield bench.ratio("comment on 600 units", rendering, "their plan", planning)


def _peers(bench: Bench) -> list[peers.Measured]:
    programs = peers.install(ROOT / ".venv-bench")
    return peers.measure(bench.yardsticks, programs, bench.folder / "peers", bench.units, bench.rounds)


def _command(world: NylWorld, command: str) -> Program:
    return world.reconcile() if command == "reconcile" else world.program(command, "-e", "bench")


def _first_run(bench: Bench, units: int) -> Sample:
    samples = []
    for _ in range(bench.rounds):
        world = NylWorld.lay(bench.folder / f"nyl-{units}", bench.nyl, units, fields=IDEMPOTENT)
        samples.append(world.reconcile().once())
    return middle(samples)


_Groups = Mapping[str, Callable[[Bench], Iterator[Row]]]
PAGE: _Groups = {
    "terragrunt": terragrunt,
    "terragrunt-units": terragrunt_units,
    "pull-request": pull_request,
    "action-install": action_install,
    "commands": commands,
    "image-plans": image_plans,
    "workflows": workflow_counts,
    "stalled-teams": stalled_teams,
    "chart-counts": chart_counts,
    "network": network,
    "previews": previews,
    "age": age,
    "memory": memory,
    "images": images,
}
"""The groups that the Performance page shows, in its order."""
BENCHMARKS: _Groups = {
    **PAGE,
    "start-up": start_up,
    "runs": runs,
    "growth": growth,
    "roots": roots,
    "root-growth": root_growth,
    "globs": globs,
    "environments": environments,
    "long-histories": long_histories,
    "takeovers": takeovers,
    "repository-size": repository_size,
    "checkout": checkout,
    "command-reads": command_reads,
    "git-processes": git_processes,
    "operations": operations,
    "comments": comments,
    "hooks": hooks,
    "trees": trees,
    "aws": aws_provider,
    "real-charts": real_charts,
    "large-chart": large_chart,
    "drivers": drivers,
    "plan-memory": plan_memory,
    "scheduling": scheduling,
}


def _describe_groups() -> str:
    lines = ["groups (* runs by default):"]
    for name, group in BENCHMARKS.items():
        summary = (group.__doc__ or "").partition("\n")[0]
        lines.append(f"{'*' if name in PAGE else ' '} {name:<17}{summary}")
    return "\n".join(lines)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "scripts/bench",
        description=__doc__,
        epilog=_describe_groups(),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--only", action="append", choices=BENCHMARKS, metavar="GROUP", help="run a group; repeatable")
    parser.add_argument("--rounds", type=int, default=3, help="the number of rounds per median (default: 3)")
    parser.add_argument("--units", type=int, default=1000, help="the size of the large projects (default: 1000)")
    parser.add_argument(
        "--release",
        default=Bench.release,
        metavar="VERSION",
        help="the baseline of `memory`, `command-reads` and `real-charts`",
    )
    parser.add_argument("--charts", type=Path, metavar="DIR", help="NAME.tgz and NAME.yaml files for `real-charts`")
    parser.add_argument("--peers", action="store_true", help="add doit, dvc, snakemake and terraform to `runs`")
    parser.add_argument(
        "--yardsticks", type=Path, default=Path(__file__).with_name("baselines"), help="the baseline scripts' directory"
    )
    options = parser.parse_args()
    if not (options.yardsticks / "floor.py").exists():
        parser.error(f"no floor.py in {options.yardsticks}; specify its directory with --yardsticks")
    return options


def main() -> int:
    """Run the selected benchmarks. Return 1 if a goal is missed."""
    options = _options()
    results: dict[str, list[Row]] = {}
    tmpfs = Path("/dev/shm")
    folder = Path(tempfile.mkdtemp(prefix="nyl-bench-", dir=tmpfs if tmpfs.is_dir() else None))
    try:
        nyl = install_nyl(folder)
        yardsticks = options.yardsticks.resolve()
        bench = Bench(
            folder, yardsticks, nyl, options.units, options.rounds, options.peers, options.release, options.charts
        )
        for group in dict.fromkeys(options.only or PAGE):
            results[group] = list(BENCHMARKS[group](bench))
            print(f"{group}:\n{as_text(results[group])}\n", flush=True)
    finally:
        # A group that fails does not discard the tables of the earlier ones.
        print(as_markdown(row for group in PAGE for row in results.get(group, ())))
        shutil.rmtree(folder, ignore_errors=True)
    return 0 if all(row.reached for rows in results.values() for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
