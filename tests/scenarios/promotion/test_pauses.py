"""A rollback pauses the jobs that obey pauses, and warns everyone else."""

import pytest

from tests.support.faults import crashes
from tests.support.worlds.world import World


def release(world: World, version: str, **spec) -> str:
    return world.unit("app", script=f": {version}", idempotent=True, **spec).commit()


def pause(world: World):
    return world.report("status", "-e", "dev", exits=None).environment().get("pause")


@pytest.fixture
def paused(world: World) -> World:
    world.environment().unit("other").initialise()
    good = release(world, "v1")
    release(world, "v2")
    world.reconcile()
    world.reconcile("--source", good)
    return world.forget()


def test_a_job_stops_but_a_plain_reconcile_warns_and_continues(paused: World) -> None:
    page = paused.tmp / "status.html"
    paused.nyl("status", f"--report=html:{page}", exits=2)
    assert "dev was rolled back from" in page.read_text()
    assert "--source" in paused.nyl("verify", "-e", "dev").stderr
    assert "NYL-ENVIRONMENT-PAUSED" in paused.reconcile("--obey-pause", exits=2).stdout
    assert paused.ran() == []

    assert "NYL-ENVIRONMENT-RESUMED" in paused.reconcile().stdout
    assert (paused.ran(), pause(paused)) == (["app"], None)


def test_a_revert_needs_a_job_and_ends_the_pause(paused: World) -> None:
    release(paused, "v1")
    assert paused.plan().environment()["stateChanges"]
    paused.reconcile("--obey-pause")
    assert (paused.ran(), pause(paused)) == ([], None)


def test_neither_another_unit_nor_a_hold_ends_the_pause(paused: World) -> None:
    paused.unit("other", script=": changed").commit()
    paused.reconcile("--unit", "other")
    paused.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "Broken")
    paused.reconcile("--obey-pause", exits=2)
    assert pause(paused)


def test_the_job_of_the_restored_commit_keeps_the_pause(paused: World) -> None:
    paused.git("checkout", "HEAD^")
    paused.reconcile("--obey-pause")
    assert pause(paused)


def test_a_deployment_by_an_earlier_release_ends_the_pause(paused: World) -> None:
    head = paused.git("rev-parse", "HEAD")
    paused.edit_state("desired/environment.yaml", r"(?m)^sourceCommit: .*", f"sourceCommit: '{head}'")
    assert pause(paused) is None


def test_a_killed_rollback_pauses_before_and_after_its_import(world: World) -> None:
    world.environment().unit("app", script=crashes.waits(world), idempotent=True).initialise()
    release(world, "v2")
    world.reconcile()
    crashes.kill(crashes.start_until(world.forget(), ("app",), "--source", "HEAD^"))
    world.nyl("lease", "break", "-e", "dev", "--reason", "The runner was killed")

    assert "NYL-ENVIRONMENT-PAUSED" in world.reconcile("--obey-pause", exits=2).stdout
    world.nyl("recover", "-e", "dev", exits=None)
    assert pause(world)["restoredCommit"] == world.git("rev-parse", "HEAD^")
