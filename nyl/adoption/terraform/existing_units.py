"""List the Terraform and OpenTofu units that a project already declares, for `nyl discover`."""

from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import Struct

from nyl.project.files.paths import local_path
from nyl.project.loading.discovery import Project
from nyl.project.resources import UNITS
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.discovery import PROGRAMS

_OTHER_REPOSITORY_FIELDS = {"repository", "repositoryRef"}


class ExistingUnit(Struct, frozen=True):
    """A declared unit in one environment, even if it is disabled or not selected there."""

    name: str
    kind: str
    file: str
    environment: str
    directory: str
    spec: Mapping[str, Any]
    is_selected: bool

    @property
    def enabled(self) -> bool:
        """Whether the unit runs in the environment."""
        return self.is_selected and bool(self.spec.get("enabled", True))


def existing_units(project: Project, tree: SourceTree) -> Iterator[ExistingUnit]:
    """Yield the declared Terraform and OpenTofu units whose modules are in this repository."""
    for unit in (unit for unit in project.units if unit.api_version == UNITS and unit.kind in PROGRAMS):
        selecting = [each for each in project.environments.values() if each.selects(unit.labels)]
        # A unit that no environment selects is listed in all of them.
        for environment in selecting or project.environments.values():
            spec = project.spec_of(unit, environment)
            if spec is None or spec["source"].keys() & _OTHER_REPOSITORY_FIELDS:
                continue
            directory = tree.resolve(local_path(spec["source"]["path"], project.folder, unit.location)).path
            if directory is not None:
                file = unit.location.file
                yield ExistingUnit(unit.name, unit.kind, file, environment.name, directory, spec, bool(selecting))
