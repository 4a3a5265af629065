"""Optional driver hooks that add project configuration to a spec during resolution."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from nyl.core.diagnostics import Location, NylError
from nyl.project.loading.discovery import Project
from nyl.project.repositories import RepositoryLocation
from nyl.units.driver import Driver, ResolvedUnit
from nyl.units.source_project import SourceProject


@dataclass(frozen=True)
class PushedBranch:
    """A branch that a unit pushes to."""

    repository: RepositoryLocation | None
    """None for the project's repository."""
    branch: str
    location: Location
    field: str = ""
    """The field at `location` that specifies the branch."""


@dataclass(frozen=True)
class Expansion:
    """A spec extended with project configuration, before any state is read."""

    spec: Mapping[str, Any]
    """May contain unresolved references."""
    types: Mapping[str, str] = field(default_factory=dict)
    """The required JSON Schema type of each reference, by pointer."""
    claims: tuple[str, ...] = ()
    """Display names of resources that only one unit per environment may use."""
    pushes: tuple[PushedBranch, ...] = ()
    """These branches must not store nyl state."""
    errors: tuple[NylError, ...] = ()
    """Mistakes that do not prevent an execution. `nyl validate` rejects them, and other commands warn."""


class Expands(Driver, Protocol):
    """A driver that extends specs before references are collected."""

    def expand(self, spec: Mapping[str, Any], project: Project) -> Expansion:
        """Add project configuration to a spec. Raises NylError if it is invalid."""


@dataclass(frozen=True)
class Completion:
    """A resolved spec with all inputs that affect its execution."""

    spec: Mapping[str, Any]
    fingerprint: str | None = None
    """The digest of inputs other than the spec, if any."""
    readiness: tuple[str, ...] = ()
    """Unmet teardown requirements, as sentences without a final period."""


class Completes(Driver, Protocol):
    """A driver that completes specs after references are resolved."""

    def complete(self, unit: ResolvedUnit, source: SourceProject) -> Completion:
        """Complete a spec, which may be slow. May run on a worker thread, one call at a time. Raises NylError."""

    def recall(self, unit: ResolvedUnit, source: SourceProject) -> Completion | None:
        """Return the cached result of `complete`, or None on a miss. Raises NylError."""
