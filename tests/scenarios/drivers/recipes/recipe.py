"""The base of the projects that use a unit from `examples/recipes`."""

import subprocess
from abc import ABC, abstractmethod
from contextlib import ExitStack
from typing import Any

import yaml

from tests.support.environment import TOOLS
from tests.support.manual import ROOT
from tests.support.worlds.world import World


def documented(name: str) -> dict[str, Any]:
    return yaml.safe_load((ROOT / f"examples/recipes/{name}.yaml").read_text("utf-8"))


def declare(world: World, name: str, **fields: Any) -> World:
    """Write the recipe's unit, with additional fields in its spec."""
    unit = documented(name)
    unit["spec"] |= fields
    return world.write(f"units/{name}.yaml", yaml.safe_dump(unit))


class Recipe(ExitStack, ABC):
    """A project and its destination. Closing it makes the destination unreachable."""

    name: str
    values: dict[str, str] = {}
    """The Environment's values."""
    variables: dict[str, str] = {}
    """The variables that a user exports to run the tool without nyl."""
    secrets: dict[str, str] = {}
    """The GitHub environment's secrets."""
    read_only_secrets: dict[str, str] = {}
    """The repository secrets that replace them in plans and drift checks."""
    env: dict[str, Any] = {}
    """The additions to the unit's `env` that pass the secrets to the tool."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self.world = world
        self.spec = documented(self.name)["spec"]
        world.environ["PATH"] = f"{TOOLS}/django/bin:{TOOLS}/recipes/bin:{world.environ['PATH']}"

    @abstractmethod
    def start(self) -> None:
        """Start the destination, and write the files that all versions share."""

    @abstractmethod
    def write(self, version: int) -> None:
        """Write a version's files. They add a name such as `release2` to the destination."""

    @abstractmethod
    def live(self) -> object:
        """Return the destination's contents."""

    @abstractmethod
    def drift(self) -> None:
        """Change the destination without nyl."""

    def cause_failure(self) -> None:
        """Make the next plan and deployment fail."""
        self.close()

    def deploy_natively(self, version: int) -> object:
        """Run the unit's command in the working tree, and return the destination's contents."""
        self.write(version)
        self.run("sh", "-ec", self.spec["command"])
        return self.live()

    def run(self, *command: str) -> str:
        directory = self.world.project / self.spec.get("workingDir", "")
        environ = self.world.environ | self.variables
        return subprocess.check_output(command, cwd=directory, env=environ, text=True, timeout=120)
