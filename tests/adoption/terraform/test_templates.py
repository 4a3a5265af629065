"""The templates that `nyl discover` writes."""

from typing import Any

import pytest
import yaml

from nyl.adoption.terraform.review import AdoptionProblem
from nyl.adoption.terraform.templates import enabled_environments, fields_yaml, unit_yaml, with_enabled_environment
from nyl.adoption.terraform.units import ProposedUnit, TargetEnvironments
from nyl.project.templating.templates import Templates, TemplateText
from nyl.units.terraform.root_module import RootModule
from tests.support.source_trees import tree_of


def rendered(text: str, environment: str) -> Any:
    templates = Templates({"environment": {"metadata": {"name": environment}}})
    return yaml.safe_load(templates.render(TemplateText(text, "a.yaml", 1, "unit a", "a")))["spec"]


@pytest.mark.parametrize(
    "values",
    [
        ["small", "large", "large"],
        ["Bob's", "007", ""],
        ["a\nb", " '😀 ", "}}{"],
        [1, True, None],
        [["a"], ["b", {"c": 1}], ["a"]],
        [[], {}, {"a": {"b": None}}],
        [{"a": 1, "b": {"c": "x"}}, {"b": {"c": "y", "d": "line\n"}}, {"e": 2}],
    ],
)
def test_different_values_become_one_template_that_is_valid_yaml(values: list[Any]) -> None:
    specs = {name: {"field": value} for name, value in zip(("dev", "qa", "prod"), values, strict=True)}
    text = f"spec:\n{fields_yaml(specs)}"
    assert list(yaml.safe_load(text)["spec"]) == ["field"]
    assert text.count("field:") == 1
    for name, spec in specs.items():
        assert rendered(text, name) == spec


MISSING = "set-this-path-for-qa"


@pytest.mark.parametrize(
    ("field", "values", "expected"),
    [
        ("varFiles", {"dev": ["dev.tfvars"], "dev-eu": ["dev_eu.tfvars"], "prod": ["prod.tfvars"]}, ["qa.tfvars"]),
        ("varFiles", {"dev": ["all", "development"], "prod": ["all", "prod"]}, ["all", "qa"]),
        ("varFiles", {"dev": ["dev-tools/all", "dev"], "prod": ["dev-tools/all", "prod"]}, ["dev-tools/all", "qa"]),
        ("varFiles", {"prod-eu": ["prod", "prod-eu"], "prod-us": ["prod", "prod-us"]}, [MISSING]),
        ("varFiles", {"dev": ["dev"], "prod-eu": ["prod", "prod-eu"], "prod-us": ["prod", "prod-us"]}, ["qa"]),
        ("varFiles", {"dev": ["small"], "prod": ["large", "prod"]}, [MISSING]),
        ("varFiles", {"prod": ["prod.tfvars"]}, ["qa.tfvars"]),
        ("varFiles", {"prod": ["common.tfvars"]}, ["common.tfvars"]),
        ("backendFiles", {"prod": ["production.hcl"]}, [MISSING]),
        ("source", {"dev": {"path": "Dev/app"}, "prod": {"path": "prod/app"}}, {"path": "qa/app"}),
        ("source", {"dev": {"path": "Dev"}, "prod": {"path": "Prod"}}, {"path": MISSING}),
        ("workspace", {"dev": "blue", "prod": "green"}, "qa"),
        ("workspace", {"dev": "app-dev", "prod": "app"}, "app-qa"),
        ("variables", {"dev": {"workspace": 1}, "prod": {"workspace": 2}}, {"workspace": 2}),
    ],
)
def test_a_later_environment_gets_no_file_or_workspace_of_another(
    field: str, values: dict[str, Any], expected: Any
) -> None:
    text = "spec:\n" + fields_yaml({name: {field: value} for name, value in values.items()})
    assert {name: rendered(text, name)[field] for name in (*values, "qa")} == {**values, "qa": expected}


def test_every_environment_keeps_its_workspace_if_one_needs_quotes() -> None:
    specs = {"dev": {"workspace": "app-dev"}, "prod": {"workspace": " app"}}
    text = f"spec:\n{fields_yaml(specs)}"
    assert {name: rendered(text, name) for name in specs} == specs


def test_an_environment_is_added_to_the_enabled_line_of_an_earlier_release() -> None:
    text = with_enabled_environment('  enabled: {{ environment.metadata.name in ["dev"] }}\n', "prod")
    assert yaml.safe_load(text) == {"enabled": '{{ (environment.metadata.name in ["dev", "prod"]) | native }}'}
    assert enabled_environments(text) == ["dev", "prod"]


def test_a_long_review_comment_is_wrapped_outside_backticks() -> None:
    review = AdoptionProblem("Lacks:\na\nb", f"{'word ' * 21}`key: [a, b]`")
    instances = {"dev": RootModule(tree_of({"app/main.tf": ""}), "app", "tofu", {})}
    unit = ProposedUnit("app", "OpenTofu", "app", {}, instances, (review,))
    lines = unit_yaml(unit, TargetEnvironments((), {})).splitlines()
    assert lines[:5] == ["# Review: Lacks:", "#   a", "#   b", f"#   fix:{' word' * 21}", "#     `key: [a, b]`"]
