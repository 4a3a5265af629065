"""`dependsOn` entries with `rerun: true`."""

from typing import Any

import pytest

from tests.support.worlds.declarations import command
from tests.support.worlds.world import World

pytestmark = pytest.mark.long

BOTH = ("-e", "dev", "-e", "edge")


def declare(world: World, producer: str, version: str, **spec: Any) -> World:
    world.write("units/producer.yaml", command(producer, ["echo", version], {"in": "dev"}, **spec))
    world.unit("ordered", labels={"in": "dev"}, dependsOn=[producer, {"unit": producer, "rerun": False}])
    world.unit("app", labels={"in": "dev"}, dependsOn=[{"unit": producer, "rerun": True}])
    return world.unit("cdn", labels={"in": "edge"}, dependsOn=[{"environment": "dev", "unit": producer, "rerun": True}])


def test_consumers_rerun_when_the_producer_changes_but_not_when_it_is_renamed(world: World) -> None:
    for name in ("dev", "edge"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    declare(world, "net", "1").initialise("dev", "edge").reconcile(*BOTH)

    declare(world.forget(), "net", "2").commit()
    world.reconcile()
    assert "the execution key of dependency dev/net changed" in world.plan("-e", "edge", "--explain", "cdn").stdout
    world.reconcile("-e", "edge")
    assert world.ran() == ["app", "cdn"]

    declare(world.forget(), "network", "2", movedFrom="net").commit()
    world.reconcile(*BOTH)
    assert world.ran() == []


def deployed(world: World, **net: Any) -> World:
    """Deploy `net`, which drifts when the file `up` is deleted, and its consumers in two environments."""
    for name in ("dev", "edge"):
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    steps = {"script": f"touch {world.tmp}/up", "verify": f"test -e {world.tmp}/up || exit 2", "teardown": "true"}
    declare(world, "net", "1").remove("units/producer.yaml").unit("net", labels={"in": "dev"}, **steps, **net)
    world.unit("indirect", labels={"in": "dev"}, dependsOn=[{"unit": "app", "rerun": True}])
    world.initialise("dev", "edge").reconcile(*BOTH)
    return world.forget()


def test_consumers_rerun_once_after_a_reapply_and_keep_their_keys(world: World) -> None:
    key = deployed(world, idempotent=True).stored("observed/units/app.yaml")["receipt"]["executionKey"]
    world.reconcile("--unit", "net", "--reapply", "--reason", "restart")
    assert "net ran again" in world.nyl("status", "-e", "dev", exits=2).stdout
    assert "dev/net ran again" in world.nyl("plan", "-e", "edge", "--explain", "cdn").stdout
    world.reconcile(*BOTH)
    world.reconcile(*BOTH)
    assert world.ran() == ["net", "app", "indirect", "cdn"]
    assert world.stored("observed/units/app.yaml")["receipt"]["executionKey"] == key


def test_consumers_rerun_after_the_producer_is_recreated(world: World) -> None:
    deployed(world).nyl("teardown", "-e", "dev", "--unit", "net", "--allow-dependents", exits=None)
    world.reconcile(*BOTH)
    assert world.ran() == ["net", "app", "indirect", "cdn"]


@pytest.mark.parametrize("idempotent", [True, False], ids=["automatic", "approved"])
def test_a_reviewed_drift_repair_reruns_consumers_in_one_run(world: World, idempotent: bool) -> None:
    deployed(world, idempotent=idempotent)
    (world.tmp / "up").unlink()
    world.nyl("verify", "-e", "dev", exits=3)
    plan = world.plan(*BOTH, "--preview")
    assert not plan.unit("app")["preview"].get("unchanged")
    (world.tmp / "plan.json").write_text(plan.stdout)
    world.reconcile(*BOTH, "--plan", world.tmp / "plan.json", *(() if idempotent else ("--approve", "dev/net")))
    assert world.ran() == ["net", "app", "indirect", "cdn"]


def test_receipts_of_an_earlier_release_rerun_nothing_until_the_producer_runs(world: World) -> None:
    deployed(world, idempotent=True)
    for unit in ("net", "app", "indirect"):
        world.edit_state(f"observed/units/{unit}.yaml", r"  dependencyRuns:.*\n(    .*\n)?", "")
    assert world.reconcile().environment()["written"] == []
    world.reconcile("--unit", "net", "--reapply", "--reason", "restart")
    world.reconcile()
    assert world.ran() == ["net", "app", "indirect"]
