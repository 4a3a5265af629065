"""Reconcile while the Git remote is unavailable."""

from pathlib import Path

from tests.support.process.forks import Faults, Outage
from tests.support.process.processes import Invocation
from tests.support.process.warm import run_warm
from tests.support.worlds.declarations import from_unit
from tests.support.worlds.world import World

DEV = ("-e", "dev")


def declare(world: World, script: str = "") -> World:
    world.environment().unit("account", writes={"id": "acct-4711"}, script=script)
    return world.unit("user", values={"id": from_unit("account", "id")}).initialise()


def reconcile_during(world: World, seconds: float, exits: int, point: str = "checkpoints #2") -> Invocation:
    """Reconcile with an outage that starts at a push; by default, the push of the first result."""
    outage = Outage(world.origin, seconds)
    faults, words = Faults(die_at=f"before push of {point}", outage=outage), ("reconcile", *DEV, "-o", "json")
    try:
        return run_warm(
            words, cwd=world.project, environ=world.environ, exits=[exits], timeout=60, hurries=True, faults=faults
        )
    finally:
        outage.end()


def saved_files(world: World) -> list[Path]:
    return sorted(world.root.glob(".git/nyl/saved-runs/dev/*.json"))
