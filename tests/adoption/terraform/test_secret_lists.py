"""The lists for [github] that `nyl discover` prints."""

import re
import tomllib

import pytest
import yaml

from nyl.adoption.terraform.job_variables import job_variables, other_job_variables
from nyl.adoption.terraform.layouts.deployments import RootDeployment
from nyl.adoption.terraform.secret_lists import secret_list_warnings
from nyl.adoption.terraform.variable_reviews import unexported_requests, unexported_variables
from nyl.core.diagnostics import NylError
from nyl.project.config import load_config
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.remedies import plan_remedy
from nyl.units.terraform.root_module import RootModule
from tests.support.source_trees import tree_of

WORKFLOW = ".github/workflows/deploy.yml"


def env(**secrets):
    return {"env": {f"TF_VAR_{name}": f"${{{{ secrets.{secret} }}}}" for name, secret in secrets.items()}}


def warning(workflow, settings=""):
    text = workflow if isinstance(workflow, str) else yaml.safe_dump(workflow, sort_keys=False)
    tree = tree_of({"app/main.tf": 'variable "a" {}\nvariable "b" {}\n', WORKFLOW: text.rstrip()})
    instances = {"prod": RootModule(tree, "app", "tofu", {})}
    github = load_config(settings.encode()).github
    variables = unexported_variables(job_variables(tree, RootDeployment("app")), instances, github)
    spec = {"env": {"optional": ["CLOUDFLARE_*", "GITHUB_OWNER"]}}
    tokens = unexported_requests(list(other_job_variables(tree)), instances, spec, github)
    return "".join(each.problem for each in secret_list_warnings(tree, [*variables, *tokens]))


def printed(workflow, settings=""):
    return "\n".join(line for line in warning(workflow, settings).splitlines() if line.startswith(" "))


@pytest.mark.parametrize(
    ("workflow", "expected"),
    [
        pytest.param({"jobs": {"x": env(a="X"), "y": env(b="Y", a="Y")}}, ["a=X", "a=Y b=Y"], id="two jobs"),
        pytest.param({"jobs": {"x": env(a="X", c="X"), "y": env(c="Y")}}, ["a=X"], id="undeclared"),
        pytest.param({"jobs": {"x": env(a="X")}, **env(a="W", b="W")}, ["a=X b=W"], id="inherited"),
        pytest.param({**env(a="W"), "jobs": {"x": {}, "y": env(a="Y")}}, ["a=W", "a=Y"], id="only inherited"),
        pytest.param({**env(a="W"), "jobs": {"x": {"env": {"TF_VAR_a": "text"}}}}, [], id="literal"),
        pytest.param({"jobs": {"x": {"steps": [env(a="X"), env(a="X", b="X")]}}}, ["a=X b=X"], id="steps agree"),
        pytest.param(
            {"jobs": {"x": {**env(b="J"), "steps": [env(a="X"), env(a="Y")]}}},
            ["a=X b=J", "a=Y b=J"],
            id="steps differ",
        ),
        pytest.param(f"jobs:\n x: {env(a='X')}\n y: {env(b='Y')}", ["a=X", "b=Y"], id="flow style"),
        pytest.param(f"]{env(a='X')}\n{env(a='Y', b='Y')}", ["b=Y", "a=X", "a=Y"], id="invalid YAML"),
    ],
)
def test_each_job_has_a_list(workflow, expected):
    lists = [tomllib.loads(text)["secrets"] for text in re.split(r"(?: *#.*\n)+", printed(workflow))[1:]]
    assert [" ".join(entries).replace("TF_VAR_", "") for entries in lists] == expected


def test_equal_lists_are_printed_once_with_their_locations():
    job = {"env": {"TF_VAR_A": "${{ vars.TF_VAR_A }}"}}
    text = printed(f"jobs:\n x: {job}\n y: {job}")
    assert text.startswith(f"  # {WORKFLOW}:2, job x\n  # {WORKFLOW}:3, job y\n")
    assert tomllib.loads(text) == {"variables": ["TF_VAR_a"]}


def test_a_list_is_printed_until_the_units_environment_has_it():
    text = printed(env(a="X"))
    assert printed(env(a="X"), f"[github.environments.dev]\n{text}")
    assert not printed(env(a="X"), f"[github.environments.prod]\n{text}")


def test_a_plan_that_lacks_a_variable_names_the_list():
    assert "`github.secrets`" in plan_remedy(Failed(FailureCategory.START, True, "No value for required variable"))


def test_a_withheld_secret_is_not_to_be_listed_again():
    assert "update" not in plan_remedy(Failed(FailureCategory.CREDENTIALS, True, "No value for required variable"))


@pytest.mark.parametrize("parameter", ["Region", "private-key"])
def test_a_reusable_workflows_parameter_must_be_replaced(parameter):
    text = printed({"on": {"workflow_call": {"secrets": {parameter: None}}}, **env(a=parameter)})
    assert f"the caller passes as {parameter}" in text
    with pytest.raises(NylError):
        load_config(f"[github]\n{text}".encode())


@pytest.mark.parametrize("environment", ["live", {"name": "live"}])
def test_a_jobs_environment_may_have_the_secrets(environment):
    text = warning({"jobs": {"x": {"environment": environment, **env(a="X")}}})
    assert "job x, environment: live\n" in text
    assert "Plans cannot read" in text
    assert "Plans cannot read" not in warning({"jobs": {"x": env(a="X")}})


def test_the_list_has_the_tokens_that_the_unit_requests():
    job = {"env": dict.fromkeys(["CLOUDFLARE_API_TOKEN", "SLACK_TOKEN", "GITHUB_OWNER"], "${{ secrets.X }}")}
    assert tomllib.loads(printed(job)) == {"secrets": ["CLOUDFLARE_API_TOKEN=X"]}
    assert not printed(job, f"[github]\n{printed(job)}")
