"""The lists for [github] that `nyl discover` prints."""

import re
import tomllib

import pytest
import yaml

from nyl.engine.discovery.job_variables import job_variables, unexported_variables
from nyl.engine.discovery.secret_lists import secret_lists
from nyl.project.config import load_config
from nyl.units.outcomes import Failed, FailureCategory
from nyl.units.remedies import plan_remedy
from nyl.units.terraform.discovery import RootModule
from nyl.units.terraform.layouts.deployments import RootDeployment
from tests.units.terraform.analysis.test_input_discovery import tree_of

WORKFLOW = ".github/workflows/deploy.yml"


def env(**secrets):
    return {"env": {f"TF_VAR_{name}": f"${{{{ secrets.{secret} }}}}" for name, secret in secrets.items()}}


def printed(workflow, settings=""):
    text = workflow if isinstance(workflow, str) else yaml.safe_dump(workflow, sort_keys=False)
    tree = tree_of({"app/main.tf": 'variable "a" {}\nvariable "b" {}\n', WORKFLOW: text.rstrip()})
    instances = {"prod": RootModule(tree, "app", "tofu", {})}
    github = load_config(settings.encode()).github
    variables = unexported_variables(job_variables(tree, RootDeployment("app")), instances, github)
    return "".join(each.problem.partition("\n")[2] for each in secret_lists(tree, variables))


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
    assert text.startswith(f"  # {WORKFLOW}:2\n  # {WORKFLOW}:3\n")
    assert tomllib.loads(text) == {"variables": ["TF_VAR_a"]}


def test_a_list_is_printed_until_the_units_environment_has_it():
    text = printed(env(a="X"))
    assert printed(env(a="X"), f"[github.environments.dev]\n{text}")
    assert not printed(env(a="X"), f"[github.environments.prod]\n{text}")


def test_a_plan_that_lacks_a_variable_names_the_list():
    assert "`github.secrets`" in plan_remedy(Failed(FailureCategory.START, True, "No value for required variable"))
