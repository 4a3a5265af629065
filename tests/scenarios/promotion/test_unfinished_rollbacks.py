"""`nyl status` shows a rollback as unfinished until it has restored every unit."""

import shlex

import pytest

from tests.support.worlds.world import World

TOKEN = "NYL_SECRET_TOKEN"


def release(world: World, version: str, **spec) -> str:
    commit = world.unit("app", script=f": {version}", idempotent=True, **spec).commit()
    world.reconcile("-e", "dev", "--approve", "app")
    return commit


def pause_message(world: World) -> str:
    diagnostics = world.report("status", "-e", "dev", exits=2).diagnostics
    [message] = (each["message"] for each in diagnostics if each["code"] == "NYL-ENVIRONMENT-PAUSED")
    return message


@pytest.fixture
def failed(world: World) -> World:
    """A rollback in which `app` has failed before it started."""
    world.environ[TOKEN] = "value-of-the-token"
    world.environment().unit("other").initialise()
    for version in ("v1", "v2"):
        release(world, version, env={"secrets": {"TOKEN": "token"}})
    del world.environ[TOKEN]
    world.nyl("rollback", "-e", "dev", "--yes", exits=3)
    return world.forget()


def test_a_rollback_that_fails_before_its_unit_starts_is_failed_until_it_is_finished(failed: World) -> None:
    status = failed.report("status", "-e", "dev", exits=3)
    assert status.verdicts() == {"app": "failed", "other": "current"}
    assert "has not restored app." in status.stdout
    assert "was rolled back" not in status.stdout
    assert failed.nyl("status", "-e", "dev", exits=3).stderr.count("nyl reconcile") == 1

    failed.environ[TOKEN] = "value-of-the-token"
    [step] = status.environment()["incident"]["rollback"]
    failed.nyl(*shlex.split(step)[1:])

    assert failed.ran() == ["app"]
    assert "was rolled back" in pause_message(failed)


def test_a_held_unit_does_not_keep_a_rollback_unfinished(failed: World) -> None:
    failed.nyl("hold", "-e", "dev", "--unit", "app", "--reason", "keep")
    assert "was rolled back" in pause_message(failed)


def test_a_skipped_unit_does_not_keep_a_rollback_unfinished(world: World) -> None:
    world.environment().unit("other").initialise()
    good = release(world, "v1", forwardOnly=True)
    release(world.unit("other", script=": v2"), "v2", forwardOnly=True)
    world.reconcile("--source", good)
    assert "was rolled back" in pause_message(world)


def test_a_unit_that_waits_in_a_rollback_gets_a_fix_that_restores_it(world: World) -> None:
    world.environment().unit("other").initialise()
    good = release(world, "v1", approval="manual")
    release(world.unit("other", script=": v2"), "v2", approval="manual")
    world.reconcile("--source", good, exits=2)

    status = world.report("status", "-e", "dev", exits=2)

    assert "has not restored app." in status.stdout
    [fix] = (each["fix"] for each in status.diagnostics if each.get("unit") == "app")
    assert f"nyl rollback -e dev --revision {good}..{good[:12]} --yes --approve app" in fix
