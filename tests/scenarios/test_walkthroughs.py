"""A project's ordinary sequences: deploying, changing, removing and holding units, and recovering from a killed run.

Each command continues from the state of the previous one. The other scenarios test the details of single commands.
"""

import json

import pytest

from tests.support.faults.crashes import die_at, kill, open_gate, runs, start_until
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.takeovers import dying_pair
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow

STATE_REFS = {"refs/heads/nyl/dev/desired", "refs/heads/nyl/dev/observed"}
EXECUTED = {"database": "executed", "migrate": "executed"}
CURRENT = {"database": "current", "migrate": "current"}
PLATFORM = {"tier": "platform"}


def edit_script(world: World, unit: str) -> None:
    path = f"scripts/{unit}.sh"
    world.write(path, (world.project / path).read_text() + "# Edited\n").commit()


def test_a_new_project_is_initialised_planned_and_deployed_in_order(world: World) -> None:
    inputs = world.tmp / "inputs.json"
    values = {"host": from_unit("database", "host")}
    world.pair().unit("migrate", values=values, script=f'cp "$NYL_INPUTS" "{inputs}"').commit()
    refused = world.nyl("reconcile", "-e", "dev", exits=1)
    assert "NYL-STATE-MISSING" in refused.stderr
    assert "nyl state init" in refused.stderr

    world.nyl("state", "init", "-e", "dev")
    plan = world.plan(exits=2)
    assert plan.json["kind"] == "PlanReport"
    assert (plan.unit("database")["action"], plan.unit("migrate")["action"]) == ("execute", "blocked")

    before = world.refs()
    deployed = world.reconcile()
    assert deployed.verdicts() == EXECUTED
    assert deployed.environment()["unitOrder"] == world.ran() == ["database", "migrate"]
    assert json.loads(inputs.read_text()) == {"host": "db-small"}
    assert world.refs().keys() == STATE_REFS | {"refs/heads/main"}
    for ref in STATE_REFS:
        assert world.git("rev-list", "--count", f"{before[ref]}..{ref}", cwd=world.origin) == "1"


@pytest.mark.long
def test_each_commit_runs_only_the_units_that_it_affects(reconciled: World) -> None:
    refs = reconciled.refs()
    assert reconciled.reconcile().verdicts() == CURRENT
    assert reconciled.refs() == refs

    reconciled.write("unrelated.txt", "x\n").commit()
    reconciled.reconcile()
    assert (reconciled.ran(), reconciled.state()) == ([], refs["refs/heads/nyl/dev/observed"])

    edit_script(reconciled, "database")
    assert reconciled.reconcile().verdicts() == {"database": "executed", "migrate": "current"}

    reconciled.environment(values={"size": "large"}).commit()
    assert reconciled.plan().verdicts()["database"] == "execute"
    assert reconciled.reconcile().verdicts() == EXECUTED
    assert reconciled.nyl("get", "output", "database/host", "-e", "dev").stdout == "db-large\n"
    assert reconciled.report("status", "-e", "dev").verdicts() == CURRENT


@pytest.fixture
def platform(tmp_path) -> World:
    """`cache`, which has a teardown, and its consumer `worker`, which is retained. Both are deployed."""
    return copied(tmp_path, _platform)


def _platform(world: World) -> World:
    teardown = 'echo delete-cache >> "$HOME/../ran.log"'
    world.environment(unitSelector={"matchLabels": PLATFORM})
    world.unit("cache", labels=PLATFORM, writes={"endpoint": "c1"}, teardown=teardown)
    world.unit("worker", labels=PLATFORM, values={"cache": from_unit("cache", "endpoint")}, deletionPolicy="Retain")
    world.initialise().reconcile()
    return world.forget()


@pytest.mark.long
def test_a_removal_is_announced_waits_for_permission_and_can_be_reverted(platform: World) -> None:
    platform.remove("units").commit()
    assert {each["unit"] for each in platform.plan().environment()["leaving"]} == {"cache", "worker"}
    platform.nyl("plan", "-e", "dev", "--fail-on-leaving", exits=1)

    waiting = platform.nyl("reconcile", "-e", "dev", exits=2)
    assert "NYL-TEARDOWN-PENDING" in waiting.stderr
    assert "NYL-PLAN-UNITS-LEAVING" in waiting.stderr
    assert "teardown, needs --allow-teardown:   cache (removed)" in waiting.stdout
    status = platform.report("status", "-e", "dev", exits=2)
    assert status.verdicts() == {"cache": "pending-teardown", "worker": "retained"}

    assert "NYL-TEARDOWN-HAS-DEPENDENTS" in platform.nyl("reconcile", "-e", "dev", "--allow-teardown", exits=2).stderr
    assert platform.ran() == []
    assert platform.reconcile("--allow-teardown", "--allow-dependents").verdicts()["cache"] == "removed"
    assert platform.ran() == ["delete-cache"]

    platform.git("revert", "--no-commit", "HEAD")
    platform.forget().commit()
    assert platform.reconcile().verdicts() == {"cache": "executed", "worker": "current"}
    assert platform.ran() == ["cache"]


def test_a_mistyped_selector_is_corrected_without_a_run(platform: World) -> None:
    platform.environment(unitSelector={"matchLabels": {"tier": "platfrom"}}).commit()
    platform.reconcile(exits=2)

    platform.environment(unitSelector={"matchLabels": PLATFORM}).commit()
    assert platform.reconcile().verdicts() == {"cache": "current", "worker": "current"}
    assert platform.ran() == []


def test_a_hold_defers_a_change_and_a_teardown_until_the_unit_is_resumed(platform: World) -> None:
    platform.nyl("hold", "-e", "dev", "--unit", "cache", "--reason", "Incident")
    edit_script(platform, "cache")
    assert platform.reconcile(exits=2).verdicts() == {"cache": "held", "worker": "current"}
    platform.nyl("teardown", "-e", "dev", "--unit", "cache", "--reason", "Rebuild")
    assert platform.ran() == []

    platform.nyl("resume", "-e", "dev", "--unit", "cache")
    platform.reconcile(exits=(0, 2))
    assert platform.ran()[0] == "delete-cache"


def test_a_lease_stops_other_writers_while_its_run_lives_and_after_it_is_killed(world: World) -> None:
    process = start_until(dying_pair(world), ["database", "migrate"])
    try:
        assert len(runs(world)) == 1
        refused = world.nyl("reconcile", "-e", "dev", exits=2)
        assert "NYL-LEASE-HELD" in refused.stderr
        assert "nyl lease break" in refused.stderr
        assert world.report("status", "-e", "dev", exits=(0, 2)).verdicts()["migrate"] == "running"
    finally:
        kill(process)
        open_gate(world)
    assert "NYL-LEASE-HELD" in world.reconcile(exits=2).codes

    world.nyl("lease", "break", "-e", "dev", "--reason", "runner was killed")
    assert "NYL-LEASE-BROKEN" in world.nyl("hold", "-e", "dev", "--unit", "migrate", exits=2).stderr


@pytest.mark.long
def test_a_killed_run_is_imported_and_its_uncertain_unit_waits_for_a_retry(world: World) -> None:
    die_at(dying_pair(world), "database", "migrate")
    assert world.reconcile(exits=4).verdicts() == {"database": "imported", "migrate": "uncertain"}
    for text in ("imported: [database]", "recovered: [migrate]", "leaseBroken:", "runner was killed"):
        assert text in world.message()
    assert world.state_refs().keys() == STATE_REFS

    status = world.nyl("status", "-e", "dev", exits=4)
    assert "NYL-UNIT-UNCERTAIN" in status.stderr
    assert "nyl recover" in status.stderr
    world.reconcile(exits=4)
    world.nyl("recover", "-e", "dev", "--unit", "migrate", "--retry", "--reason", "Checked")
    assert world.ran() == []

    assert world.reconcile().verdicts() == {"database": "current", "migrate": "executed"}
    assert world.ran() == ["migrate"]
