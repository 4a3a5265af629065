"""The edits of `spec.enabled` that messages suggest."""

import pytest

from nyl.engine.rules.advice.enabled_edits import disabling_edit, enabled_value, enabling_edit, intended_environments

LISTED = """'{{ (environment.metadata.name in ["dev", "qa"]) | native }}'"""
NEVER = """'{{ (false and environment.metadata.name in ["qa"]) | native }}'  # Remove `false and` after the review."""


@pytest.mark.parametrize(
    ("value", "environment", "edit"),
    [
        ("false  # Remove this line after the review.", "qa", "remove `enabled: false`"),
        (f'{LISTED}  # Add "prod" after the review.', "prod", 'add `"prod"` to the list in `spec.enabled`'),
        ('{{ environment.metadata.name in ["dev"] }}', "prod", 'add `"prod"` to the list in `spec.enabled`'),
        (NEVER, "qa", "remove `false and` from `spec.enabled`"),
        (NEVER, "prod", 'remove `false and` from `spec.enabled` and add `"prod"` to the list in `spec.enabled`'),
        ("'{{ values.queue | native }}'", "prod", "make `spec.enabled` true for prod"),
    ],
)
def test_the_edit_that_enables_a_unit_fits_its_line(value: str, environment: str, edit: str) -> None:
    assert enabling_edit(value, [environment]) == edit


@pytest.mark.parametrize(
    ("value", "remaining", "edit"),
    [
        (LISTED, ["dev"], 'remove `"qa"` from the list in `spec.enabled`'),
        (NEVER.replace("false and ", ""), ["dev"], "insert `false and` before `environment` in `spec.enabled`"),
        ("", [], "set `enabled: false` in `spec`"),
        ("", ["dev"], """set `enabled: '{{ (environment.metadata.name in ["dev"]) | native }}'` in `spec`"""),
        ("'{{ values.queue | native }}'", ["dev"], "make `spec.enabled` false for qa"),
    ],
)
def test_the_edit_that_disables_a_unit_keeps_its_other_environments(value: str, remaining: list, edit: str) -> None:
    assert disabling_edit(value, ["qa"], remaining) == edit


def test_a_variable_named_enabled_is_not_the_units_setting() -> None:
    assert enabled_value("spec:\n  variables:\n    enabled: false\n") == ""
    assert enabled_value("spec:\n# note\n  variables:\n    enabled: true\n  enabled: false\n") == "false"


def test_a_constant_path_is_enabled_only_where_it_belongs() -> None:
    assert intended_environments(NEVER, "database", ["dev", "qa"]) == ["qa"]
    assert intended_environments(LISTED, "envs/prod/db", ["prod", "test"]) == ["prod"]
