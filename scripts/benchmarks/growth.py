"""Growth of CPU time and memory when one dimension of a project is ten times as large."""

import json
import shutil
from collections.abc import Callable, Iterator
from functools import partial

from scripts.benchmarks.measure import Sample, middle
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import (
    ENVIRONMENT,
    IDEMPOTENT,
    TEARDOWN,
    NylWorld,
    environment_names,
    select,
    unit_document,
)
from tests.support.servers.http_git import serve

_FACTOR = 10
_CPU_GOAL = 12
_Jobs = Iterator[tuple[str, Sample]]

_WIDE_RESOURCES = """\
resource "terraform_data" "this" {
  count = %d
  input = { for number in range(60) : "attribute_${number}" => "value ${number} of resource ${count.index}" }
}
"""
_COMPUTED_ITEMS = """\
variable "names" { default = [%s] }
resource "terraform_data" "this" {
  for_each = toset([for name in var.names : lower(name)])
  input    = join("-", ["app", each.value])
}
"""


def growth(bench: Bench) -> Iterator[Row]:
    """Multiply `--units` by ten. The larger project takes minutes, so its jobs run once."""
    yield from _compare(bench, "units", bench.units, _units)


def input_growth(bench: Bench) -> Iterator[Row]:
    """Multiply the files, environments, secrets, log, plan, `for_each` items and a hotfix's edits by ten."""
    yield from _compare(bench, "files", 3000, _files)
    yield from _compare(bench, "environments", 8, _environments)
    yield from _compare(bench, "secrets", 50, lambda bench, count: _log(bench, secrets=count, lines=30_000))
    yield from _compare(bench, "log lines", 30_000, lambda bench, count: _log(bench, secrets=50, lines=count))
    yield from _compare(bench, "planned resources", 80, _plan)
    yield from _compare(bench, "for_each items", 500, _items)
    yield from hotfix_growth(bench)


def hotfix_growth(bench: Bench) -> Iterator[Row]:
    """Multiply the lines or files that a hotfix edits by ten. This is also part of `input-growth`."""
    yield from _compare(bench, "lines, every second one changed", 10_000, partial(_hotfix, _alternating_lines))
    yield from _compare(bench, "lines, one block replaced", 10_000, partial(_hotfix, _replaced_block))
    yield from _compare(bench, "lines of a lock file", 10_000, partial(_hotfix, _lock_file))
    yield from _compare(bench, "changed files", 500, partial(_hotfix, _small_files))


def _compare(bench: Bench, dimension: str, size: int, jobs: Callable[[Bench, int], _Jobs]) -> Iterator[Row]:
    against = f"{size:,} {dimension}"
    rounds = [dict(jobs(bench, size)) for _ in range(bench.rounds)]
    for job, large in jobs(bench, size * _FACTOR):
        name = f"{job}, {size * _FACTOR:,} {dimension}"
        small = middle([samples[job] for samples in rounds])
        yield bench.cpu_ratio(name, large, against, small, _CPU_GOAL)
        yield bench.memory_ratio(name, large, against, small, _FACTOR)
    shutil.rmtree(bench.folder / "growth")


def _units(bench: Bench, count: int) -> _Jobs:
    world = NylWorld.lay(bench.folder / "growth", bench.nyl, count, fields=IDEMPOTENT + TEARDOWN)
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


def _files(bench: Bench, count: int) -> _Jobs:
    """One unit lists an application's source and has a teardown script. Twenty others exclude that source."""
    source = "".join(f"import {{ part{number} }} from '../lib/part{number}';\n" for number in range(20))
    files = {f"app/d{number // 50}/f{number}.ts": f"// {number}\n{source}" for number in range(count)}
    files |= {"deploy.sh": "true\n", "remove.sh": "true\n"}
    teardown = {"command": "sh remove.sh", "idempotent": True}
    app = {"command": "sh deploy.sh", "files": ["deploy.sh", "app/**"], "idempotent": True, "teardown": teardown}
    files["units/app.yaml"] = unit_document("Command", "app", app)
    for name in (f"other{number}" for number in range(20)):
        spec = {"command": "true", "files": ["**", "!app/**", "!remove.sh"], "idempotent": True}
        files[f"units/{name}.yaml"] = unit_document("Command", name, spec)
    world = NylWorld.with_files(bench.folder / "growth", bench.nyl, files)
    world.forget_cache()
    yield "validate", world.program("validate").once()
    yield "first run", world.reconcile().once()
    world.write({"remove.sh": "echo removed\n"})
    world.push("Edit the teardown")
    world.forget_cache()
    yield "plan of an edited teardown", world.program("plan", "-e", "bench").once()


def _environments(bench: Bench, count: int) -> _Jobs:
    """The remote is a server, because Git's work there grows with its refs, and would otherwise count as nyl's."""
    names = environment_names(count)
    files = {"unit.yaml": unit_document("Command", "app", {"command": "true"})}
    world = NylWorld.with_files(bench.folder / "growth", bench.nyl, files, names)
    with serve(world.folder, world.environ) as server:
        world.git("remote", "set-url", "origin", server.url("remote.git"))
        yield "first run", world.program("reconcile", *select(names)).once()
        yield "plan", world.checked_plan("none", 1, names)


def _log(bench: Bench, *, secrets: int, lines: int) -> _Jobs:
    """Every hundredth line of the log has a secret."""
    values = [f"{number * 7919:08x}-correct-horse-{number}" for number in range(secrets)]
    requested = {f"TOKEN{number}": f"token{number}" for number in range(secrets)}
    spec = {"command": f"cat {bench.folder}/growth/log", "env": {"secrets": requested}}
    world = NylWorld.with_files(
        bench.folder / "growth", bench.nyl, {"unit.yaml": unit_document("Command", "app", spec)}
    )
    words = (values[number // 100 % secrets] if number % 100 == 0 else "unchanged" for number in range(lines))
    text = "".join(f"step {number}: the state of the resource is {word}\n" for number, word in enumerate(words))
    (world.folder / "log").write_text(text)
    world.environ.update({f"NYL_SECRET_TOKEN{number}": value for number, value in enumerate(values)})
    yield "first run", world.program("reconcile", "-e", "bench").once()


def _plan(bench: Bench, count: int) -> _Jobs:
    world = _root(bench, _WIDE_RESOURCES % count)
    yield "plan", world.program("plan", "-e", "bench", "--preview", "--report", "markdown:../comment.md").once()


def _items(bench: Bench, count: int) -> _Jobs:
    world = _root(bench, _COMPUTED_ITEMS % ", ".join(f'"Name{number}"' for number in range(count)))
    world.forget_cache()
    yield "validate", world.program("validate").once()


def _root(bench: Bench, resources: str) -> NylWorld:
    folder = bench.folder / "growth"
    spec = {"source": {"path": "root"}, "backend": {"path": f"{folder}/root.tfstate"}}
    files = {
        "root/main.tf": f'terraform {{\n  backend "local" {{}}\n}}\n{resources}',
        "unit.yaml": unit_document("OpenTofu", "root", spec),
    }
    return NylWorld.with_files(folder, bench.nyl, files)


def _hotfix(files: Callable[[int, int], dict[str, str]], bench: Bench, count: int) -> _Jobs:
    """`files` returns the unit's files for a size and a version: 1 on `main`, and 2 in the hotfix."""
    spec = {"command": "true", "files": ["config/**"], "idempotent": True}
    declarations = {
        "bench.yaml": ENVIRONMENT.replace("spec: {", "spec: {protectedRefs: [main, hotfix], "),
        "unit.yaml": unit_document("Command", "app", spec),
    }
    world = NylWorld.with_files(bench.folder / "growth", bench.nyl, declarations | files(count, 1))
    world.reconcile().once()
    world.git("switch", "-qc", "hotfix")
    world.write(files(count, 2))
    world.git("commit", "-qam", "Fix")
    world.git("push", "-q", "origin", "hotfix")
    world.git("switch", "-q", "main")
    world.reconcile("--source", "hotfix").once()
    world.write({"config/other": "added = true\n"})
    world.push("Add another file")
    yield "reconcile without the hotfix", world.program("reconcile", "-e", "bench", exits=(2,)).once()
    world.write(files(count, 2))
    world.push("Squash the hotfix")
    yield "reconcile after the squash", world.program("reconcile", "-e", "bench").once()


def _alternating_lines(count: int, version: int) -> dict[str, str]:
    return {"config/app": "".join(f"key{number} = {version if number % 2 else 1}\n" for number in range(count))}


def _replaced_block(count: int, version: int) -> dict[str, str]:
    block = range(count // 10, count - count // 10)
    return {"config/app": "".join(f"key{number} = {version if number in block else 1}\n" for number in range(count))}


def _lock_file(count: int, version: int) -> dict[str, str]:
    """Each package has eight lines, most of which others repeat. The hotfix upgrades every third package."""
    packages = {}
    for number in range(count // 8):
        major = version if number % 3 == 0 else 1
        packages[f"package{number}"] = {
            "version": f"{major}.{number % 37}.0",
            "integrity": f"sha512-{major}{number * 7919:08x}",
            "dev": True,
            "dependencies": {f"package{number * number % 151}": "^1.0.0"},
        }
    return {"config/package-lock.json": json.dumps(packages, indent=2)}


def _small_files(count: int, version: int) -> dict[str, str]:
    return {f"config/{number}": f"name = app{number}\nsize = {version}\nzone = a\n" for number in range(count)}
