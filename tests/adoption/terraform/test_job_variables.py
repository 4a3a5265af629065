"""The variables that a repository's own jobs pass, and the review comments about them."""

from typing import Any
from unittest.mock import patch

import pytest

from nyl.adoption.terraform.job_variables import find_job_variables, job_variables
from nyl.adoption.terraform.layouts.deployments import AtlantisProject, RootDeployment
from nyl.adoption.terraform.review import AdoptionProblem, review_requirements, review_warnings
from nyl.adoption.terraform.terragrunt import TerragruntRoot
from nyl.adoption.terraform.variable_reviews import (
    review_job_variables,
    review_unset_variables,
    unreadable_module_warnings,
)
from nyl.project.github_settings import GitHubSettings
from nyl.units.terraform.root_module import RootModule
from tests.support.source_trees import tree_of

WORKFLOW = ".github/workflows/deploy.yml"
SECRET = "TF_VAR_user: ${{ secrets.USER }}\n"
MODULE = {"app/main.tf": 'variable "user" { default = null }\nvariable "tag" {}\n'}


def reviews(
    files: dict[str, str], defaults: dict[str, Any] | None = None, github: GitHubSettings | None = None, **spec: Any
) -> list[AdoptionProblem]:
    tree = tree_of(MODULE | files)
    module = TerragruntRoot if "app/terragrunt.hcl" in files else RootModule
    instances = {"dev": module(tree, "app", "tofu", (defaults or {}) | spec)}
    found = job_variables(tree, RootDeployment("app"))
    github = github or GitHubSettings()
    warnings = unreadable_module_warnings(found, instances, (defaults or {}) | spec, github)
    return [*review_job_variables(found, instances, spec, defaults or {}, github), *warnings]


@pytest.mark.parametrize(
    ("line", "source"),
    [
        ("TF_VAR_user: ${{ secrets.A }}  # the analyst", "secrets.A"),
        ("""env: {"TF_VAR_user": '${{vars.A}}', B: c}""", "vars.A"),
        ("TF_VAR_user: ${{ secrets.TF_VAR_OTHER }}", "secrets.TF_VAR_OTHER"),
        ('echo "TF_VAR_user=${{ secrets.A }}" >> $GITHUB_ENV', "secrets.A"),
        ("TF_VAR_user=${{ secrets.A }} tofu plan", "secrets.A"),
        ('tofu plan -var="user=${{ secrets.A }}" -out plan', "secrets.A"),
        ("tofu plan --var user='${{ secrets.A }}'", "secrets.A"),
        ("TF_VAR_user: ${{ secrets.A }} ${{ secrets.B }}", None),
        ("TF_VAR_user: ${{ secrets.A }},b", None),
        ("TF_VAR_user: ${{ secrets.A || 'b' }}", None),
        ("TF_VAR_user: ${{ secrets.callers-name }}", "secrets.callers-name"),
        ('tofu plan -var "user=${{ secrets.A }} b"', None),
        ("""tofu plan -var 'user="${{ secrets.A }}"'""", None),
        ("export TF_VAR_user ?= $(USER)", None),
        ("name: TF_VAR_user", None),
        ('extra_args: ["-var", "user=$USER"]', None),
        ("- -var\n- user=a", None),
        ("tofu plan -var \\\n  user=a", None),
    ],
)
def test_a_source_is_known_only_if_it_is_the_whole_value(line: str, source: str | None) -> None:
    assert [(each.name, each.source) for each in find_job_variables("f", line.encode())] == [("user", source)]


@pytest.mark.parametrize("line", ["  # TF_VAR_user: a", "-var-file user=a", "--env-var user=a", "MY_TF_VAR_user=a"])
def test_comments_and_similar_options_set_no_variable(line: str) -> None:
    assert not find_job_variables("f", line.encode())


@pytest.mark.parametrize("encoding", ["utf-8-sig", "cp1252"])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_encodings_and_line_endings_do_not_change_the_result(encoding: str, newline: str) -> None:
    content = f"# TF_VAR_café\n{SECRET}".replace("\n", newline).encode(encoding)
    assert [(each.location.line, each.source) for each in find_job_variables("f", content)] == [(2, "secrets.USER")]


def test_only_a_variable_that_the_unit_does_not_request_needs_an_edit_of_the_unit() -> None:
    workflow = f"{SECRET}TF_VAR_TAG: ${{{{ vars.TF_VAR_TAG }}}}\nTF_VAR_undeclared: a\n"
    [review] = reviews({WORKFLOW: workflow}, env={"optional": ["TF_VAR_tag"]})
    assert review.problem.endswith(f":\ntag ({WORKFLOW}:2)\nuser ({WORKFLOW}:1)")
    assert "list them in `secrets`" in review.fix
    assert "add `passthrough: [TF_VAR_user]` under spec.env" in review.fix
    assert "spec.env.optional" in review.hint
    assert not review.disables


def test_a_steps_output_is_exported_from_the_setup_action() -> None:
    [review] = reviews({WORKFLOW: "TF_VAR_user: ${{ steps.app.outputs.token }}"})
    assert "nyl-setup" in review.fix
    assert "[github]" not in review.fix


def test_the_advice_about_image_tags_is_printed_once() -> None:
    problems = [*reviews({WORKFLOW: "TF_VAR_user: a"}), *reviews({WORKFLOW: "TF_VAR_tag: a"})]
    warnings = review_warnings(("app", problem) for problem in problems)
    assert ["image tag" in warning.fix for warning in warnings] == [True, False]


def test_a_literal_value_is_never_repeated() -> None:
    [review] = reviews({"Makefile": "plan:\n\ttofu plan -var user=correct-horse\n"})
    assert "user (Makefile:2)" in review.problem
    assert "correct-horse" not in repr(review)


def test_a_required_variable_that_a_job_sets_is_reported_once() -> None:
    tree = tree_of({"app/main.tf": 'variable "user" {}\nvariable "tag" {}\n', WORKFLOW: SECRET})
    found = job_variables(tree, RootDeployment("app"))
    [review] = review_unset_variables(found, RootModule(tree, "app", "tofu", {}), {})
    assert review.problem == "Required variables have no value in the repository: tag."


@pytest.mark.parametrize("optional", [[], ["TF_VAR_tag"]])
def test_only_an_unlisted_variable_gets_the_advice_to_list_it(optional: list[str]) -> None:
    root = RootModule(tree_of({"app/main.tf": 'variable "tag" {}'}), "app", "tofu", {})
    [review] = review_unset_variables([], root, {"env": {"optional": optional}})
    assert "github.secrets" in review.fix
    assert ("spec.env.optional" in review.fix) != bool(optional)


@pytest.mark.parametrize("block", ["cloud", 'backend "remote"'])
def test_hcp_terraform_gets_one_review_instead_of_a_list_of_variables(block: str) -> None:
    tree = tree_of({"app/main.tf": f'terraform {{\n {block} {{}}\n}}\nvariable "tag" {{}}'})
    root = RootModule(tree, "app", "terraform", {})
    [review] = [*review_requirements(root), *review_unset_variables([], root, {})]
    assert "VCS connection" in review.fix
    assert ("cloud block" in review.fix) == (block != "cloud")
    assert root.unset_variables == ["tag"]


def test_a_remote_module_may_declare_any_variable_that_the_unit_lacks() -> None:
    files = {"app/main.tf": "", "app/terragrunt.hcl": 'terraform { source = "git::https://example.com/r//app" }'}
    assert not reviews(files)
    files[WORKFLOW] = SECRET
    [review] = reviews(files)
    assert review.problem.endswith(f"your jobs set:\nuser ({WORKFLOW})")
    assert not reviews(files | {"app/terraform.tfvars": 'user = "a"'})
    assert not reviews(files, {"env": {"optional": ["TF_VAR_*"]}}, GitHubSettings(secrets={"TF_VAR_user": "USER"}))


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ('get_env("RELEASE")', ["has no default for RELEASE"]),
        ('get_env("RELEASE", "")', ["will use its default for RELEASE"]),
        ('try(get_env("RELEASE"), "v1")', ["will use its default for RELEASE"]),
        ('get_env("GITHUB_TOKEN")', ["has no default for GITHUB_TOKEN"]),
        ('[get_env("HOME"), get_env("USER"), get_env("GITHUB_SHA"), get_env("EXPORTED"), get_env("SET", "")]', []),
    ],
)
def test_get_env_is_reviewed_unless_its_variable_is_set(value: str, expected: list[str]) -> None:
    tree = tree_of({"app/terragrunt.hcl": f"inputs = {{ a = {value} }}"})
    root = TerragruntRoot(tree, "app", "tofu", {"env": {"values": {"SET": "a"}}})
    for review, text in zip(root.review_environment_variables({"EXPORTED"}), expected, strict=True):
        assert text in review.problem
        assert "a rollback does not restore an exported value" in review.hint
        assert not review.disables


@pytest.mark.parametrize("path", ['"../root.hcl"', 'find_in_parent_folders("root.hcl")'])
def test_a_missing_include_is_reviewed(path: str) -> None:
    files = {"app/terragrunt.hcl": f"include {{ path = {path} }}"}
    [review] = TerragruntRoot(tree_of(files), "app", "tofu", {}).problems()
    assert "`include`" in review.problem
    assert not review.disables
    assert not list(TerragruntRoot(tree_of(files | {"root.hcl": ""}), "app", "tofu", {}).problems())


def test_an_archived_directory_may_need_a_jobs_build() -> None:
    tree = tree_of({"app/main.tf": 'data "archive_file" "a" { source_dir = "src" }'})
    [review] = review_requirements(RootModule(tree, "app", "tofu", {}))
    assert "`prepare: " in review.fix
    assert not review.disables
    assert not list(review_requirements(RootModule(tree, "app", "tofu", {"prepare": "make"})))


def test_one_alias_with_a_token_does_not_authenticate_the_others() -> None:
    tree = tree_of({"app/main.tf": 'provider "github" { token = var.a }\nprovider "github" { alias = "b" }'})
    [review] = review_requirements(RootModule(tree, "app", "tofu", {}))
    assert "GITHUB_TOKEN" in review.problem


def test_a_literal_in_another_job_is_still_reported() -> None:
    [review] = reviews({WORKFLOW: SECRET + "TF_VAR_user: admin"})
    assert f"user ({WORKFLOW}:1, {WORKFLOW}:2)" in review.problem
    assert "copy the values" in review.fix


def test_a_line_that_only_reads_the_variable_does_not_disagree() -> None:
    [review] = reviews({WORKFLOW: f"{SECRET}run: test -n $TF_VAR_user"})
    assert "from GitHub" in review.problem


def test_the_pasted_lines_keep_the_default_env_and_repeat_no_setting() -> None:
    github = GitHubSettings(secrets={"TF_VAR_user": "USER"})
    [review] = reviews({WORKFLOW: SECRET}, {"env": {"optional": ["AWS_*"]}}, github)
    assert review.fix.startswith("copy the default env from nyl.toml to spec.env, and add `passthrough: [TF_VAR_user]`")


def test_a_listed_variable_is_lacking_until_the_jobs_export_it() -> None:
    defaults = {"env": {"optional": ["TF_VAR_*"]}}
    assert reviews({WORKFLOW: SECRET}, defaults)
    assert not reviews({WORKFLOW: SECRET}, defaults, GitHubSettings(secrets={"TF_VAR_user": "USER"}))


def test_only_an_option_overrides_a_variable_file() -> None:
    files = {"app/terraform.tfvars": 'user = "a"'}
    option = {WORKFLOW: "-var user=${{ secrets.USER }}"}
    assert not reviews(files | {WORKFLOW: SECRET})
    assert not reviews(files | option, variables={"user": "b"})
    [review] = reviews(files | option)
    assert "remove it from the variable file" in review.fix


def test_an_environment_variable_overrides_terragrunts_inputs() -> None:
    assert reviews({WORKFLOW: SECRET, "app/terragrunt.hcl": 'inputs = { user = "a" }'})


@pytest.mark.parametrize(
    ("path", "is_searched"),
    [
        (".github/actions/plan/action.yaml", True),
        (".github/actions/nyl-setup/action.yml", True),
        ("actions/apply/action.yml", True),
        ("action.yml", True),
        ("transaction.yml", False),
        ("app/GNUmakefile", True),
        ("ops/common.mk", True),
        ("atlantis.yaml", True),
        (".github/workflows/nyl-plan.yml", False),
        (".github/actions/nyl/action.yml", False),
        ("other/Makefile", False),
        ("README.md", False),
    ],
)
def test_generated_workflows_and_other_modules_makefiles_are_ignored(path: str, is_searched: bool) -> None:
    assert bool(reviews({path: SECRET, "other/main.tf": ""})) == is_searched


def test_symlinks_are_followed_within_the_repository() -> None:
    [review] = reviews({"app/Makefile": "->../shared", "shared": "TF_VAR_user=a", "Makefile": "->/missing"})
    assert "user (app/Makefile:1)" in review.problem


def test_an_imported_atlantis_project_ignores_the_workflows_of_other_projects() -> None:
    tree = tree_of({"atlantis.yaml": "extra_args: [-var, user=a]"})
    assert not job_variables(tree, RootDeployment("app", project=AtlantisProject("app")))


def test_more_roots_and_workflows_list_no_more_directories() -> None:
    def listings(size: int) -> int:
        tree = tree_of({f".github/workflows/{number}.yml": SECRET for number in range(size)})
        with patch.object(tree, "files", wraps=tree.files) as files:
            for number in range(size):
                assert len(job_variables(tree, RootDeployment(f"stacks/{number}"))) == size
        return files.call_count

    assert listings(10) == listings(1)


def test_a_modules_makefile_also_applies_to_the_modules_under_it() -> None:
    tree = tree_of(MODULE | {"app/Makefile": SECRET, WORKFLOW: SECRET})
    found = job_variables(tree, RootDeployment("app/prod"))
    assert [each.location.file for each in found] == [WORKFLOW, "app/Makefile"]
