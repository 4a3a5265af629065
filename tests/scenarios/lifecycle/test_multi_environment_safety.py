"""Option checks and teardown order in a reconcile of several environments."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.worlds.world import World

ALL = ("-e", "a", "-e", "b", "-e", "c")


def declare(world: World, address: str, *needs: str, **spec: Any) -> None:
    environment, name = address.split("/")
    depends = [dict(zip(("environment", "unit"), each.split("/"), strict=True)) for each in needs]
    spec = {"teardown": [f"./scripts/{name}.sh"], "dependsOn": depends} | spec
    world.unit(name, labels={"in": environment}, **spec)


def remove(world: World, *units: str) -> None:
    for unit in units:
        world.remove(f"units/{unit}.yaml")
    world.forget().commit()


@pytest.fixture
def world(tmp_path: Path) -> World:
    """The chain b/web -> c/api -> a/net -> a/base, which neither name order nor its reverse tears down."""
    world = World(tmp_path)
    for name in "abc":
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    declare(world, "a/base")
    declare(world, "a/net", dependsOn=["base"])
    declare(world, "c/api", "a/net")
    declare(world, "b/web", "c/api")
    return world.initialise(*"abc")


def test_an_invalid_name_in_the_last_environment_stops_all_of_them(world: World) -> None:
    refs = world.refs()
    for options, code in [
        (["--approve=b/nope"], "NYL-APPROVAL-INVALID"),
        ([f"--approve=b/web=sha256:{'0' * 64}"], "NYL-APPROVAL-INVALID"),
        (["--unit=a/base", "--unit=b/nope"], "NYL-UNIT-UNKNOWN"),
        (["--allow-teardown-of=b/nope"], "NYL-UNIT-UNKNOWN"),
    ]:
        assert world.reconcile(*ALL, *options, exits=1).codes == {code}
    assert (world.ran(), world.refs()) == ([], refs)


@pytest.mark.long
@pytest.mark.parametrize("options", [["--approve=a/net", "--approve=b/web"], ["--allow-dependents"]])
def test_consumers_are_torn_down_first_across_environments(world: World, options: list[str]) -> None:
    declare(world, "b/stays", "c/kept")  # makes c run before b
    declare(world, "c/kept")
    world.commit()
    world.reconcile(*ALL)
    remove(world, "base", "net", "api", "web")
    report = world.reconcile(*ALL, "--allow-teardown", *options)
    assert world.ran() == ["web", "api", "net", "base"]
    assert report.codes == {"NYL-PLAN-UNITS-LEAVING"}
    units = report.json["environments"]["c"]["units"]
    assert {name: each["result"] for name, each in units.items()} == {"kept": "current", "api": "removed"}


@pytest.mark.long
def test_a_producer_waits_for_a_consumer_that_may_not_be_torn_down(world: World) -> None:
    world.reconcile(*ALL)
    remove(world, "net", "api", "web")
    report = world.reconcile(*ALL, "--allow-teardown-of=a/net", "--allow-teardown-of=b/web", exits=2)
    assert world.ran() == ["web"]
    assert "NYL-TEARDOWN-HAS-DEPENDENTS" in report.codes
    assert "--allow-dependents" not in report.stdout + world.plan(*ALL).stdout


@pytest.mark.long
def test_the_second_run_does_not_retry_a_failed_teardown(world: World) -> None:
    teardown = {"command": ["./scripts/flaky.sh", "down"], "idempotent": True}
    declare(world, "a/flaky", script='[ "${1:-}" != down ]', teardown=teardown)
    world.commit()
    world.reconcile(*ALL)
    remove(world, "flaky", "net", "api", "web")
    world.reconcile(*ALL, "--allow-teardown", exits=3)
    assert world.ran() == ["flaky", "web", "api", "net"]
