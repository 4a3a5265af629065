"""Warnings about settings that do not reach a unit: a template in a default, or a database variable."""

from typing import Any

import pytest

from nyl.project.config import unrendered_default_warnings
from nyl.units.withheld import database_warnings
from tests.engine.projects import workspace
from tests.support.worlds.world import World


@pytest.mark.parametrize(
    ("settings", "lines"),
    [
        ('[units.Terraform]\nbackend = {key = "{{environment.metadata.name}}/app"}', [2]),
        ('[units.Terraform]\ntimeout = "1h"\nvarFiles = ["{{ values.size }}.tfvars"]', [3]),
        ('[units.Command]\nverify = "docker inspect -f {{.Id}} app"', []),
        ('[secrets]\nprovider = "sops"\nfile = "{{ environment.metadata.name }}.yaml"', []),
    ],
)
def test_only_nyls_variables_in_a_default_are_reported(world: World, settings: str, lines: list[int]) -> None:
    warnings = unrendered_default_warnings(workspace(world.write("nyl.toml", settings)).config)
    assert [each.location and each.location.line for each in warnings] == lines


@pytest.mark.parametrize(
    ("settings", "spec", "count"),
    [
        ("", {}, 1),
        ("", {"env": {"optional": ["AWS_*"]}}, 1),
        ("", {"env": {"optional": ["PG*"]}}, 0),
        ("", {"env": {"secrets": {"DATABASE_URL": "url"}}}, 0),
        ("", {"env": {"values": {"PGHOST": None}}}, 0),
        ('[units.Command.env]\npassthrough = ["PGHOST"]', {}, 0),
        ('[runner]\nvariables = ["MYSQL_HOST"]', {}, 0),
    ],
)
def test_a_database_is_reported_unless_any_unit_selects_one(
    world: World, settings: str, spec: dict[str, Any], count: int
) -> None:
    project = workspace(world.write("nyl.toml", settings).environment().unit("migrate", **spec).unit("web")).worktree
    units = project.render(project.environments["dev"]).units.values()
    environ = {"PGHOST": "db", "PGDATABASE": "shop"}
    assert len(list(database_warnings("dev", units, environ, project.config.runner_variables))) == count
