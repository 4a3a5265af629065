"""A project of disks with the generated workflows."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.driver_package.installed import HERE, laid_out_at
from tests.support.actions.runner import ACTION
from tests.support.worlds.copies import copied
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

BYSTANDER = "old"
"""A deployed disk that was removed from source. No fix for another unit may tear it down."""


class Project(World):
    """A world whose units are disks."""

    def __init__(self, tmp: Path) -> None:
        super().__init__(tmp)
        self.disks = tmp / "disks"
        packages = tmp / "site-packages"
        if not packages.exists():
            self.disks.mkdir()
            packages.mkdir()
            laid_out_at(packages, "disks", {"disks.nyl.example/v1": "tests.scenarios.stops.disks:drivers"})
        paths = os.pathsep.join(map(str, (packages, HERE, ACTION)))
        self.variables = {"PYTHONPATH": paths, "DISKS": str(self.disks)}
        self.environ |= self.variables

    def disk(self, name: str = "db", zone: Any = "a", labels: dict[str, str] | None = None, **spec: Any) -> Project:
        """Declare a disk whose output is its zone."""
        spec = {"values": {"zone": zone}, "outputs": {"zone": {"type": "string"}}} | spec
        kind = spec.pop("kind", "Disk")
        self.write(f"units/{name}.yaml", resource("disks.nyl.example/v1", kind, name, spec, labels))
        return self

    def bystander(self, labels: dict[str, str] | None = None) -> Project:
        """Declare the bystander. Its spec resembles no other, so that nyl suspects no rename."""
        return self.disk(BYSTANDER, labels=labels, values={"zone": "z", "backup": True}, outputs={})

    def deploy(self, *options: str, exits: int = 2) -> Project:
        """Commit and reconcile. The bystander's pending teardown causes exit code 2."""
        self.commit()
        self.reconcile(*options, exits=exits)
        return self

    def drop(self, *names: str) -> Project:
        """Remove units from source."""
        for name in names:
            self.remove(f"units/{name}.yaml")
        return self

    def move(self, zone: str, name: str = "db") -> None:
        """Change a disk outside nyl, so that the next execution replaces it."""
        (self.disks / name).write_text(zone)

    def fault(self, fault: str, name: str = "db") -> Project:
        """Make a disk's operations end with a fault. An empty one repairs the disk."""
        (self.disks / f"{name}.fault").write_text(fault)
        return self

    def destroyed(self) -> list[str]:
        """Return the plan of each replacement and deletion so far."""
        log = self.disks / "destroyed"
        return log.read_text().splitlines() if log.exists() else []


def deployed_project(tmp: Path) -> Project:
    """Return `dev` with the disk `db` in zone a, and with the bystander."""
    return Project(copied(tmp, _deployed).tmp)


def _deployed(world: World) -> World:
    project = Project(world.tmp)
    shutil.copytree(ACTION / "workflows", project.root / ".github/workflows")
    project.disk().bystander().environment().initialise().reconcile()
    project.drop(BYSTANDER).commit()
    return project


@contextmanager
def restored(directory: Path) -> Iterator[None]:
    """Undo the changes to a directory. It keeps its path, which the project's scripts contain."""
    copy = shutil.copytree(directory, directory.with_name("copy"), symlinks=True)
    yield
    shutil.rmtree(directory)
    copy.rename(directory)


def disk_of(plan: str) -> str:
    """Return the unit that a plan changes."""
    return plan.split()[0].removeprefix("disk.")
