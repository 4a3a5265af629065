"""A pull request's changed roots that have no enabled unit."""

from pathlib import Path

import pytest

from nyl.core.clock import SystemClock
from nyl.engine.discovery.unplanned_roots import ChangedFiles, deleted_root_warnings, unplanned_root_warnings
from nyl.engine.prepare.workspace import Workspace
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


def warnings(
    world: World, environments: tuple[str, ...] = ("dev", "prod"), find=unplanned_root_warnings
) -> dict[str, str]:
    """Commit the working tree as a pull request, and return the fix for each root."""
    base = world.git("rev-parse", "HEAD")
    head = world.commit(push=False)
    workspace = Workspace.open(world.root, world.environ, SystemClock(), lambda event: None)
    return {each.message.split("`")[1]: each.fix for each in find(ChangedFiles(workspace, base, head), environments)}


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
    assert list(warnings(world.remove(stack))) == [stack]


def test_a_stack_that_a_command_or_another_project_deploys_is_not_named(world: World) -> None:
    spec = {"files": ["live/**"], "command": ["terragrunt", "stack", "run", "apply"]}
    world.write("units/live.yaml", resource("units.gitops.nyl/v1", "Command", "live", spec))
    world.write("other/nyl.toml", "").write("other/terragrunt.stack.hcl", EDIT)
    assert warnings(world.write("live/terragrunt.stack.hcl", EDIT)) == {}
