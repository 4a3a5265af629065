"""The deployments that are inferred from directory names, backends, argument files and `atlantis.yaml`."""

from typing import Any

import pytest

from nyl.adoption.terraform.layouts.argument_files import is_backend_file
from nyl.adoption.terraform.layouts.atlantis import read_projects
from nyl.adoption.terraform.layouts.deployments import ArgumentFile, AtlantisProject, RootDeployment, RootFacts
from nyl.adoption.terraform.layouts.inference import Layout, infer_deployments
from nyl.adoption.terraform.layouts.reading import read_layout
from nyl.units.terraform.environment_names import environment_directories
from nyl.units.terraform.root_module import RootModule
from tests.support.source_trees import tree_of

APP = RootFacts("app", frozenset({"size", "prefix", "region"}))


def project(*steps: Any) -> RootDeployment:
    """Return the deployment of an Atlantis project whose workflow has these steps."""
    document = {"projects": [{"dir": "app"}], "workflows": {"default": {"plan": {"steps": list(steps)}}}}
    files = {f"app/{name}": frozenset({"size"}) for name in ("a.tfvars", "b.tfvars", "a.tfbackend")}
    [deployment] = read_projects(document, ["app"], files)
    return deployment


@pytest.mark.parametrize(
    ("command", "needs_review"),
    [
        ("rm -rf .terraform/", False),
        ("rm -rf .terraform main.tf", True),
        ("echo planning", False),
        ("echo size=1 > a.auto.tfvars", True),
        ("./fetch-secrets.sh", True),
        ("terraform validate", False),
        ("terraform import a.b c", True),
        ("terraform apply -var-file=a.tfvars", True),
        ("terraform plan -no-color", False),
        ("terraform plan -var size=$SIZE", True),
        ("terraform plan -var size=[1]", True),
        ("terraform plan -var size", True),
    ],
)
def test_an_atlantis_command_with_an_unknown_effect_needs_a_review(command: str, needs_review: bool) -> None:
    assert [problem.disables for problem in project({"run": command}).problems] == [True] * needs_review


@pytest.mark.parametrize(
    ("command", "settings"),
    [
        ("terraform workspace select blue", {"workspace": "blue"}),
        ("terraform plan -var size=1", {"workspace": "default", "variables": {"size": "1"}}),
        ("terraform init -backend-config=key=app", {"workspace": "default", "backend": {"key": "app"}}),
    ],
)
def test_literal_arguments_of_an_atlantis_command_become_settings(command: str, settings: dict[str, Any]) -> None:
    assert project({"run": command}).settings == settings


def test_a_file_that_atlantis_passes_twice_keeps_its_last_position() -> None:
    init = {"init": {"extra_args": ["-backend-config=a.tfbackend"]}}
    deployment = project(init, {"plan": {"extra_args": [f"-var-file={name}.tfvars" for name in "aba"]}})
    assert (deployment.var_files, deployment.backend_files) == (("app/b.tfvars", "app/a.tfvars"), ("app/a.tfbackend",))


@pytest.mark.parametrize(
    ("step", "env"),
    [
        ({"name": "TF_VAR_size", "value": "1"}, {"values": {"TF_VAR_size": "1"}}),
        ({"name": "TF_VAR_size", "command": "echo 1"}, None),
        ({"name": "TF_WORKSPACE", "value": "blue"}, None),
    ],
)
def test_an_atlantis_env_step_is_copied_or_needs_a_review(step: dict[str, str], env: dict[str, Any] | None) -> None:
    deployment = project({"env": step})
    assert (deployment.settings.get("env"), bool(deployment.problems)) == (env, env is None)


def test_a_file_that_the_atlantis_server_may_pass_needs_a_review() -> None:
    files = [ArgumentFile("app/prod.tfvars", frozenset({"size"}), "app")]
    [deployment] = infer_deployments(Layout([APP], files, [RootDeployment("app", project=AtlantisProject("app"))]))
    [problem] = deployment.problems
    assert problem.disables
    assert "default workflow pass app/prod.tfvars?" in problem.problem


@pytest.mark.parametrize(("names", "expected"), [(["app-prod"], ["prod"]), (["blue", "green"], ["blue", "green"])])
def test_the_name_of_an_atlantis_project_can_name_its_environment(names: list[str], expected: list[str]) -> None:
    projects = [RootDeployment("app", project=AtlantisProject(name)) for name in names]
    assert [each.environment for each in infer_deployments(Layout([APP], (), projects))] == expected


def test_an_invalid_atlantis_file_disables_the_modules() -> None:
    [deployment] = infer_deployments(read_layout(tree_of({"atlantis.yaml": "projects: ["}), {}, [APP]))
    [problem] = deployment.problems
    assert problem.disables
    assert "Cannot read atlantis.yaml" in problem.problem


def test_a_module_that_atlantis_discovers_needs_no_project() -> None:
    tree = tree_of({"atlantis.yaml": "autodiscover: {mode: enabled}\nprojects: [{dir: other}]"})
    [deployment] = infer_deployments(read_layout(tree, {}, [APP]))
    assert not deployment.problems


@pytest.mark.parametrize(
    ("directories", "expected"),
    [
        (["envs/prod-eu/app"], ("prod-eu", "envs/*/app")),
        (["envs/blue/app", "envs/green/app"], ("blue", "envs/*/app")),
        (["infra/load", "infra/load/jobs", "infra/production", "infra/production/jobs"], ("load", "infra/*")),
        (["infra/iam", "infra/iam/users", "infra/production/jobs"], None),
        (["app-test", "app-prod"], ("test", "app-*")),
        (["dev-desktops", "prod-servers"], ("dev", "*-desktops")),
        (["test-desktops", "prod-servers"], None),
    ],
)
def test_a_parent_or_sibling_shows_that_a_directory_is_an_environment(
    directories: list[str], expected: tuple[str, str] | None
) -> None:
    found = environment_directories(directories).get(directories[0])
    assert (found and (found.environment, found.pattern)) == expected


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"prod.tfvars": "size", "blue.tfvars": "size"}, ["blue", "prod"]),
        ({"prod.tfvars": "size", "blue.tfvars": "region"}, ["prod"]),
        ({"envs/blue.tfvars": "size", "envs/green.tfvars": "size"}, ["blue", "green"]),
        ({"blue.tfbackend": "key", "green.tfbackend": "key"}, ["blue", "green"]),
    ],
)
def test_a_file_with_a_custom_name_can_be_an_environment(files: dict[str, str], expected: list[str]) -> None:
    arguments = [ArgumentFile(f"app/{path}", frozenset({name}), "app") for path, name in files.items()]
    assert [each.environment for each in infer_deployments(Layout([APP], arguments))] == expected


@pytest.mark.parametrize(
    ("names", "is_complete", "expected"),
    [({"bucket", "region"}, False, True), ({"bucket"}, True, False), ({"prefix"}, False, False)],
)
def test_a_file_that_completes_the_backend_and_sets_no_variable_is_a_backend_file(
    names: set[str], is_complete: bool, expected: bool
) -> None:
    root = RootFacts("app", APP.variables, is_backend_complete=is_complete)
    assert is_backend_file(root, ArgumentFile("app/dev.tfvars", frozenset(names), "app")) is expected


def test_a_computed_backend_has_the_values_of_known_variables() -> None:
    main = 'variable "stage" {}\nterraform {\nbackend "s3" { key = "${var.stage}/app" }\n}\n'
    module = RootModule(tree_of({"app/main.tf": main}), "app", "tofu", {"variables": {"stage": "dev"}})
    assert module.backend_settings == {"key": "dev/app"}


@pytest.mark.parametrize(("setting", "expected"), [('name = "app"', False), ('tags = ["app"]', True)])
def test_a_cloud_backend_uses_workspaces_unless_it_names_one(setting: str, expected: bool) -> None:
    tree = tree_of({"app/main.tf": f"terraform {{\ncloud {{\nworkspaces {{ {setting} }}\n}}\n}}\n"})
    assert RootModule(tree, "app", "tofu", {}).uses_workspaces is expected
