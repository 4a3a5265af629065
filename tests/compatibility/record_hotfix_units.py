"""Record a unit that keeps its hotfix after a run without --source. See test_hotfix_units.py."""

from tests.compatibility.record_paused import declare_app
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.worlds.world import World


def record(world: World, release: str) -> None:
    """Deploy the branch `hotfix` to `app`, and then `main` only to `db`. Save the plan that would remove the hotfix."""
    declare_app(world, "v1").unit("db").environment(protectedRefs=["main", "hotfix"]).initialise().reconcile()
    world.git("switch", "-q", "-c", "hotfix")
    declare_app(world, "fixed").commit("Fix the app", branch="hotfix")
    world.git("switch", "-q", "main")
    world.reconcile("--source", "hotfix")
    world.unit("db", arguments=["larger"]).commit("Enlarge the database")
    world.reconcile("--unit", "db")
    use_fixed_url(world)
    (FIXTURE / release / "hotfix-units/plan.json").write_text(world.plan().stdout)
