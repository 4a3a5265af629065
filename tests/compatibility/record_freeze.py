"""Record a frozen environment, and a history with approvers and reasons. See test_freeze.py."""

from tests.support.worlds import pipeline
from tests.support.worlds.world import World

UNTIL = "2999-01-01T00:00:00Z"
"""Late enough that the freeze does not expire."""


def record(world: World, _release: str) -> None:
    """Deploy v1 to `staging` with a reviewer, and promote v2. Freeze `staging` before it deploys that promotion."""
    pipeline.promote(pipeline.settled(world))
    world.reconcile("-e", "staging", "--approved-by", "reviewer")
    pipeline.release(world, "v2")
    pipeline.promote(world)
    world.nyl("freeze", "-e", "staging", "--reason", "Year-end close", "--until", UNTIL)
