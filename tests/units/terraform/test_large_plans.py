"""A plan's text is whole, or the plan is refused."""

import pytest

from nyl.units.outcomes import Failed
from nyl.units.terraform import held_output, plans
from tests.units.terraform.modules import LOCAL, Module

pytestmark = pytest.mark.tools

LARGE = """
resource "terraform_data" "a" {
  input = [for row in range(30) : [for column in range(40) : format("%01000d", column)]]
}
resource "terraform_data" "database" {
  input = "the last change"
}
"""


def test_a_plan_above_a_mebibyte_shows_its_last_change(module: Module) -> None:
    module.write(LOCAL + LARGE)
    text = module.planned().text
    assert text.index('"the last change"') > 1024 * 1024


def test_a_plan_above_the_limit_is_refused(module: Module, monkeypatch: pytest.MonkeyPatch) -> None:
    for holder in (held_output, plans):
        monkeypatch.setattr(holder, "MAX_PLAN_BYTES", 1024 * 1024)
    module.write(LOCAL + LARGE)
    outcome = module.look()
    assert isinstance(outcome, Failed)
    assert "larger than 1 MiB, so it cannot be shown for review" in outcome.message
