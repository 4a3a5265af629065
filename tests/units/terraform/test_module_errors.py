"""The errors that fail a pull request although its unit waits for a producer or lacks a secret."""

from pathlib import Path

import pytest

from nyl.units.terraform.validation import is_module_error
from tests.support import tools
from tests.support.worlds import pipeline, terragrunt
from tests.support.worlds.declarations import from_unit, resource
from tests.support.worlds.world import World

MISSING_FILE = 'output "hash" { value = filesha256("built.zip") }\n'
TYPO = 'output "tag" { value = var.tga }\n'


@pytest.mark.parametrize(
    ("summary", "file", "block", "may_lack_files", "expected"),
    [
        ("Reference to undeclared input variable", "main.tf", "locals", True, True),
        ("Reference to undeclared input variable", "tests/a.tftest.hcl", "run", True, False),
        ("Error in function call", "main.tf", "locals", True, False),
        ("Error in function call", "main.tf", "locals", False, True),
        ("Missing required argument", "main.tf", 'provider "vault"', True, False),
        ("Missing required argument", "main.tf", 'module "db"', True, True),
        ("Module not installed", "main.tf", 'module "db"', False, False),
    ],
)
def test_only_errors_that_a_deployment_would_have_count(summary, file, block, may_lack_files, expected):
    diagnostic = {"severity": "error", "summary": summary, "range": {"filename": file}, "snippet": {"context": block}}
    assert is_module_error(diagnostic, may_lack_files=may_lack_files) == expected


def test_an_undefined_template_variable_is_not_a_missing_file():
    diagnostic = {"severity": "error", "summary": "Invalid function argument", "range": {"filename": "main.tf"}}
    detail = 'Invalid value for "vars" parameter: vars map does not contain key "tga", referenced at t.tpl:1,3-6.'
    assert is_module_error(diagnostic | {"detail": detail}, may_lack_files=True)


@pytest.fixture
def world(tmp_path: Path) -> World:
    tools.tofu()
    return World(tmp_path).environment()


def root(world, name, text="", kind="OpenTofu", labels=None, **spec):
    backend = f'terraform {{\n  backend "local" {{ path = "{world.tmp}/{name}.tfstate" }}\n}}\n'
    unit = resource("units.gitops.nyl/v1", kind, name, {"source": {"path": name}} | spec, labels)
    return world.write(f"{name}/main.tf", backend + text).write(f"units/{name}.yaml", unit)


def check(world: World, *, exits: int) -> str:
    world.commit(push=False)
    return world.plan("-e", "dev", "--preview", "--base", "main", exits=exits).stdout


@pytest.mark.tools
def test_a_failed_plan_fails_the_check_if_its_unit_is_edited_and_its_producers_are_idle(world):
    root(root(world, "network"), "app", MISSING_FILE, dependsOn=["network"]).commit()
    assert "could not be previewed" in check(root(world, "network", "# edited\n"), exits=2)
    assert "could not be planned" in check(world.write("app/more.tf", "locals {}\n"), exits=1)
    assert "could not be previewed" in check(root(world, "network", 'output "id" { value = 1 }\n'), exits=2)


@pytest.mark.tools
def test_a_producer_in_an_environment_that_is_not_planned_may_fix_a_failed_plan(world):
    root(world.environment("shared"), "dns", enabled="IN_SHARED")
    unit = (world.root / "units/dns.yaml").read_text()
    world.write("units/dns.yaml", unit.replace("IN_SHARED", '{{ environment.metadata.name == "shared" }}'))
    root(world, "network").commit()
    config = f'config = {{ path = "{world.tmp}/dns.tfstate" }}'
    reader = f'data "terraform_remote_state" "dns" {{\n  backend = "local"\n  {config}\n}}\n'
    assert "could not be previewed" in check(root(world, "app", reader, dependsOn=["network"]), exits=2)


@pytest.mark.tools
def test_a_module_with_unknown_inputs_is_validated_only_in_a_pull_request(world):
    world.unit("release", writes={"tag": "1"}).commit()
    root(world, "app", 'variable "tag" {}\n' + TYPO, variables={"tag": from_unit("release", "tag")})
    assert "the module is invalid: Reference to undeclared input variable" in check(world, exits=1)
    world.git("push", "-q", "origin", "main")
    world.plan("-e", "dev", "--preview", exits=2)


@pytest.mark.tools
@pytest.mark.parametrize("held", ["release", "app"])
def test_a_module_is_validated_although_it_cannot_run(world, held):
    root(world.unit("release"), "app", TYPO, dependsOn=["release"]).initialise()
    world.nyl("hold", "-e", "dev", "--unit", held, "--reason", "Freeze")
    check(world.write("README.md", ""), exits=2)
    assert "the module is invalid" in check(world.write("app/more.tf", "locals {}\n"), exits=1)


@pytest.mark.tools
def test_a_module_is_validated_although_it_awaits_a_promoted_value(world):
    pipeline.settled(world)
    values = {"tag": {"fromPromotion": {"path": pipeline.PATH, "value": "image"}}}
    pipeline.declare_path(world, planPullRequests=True).commit()
    root(world, "db", 'variable "tag" {}\n' + TYPO, labels={"in": "staging"}, variables=values).commit(push=False)
    assert "the module is invalid" in world.plan("-e", "staging", "--preview", "--base", "main", exits=1).stdout


@pytest.mark.tools
@pytest.mark.parametrize(
    ("file", "call", "error"),
    [
        ("db.tf", 'module "db" {\n  source = "../db"\n  size = 1\n  szie = 2\n}\n', "Unsupported argument"),
        ("db.tf", 'module "db" { source = "../db" }\n', "Missing required argument"),
        ("db.tf.json", '{"module": {"db": {"source": "../db", "size": 1, "szie": 2}}}', "Extraneous JSON"),
    ],
    ids=["misspelled", "missing", "json"],
)
def test_terraform_rejects_an_invalid_module_call(world, file, call, error):
    tools.terraform()
    world.unit("release", writes={"tag": "1"}).write("db/main.tf", 'variable "size" {}\n').commit()
    root(world, "app", 'variable "tag" {}\n', kind="Terraform", variables={"tag": from_unit("release", "tag")})
    assert error in check(world.write(f"app/{file}", call), exits=1)


@pytest.mark.tools
def test_validation_keeps_the_literal_variables_beside_a_reference(world):
    world.unit("release", writes={"tag": "1"}).write("app/db/main.tf", TYPO).commit()
    call = 'variable "tag" {}\nvariable "name" {}\nmodule "db" { source = "./${var.name}" }\n'
    root(world, "app", call, variables={"name": "db", "tag": from_unit("release", "tag")})
    assert "the module is invalid: Reference to undeclared input variable" in check(world, exits=1)


@pytest.mark.tools
def test_a_module_that_is_generated_from_an_unknown_value_is_not_validated(world):
    world.unit("release", writes={"tag": "1"}).commit()
    prepare = 'echo "locals { tag = $TAG }" > app/locals.tf'
    root(world, "app", env={"values": {"TAG": from_unit("release", "tag")}}, prepare=prepare, files=["app/*"])
    check(world, exits=2)


@pytest.mark.tools
def test_conflicting_provider_versions_fail_the_check_without_secrets(world):
    tools.providers()
    world.commit()
    root(
        world,
        "app",
        'terraform {\n  required_providers { random = "~> 4.0" }\n}\n',
        env={"optional": ["TF_CLI_CONFIG_FILE"]},
    )
    lock = 'provider "registry.opentofu.org/hashicorp/random" {\n  version = "3.9.0"\n}\n'
    world.write("app/.terraform.lock.hcl", lock).environ["NYL_WITHHELD_VARIABLES"] = "*"
    world.environ |= tools.TERRAFORM_ENVIRONMENT
    assert "~> 4.0" in check(world, exits=1)


@pytest.fixture
def stacks(world: World) -> World:
    tools.tool("terragrunt")
    return world.write("root.hcl", terragrunt.local_root(world.tmp)).write("module/main.tf", terragrunt.MODULE)


@pytest.mark.long
@pytest.mark.tools
def test_a_permanent_mock_fails_the_check_once_nyl_deploys(stacks):
    optional = terragrunt.dependency("../vpn", "skip_outputs = true", 'mock_outputs = { value = "none" }')
    text = terragrunt.stack("${dependency.vpn.outputs.value}", blocks=optional)
    terragrunt.declare(stacks.unit("other"), "dev/app", text).initialise()
    check(stacks.write("module/more.tf", "locals {}\n"), exits=0)
    stacks.reconcile("--source", "HEAD^", "--unit", "other")
    assert "which nyl never applies" in check(stacks, exits=1)


@pytest.mark.tools
def test_a_module_that_a_hook_may_complete_is_not_validated(stacks):
    hook = 'terraform {\nbefore_hook "generate" {\ncommands = ["plan"]\nexecute = ["true"]\n}\n}'
    stacks.unit("release", writes={"tag": "1"}).commit()
    owner = {"owner": from_unit("release", "tag")}
    terragrunt.declare(stacks, "dev/app", terragrunt.stack("a", blocks=hook), variables=owner)
    check(stacks.write("module/more.tf", TYPO), exits=2)


@pytest.mark.tools
def test_a_module_that_terragrunt_generates_from_an_unknown_value_is_not_validated(stacks):
    block = 'generate "tag" {\npath = "t.tf"\nif_exists = "skip"\ncontents = "locals { t = ${get_env("TAG", "")} }"\n}'
    stacks.unit("release", writes={"tag": "1"}).commit()
    env = {"values": {"TAG": from_unit("release", "tag")}}
    terragrunt.declare(stacks, "dev/app", terragrunt.stack("a", blocks=block), env=env)
    check(stacks, exits=2)
