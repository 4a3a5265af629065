"""Record a project whose workflow only posts plans. See test_plan_only.py."""

from tests.support.worlds.world import World

HOSTED_ACTION = "acme/nyl"


def record(world: World, release: str) -> None:
    """Commit the workflow and the setup action. As in the README, the Action is hosted and nyl has no state."""
    world.environment().unit("app").nyl("init", "--github", "--plan-only", "--action", f"{HOSTED_ACTION}@v{release}")
    world.commit("Post plans on pull requests")
