"""Tearing down a whole environment skips a script that never succeeded. See docs/operations/teardown.md."""

import shlex

import pytest

from tests.support.process.processes import Invocation
from tests.support.worlds.world import World

ALL = ("teardown", "-e", "dev", "--all")
DELETE_STATE = ("state", "delete", "-e", "dev", "--teardown")


def declare(world: World, name: str, **spec: object) -> World:
    """Declare a unit that creates and deletes a directory."""
    directory = world.tmp / "cloud" / name
    return world.unit(name, script=f"mkdir {directory}", teardown=f"rm -r {directory}", **spec)


def directories(world: World) -> set[str]:
    return {each.name for each in (world.tmp / "cloud").iterdir()}


@pytest.fixture
def failed(world: World) -> World:
    """`reports` uses `disk`, and has failed because someone else's directory exists. `later` never started."""
    (world.tmp / "cloud/reports").mkdir(parents=True)
    declare(declare(world.environment(), "disk"), "web")
    declare(declare(world, "reports", dependsOn=["disk"]), "later", dependsOn=["reports"])
    world.initialise().reconcile(exits=3)
    return world.forget()


def printed_commands(call: Invocation) -> list[list[str]]:
    (warning,) = (each for each in call.diagnostics if each.get("unit") == "reports")
    return [shlex.split(line)[1:] for line in warning["fix"].split("`")[1::2]]


def test_the_script_and_its_producer_stay_and_the_rest_is_torn_down(failed: World) -> None:
    planned = failed.report("plan", "-e", "dev", "--teardown", "--all", exits=2)
    stopped = failed.report(*ALL, exits=2)

    assert [planned.unit(name)["action"] for name in ("reports", "disk", "web")] == ["blocked", "blocked", "teardown"]
    for call in (planned, stopped, failed.report("status", "-e", "dev", exits=2)):
        assert call.unit("reports")["cause"] == "never-succeeded"
        assert printed_commands(call) == printed_commands(stopped)
    failed.report(*ALL, exits=2)
    failed.reconcile("--allow-teardown", exits=2)
    assert (directories(failed), failed.ran()) == ({"reports", "disk"}, [])


@pytest.mark.parametrize("typed", [ALL, DELETE_STATE], ids=["all", "delete-state"])
@pytest.mark.parametrize("is_own", [True, False])
def test_the_printed_commands_finish_the_teardown(failed: World, typed: tuple[str, ...], is_own: bool) -> None:
    _plan, tear_down, forget, repeat = printed_commands(failed.report(*typed, exits=2))
    assert tuple(repeat) == typed

    failed.nyl(*(tear_down if is_own else forget))
    failed.nyl(*repeat)

    failed.reconcile(exits=None)
    assert (directories(failed), failed.ran()) == (set() if is_own else {"reports"}, [])


def test_the_skipped_script_can_be_kept_as_a_unit(failed: World) -> None:
    failed.report(*ALL, exits=2)
    failed.nyl("recover", "-e", "dev", "--unit", "reports", "--abandon-teardown", "--reason", "mistake")
    assert failed.reconcile(exits=3).verdicts()["reports"] == "failed"


def test_a_script_that_failed_after_a_success_is_torn_down(world: World) -> None:
    (world.tmp / "cloud").mkdir()
    declare(world.environment(), "reports").initialise().reconcile()
    declare(world, "reports", values={"version": 2}).commit()
    world.reconcile(exits=3)
    assert (world.report(*ALL).verdicts(), directories(world)) == ({"reports": "removed"}, set())
