"""A handwritten step keeps a rollback without any input, however it selects its environments."""

import pytest

from tests.support.actions.events import push

SELECTIONS = {"one name": {"environment": "dev"}, "a selector": {"selector": "tier=live"}}


@pytest.fixture
def merged(world):
    """Roll back `dev`, and return the commit of a later edit of the README."""
    world.environment(labels={"tier": "live"}).environment("prod", labels={"tier": "live"})
    world.unit("app", idempotent=True).initialise("dev", "prod").reconcile()
    world.unit("app", script=": broken", idempotent=True).commit()
    world.reconcile("-e", "dev", "-e", "prod")
    world.nyl("rollback", "-e", "dev", "--yes")
    return world.forget().write("README.md", "An edit\n").commit()


def test_a_step_with_default_inputs_names_the_option_that_continues(world, runner, merged):
    stopped = runner(push(merged)).run_action(command="reconcile", environment="dev")
    assert (stopped.step("run").code, world.ran()) == (2, [])
    assert "`nyl reconcile -e dev --end-rollback` in a terminal" in stopped.step("run").summary
    assert "no units" not in stopped.text


@pytest.mark.parametrize("selection", SELECTIONS.values(), ids=list(SELECTIONS))
def test_a_step_stops_unless_it_has_warn(world, runner, merged, selection):
    stopped = runner(push(merged)).run_action(command="reconcile", approve_workflow="approve.yml", **selection)
    assert (stopped.step("run").code, world.ran()) == (2, [])
    assert "Approve the changes in `dev`" in stopped.step("run").summary

    ended = runner(push(merged)).run_action(command="reconcile", on_pause="warn", **selection)
    assert (ended.failed, world.ran()) == (False, ["app"])
