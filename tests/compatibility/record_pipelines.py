"""Record three teams with `github.pipelines`, and their workflows. See test_pipelines.py."""

from tests.support.worlds import teams
from tests.support.worlds.world import World


def record(world: World, release: str) -> None:
    """Deploy `v1` of every team. Then fail `v2` in `a-staging`, which stalls that team's pipeline."""
    # The copy of the Action contains the release's wheel, and the tests run the current Action in its place.
    world.write(".github/actions/.gitignore", "/nyl/\n")
    teams.deployed_teams(world)
    teams.release(world, "a", "v2", "exit 1").commit("Break the unit of team a")
    world.reconcile("-e", "a-staging", exits=3)
