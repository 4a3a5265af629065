"""Record an environment that a rollback has paused. See test_paused.py."""

from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.worlds.world import World


def record(world: World, release: str) -> None:
    """Roll `app` back from v2 to v1, and keep the plan that shows the pause. The branch still contains v2."""
    declare_app(world, "v1").unit("db").environment().initialise().reconcile()
    restored = world.git("rev-parse", "HEAD")
    declare_app(world, "v2").commit("Release v2")
    world.reconcile()
    world.reconcile("--source", restored, "--no-destroy")
    use_fixed_url(world)
    (FIXTURE / release / "paused/plan.json").write_text(world.plan().stdout)


def declare_app(world: World, version: str) -> World:
    """Declare `app`, whose version follows its name in `world.ran()`."""
    return world.unit("app", script=f'echo {version} >> "$HOME/../ran.log"', idempotent=True)
