"""Declare units with version constraints, and read the versions that the setup action installs."""

from typing import Any

import yaml

from nyl.project.scaffold.installed_tools import SETUP_ACTION, VERSION_INPUTS
from nyl.project.scaffold.setup_steps import setup_action
from tests.engine.projects import workspace
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

FALLBACK = ">=1.17.3 <1.18.0"


def declare(world: World, name: str, kind: str = "Terraform", **spec: Any) -> World:
    unit = resource("units.gitops.nyl/v1", kind, name, {"source": {"path": name}, **spec})
    return world.write(f"units/{name}.yaml", unit).write(f"{name}/main.tf", "")


def installed(world: World) -> list[str]:
    steps = yaml.safe_load((world.root / SETUP_ACTION).read_text())["runs"]["steps"]
    return [step["with"][key] for step in steps for key in VERSION_INPUTS.values() if key in step.get("with", {})]


def constrain(world: World, name: str, constraint: str, **spec: Any) -> World:
    return declare(world, name, **spec).write(f"{name}/main.tf", f'terraform {{ required_version = "{constraint}" }}')


def install(world: World) -> list[str]:
    world.write(SETUP_ACTION, setup_action(workspace(world.environment()).worktree, [world.root]))
    return installed(world)
