"""The order in which one reconcile deploys environments, and the stages that precede each."""

from types import SimpleNamespace

import pytest

from nyl.engine.rules.promotions.stages import earlier_stages, reconcile_order, release_stages
from nyl.project.github_settings import GitHubSettings
from tests.engine.builders import environment


def project(names, **settings):
    environments = {name: environment(name) for name in names}
    return SimpleNamespace(environments=environments, config=SimpleNamespace(github=GitHubSettings(**settings)))


@pytest.mark.parametrize(
    ("order", "reads", "settings"),
    [
        ("dev staging production", {}, {}),
        ("stg live prd", {}, {}),
        ("prd stg", {}, {"stages": ("prd", "*")}),
        ("prd stg", {}, {"stages": ("dev", "*")}),
        ("network dev alpha prod", {"dev": {"network"}}, {}),
        ("staging prod dev", {"dev": {"prod"}}, {}),
        ("dev prod", {"dev": {"unselected"}}, {}),
    ],
)
def test_stages_are_deployed_in_order_and_each_environment_after_its_producers(order, reads, settings):
    producers = {name: reads.get(name, set()) for name in sorted(order.split())}
    assert reconcile_order(project(producers, **settings), producers) == tuple(order.split())


def test_only_the_earlier_lines_of_the_same_pipeline_precede_an_environment():
    producers = {"dev": set(), "bank-dev": set(), "prod-net": set(), "prod-app": {"prod-net"}}
    teams = project(producers, pipelines={"bank": "bank-*", "shop": "*"})
    assert earlier_stages(teams, "prod-app", producers) == ["dev"]


@pytest.mark.parametrize(
    ("paths", "stages"),
    [
        ([], {"dev": 0, "canary": 1, "staging": 1, "prod": 2}),
        ([("staging", "canary")], {"dev": 0, "staging": 1, "canary": 2, "prod": 3}),
        ([("staging", "canary"), ("canary", "staging")], {"dev": 0, "canary": 1, "staging": 1, "prod": 2}),
    ],
)
def test_a_release_passes_through_the_stages_and_along_the_paths(paths, stages):
    declared = project(sorted(stages))
    declared.declared = declared.environments
    declared.promotion_paths = {
        path: SimpleNamespace(from_environment=path[0], to_environment=path[1]) for path in paths
    }
    assert list(release_stages(declared, sorted(stages)).items()) == list(stages.items())
