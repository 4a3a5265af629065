"""Projects that release `app`, for the tests of freezes."""

import pytest

from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

FROZEN = "NYL-ENVIRONMENT-FROZEN"
URGENT = ("--ignore-freeze", "--reason", "Login is down")


def release(world: World, version: str, **spec) -> World:
    script = f"echo {version} > {world.tmp}/live-$1"
    return world.unit("app", script=script, arguments=["{{ environment.metadata.name }}"], idempotent=True, **spec)


def live(world: World, environment: str = "dev") -> str:
    return (world.tmp / f"live-{environment}").read_text().strip()


def freeze(world: World, *options: str, environment: str = "dev"):
    return world.report("freeze", "-e", environment, "--reason", "Year-end close", *options)


@pytest.fixture
def deployed(world: World) -> World:
    release(world.environment(protectedRefs=["main", "hotfix"]).unit("other"), "v1").initialise().reconcile()
    return world.forget()


@pytest.fixture
def promoted(world: World) -> World:
    """`prod` runs v1, and `dev` has tested v2."""
    ends = {"from": {"environment": "dev"}, "to": {"environment": "prod"}}
    world.environment().environment("prod", source={"fromPromotion": {"path": "release"}})
    world.write("paths.yaml", resource("gitops.nyl/v1", "PromotionPath", "release", ends))
    release(world, "v1").initialise("dev", "prod").reconcile()
    world.nyl("promote", "release")
    world.reconcile("-e", "prod")
    release(world, "v2").commit()
    world.reconcile()
    return world
