"""`nyl init --github` in projects whose pull requests would have no plan."""

import pytest

from nyl.action.setup.missing_plans import missing_plan_warnings
from tests.engine.projects import workspace
from tests.support.kubernetes.chart_projects import declare_publication, declare_target

INIT = ("init", "--github", "--plan-only", "--action", "acme/nyl@v1")


def warnings(world):
    return list(missing_plan_warnings(workspace(world).worktree))


def test_targets_need_a_publication_unit_or_the_recipe(world):
    declare_target(world, "dev")
    [warning] = warnings(world)
    assert "`nyl diff-tree`" in warning.fix
    assert warnings(world.environment().unit("a")) == [warning]
    declare_publication(world)
    assert not warnings(world)


def test_a_plan_needs_one_enabled_unit(world):
    [warning] = warnings(world.environment())
    assert "no environment has a unit" in warning.message
    [warning] = warnings(world.unit("a", enabled=False))
    assert "every unit is disabled" in warning.message
    assert not warnings(world.unit("b"))


@pytest.mark.slow
@pytest.mark.parametrize("enabled", [True, False])
def test_init_promises_a_plan_only_for_an_enabled_unit(world, enabled):
    result = world.environment().unit("a", enabled=enabled).nyl(*INIT)
    assert ("to see its plan" in result.stdout) == ("They plan" in result.stdout) == enabled
    assert ("every unit is disabled" in result.stderr) != enabled


@pytest.mark.slow
def test_plan_only_creates_the_sample_project_without_a_warning(world):
    report = world.report(*INIT, "sample", cwd=world.tmp)
    assert "units/greeting.yaml" in report.json["details"]["written"]
    assert not report.diagnostics
