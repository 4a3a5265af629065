"""Record the plan files in which the operation `rollback` stores its choice. See test_rollbacks.py."""

import shutil

from tests.compatibility.recording import dispatched_step
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.worlds import pipeline
from tests.support.worlds.world import World


def record(world: World, release: str) -> None:
    """Deploy v1 and v2 to `dev`, and promote both to `staging`. Then plan each environment's rollback."""
    _promote(pipeline.settled(world))
    pipeline.release(world, "v2")
    _promote(world)
    use_fixed_url(world)
    for environment in ("dev", "staging"):
        step = dispatched_step(world, command="plan", operation="rollback", environment=environment, on_pause="stop")
        assert not step.failed, step.text
        shutil.copyfile(step.outputs["report"], FIXTURE / release / f"rollbacks/{environment}-plan.json")


def _promote(world: World) -> None:
    pipeline.promote(world)
    world.reconcile("-e", "staging")
