"""Measure the CPU time of starting nyl, which grows with the source that it imports."""

import shutil
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from scripts.benchmarks.installs import install_nyl, install_release
from scripts.benchmarks.measure import Program, Sample, in_turns, middle
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import NylWorld, unit_document

_GOAL = 1.05
_ROOT = 'terraform {\n  backend "local" {}\n}\nresource "terraform_data" "this" {}\n'


def start(bench: Bench) -> Iterator[Row]:
    """A reconcile of one unchanged Command, and first plans without bytecode, against those of --release."""
    # The other groups need the bytecode of `bench.nyl`, so install another copy.
    current = install_nyl(bench.folder / "start-current")
    released = install_release(bench.folder / "start-release", bench.release)
    reconciles = (_reconcile(current), _reconcile(released))
    # Running nyl writes bytecode, so create every project before removing that.
    changed = {
        "a Command": (_changed_command(current), _changed_command(released)),
        "a root": (_changed_root(current), _changed_root(released)),
    }

    taken, baseline = in_turns(*reconciles, bench.rounds)
    yield bench.cpu_ratio("start with bytecode", taken, bench.release, baseline, _GOAL)

    _remove_bytecode(current)
    _remove_bytecode(released)
    taken, baseline = in_turns(*reconciles, bench.rounds)
    yield bench.cpu_ratio("start without bytecode", taken, bench.release, baseline, _GOAL)

    for project, worlds in changed.items():
        taken, baseline = _first_plans(worlds, bench.rounds)
        yield bench.cpu_ratio(f"first plan of {project} without bytecode", taken, bench.release, baseline, _GOAL)


def _reconcile(nyl: Path) -> Program:
    """Create a project for an installation. Its reconcile writes no bytecode."""
    return _writing_no_bytecode(NylWorld.lay(_venv(nyl).with_name("project"), nyl, 1).reconcile())


def _changed_command(nyl: Path) -> NylWorld:
    """Deploy three Commands, and push a change to one."""
    world = NylWorld.lay(_venv(nyl).with_name("commands"), nyl, 3)
    world.reconcile().once()
    world.change_one_unit()
    return world


def _changed_root(nyl: Path) -> NylWorld:
    """Deploy an OpenTofu root without providers, and push a new resource."""
    files = {"root/main.tf": _ROOT, "root.yaml": unit_document("OpenTofu", "root", _root_spec(nyl))}
    world = NylWorld.with_files(_venv(nyl).with_name("root"), nyl, files)
    world.reconcile().once()
    world.write({"root/added.tf": 'resource "terraform_data" "added" {}\n'})
    world.push("Add a resource")
    return world


def _root_spec(nyl: Path) -> dict[str, object]:
    return {"source": {"path": "root"}, "backend": {"path": str(_venv(nyl).with_name("root.tfstate"))}}


def _first_plans(worlds: tuple[NylWorld, NylWorld], rounds: int) -> tuple[Sample, Sample]:
    """Return the medians of two plans that run in turns. The first round does not count."""
    samples = [[_first_plan(world) for world in worlds] for _ in range(rounds + 1)]
    one, other = zip(*samples[1:], strict=True)
    return middle(one), middle(other)


def _first_plan(world: NylWorld) -> Sample:
    world.forget_cache()
    return _writing_no_bytecode(world.program("plan", "-e", "bench", exits=(0, 2))).once()


def _writing_no_bytecode(program: Program) -> Program:
    return replace(program, environ={**program.environ, "PYTHONDONTWRITEBYTECODE": "1"})


def _remove_bytecode(nyl: Path) -> None:
    """Leave an installation as uv would: only the standard library is compiled."""
    for directory in list(_venv(nyl).rglob("__pycache__")):
        shutil.rmtree(directory)


def _venv(nyl: Path) -> Path:
    return nyl.parents[1]
