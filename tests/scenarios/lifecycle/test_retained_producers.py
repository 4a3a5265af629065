"""A retained unit keeps the producers behind its scripts: data -> seed -> ready -> server."""

import pytest

from tests.support.worlds.declarations import from_unit

ALL = ("teardown", "-e", "dev", "--all")


def deploy(world, elsewhere=(), policy="Retain", **seed):
    """Deploy the chain in `dev`, except for the units that are in `edge` instead."""
    places = {name: "edge" if name in elsewhere else "dev" for name in ("server", "ready", "seed", "data")}
    environments = sorted(set(places.values()))

    def declare(name, producer, **spec):
        other = None if places[producer] == places[name] else places[producer]
        values = {"id": from_unit(producer, "id", other)}
        world.unit(name, labels={"in": places[name]}, writes={"id": name}, values=values, **spec)

    for name in environments:
        world.environment(name, unitSelector={"matchLabels": {"in": name}})
    world.unit("server", labels={"in": "dev"}, writes={"id": "server"}, teardown=["true"])
    declare("ready", "server")
    declare("seed", "ready", **seed)
    world.unit("data", labels={"in": places["data"]}, dependsOn=["seed"], teardown=["true"], deletionPolicy=policy)
    world.initialise(*environments)
    for name in environments:
        world.reconcile("-e", name)
    return world


def remove(world, names, environment="dev", exits=0):
    for name in names.split():
        world.remove(f"units/{name}.yaml")
    world.commit()
    return world.reconcile("-e", environment, "--allow-teardown", exits=exits)


def test_tearing_down_everything_spares_the_server_each_time(world):
    deploy(world)
    for _ in range(2):
        assert world.report(*ALL, exits=2).unit("server")["detail"] == "used by data"
    assert set(world.reconcile().verdicts().values()) == {"current"}
    forced = world.report(*ALL, "--allow-dependents").verdicts()
    assert forced == {"server": "removed", "ready": "released", "seed": "released", "data": "released"}


@pytest.mark.parametrize(
    ("commits", "seed"),
    [
        (["data seed ready server"], {}),
        (["data", "seed", "ready", "server"], {}),
        (["data seed", "ready server"], {"forwardOnly": True}),
    ],
    ids=["one commit", "one commit each", "a migration"],
)
def test_a_removed_server_stays_until_the_tombstone_is_forgotten(world, commits, seed):
    deploy(world, **seed)
    for names in commits[:-1]:
        remove(world, names)
    assert "nyl state forget -e dev --unit data" in remove(world, commits[-1], exits=2).stdout
    assert world.reconcile("--allow-teardown", exits=2).unit("server")["detail"] == "used by data"
    assert world.report(*ALL, exits=2).unit("server")["detail"] == "used by data"
    world.nyl("state", "check", "-e", "dev")
    world.nyl("state", "forget", "-e", "dev", "--unit", "data")
    assert world.reconcile("--allow-teardown").verdicts()["server"] == "removed"


def test_a_tombstone_that_inherited_producers_returns_without_running(world):
    remove(deploy(world), "data seed ready")
    world.git("revert", "--no-commit", "HEAD")
    world.forget().commit()
    world.reconcile()
    assert world.ran() == ["ready", "seed"]


def test_scripts_without_a_retained_consumer_protect_no_producer(world):
    assert remove(deploy(world, policy="Teardown"), "data seed ready server").verdicts()["server"] == "removed"


def test_a_retained_unit_that_no_longer_uses_the_scripts_protects_no_producer(world):
    deploy(world).unit("data", labels={"in": "dev"}, teardown=["true"], deletionPolicy="Retain")
    assert remove(world, "seed ready server").verdicts()["server"] == "removed"


@pytest.mark.long
@pytest.mark.parametrize(("edge", "dev"), [("data seed ready", "server"), ("data seed", "ready server")])
def test_a_retained_unit_of_another_environment_keeps_the_server(world, edge, dev):
    deploy(world, edge.split())
    assert world.report("teardown", "-e", "edge", "--all").verdicts("edge")["data"] == "retained"
    world.report(*ALL, exits=2)
    remove(world, edge, "edge")
    remove(world, dev, exits=2)
    assert world.reconcile("--allow-teardown", exits=2).unit("server")["detail"] == "used by edge/data"
    world.nyl("state", "forget", "-e", "edge", "--unit", "data")
    assert world.reconcile("--allow-teardown").verdicts()["server"] == "removed"
