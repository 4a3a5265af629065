"""`nyl discover`."""

import re
from typing import Any

import pytest
import yaml

from nyl.action.setup.missing_plans import missing_plan_warnings
from nyl.core.manual import MAKEFILES
from nyl.core.text import is_name
from nyl.project.scaffold.workflow_templates import PLAN_WORKFLOW
from nyl.units.admission import requested_variables
from nyl.units.terraform.discovery import unit_names
from tests.engine.projects import workspace
from tests.support.editors import schema_errors
from tests.support.tools import terraform
from tests.support.worlds.s3_roots import RESOURCE, root
from tests.support.worlds.world import World

WORKSPACE = 'output "stage" { value = terraform.workspace }\n'


def reads(key: str, extra: str = "") -> str:
    config = f'config = {{ bucket = "b", key = "{key}" }}'
    return f'data "terraform_remote_state" "r" {{\n backend = "s3"\n {config}\n {extra}\n}}\n'


def discover(world: World, *arguments: str) -> dict[str, Any]:
    """Writes and validates the units, and returns them by name."""
    units = world.report("discover", "--write", *arguments).json["details"]["units"]
    world.nyl("validate")
    assert not [error for each in units for error in schema_errors(each["yaml"])]
    return {each["name"]: each for each in units}


@pytest.mark.slow
def test_adopts_a_repository_without_a_project(world: World) -> None:
    world.remove("nyl.toml").write("live/net/main.tofu", root("net"))
    world.write("live/app/main.tf", root("app") + 'module "m" {\n source = "../../lib"\n key = "net"\n}\n')
    world.write("lib/main.tf", 'variable "key" {}\n' + reads("${var.key}")).write("modules/unused/main.tf", RESOURCE)
    world.write("wrapped/main.tf", RESOURCE).write(
        "tg/terragrunt.hcl", 'terraform { source = "..//wrapped" }\n'
    ).commit()

    app, _, _ = yaml.safe_load_all(world.nyl("discover").stdout)
    assert not world.git("status", "--porcelain")
    assert app["kind"] == "OpenTofu"
    assert app["spec"] == {
        "source": {"path": "live/app"},
        "deletionPolicy": "Retain",
        "env": {"optional": ["AWS_*"]},
    }
    assert list(discover(world, "live/net")) == ["net"]
    assert yaml.safe_load(discover(world)["app"]["yaml"]) == app


@pytest.mark.slow
def test_units_that_could_change_the_wrong_resources_are_disabled(world: World) -> None:
    modules = {
        "original": root("same"),
        "copy": root("same"),
        "workspaces": root("workspaces") + WORKSPACE,
        "stateless": RESOURCE,
        "examples/demo": root("demo"),
        "broken": "resource {{{",
        "vars": root("vars"),
        "consumer": root("consumer") + reads("vars"),
        "ignored": root("ignored"),
        "fine": root("fine"),
    }
    for directory, text in modules.items():
        world.write(f"{directory}/main.tf", text)
    world.write("ignored/.gitignore", "*.tfvars\n").write("ignored/terraform.tfvars", "")
    world.write("vars/env/prod.tfvars", "").write("fine/terraform.tfvars", "")

    units = discover(world)

    assert len(units) == len(modules)
    assert [name for name, each in units.items() if each["enabled"]] == ["fine"]
    assert discover(world) == {}


@pytest.mark.slow
def test_dependencies_follow_workspaces_and_omit_cycles(world: World) -> None:
    world.write("net/main.tf", root("net") + WORKSPACE)
    world.write("same/main.tf", root("same") + reads("net", "workspace = terraform.workspace"))
    world.write("direct/main.tf", root("direct") + reads("env:/prod/net"))
    world.write("other/main.tf", root("other") + reads("net", 'workspace = "dev"'))
    world.write("a/main.tf", root("a") + reads("b")).write("b/main.tf", root("b") + reads("a"))

    units = discover(world, "-e", "prod", "--workspace", "{{ environment['metadata'].name }}")

    dependencies = {name: each["dependsOn"] for name, each in units.items() if each["dependsOn"]}
    assert dependencies == {"same": ["net"], "direct": ["net"], "a": ["b"]}
    assert {name for name, each in units.items() if each["review"]} == {"other", "b"}


@pytest.mark.slow
def test_a_fixed_state_is_enabled_in_one_environment_only(world: World) -> None:
    world.environment("dev").environment("prod", admission={"passthrough": []})
    world.write("a/main.tf", root("a")).write("b/main.tf", root("b"))

    assert discover(world, "a", "-e", "prod")["a"]["enabled"]
    assert not discover(world)["b"]["enabled"]


@pytest.mark.slow
def test_existing_files_are_kept_and_invalid_options_write_nothing(world: World) -> None:
    world.environment(unitSelector={"matchLabels": {"team": "a"}}).write("units/app.yaml", "mine: true\n")
    world.write("live/app/main.tf", root("app") + WORKSPACE).commit()

    world.nyl("discover", "--write", "--workspace", "not valid", exits=1)
    assert not world.git("status", "--porcelain")
    unit = yaml.safe_load(discover(world, "--workspace", "{module}-eu", "--kind", "opentofu")["live-app"]["yaml"])

    assert (unit["kind"], unit["metadata"]["labels"], unit["spec"]["workspace"]) == (
        "OpenTofu",
        {"team": "a"},
        "app-eu",
    )
    assert (world.project / "units/app.yaml").read_text() == "mine: true\n"


@pytest.mark.slow
def test_a_module_that_is_copied_to_another_environment_is_named_after_it(world: World) -> None:
    world.write("envs/dev/net/main.tf", root("dev-net")).write("envs/prod/net/main.tf", root("prod-net"))
    assert list(discover(world.write("envs/dev/cache/main.tf", root("dev-cache")))) == ["cache", "net"]
    assert list(discover(world.write("envs/prod/cache/main.tf", root("prod-cache")))) == ["cache-prod"]


@pytest.mark.slow
@pytest.mark.parametrize("default", ["", pytest.param("default = null", marks=pytest.mark.long)])
def test_the_pasted_lines_pass_the_secret_of_an_existing_workflow_to_the_unit(world: World, default: str) -> None:
    world.remove("nyl.toml").write("app/main.tf", root("app") + f'variable "analyst" {{ {default} }}\n')
    world.write(".github/workflows/deploy.yml", "env:\n  TF_VAR_analyst: ${{ secrets.ANALYST }}\n")
    printed = world.nyl("discover", "--write", "--kind", "OpenTofu", "-e", "prod").stderr
    assert "ANALYST" not in (world.root / "nyl.toml").read_text()

    [setting] = re.findall(r"(?s)# \.github/workflows/deploy\.yml:2\n.*?\]", printed)
    unit_line = "".join(re.findall("`(passthrough.+?)`", printed))
    assert bool(unit_line) == bool(default)
    edited = (world.root / "units/app.yaml").read_text().replace("  env:\n", f"  env:\n    {unit_line}\n")
    world.write("units/app.yaml", edited).write("nyl.toml", f"[github]\n{setting}\n")
    world.nyl("init", "--github", "--plan-only", "--action", "acme/nyl@v1")

    job = yaml.safe_load((world.root / PLAN_WORKFLOW).read_text())["jobs"]["plan"]
    [name] = requested_variables(yaml.safe_load(edited)["spec"], job["env"])
    assert (name, job["env"][name]) == ("TF_VAR_analyst", "${{ secrets.ANALYST }}")


def test_names_are_valid_and_unique() -> None:
    directories = ["", "dev/app", "prod/app", "a_b", "a-b", "A.B", "日本", "中国", "x" * 80, "x" * 81, "taken"]

    names = unit_names(directories, lambda name: name == "taken")

    assert len(set(filter(is_name, names.values())) - {"taken"}) == len(directories)
    assert (names[""], names["dev/app"]) == ("root", "dev-app")


@pytest.mark.slow
def test_copy_of_a_disabled_units_backend_is_disabled(world):
    assert not discover(world.write("a/main.tf", root("same")).write("a/prod.tfvars", ""))["a"]["enabled"]
    assert not discover(world.write("b/main.tf", root("same")))["b"]["enabled"]


@pytest.mark.slow
def test_workspace_selected_in_the_working_tree_needs_review(world):
    world.write("a/main.tf", root("a")).write("a/.terraform/environment", "prod")
    assert "NYL-MODULE-REVIEW" in world.report("discover").codes
    assert not discover(world)["a"]["enabled"]


def settings(unit: dict[str, Any], *fields: str) -> dict[str, list[Any]]:
    return {each["name"]: [each[field] for field in fields] for each in unit["environments"]}


@pytest.mark.slow
def test_environments_are_adopted_one_at_a_time_under_one_name(world: World) -> None:
    for name in ("dev", "prod"):
        world.write(f"envs/{name}/net/main.tf", root(f"{name}/net"))
        world.write(f"envs/{name}/app/main.tf", root(f"{name}/app") + reads(f"{name}/net"))

    assert discover(world, "-e", "dev", "envs/prod") == {}
    assert 'name in ["dev"]) | native }}' in discover(world, "-e", "dev", "envs/dev")["app"]["yaml"]
    app = discover(world, "-e", "prod", "envs/prod")["app"]

    assert 'name in ["dev", "prod"]) | native }}' in app["yaml"]
    assert (app["dependsOn"], settings(app, "path")) == (["net"], {"prod": ["envs/prod/app"]})
    assert discover(world) == discover(world, "-e", "prod") == {}


@pytest.mark.slow
def test_files_are_paired_by_environment_and_resolve_remote_states(world: World) -> None:
    partial = 'terraform {\n backend "s3" {}\n}\nvariable "env" {}\n' + RESOURCE
    world.write("net/main.tf", partial).write("app/main.tf", partial + reads("${var.env}/net"))
    for module in ("net", "app"):
        for name in ("dev", "prod"):
            world.write(f"{module}/env/{name}/terraform.tfvars", f'env = "{name}"\n')
            world.write(f"{module}/env/{name}/backend.tfvars", f'bucket = "b"\nkey = "{name}/{module}"\n')
    world.write("app/env/qa/terraform.tfvars", 'env = "qa"\n')

    app = discover(world)["app"]

    assert settings(app, "status") == {"dev": ["ready"], "prod": ["ready"], "qa": ["disabled"]}
    assert settings(app, "backendFiles")["prod"] == [["app/env/prod/backend.tfvars"]]
    assert app["dependsOn"] == ["net"]


def test_synonyms_in_atlantis_projects_are_one_environment(world: World) -> None:
    projects = [
        {"name": "app-production", "dir": "app", "workspace": "production"},
        {"name": "db-production", "dir": "db", "workflow": "prod"},
    ]
    workflows = {"prod": {"plan": {"steps": ["init", {"plan": {"extra_args": ["-var-file=prod.tfvars"]}}]}}}
    world.write("app/main.tf", root("app")).write("db/main.tf", root("db")).write("db/prod.tfvars", "size = 1\n")

    units = discover(world.write("atlantis.yaml", yaml.safe_dump({"projects": projects, "workflows": workflows})))

    assert settings(units["app"], "workspace") == {"prod": ["production"]}
    assert settings(units["db"], "varFiles") == {"prod": [["db/prod.tfvars"]]}


@pytest.mark.slow
def test_versions_are_not_copied_into_units(world: World) -> None:
    for name, version in {"old": "v1.5.7\r\n", "floating": "latest"}.items():
        world.write(f"{name}/main.tf", root(name)).write(f"{name}/.terraform-version", version)
    for name, constraint in {"exact": "= 1.8.0", "range": ">= 1.8.0"}.items():
        world.write(f"{name}/main.tf", root(name) + f'terraform {{ required_version = "{constraint}" }}\n')
    units = discover(world.write("app/main.tf", root("app")).write(".terraform-version", "1.9.0"))
    versions = {name: yaml.safe_load(unit["yaml"])["spec"].get("version") for name, unit in units.items()}
    assert versions == {"old": None, "floating": None, "app": None, "exact": None, "range": None}


@pytest.mark.slow
def test_a_module_with_a_local_module_in_a_submodule_is_ready(world: World) -> None:
    library = World(world.tmp / "library").write("main.tf", "")
    library.commit()
    world.git("submodule", "add", library.origin, "vendor")
    world.write(
        "app/main.tf", 'terraform {\n backend "s3" { key = "a" }\n}\nmodule "m" { source = "../vendor" }\n'
    ).commit()
    assert "vendor" not in str(discover(world)["app"])


@pytest.mark.slow
def test_atlantis_projects_are_imported(world: World) -> None:
    for name in ("app", "net", "unlisted"):
        world.write(f"{name}/main.tf", root(name))
    projects = [
        {"dir": "app", "workspace": "prod", "workflow": "w", "terraform_version": "v1.9.0", "depends_on": ["n"]},
        {"dir": "app", "workspace": "dev", "workflow": "on-server"},
        {"dir": "net", "workspace": "prod", "name": "n"},
    ]
    steps = ["init", {"plan": {"extra_args": ["-var-file", "../vars/$WORKSPACE.tfvars"]}}]
    world.write("atlantis.yaml", yaml.safe_dump({"projects": projects, "workflows": {"w": {"plan": {"steps": steps}}}}))

    units = discover(world.write("vars/prod.tfvars", "size = 1\n"))

    assert settings(units["app"], "status", "workspace", "varFiles") == {
        "prod": ["ready", "prod", ["vars/prod.tfvars"]],
        "dev": ["disabled", "dev", []],
    }
    assert (units["app"]["dependsOn"], units["unlisted"]["enabled"]) == (["net"], False)
    assert "1.9.0" in units["app"]["yaml"]


def statuses(report: dict[str, Any]) -> dict[str, str]:
    """Returns the status or the reason for skipping, by directory."""
    details = report["details"]
    skipped = {each["path"]: each["reason"] for each in details["skipped"]}
    return skipped | {each["path"]: each["status"] for unit in details["units"] for each in unit["environments"]}


@pytest.mark.slow
@pytest.mark.linux  # macOS cannot store these file names
def test_a_problem_in_one_directory_affects_only_that_directory(world: World) -> None:
    chain = "".join(f" l{index + 1} = local.l{index}\n" for index in range(500))
    cases = {
        "fine": ("", "ready"),
        "deep": (f'locals {{\n l0 = "./x"\n{chain}}}\nmodule "m" {{ source = local.l500 }}\n', "invalid"),
        "no workspace name": (WORKSPACE, "invalid"),
        ".Git": ("", "unsupported-path"),
        "accent": ('variable "é" {}\n', "review"),
        "dangling": ("", "disabled"),
        "latin1": ("", "disabled"),
        "consumer": (reads("latin1"), "disabled"),
        "values": ("", "disabled"),
        "conflict": ("", "disabled"),
    }
    for directory, (text, _) in cases.items():
        world.write(f"{directory}/main.tf", root(directory) + text)
    world.write("values/terraform.tfvars", "a = = 1").write("latin1/caf\udce9.txt", "")
    world.write("conflict/.terraform.lock.hcl", '<<<<<<< HEAD\nprovider "a/b/c" {}\n=======\n>>>>>>> other\n')
    (world.project / "dangling/shared.tf").symlink_to("../missing.tf")
    world.write("units", "a file").write("environments/default.yaml", "replicas: 1\n")

    report = world.report("discover", "--write", "--workspace", "{module}").json

    assert statuses(report) == {directory: status for directory, (_, status) in cases.items()}
    assert {"nyl-units/fine.yaml", "nyl-environments/default.yaml"} <= set(report["details"]["written"])
    world.nyl("validate")


@pytest.mark.slow
def test_a_unit_is_ready_only_if_it_needs_no_edit(world: World) -> None:
    cases = {
        "ssh": ('module "m" { source = "../modules/net" }', "ready"),
        "unpinned": ('module "m" { source = "example/net/aws" }', "ready"),
        "token": ('provider "acme" { api_token = "example" }', "ready"),
        "ignored": ('output "a" { value = [file("${path.module}/keys/a.pem")] }', "disabled"),
        "site": ('output "a" { value = fileset("../dist", "**") }', "disabled"),
        "provider": ('resource "acme_site" "a" {}', "review"),
        "script": ('resource "terraform_data" "a" {\n provisioner "local-exec" { command = "make" }\n}', "review"),
        "missing": ('module "m" { source = "../modules/missing" }', "review"),
        "outside": ('output "a" { value = file("../../key.pub") }', "review"),
        "lock": ("", "review"),
    }
    for directory, (text, _) in cases.items():
        world.write(f"{directory}/main.tf", f"{root(directory)}{text}\n")
    world.write("modules/net/main.tf", 'module "m" { source = "git@git.example.com:a/b.git?ref=v1" }\n')
    world.write(".gitignore", "*.hcl\n*.pem\ndist/\n")
    world.write("lock/.terraform.lock.hcl", "").write("ignored/keys/a.pem", "")

    report = world.report("discover").json

    assert statuses(report) == {"modules/net": "child"} | {name: status for name, (_, status) in cases.items()}
    assert ["SSH_AUTH_SOCK" in unit["yaml"] for unit in report["details"]["units"]].count(True) == 1


@pytest.mark.parametrize(("listed", "status"), [("AWS_PROFILE", "ready"), ("AW*", "ready"), ("GOOGLE_*", "review")])
def test_a_default_env_must_list_a_variable_for_each_provider(world: World, listed: str, status: str) -> None:
    world.write("nyl.toml", f'[units.Terraform.env]\noptional = ["{listed}"]\n').write("a/main.tf", root("a"))
    assert statuses(world.report("discover", "--kind", "Terraform").json) == {"a": status}


@pytest.mark.slow
def test_unnamed_production_is_not_deployed_as_default(world: World) -> None:
    for directory in ("iac/shop/app", "iac/shop-staging/app", "iac/dns"):
        world.write(f"{directory}/main.tf", root(directory))
    world.write("billing/main.tf", root("prod/billing"))

    units = {unit["name"]: unit for unit in world.report("discover").json["details"]["units"]}

    assert {name: settings(unit, "status") for name, unit in units.items()} == {
        "app": {"staging": ["ready"], "default": ["disabled"]},
        "billing": {"default": ["disabled"]},
        "dns": {"default": ["ready"]},
    }
    assert "`nyl discover -e prod --write iac/shop` and `nyl discover --write`" in units["app"]["review"][0]["fix"]
    discover(world, "-e", "prod", "iac/shop")
    app = discover(world)["app"]
    assert ('name in ["prod", "staging"]) | native }}' in app["yaml"], app["review"]) == (True, [])


@pytest.mark.slow
def test_a_module_uses_the_files_of_its_own_account(world: World) -> None:
    for account in ("billing", "network"):
        world.write(
            f"{account}/vpc/main.tf", 'terraform {\n backend "s3" { key = "vpc" }\n}\nvariable "bucket" {}\n' + RESOURCE
        )
        world.write(f"{account}/config/backend.tfvars", f'bucket = "{account}"\n')

    unit = discover(world)["network-vpc"]

    files = ["network/config/backend.tfvars"]
    assert settings(unit, "status", "backendFiles", "varFiles") == {"default": ["ready", files, files]}


@pytest.mark.slow
def test_terragrunt_units_are_adopted_without_running_their_commands(world: World) -> None:
    shared = f'terraform_binary = "terraform"\nlocals {{ a = run_cmd("touch", "{world.tmp}/ran", get_env("STAGE")) }}\n'
    world.write("terragrunt.hcl", shared + 'terraform { source = "${get_parent_terragrunt_dir()}/lib" }\n')
    units = {
        "net": "",
        "app": 'dependency "net" { config_path = "../net" }',
        "old": 'exclude {\n if = true\n actions = ["all"]\n}',
        "maybe": 'exclude {\n if = get_env("DEPLOY", "no") == "no"\n actions = ["all"]\n}',
    }
    for name, text in units.items():
        world.write(f"live/prod/{name}/terragrunt.hcl", f"include {{ path = find_in_parent_folders() }}\n{text}\n")
    world.write("lib/main.tf", RESOURCE)

    found = discover(world)

    assert {name: unit["enabled"] for name, unit in found.items()} == {"app": True, "net": True, "maybe": True}
    assert [found["app"][key] for key in ("kind", "dependsOn")] == ["Terraform", ["net"]]
    assert "  deletionPolicy: Retain\n  terragrunt: true\n" in found["app"]["yaml"]
    assert "    - STAGE\n" in found["app"]["yaml"]
    assert "dependsOn" not in found["app"]["yaml"]
    assert not (world.tmp / "ran").exists()


def test_terragrunt_modules_and_stacks_get_no_units(world: World) -> None:
    world.write("live/terragrunt.stack.hcl", 'unit "db" { source = "../aws/db" }\n').write("aws/db/main.tf", RESOURCE)
    world.write("common.hcl", 'terraform { source = "${get_repo_root()}/aws//net" }\n').write("own/main.tf", root("a"))
    world.write("aws/net/main.tf", 'terraform {\n backend "s3" {}\n}\n' + RESOURCE).write("typo/main.tf", "terraform {")

    report = world.report("discover").json

    assert statuses(report) == {
        "live": "terragrunt-stack",
        "aws/db": "terragrunt",
        "aws/net": "terragrunt",
        "own": "ready",
        "typo": "disabled",
    }


@pytest.mark.slow
@pytest.mark.parametrize("trees", [{"shop": "prod", "tools": "sandbox"}, {"shop": "prod"}])
def test_a_root_does_not_use_the_files_of_another_tree(world: World, trees) -> None:
    for directory in ("shop/dns", "tools/ci"):
        world.write(f"{directory}/main.tf", root(directory).replace(' bucket = "b"\n', "") + 'variable "size" {}')
    for tree, name in trees.items():
        world.write(f"{tree}/tfvars/{name}.tfvars", "size = 1")
        world.write(f"{tree}/tfvars/{name}.tfbackend", f'bucket = "{name}"')
    units = discover(world)
    assert settings(units["dns"], "varFiles") == {"prod": [["shop/tfvars/prod.tfvars"]]}
    assert "shop/" not in units["ci"]["yaml"]


def test_a_terragrunt_unit_is_reviewed_like_a_plain_one(world: World) -> None:
    variables = "".join(f'variable "{name}" {{}}\n' for name in ("token", "size", "region", "zone"))
    world.write("module/main.tf", root("app") + variables + reads("unmanaged"))
    world.write("root.hcl", 'inputs = { region = "a" }').write("app/terraform.tfvars", 'zone = "a"')
    config = 'include { path = "../root.hcl" }\nterraform { source = "../module" }\ninputs = { size = 1 }'
    text = discover(world.write("app/terragrunt.hcl", config))["app"]["yaml"]
    assert yaml.safe_load(text)["spec"]["env"] == {"optional": ["AWS_*", "TF_VAR_token"]}
    assert "no value in the repository: token." in text
    assert "matches no unit" in text


@pytest.mark.slow
def test_remote_modules_share_one_warning_and_get_env_needs_a_review(world: World) -> None:
    config = 'terraform { source = "git::https://example.com/modules//app" }\ninputs = { a = get_env("RELEASE") }\n'
    world.write("api/terragrunt.hcl", config).write("web/terragrunt.hcl", config)
    world.write(".github/workflows/deploy.yml", "env:\n  TF_VAR_analyst: ${{ secrets.ANALYST }}\n")
    report = world.report("discover")
    [warning] = [each["message"] for each in report.diagnostics if "analyst" in each["message"]]
    assert "Also in web" in warning
    assert ["no default for RELEASE" in unit["yaml"] for unit in report.json["details"]["units"]] == [True, True]


def test_a_utf16_workflow_is_reported_as_not_searched(world: World) -> None:
    world.write("app/main.tf", root("app")).write(".github/workflows/deploy.yml", "env: {}\n".encode("utf-16"))
    assert any("UTF-16" in each["message"] for each in world.report("discover").diagnostics)


def test_the_next_steps_are_printed_once(world: World) -> None:
    world.write("a/main.tf", root("a") + WORKSPACE).write("b/main.tf", root("b") + WORKSPACE)
    text = world.nyl("discover", "--write").stdout
    for advice in ("bootstrap", "no other step", "dependsOn: [{unit: NAME}]", "{{ values.size }}"):
        assert text.count(advice) == 1
    assert "does not wait for staging" not in text


@pytest.mark.slow
def test_a_module_without_an_environment_can_be_assigned_as_printed(world: World) -> None:
    for name in ("envs/staging", "envs/prod", "dns"):
        world.write(f"{name}/main.tf", root(name))
    world.commit()
    assert "default does not wait for staging" in world.nyl("discover", "--write").stdout
    world.git("clean", "-fd")
    world.nyl("discover", "-e", "prod", "--write", "dns")
    others = world.nyl("discover", "--write")
    assert "default" not in others.stdout + others.stderr
    assert "prod" in (world.root / "units/dns.yaml").read_text()


@pytest.mark.slow
def test_a_later_environment_needs_its_own_variable_file_once_it_is_enabled(world: World) -> None:
    world.write("app/main.tf", root("app") + WORKSPACE)
    for name in ("dev", "dev_eu", "prod"):
        world.write(f"app/{name}.tfvars", "")
    text = discover(world, "--workspace", "{{ environment.metadata.name }}")["app"]["yaml"]
    world.environment("qa").nyl("validate")

    [error] = (
        world.write("units/app.yaml", text.replace('"prod"]', '"prod", "qa"]')).report("validate", exits=1).diagnostics
    )
    assert "app/qa.tfvars" in error["message"]


@pytest.mark.slow
def test_a_disabled_unit_requests_its_variables_and_needs_only_the_advised_edit(world: World) -> None:
    world.write("app/main.tf", root("app") + WORKSPACE + 'variable "key" {}\nvariable "size" {}\n')
    world.write("app/dev.tfvars", "size = 1").write("app/prod.tfvars", "size = 2")
    world.write(".github/workflows/deploy.yml", "env:\n  TF_VAR_key: ${{ secrets.KEY }}\n")
    assert MAKEFILES in world.nyl("discover", "--write").stdout

    text = (world.root / "units/app.yaml").read_text()
    assert yaml.safe_load(text)["spec"]["env"] == {"optional": ["AWS_*", "TF_VAR_key"]}
    assert "passthrough" not in text
    [warning] = missing_plan_warnings(workspace(world).worktree)
    assert warning.fix.endswith("then remove `false and` from `spec.enabled`")
    assert not world.report("discover", "--write").json["details"]["written"]


@pytest.mark.tools
@pytest.mark.long
def test_a_requested_variable_fails_without_a_value_and_yields_to_a_variable_file(world: World) -> None:
    world.environ["PATH"] = f"{terraform().parent}:{world.environ['PATH']}"
    backend = f'terraform {{\n backend "local" {{ workspace_dir = "{world.tmp}/states" }}\n}}\n'
    module = 'variable "size" {}\nresource "terraform_data" "a" { input = var.size }\n'
    text = discover(world.environment().write("app/main.tf", backend + module))["app"]["yaml"]
    world.write("units/app.yaml", text.replace("enabled: false", "enabled: true")).initialise()
    assert "No value for required variable" in world.plan(exits=None).stdout

    world.write("app/terraform.tfvars", 'size = "from-file"').commit()
    assert "from-file" in world.plan(environ={"TF_VAR_size": "exported"}).stdout


def test_a_default_env_must_list_the_variables_of_a_terragrunt_unit(world: World) -> None:
    world.write("nyl.toml", '[units.Terraform.env]\noptional = ["GOOGLE_*"]\n')
    world.write("a/main.tf", root("a")).write("a/terragrunt.hcl", "")
    [unit] = world.report("discover", "--kind", "Terraform").json["details"]["units"]
    assert "AWS_*" in str(unit["review"])


def test_a_module_whose_kind_differs_by_environment_gets_a_file_for_each(world: World) -> None:
    for name, tool in {"dev": "opentofu", "prod": "terraform"}.items():
        world.write(f"envs/{name}/app/main.tf", root(name)).write(f"envs/{name}/app/.{tool}-version", "1.9.0")
    units = world.report("discover").json["details"]["units"]
    assert {unit["file"]: unit["kind"] for unit in units} == {
        "units/app-dev.yaml": "OpenTofu",
        "units/app-prod.yaml": "Terraform",
    }


@pytest.mark.slow
@pytest.mark.parametrize("is_added_later", [False, True])
def test_a_custom_environments_own_root_is_deployed_in_that_environment(world: World, is_added_later: bool) -> None:
    for directory in ("infra/load/jobs", "infra/production", "infra/production/jobs"):
        world.write(f"{directory}/main.tf", root(directory))
    if is_added_later:
        world.nyl("discover", "--write")
    world.write("infra/load/main.tf", root("infra/load"))
    deployments = (each for unit in discover(world).values() for each in unit["environments"])
    assert [each["name"] for each in deployments if each["path"] == "infra/load"] == ["load"]


def test_a_new_environment_does_not_select_the_existing_units(world: World) -> None:
    world.environment("dev").unit("db").write("envs/prod/app/main.tf", root("app")).nyl("discover", "--write")
    prod = yaml.safe_load((world.project / "environments/prod.yaml").read_text())
    assert prod["spec"]["unitSelector"] == {"matchLabels": {"discovered": "true"}}


@pytest.mark.slow
def test_an_edited_unit_is_not_enabled_in_another_environment(world: World) -> None:
    world.write("envs/dev/app/main.tf", root("dev")).write("envs/prod/app/main.tf", root("prod"))
    world.nyl("discover", "--write", "-e", "dev", "envs/dev")
    file = world.project / "units/app.yaml"
    file.write_text(file.read_text().replace("spec:\n", "spec:\n  variables: {size: 1}\n"))
    before = file.read_text()
    report = world.report("discover", "--write", "-e", "prod", "envs/prod").json
    assert "have the right spec.variables for prod?" in str(report)
    assert file.read_text() == before


@pytest.mark.slow
def test_an_atlantis_project_runs_after_a_unit_that_exists_already(world: World) -> None:
    projects = [{"dir": "live/net", "name": "n"}, {"dir": "live/app", "depends_on": ["n"]}]
    world.write("atlantis.yaml", yaml.safe_dump({"projects": projects}))
    world.write("live/net/main.tf", root("net")).write("live/app/main.tf", root("app"))
    world.nyl("discover", "--write", "live/net")
    [app] = world.report("discover").json["details"]["units"]
    assert app["dependsOn"] == ["net"]
