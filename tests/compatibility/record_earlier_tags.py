"""Record an image whose artifact lists the tag of a reverted version in `earlierTags`. See test_earlier_tags.py."""

from tests.compatibility.declarations import declare_environment, declare_unit
from tests.compatibility.snapshot import FIXTURE, use_fixed_url
from tests.support.servers.image_registry import ImageRegistry, buildah_environment, started
from tests.support.worlds.world import World

HOST = "registry.invalid"
"""Tags belong to a repository's constant address, so the tools reach the registry's changing port as their proxy."""


def record(world: World, release: str) -> None:
    """Deploy 1.0, 1.1 and 1.0 again. Then commit a fix with the tag `1.1`, and save its plan."""
    proxied_registry(world)
    labels = declare_environment(world, "dev")
    world.unit("deploy", labels=labels, values={"image": {"fromUnit": {"unit": "web", "artifact": "image"}}})
    world.write("web/Dockerfile", "FROM scratch\nCOPY version /\n")
    commit_version(world, "1.0.0").initialise().reconcile()
    commit_version(world, "1.1.0").reconcile()
    commit_version(world, "1.0.0").reconcile()
    commit_version(world, "1.1.1")
    use_fixed_url(world)
    (FIXTURE / release / "earlier-tags/plan.json").write_text(world.plan().stdout)


def proxied_registry(world: World) -> ImageRegistry:
    """Start an empty registry, and serve it as `HOST` to a project's units."""
    registry = started(world.tmp / "registry")
    settings = world.tmp / "registries.conf"
    settings.write_text(f'[[registry]]\nlocation = "{HOST}"\ninsecure = true\n')
    world.environ |= buildah_environment()
    world.environ |= dict.fromkeys(("HTTP_PROXY", "HTTPS_PROXY"), f"http://{registry.address}")
    world.environ["CONTAINERS_REGISTRIES_CONF"] = str(settings)
    return registry


def commit_version(world: World, version: str) -> World:
    """Commit an image that is tagged with its major and minor version."""
    image = {
        "context": {"path": "web"},
        "repository": f"{HOST}/web",
        "tags": [version.rpartition(".")[0]],
        "builder": {"tool": "buildah"},
        "env": {"passthrough": [*buildah_environment(), "CONTAINERS_REGISTRIES_CONF", "HTTP_PROXY", "HTTPS_PROXY"]},
    }
    declare_unit(world, "OciImage", "web", image)
    world.write("web/version", version).commit(f"Release {version}")
    return world
