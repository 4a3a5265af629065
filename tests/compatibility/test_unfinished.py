"""Current code continues the failed attempts, twins, hotfixes and outdated tests that record_unfinished.py left."""

import pytest

from tests.compatibility.snapshot import since
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow


@pytest.fixture(params=since("0.3.0"))
def release(request: pytest.FixtureRequest) -> str:
    return request.param


def deploy(world: World, environment: str, *options: str, exits: int = 0) -> dict[str, str]:
    return world.reconcile("-e", environment, "--allow-teardown", *options, exits=exits).verdicts(environment)


def recover_worker(world: World, option: str) -> None:
    world.nyl("recover", "-e", "attempted", "--unit", "worker", option, "--reason", "Checked")


def test_a_reverted_attempt_protects_its_producer_until_it_is_retried(world: World) -> None:
    waiting = dict.fromkeys(("queue", "unproven"), "pending-teardown")
    assert deploy(world, "attempted", exits=3) == waiting | {"worker": "failed", "unstarted": "current"}
    assert world.ran() == []

    recover_worker(world, "--retry")
    assert deploy(world, "attempted", exits=2)["unproven"] == "pending-teardown"
    assert world.ran() == ["worker", "delete-queue"]


@pytest.mark.every_release
def test_an_attempt_can_be_discarded_without_a_run(world: World) -> None:
    recover_worker(world, "--unchanged")

    assert deploy(world, "attempted", exits=2)["worker"] == "current"
    assert world.ran() == ["delete-queue"]


def test_a_failed_command_is_torn_down_with_its_last_success_or_on_request(world: World) -> None:
    world.remove("units/worker.yaml").commit()

    deploy(world, "attempted", exits=2)
    assert world.ran() == ["delete-worker-1", "delete-queue"]

    world.forget().nyl("teardown", "-e", "attempted", "--unit", "unproven")
    assert world.ran() == ["delete-unproven"]


def test_a_twin_protects_its_resources_until_the_leaving_unit_is_forgotten(world: World) -> None:
    leaving = ("bucket", "zone")
    assert deploy(world, "twinned", exits=2) == dict.fromkeys(leaving, "pending-teardown") | {"storage": "current"}

    for unit in leaving:
        world.nyl("state", "forget", "-e", "twinned", "--unit", unit)
    world.reconcile("-e", "twinned", "-e", "receiving", "--allow-teardown")
    assert world.ran() == []


def test_a_hotfixs_tombstone_is_adopted_with_its_receipt_and_policy(world: World) -> None:
    recorded = world.stored("observed/units/cache.yaml", environment="patched")
    assert deploy(world, "patched", "--source", "hotfix") == {"api": "current", "cache": "retained"}

    assert deploy(world, "patched") == {"api": "executed", "cache": "current"}
    adopted = world.stored("observed/units/cache.yaml", environment="patched")
    assert (adopted["unit"], adopted["receipt"]) == (recorded["unit"], recorded["receipt"])

    world.remove("units/cache.yaml").commit()
    deploy(world, "patched")
    assert world.ran() == ["api", "delete-cache"]


@pytest.mark.parametrize("release", since("0.4.0"))
def test_a_spared_unit_is_torn_down_once_a_commit_removes_it(world: World) -> None:
    world.remove("units/cache.yaml").commit()

    assert deploy(world, "patched")["cache"] == "removed"
    assert sorted(world.ran()) == ["api", "delete-cache"]


@pytest.mark.parametrize("release", ["0.3.0"])
def test_a_hotfixs_tombstone_is_torn_down_only_on_request(world: World) -> None:
    """0.3.0 recorded such a tombstone like that of a unit with `deletionPolicy: Retain`."""
    world.remove("units/cache.yaml").commit()
    assert deploy(world, "patched")["cache"] == "retained"
    assert world.ran() == ["api"]

    world.nyl("teardown", "-e", "patched", "--unit", "cache")
    assert world.ran() == ["api", "delete-cache"]


def test_an_outdated_pass_is_tested_once_if_it_has_a_rerun_dependency(world: World, release: str) -> None:
    """Since 0.4.0, the reconcile that outdates the pass repeats the test."""
    owed = [] if release in since("0.4.0") else ["retested"]
    world.commit("Upgrade nyl")

    for _ in range(2):  # the second run reads the state that the first one wrote
        deploy(world, "outdated")
        assert world.ran() == owed
    for unit, result in {"retested": "pass", "untested": "pending"}.items():
        assert world.report("get", "unit", unit, "-e", "outdated").json["attestations"]["smoke"]["result"] == result


def test_a_recorded_failed_test_fails_the_run_without_running_again(world: World) -> None:
    world.commit("Upgrade nyl")

    assert deploy(world, "failing", exits=3) == {"red": "current"}
    world.nyl("status", "-e", "failing", exits=3)
    assert world.report("get", "unit", "red", "-e", "failing").json["attestations"]["smoke"]["result"] == "fail"
