"""Projects with many Terraform root modules. No measured job starts OpenTofu, so these figures are nyl's own work.

Each root calls three shared modules of 25 resources, and its backend and variables differ by environment.
"""

from collections.abc import Sequence
from pathlib import Path

from scripts.benchmarks.workloads import NylWorld, unit_document

LARGE_ROOT = 120
"""The number of resources with which 200 roots amount to megabytes of HCL."""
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


def lay_roots(folder: Path, nyl: Path, count: int, environments: Sequence[str], *, resources: int) -> NylWorld:
    """Create and push a project with an OpenTofu unit for each root, which has that many `resources` of its own."""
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


def _resources(name: str, count: int) -> str:
    return "".join(_RESOURCE % {"name": name, "number": number} for number in range(count))
