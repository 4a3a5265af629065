"""Record a hotfix that only one unit of a promoted environment has received. See test_partial_override.py."""

from tests.compatibility.declarations import declare_environment
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World


def record(world: World, release: str) -> None:
    """Promote v1 to `prod`, and deploy v2 only to `app`. Then save the plan that deploys v2 to `db` too."""
    world.unit("build", labels=declare_environment(world, "dev"))
    labels = declare_environment(world, "prod", source={"fromPromotion": {"path": "launch"}})
    path = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
    world.write("launch.yaml", resource("gitops.nyl/v1", "PromotionPath", "launch", path))
    world.unit("app", labels=labels, arguments=["v1"]).unit("db", labels=labels, arguments=["v1"])
    world.initialise("dev", "prod").reconcile()
    world.nyl("promote", "launch")
    world.reconcile("-e", "prod")

    world.unit("app", labels=labels, arguments=["v2"], idempotent=True, verify="exit 2")
    world.unit("db", labels=labels, arguments=["v2"], plan="echo Add an index", approval="manual")
    world.commit("Release v2")
    world.reconcile("-e", "prod", "--source", "main", "--unit", "app")
    use_fixed_url(world)
    (FIXTURE / release / "partial-override/plan.json").write_text(world.plan("-e", "prod", "--source", "main").stdout)
