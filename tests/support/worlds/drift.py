"""Units that drift when somebody edits their file."""

from pathlib import Path

from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

ENVIRONMENT = "{{ environment.metadata.name }}"


def deployed(world: World, unit: str, environment: str = "prod") -> Path:
    return world.tmp / f"{unit}-{environment}"


def live(world: World, unit: str, environment: str = "prod") -> str:
    return deployed(world, unit, environment).read_text().strip()


def declare(world: World, unit: str, version: str, script: str = "", **spec) -> World:
    """Declare a unit that deploys its version to a file, and has drifted if that file has other content."""
    check = ["sh", "-c", f"grep -qx {version} {world.tmp}/{unit}-{ENVIRONMENT} || {{ echo edited; exit 2; }}"]
    deploy = f"echo {version} > {world.tmp}/{unit}-$1\n{script}"
    return world.unit(unit, script=deploy, arguments=[ENVIRONMENT], verify=check, idempotent=True, **spec)


def edit_pool(world: World, environment: str = "prod") -> World:
    deployed(world, "pool", environment).write_text("manual\n")
    world.nyl("verify", "-e", environment, exits=3)
    return world.forget()


def promotion_path(world: World, source: str, target: str, **settings) -> World:
    path = {"from": {"environment": source}, "to": {"environment": target}}
    world.write(f"paths/{target}.yaml", resource("gitops.nyl/v1", "PromotionPath", target, path))
    return world.environment(target, source={"fromPromotion": {"path": target}}, **settings)
