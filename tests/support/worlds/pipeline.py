"""A project that builds in dev and promotes the commit and image to staging."""

from typing import Any

from tests.support.process.processes import Invocation
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

PATH = "dev-to-staging"
IMAGE = {"image": {"select": {"unit": "build", "output": "image"}}}


def declare_path(world: World, **spec: Any) -> World:
    """Declare the path. `spec` replaces its fields."""
    spec = {"from": {"environment": "dev"}, "to": {"environment": "staging"}, "values": IMAGE} | spec
    return world.write("path.yaml", resource("gitops.nyl/v1", "PromotionPath", PATH, spec))


def commit_version(world: World, version: str, script: str = "") -> str:
    """Commit a version. Its deploy unit fails unless it receives the image of the same version."""
    world.unit("build", labels={"in": "dev"}, writes={"image": f"app:{version}"}, script=script)
    values = {"image": {"fromPromotion": {"value": "image"}}}
    world.unit("deploy", labels={"in": "staging"}, values=values, script=f'grep -q app:{version} "$NYL_INPUTS"')
    return world.commit(version)


def release(world: World, version: str) -> str:
    """Commit a version and reconcile dev."""
    commit = commit_version(world, version)
    world.reconcile()
    return commit


def settled(world: World, **dev: Any) -> World:
    """Build the project, with v1 settled in dev and not promoted."""
    world.environment("dev", unitSelector={"matchLabels": {"in": "dev"}}, attestations=["qa"], **dev)
    world.environment(
        "staging", unitSelector={"matchLabels": {"in": "staging"}}, source={"fromPromotion": {"path": PATH}}
    )
    commit_version(declare_path(world), "v1")
    world.initialise("dev", "staging").reconcile()
    return world.forget()


def pending(world: World) -> World:
    """Build the project, with v1 (HEAD^) promoted and v2 (HEAD) settled in dev."""
    promote(settled(world))
    release(world, "v2")
    return world.forget()


def promote(world: World, *arguments: str, **options: Any) -> Invocation:
    """Run `nyl promote -o json`."""
    return world.report("promote", PATH, *arguments, **options)


def record(world: World) -> Any:
    """Return the stored PromotionRecord."""
    return world.stored(f"desired/promotions/{PATH}.yaml", "desired", "staging")


def promoted(world: World) -> tuple[int, str, str]:
    """Return the record's sequence, source commit and image."""
    stored = record(world)
    return stored["sequence"], stored["sourceCommit"], stored["values"]["image"]["value"]
