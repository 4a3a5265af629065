"""Discovered Terraform inputs in validation, runs, drift checks and teardown."""

from pathlib import Path
from typing import Any

import pytest

from tests.support import tools
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

_ROOT = """\
terraform {
  backend "local" {}
}
variable "extra" {}
module "teams" { source = "../../modules/teams" }
output "seen" { value = concat(module.teams.names, [var.extra]) }
"""
_TEAMS = """\
resource "terraform_data" "team" { for_each = fileset("${path.module}/../../teams", "*.json") }
output "names" { value = keys(terraform_data.team) }
"""


@pytest.mark.long
def test_files_outside_the_module_reach_the_key_and_the_checkout(tmp_path: Path) -> None:
    tools.tofu()
    world = World(tmp_path, folder="deploy").environment(allowUnprotectedSource=True)
    world.write("../live/app/main.tf", _ROOT).write("../modules/teams/main.tf", _TEAMS).write("../teams/a.json", "")
    world.write("../shared.tfvars", 'extra = "x"\n').write("../note", "found")
    (world.project / "dev.tfvars").symlink_to("../shared.tfvars")
    (world.root / "current").symlink_to("live/app")
    spec = {
        "source": {"path": "../current"},
        "varFiles": ["dev.tfvars"],
        "backend": {"path": str(tmp_path / "app.tfstate")},
        "outputs": {"seen": {"type": "array"}},
    }
    world.write("app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec)).initialise()
    assert world.reconcile().unit("app")["outputs"] == {"seen": ["a.json", "x"]}
    world.write("../teams/README.md", "").commit()
    assert world.reconcile().verdicts() == {"app": "current"}
    world.write("../teams/b.json", "").commit()
    assert world.reconcile().unit("app")["outputs"] == {"seen": ["a.json", "b.json", "x"]}
    world.nyl("verify", "-e", "dev")

    world.write("../live/app/main.tf", _ROOT.replace("[var.extra]", '[try(file(strrev("eton/../..")), "absent")]'))
    validated, run = world.report("validate"), world.reconcile("--worktree")
    for report in (validated, run):
        assert "live/app/main.tf:6: The path cannot be determined" in str(report.diagnostics)
    assert run.unit("app")["outputs"]["seen"][-1] == "found"
    world.commit()
    world.nyl("teardown", "-e", "dev", "--unit", "app")


def test_a_remote_source_includes_its_modules_and_rejects_lfs_pointers(tmp_path: Path) -> None:
    tools.tofu()
    world, library = World(tmp_path / "project").environment(), World(tmp_path / "library")
    library.write("live/app/main.tf", _ROOT).write("modules/teams/main.tf", _TEAMS).write("teams/a.json", "").commit()
    spec = {
        "source": {"repository": {"repoURL": f"file://{library.origin}"}, "revision": "main", "path": "live/app"},
        "variables": {"extra": "x"},
        "backend": {"path": str(tmp_path / "app.tfstate")},
        "outputs": {"seen": {"type": "array"}},
    }
    world.write("app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec)).initialise()
    assert world.reconcile().unit("app")["outputs"] == {"seen": ["a.json", "x"]}
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 1\n"
    library.write("teams/b.json", pointer).commit()
    assert "teams/b.json is a Git LFS pointer" in str(world.reconcile(exits=1).diagnostics)


def test_backend_files_select_the_state_and_other_environments_files_are_not_inputs(world: World) -> None:
    tools.tofu()
    world.write("app/main.tf", 'terraform {\n backend "local" {}\n}\nvariable "size" {}\n')
    for name in ("dev", "prod"):
        world.environment(name).write(f"app/{name}.tfvars", "size = 1\n")
        world.write(f"backends/{name}.hcl", f'path = "{world.tmp}/dev.tfstate"\n')
    spec = {
        "source": {"path": "app"},
        "varFiles": ["app/{{ environment.metadata.name }}.tfvars"],
        "backendFiles": ["backends/{{ environment.metadata.name }}.hcl"],
    }
    world.write("app.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "app", spec))
    assert "NYL-RESOURCE-CLAIMED" in world.report("validate", exits=1).codes

    world.write("backends/prod.hcl", f'path = "{world.tmp}/prod.tfstate"\n').initialise()
    assert world.reconcile().verdicts() == {"app": "executed"}
    assert [path.name for path in world.tmp.glob("*.tfstate")] == ["dev.tfstate"]
    world.write("app/prod.tfvars", "size = 2\n").commit()
    assert world.reconcile().verdicts() == {"app": "current"}


def declare_root(world: World, name: str, path: str, **spec: Any) -> World:
    world.write(f"{path}/main.tf", 'terraform {\n backend "local" {}\n}\n')
    spec |= {"source": {"path": path}, "backend": {"path": str(world.tmp / f"{name}.tfstate")}}
    return world.write(f"{name}.yaml", resource("units.gitops.nyl/v1", "OpenTofu", name, spec))


def test_adding_editing_or_moving_a_nested_root_does_not_run_the_outer_root(world: World) -> None:
    tools.tofu()
    declare_root(world.environment(), "vpc", "vpc").initialise().reconcile()
    only_nested = {"vpc": "current", "eks": "executed"}

    declare_root(world, "eks", "vpc/eks").commit()
    assert world.reconcile().verdicts() == only_nested
    world.write("vpc/eks/outputs.tf", 'output "version" { value = 2 }\n').commit()
    assert world.reconcile().verdicts() == only_nested
    declare_root(world.remove("vpc/eks"), "eks", "vpc/cluster").commit()
    assert world.reconcile().verdicts() == only_nested

    world.write("vpc/cluster/rows.csv", "").commit()
    assert world.reconcile().verdicts() == {"vpc": "executed", "eks": "executed"}


@pytest.mark.long
def test_with_prepare_a_negated_glob_leaves_out_only_other_environments_variables(world: World) -> None:
    tools.tofu()
    spec = {"prepare": "true", "files": ["app/**", "!app/*.tfvars"], "varFiles": ["app/dev.tfvars"]}
    declare_root(world.environment(), "app", "app", **spec).write("app/dev.tfvars", "").initialise().reconcile()

    world.write("app/prod.tfvars", "# edited\n").commit()
    assert world.reconcile().verdicts() == {"app": "current"}
    world.write("app/dev.tfvars", "# edited\n").commit()
    assert world.reconcile().verdicts() == {"app": "executed"}
