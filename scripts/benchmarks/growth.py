"""Growth of CPU time and memory when one dimension of a project is ten times as large."""

import shutil
from collections.abc import Callable, Iterator

from scripts.benchmarks.measure import Sample, middle
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import IDEMPOTENT, TEARDOWN, NylWorld, environment_names, select, unit_document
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
    """Multiply the files, environments, secrets, log, plan and `for_each` items by ten."""
    yield from _compare(bench, "files", 3000, _files)
    yield from _compare(bench, "environments", 8, _environments)
    yield from _compare(bench, "secrets", 50, lambda bench, count: _log(bench, secrets=count, lines=30_000))
    yield from _compare(bench, "log lines", 30_000, lambda bench, count: _log(bench, secrets=50, lines=count))
    yield from _compare(bench, "planned resources", 80, _plan)
    yield from _compare(bench, "for_each items", 500, _items)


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
