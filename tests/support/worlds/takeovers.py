"""A run that can be killed in its second unit, and the summary of the run that takes it over."""

import yaml

from tests.support.faults import crashes as deaths
from tests.support.worlds import declarations
from tests.support.worlds.world import World


def dying_pair(world: World, **migrate: object) -> World:
    """The pair, whose migration waits at the gate."""
    world.pair()
    host = declarations.from_unit("database", "host")
    world.unit("migrate", values={"host": host}, script=deaths.waits(world), **migrate)  # type: ignore[arg-type]
    return world.initialise()


def summary(world: World) -> dict[str, object]:
    """The summary of the newest transition."""
    _, _, rest = world.message().partition("\n\n")
    body, _, _ = rest.partition("\n\nNyl-")
    reported = yaml.safe_load(body)
    assert isinstance(reported, dict)
    return reported
