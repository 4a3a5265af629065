"""The order of deployment stages."""

import pytest

from nyl.cli.action.stage_rules import order_stages

LABELS = {"dev": {}, "eu": {"stage": "prod"}, "prod-us": {}, "staging": {}}


@pytest.mark.parametrize(
    ("lines", "producers", "expected"),
    [
        ("dev|*|prod-*, stage=prod", {}, "dev|staging|eu prod-us"),
        ("staging # not dev|missing", {}, "staging|dev eu prod-us"),
        ("dev eu|*|stage=prod", {}, "dev|prod-us staging|eu"),
        ("dev|*|eu prod-us", {"dev": {"staging"}, "eu": {"prod-us"}}, "staging|dev|prod-us|eu"),
        ("dev|*|eu prod-us", {"dev": {"eu"}}, "staging|eu prod-us|dev"),
    ],
)
def test_stages_follow_the_list_and_the_dependencies(lines: str, producers: dict[str, set[str]], expected: str) -> None:
    stages = order_stages(lines.split("|"), LABELS, {name: producers.get(name, set()) for name in LABELS})
    assert "|".join(map(" ".join, stages)) == expected
