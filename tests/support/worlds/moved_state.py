"""Point an environment at another state repository."""

from tests.support.worlds.world import World


def moved(world: World) -> str:
    """Another repository, where `dev` is to keep its state from now on; the project is committed."""
    other = world.tmp / "state.git"
    world.git("init", "-q", "--bare", other, cwd=world.tmp)
    world.write("repositories/state.yaml", _repository(f"file://{other}"))
    world.environment("dev", values={"size": "small"}, state={"repositoryRef": {"name": "state"}})
    world.commit("Keep state elsewhere")
    return f"file://{other}"


def _repository(url: str) -> str:
    return f"apiVersion: gitops.nyl/v1\nkind: GitRepository\nmetadata: {{name: state}}\nspec: {{repoURL: '{url}'}}\n"
