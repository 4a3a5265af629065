"""`nyl validate` and `nyl discover` with the manual's unit for a Terragrunt stack file."""

from pathlib import Path

import pytest

from tests.support.worlds import terragrunt
from tests.support.worlds.world import World


@pytest.fixture
def world(tmp_path: Path) -> World:
    world = World(tmp_path).environment("prod").write("root.hcl", "").write("modules/value/main.tf", terragrunt.MODULE)
    world.write("catalog/vpc/terragrunt.hcl", 'terraform { source = "${get_repo_root()}/modules/value" }\n')
    return world.write(
        "live/prod/terragrunt.stack.hcl", 'unit "vpc" {\nsource = "../../catalog/vpc"\npath = "vpc"\n}\n'
    )


def test_a_generated_directory_is_valid(world: World) -> None:
    run = terragrunt.declare_from_stack(world, "vpc").nyl("validate")
    assert "NYL-" not in run.stdout + run.stderr


@pytest.mark.parametrize("field", ["terragrunt", "prepare"])
def test_a_missing_directory_needs_both_terragrunt_and_prepare(world: World, field: str) -> None:
    unit = terragrunt.declare_from_stack(world, "vpc").root / "units/vpc.yaml"
    unit.write_text(unit.read_text().replace(f"  {field}:", f"  # {field}:"))
    assert "The source path live/prod/.terragrunt-stack/vpc was not found" in world.report("validate", exits=1).stdout


def test_discover_refers_to_the_manual_and_writes_no_unit(world: World) -> None:
    assert "see docs/guide/terragrunt.md#stack-files" in world.report("discover", "--write").stdout
    assert not (world.root / "units").exists()


def test_discover_does_not_warn_about_a_stack_whose_blocks_have_units(world: World) -> None:
    assert "NYL-MODULE-REVIEW" not in terragrunt.declare_from_stack(world, "vpc").report("discover").stdout
