"""A release adds a resource to `db`, so that its rollback waits at a deletion."""

import pytest

from tests.support import tools
from tests.support.process.terminals import in_terminal
from tests.support.worlds import stacks
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.long]


@pytest.fixture
def released(world: World) -> World:
    tools.tofu()
    state = {"path": f"{world.tmp}/{{{{ environment.metadata.name }}}}.tfstate"}
    stacks.stack(stacks.module(world.environment("staging").environment("prod"), "a"), "db", backend=state)
    world.initialise("staging", "prod").reconcile("-e", "staging", "-e", "prod")
    stacks.module(world, "a", count=2).commit()
    world.reconcile("-e", "staging")
    return world


def resources(world: World) -> list[int]:
    return [len(stacks.resource_ids(world, name)) for name in ("staging", "prod")]


@pytest.mark.parametrize("options", [(), ("--unit", "db")])
def test_a_rollback_that_waits_stops_production(released: World, options) -> None:
    released.nyl("rollback", "-e", "staging", "--yes", *options, exits=2)
    assert "NYL-STAGE-ROLLED-BACK" in released.reconcile("-e", "prod", exits=2).codes

    released.write("README.md", "An edit\n").commit()
    released.reconcile("-e", "staging", exits=2)
    assert "NYL-STAGE-ROLLED-BACK" in released.reconcile("-e", "prod", exits=2).codes
    assert resources(released) == [2, 1]


def test_a_person_withdraws_a_rollback_that_waits(released: World) -> None:
    released.nyl("rollback", "-e", "staging", "--yes", exits=2)
    assert "NYL-ENVIRONMENT-RESUMED" in released.reconcile("-e", "staging", "--end-rollback").codes
    released.reconcile("-e", "prod")
    assert resources(released) == [2, 2]


def test_a_declined_return_to_an_older_commit_starts_no_pause(released: World) -> None:
    in_terminal(released, "reconcile -e staging --source HEAD~", "n\n", exits=2)
    released.reconcile("-e", "prod")
    assert resources(released) == [2, 2]


def test_a_job_that_returns_to_an_older_commit_and_waits_starts_a_pause(released: World) -> None:
    assert released.job("-e", "staging", "--source", "HEAD~", exits=2).unit("db", "staging")["cause"] == "unconfirmed"
    assert "NYL-STAGE-ROLLED-BACK" in released.job("-e", "prod", exits=2).codes
    assert resources(released) == [2, 1]


def test_a_terminal_asks_once_for_each_stage_and_continues(released: World) -> None:
    released.reconcile("-e", "prod")
    stacks.module(released, "a", count=1).commit()
    screen = in_terminal(released, "reconcile -e prod -e staging", "y\n", "y\n")
    assert "NYL-STAGE-UNFINISHED" not in "".join(screen.parts)
    assert resources(released) == [1, 1]
