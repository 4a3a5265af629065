"""A pull request's changed roots that have no enabled unit."""

from pathlib import Path

import pytest

from nyl.core.clock import SystemClock
from nyl.engine.discovery.changed_files import ChangedFiles
from nyl.engine.discovery.unplanned_roots import deleted_root_warnings, unplanned_root_warnings
from nyl.engine.prepare.repository.workspace import Workspace
from tests.support.worlds import terragrunt
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

ROOT = 'terraform {\n  backend "s3" {}\n}\nresource "terraform_data" "main" {}\n'
EDIT = "# edited\n"
UNIT = """\
apiVersion: units.gitops.nyl/v1
kind: OpenTofu
metadata: {name: %s}
spec:
  %s
  enabled: '{{ (environment.metadata.name in ["dev"]) | native }}'
"""
SHARED = 'source: {path: app}\n  varFiles: ["app/{{ environment.metadata.name }}.tfvars"]'


def _adopted(world: World) -> World:
    """Every unit is enabled only in dev."""
    world.environment().environment("prod").write("modules/vpc/main.tf", "")
    for name in ("net", "queue"):
        world.write(
            f"units/{name}.yaml", UNIT % (name, f'source: {{path: "{{{{ environment.metadata.name }}}}/{name}"}}')
        )
    for root in ("dev/net", "prod/net"):
        world.write(f"{root}/main.tf", ROOT + 'module "vpc" { source = "../../modules/vpc" }\n')
    world.write("units/app.yaml", UNIT % ("app", SHARED)).write("app/dev.tfvars", "").write("app/prod.tfvars", "")
    for root in ("dev/queue", "app", "legacy"):
        world.write(f"{root}/main.tf", ROOT)
    world.commit()
    return world


@pytest.fixture
def world(tmp_path: Path) -> World:
    return copied(tmp_path, _adopted)


def committed(world: World) -> ChangedFiles:
    base = world.git("rev-parse", "HEAD")
    head = world.commit(push=False)
    return ChangedFiles(Workspace.open(world.root, world.environ, SystemClock(), lambda event: None), base, head)


def warnings(
    world: World, environments: tuple[str, ...] = ("dev", "prod"), find=unplanned_root_warnings
) -> dict[str, str]:
    """Commit the working tree as a pull request, and return the fix for each root."""
    return {each.message.split("`")[1]: each.fix for each in find(committed(world), environments)}


@pytest.mark.parametrize(
    ("file", "root"),
    [
        ("prod/net/outputs.tf", "prod/net"),
        ("prod/queue/main.tf", "prod/queue"),
        ("modules/vpc/main.tf", "prod/net"),
        ("app/prod.tfvars", "app"),
    ],
)
def test_a_changed_root_is_named_with_the_edit_that_enables_it(world: World, file: str, root: str) -> None:
    found = warnings(world.write(file, EDIT))
    assert list(found) == [root]
    assert found[root].endswith('.yaml`, then add `"prod"` to the list in `spec.enabled`')


def test_changes_that_are_planned_or_in_no_root_are_not_named(world: World) -> None:
    for file in ("README.md", "prod/README.md", "dev/net/outputs.tf", "app/outputs.tf", "app/dev.tfvars"):
        world.write(file, EDIT)
    assert warnings(world) == {}


def test_a_deleted_root_needs_no_unit(world: World) -> None:
    assert warnings(world.remove("prod/net/main.tf").remove("legacy/main.tf")) == {}


@pytest.mark.parametrize(
    ("files", "stateless", "roots"),
    [
        (["prod/net/main.tf", "legacy/main.tf", "modules/vpc/main.tf"], (), ["legacy", "prod/net"]),
        (["dev/queue/main.tf", "units/queue.yaml"], (), []),
        (["dev/queue/main.tf", "units/queue.yaml"], ("dev",), ["dev/queue"]),
        (["dev/queue/main.tf"], ("dev",), []),
    ],
)
def test_a_deleted_root_is_named_unless_it_has_a_plan(world: World, files, stateless, roots) -> None:
    for file in files:
        world.remove(file)
    assert list(warnings(world, stateless, deleted_root_warnings)) == roots


@pytest.mark.parametrize(("find", "roots"), [(deleted_root_warnings, ["prod/net"]), (unplanned_root_warnings, [])])
def test_a_root_is_deleted_although_a_readme_remains(world: World, find, roots) -> None:
    assert list(warnings(world.remove("prod/net/main.tf").write("prod/net/README.md", EDIT), find=find)) == roots


def test_a_disabled_root_that_moves_with_its_unit_is_not_deleted(world: World) -> None:
    for name in ("dev", "prod"):
        world.git("mv", f"{name}/net", f"{name}/vpc")
    world.write("units/net.yaml", UNIT % ("net", 'source: {path: "{{ environment.metadata.name }}/vpc"}'))
    assert warnings(world, find=deleted_root_warnings) == {}


def test_a_changed_root_without_a_unit_is_named(world: World) -> None:
    assert warnings(world.write("legacy/outputs.tf", EDIT)) == {"legacy": "to plan it, run `nyl discover --write`"}


def test_a_root_that_no_environment_selects_gets_labels(world: World) -> None:
    for name in ("dev", "prod"):
        world.environment(name, unitSelector={"matchLabels": {"stage": name}})
    found = warnings(world.write("dev/net/outputs.tf", EDIT))
    assert found["dev/net"].endswith('then add `{stage: "dev"}` to `metadata.labels`')


@pytest.mark.parametrize(("planned", "roots"), [("dev", []), ("prod", ["prod/net"])])
def test_with_separate_plans_only_one_comment_names_a_root(world: World, planned: str, roots: list[str]) -> None:
    world.write("nyl.toml", "[github]\nseparate_plans = true\n").write("prod/net/outputs.tf", EDIT)
    assert list(warnings(world, (planned,))) == roots


@pytest.mark.parametrize("directory", ["live", "dev/net"])
def test_a_stack_file_is_named_when_it_is_added_or_deleted(world: World, directory: str) -> None:
    stack = f"{directory}/terragrunt.stack.hcl"
    assert list(warnings(world.write(stack, "unit {"))) == [stack]
    assert warnings(world.write(f"{directory}/old.terragrunt.stack.hcl", EDIT)) == {}
    assert list(warnings(world.remove(stack), find=deleted_root_warnings)) == [f"{directory}/.terragrunt-stack"]


def test_a_stack_that_a_command_or_another_project_deploys_is_not_named(world: World) -> None:
    spec = {"files": ["live/**"], "command": ["terragrunt", "stack", "run", "apply"]}
    world.write("units/live.yaml", resource("units.gitops.nyl/v1", "Command", "live", spec))
    world.write("other/nyl.toml", "").write("other/terragrunt.stack.hcl", block("db"))
    assert warnings(world.write("live/terragrunt.stack.hcl", block("db"))) == {}
    world.write("other/terragrunt.stack.hcl", EDIT).write("live/terragrunt.stack.hcl", EDIT)
    assert warnings(world, find=deleted_root_warnings) == {}


STACK = "live/prod/terragrunt.stack.hcl"
GENERATED = "live/prod/.terragrunt-stack"


def block(path: str, kind: str = "unit", source: str = "../../catalog/unit", more: str = "") -> str:
    return f'{kind} "name" {{\nsource = "{source}"\npath = "{path}"\n{more}\n}}\n'


def stacked(world: World, text: str, *paths: str) -> World:
    """Write a stack file, and a unit for each path in its generated directory."""
    world.write("catalog/unit/terragrunt.hcl", "").write("root.hcl", "").write(STACK, text)
    for number, path in enumerate(paths):
        terragrunt.declare_from_stack(world, f"unit-{number}", path)
    return world


def ungenerated(world: World) -> list[str]:
    """Commit the working tree as a pull request, and return the directories that no unit generates."""
    messages = (each.message for each in unplanned_root_warnings(committed(world), ("dev", "prod")))
    return [path.removeprefix(f"{GENERATED}/") for message in messages for path in message.split("`")[3::2]]


@pytest.mark.parametrize(
    ("text", "declared", "missing"),
    [
        (block("vpc") + block("./db/"), ("vpc", "db"), []),
        (block("vpc") + block("db"), ("vpc",), ["db"]),
        (block("vpc") + block("vpc/peering"), ("vpc/peering",), ["vpc"]),
        (block("vpc", more="no_dot_terragrunt_stack = true"), ("../vpc",), []),
        (block("vpc", more="no_dot_terragrunt_stack = true"), ("vpc",), ["live/prod/vpc"]),
        (block("vpc") + block("${values.name}"), ("vpc", "db"), []),
        (block("vpc") + block("${values.name}"), ("vpc",), [GENERATED]),
        (block("eu", "stack", "git::https://example.com/stacks.git"), ("eu/.terragrunt-stack/vpc",), []),
        (block("eu", "stack", "git::https://example.com/stacks.git"), ("europe",), ["eu"]),
        (block("self", "stack", "."), (), ["self"]),
    ],
)
def test_only_a_block_that_no_unit_generates_is_named(
    world: World, text: str, declared: tuple[str, ...], missing: list[str]
) -> None:
    assert ungenerated(stacked(world, text, *declared)) == missing


@pytest.mark.parametrize(
    ("old", "new"), [("'live/prod/**', ", ""), ("  prepare:", "  # prepare:"), ("spec:", "spec:\n  enabled: false")]
)
def test_a_unit_that_does_not_run_for_the_stack_file_does_not_count(world: World, old: str, new: str) -> None:
    unit = stacked(world, block("vpc"), "vpc").root / "units/unit-0.yaml"
    unit.write_text(unit.read_text().replace(old, new))
    assert ungenerated(world) == ["vpc"]


def test_a_nested_stack_is_checked_where_it_is_generated(world: World) -> None:
    template = "catalog/region/terragrunt.stack.hcl"
    stacked(world, block("eu", "stack", "../../catalog/region"), "eu/.terragrunt-stack/vpc")
    assert ungenerated(world.write(template, block("vpc"))) == []
    assert ungenerated(world.write(template, block("vpc") + block("db"))) == ["eu/.terragrunt-stack/db"]


@pytest.mark.parametrize(("stateless", "named"), [((), ["db"]), (("dev", "prod"), ["db", "vpc"])])
def test_a_removed_block_is_named_unless_it_is_torn_down(
    world: World, stateless: tuple[str, ...], named: list[str]
) -> None:
    stacked(world, block("vpc") + block("db") + block("dns"), "vpc").commit()
    world.write(STACK, block("dns")).remove("units/unit-0.yaml")
    assert list(warnings(world, stateless, deleted_root_warnings)) == [f"{GENERATED}/{name}" for name in named]


def test_a_stack_file_that_is_deleted_with_its_units_is_not_named(world: World) -> None:
    stacked(world, block("vpc"), "vpc").commit()
    changes = committed(world.remove(STACK).remove("units/unit-0.yaml"))
    assert [*unplanned_root_warnings(changes, ("dev", "prod")), *deleted_root_warnings(changes, ())] == []
