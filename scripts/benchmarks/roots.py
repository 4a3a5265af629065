"""Projects with many Terraform root modules. No measured job starts OpenTofu, so these figures are nyl's own work.

By default, each root has 12 resources. It calls three shared modules of 25 resources, and its backend and variables
differ by environment.
"""

import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

from scripts.benchmarks.measure import Sample, middle
from scripts.benchmarks.root_states import record_as_applied
from scripts.benchmarks.rows import Bench, Row
from scripts.benchmarks.workloads import NylWorld, environment_names, unit_document

LARGE_ROOT = 120
"""The number of resources with which 200 roots amount to megabytes of HCL."""
_ENVIRONMENTS = 20
_FACTOR = 10
_MODULES = ("network", "compute", "storage")
_VARIABLE = 'variable "environment" { type = string }\n'
_RESOURCE = """\
resource "terraform_data" "r%(number)d" {
  input = {
    name = "%(name)s-${var.environment}-%(number)d"
    tags = { environment = var.environment, owner = "platform" }
  }
}
"""
_CALL = """\
module "%(name)s" {
  source      = "../../modules/%(name)s"
  environment = var.environment
}
"""


def roots(bench: Bench) -> Iterator[Row]:
    """Compare `validate` after an unrelated commit, with a warm cache, with the hook, which analyzes no module."""
    for count, names in ((bench.units // 5, ["bench"]), (bench.units // 50, environment_names(_ENVIRONMENTS))):
        world = lay_roots(bench.folder / "roots", bench.nyl, count, names)
        world.program("hooks", "install").once()
        validations = []
        hooks = []
        for _ in range(bench.rounds + 1):  # the first round fills the cache
            world.commit_to_push("README.md")
            hooks.append(world.pre_push().once())
            validations.append(world.program("validate").once())
        job = f"validate of {count} roots{f' in {len(names)} environments' * (len(names) > 1)}, warm"
        yield bench.cpu_ratio(job, middle(validations[1:]), "pre-push hook", middle(hooks[1:]))


def root_growth(bench: Bench) -> Iterator[Row]:
    """Compare `--units` roots in 20 environments with a tenth as many. Each job runs once, with an empty cache."""
    fewer = bench.units // _FACTOR
    small = dict(_cold_jobs(bench, fewer))
    for job, large in _cold_jobs(bench, bench.units):
        name = f"{job}, {bench.units} roots in {_ENVIRONMENTS} environments"
        against = f"{fewer} roots"
        yield bench.cpu_ratio(name, large, against, small[job])
        yield bench.memory_ratio(name, large, against, small[job], _FACTOR)


def lay_roots(folder: Path, nyl: Path, count: int, environments: Sequence[str], *, resources: int = 12) -> NylWorld:
    """Create and push a project with an OpenTofu unit for each root."""
    files = {"README.md": "", **{f"modules/{name}/main.tf": _VARIABLE + _resources(name, 25) for name in _MODULES}}
    calls = "".join(_CALL % {"name": name} for name in _MODULES)
    for name in (f"r{number:04}" for number in range(count)):
        files[f"roots/{name}/main.tf"] = (
            f'terraform {{\n  backend "local" {{}}\n}}\n{_VARIABLE}{calls}{_resources(name, resources)}'
            'output "id" { value = terraform_data.r0.id }\n'
        )
        spec = {
            "source": {"path": f"roots/{name}"},
            "backend": {"path": f"{folder}/states/{{{{ environment.metadata.name }}}}/{name}.tfstate"},
            "variables": {"environment": "{{ environment.metadata.name }}"},
            "outputs": {"id": {"type": "string"}},
        }
        files[f"units/{name}.yaml"] = unit_document("OpenTofu", name, spec)
    return NylWorld.with_files(folder, nyl, files, environments)


def _cold_jobs(bench: Bench, count: int) -> Iterator[tuple[str, Sample]]:
    names = environment_names(_ENVIRONMENTS)
    world = lay_roots(bench.folder / "root-growth", bench.nyl, count, names)
    world.forget_cache()
    yield "validate", world.program("validate").once()
    record_as_applied(world, names)
    world.forget_cache()
    yield "plan without changes", world.checked_plan("none", count, names)
    shutil.rmtree(world.folder)


def _resources(name: str, count: int) -> str:
    return "".join(_RESOURCE % {"name": name, "number": number} for number in range(count))
