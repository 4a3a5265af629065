"""The dependencies and undeclared directories that a driver finds in the source, without running its tool."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from nyl.core.diagnostics import Location
from nyl.units.driver import Driver
from nyl.units.inputs import DeclaredSource, SourceField
from nyl.units.source_tree import SourceTree


@dataclass(frozen=True)
class UnitDirectory:
    """The directory that a unit deploys."""

    tree: SourceTree
    path: str
    """From the root of `tree`, with symlinks resolved."""
    project: DeclaredSource
    """The project directory, which is in another tree if the unit's source is pinned."""


@dataclass(frozen=True)
class Link:
    """A place where a unit's files refer to a directory or a resource."""

    name: str
    """How messages refer to it, such as `dependency vpc`."""
    location: Location
    target: str | None
    """A directory from the repository root, or a resource's name. None if it is known only at run time."""


@dataclass(frozen=True)
class Links:
    """The directories that a unit depends on."""

    found: tuple[Link, ...] = ()
    submodules: frozenset[str] = frozenset()
    """The submodules that may declare more. nyl asks again with a tree that contains their files."""


@dataclass(frozen=True)
class SourceAnalysis:
    """The functions that analyze a unit's source. nyl calls each one only when it needs the result."""

    source: SourceField
    """The field that names the unit's directory."""
    requires: Callable[[UnitDirectory], Links] | None = None
    """Returns the directories whose units must be current first, as if `dependsOn` listed them with `rerun: true`."""
    reads: Callable[[UnitDirectory], Iterable[Link]] | None = None
    """Returns the resources that the unit reads. It runs again after the unit that `provides` one."""
    provides: Callable[[UnitDirectory], Iterable[str]] | None = None
    """Returns the names of the resources that other units can read."""
    undeclared: Callable[[SourceTree, Callable[[str], bool]], Mapping[str, Location]] | None = None
    """Returns the repository's deployable directories for which the second argument, `lacks_unit`, is true.

    nyl calls each distinct function once, so return the same one for every unit.
    """
    sensitive_outputs: Callable[[UnitDirectory], Iterable[str]] | None = None
    """For nyl's own drivers: returns the names of the outputs that the readers of the unit's state must mask."""


class AnalyzesSource(Driver, Protocol):
    """A driver whose tool has its own way to declare dependencies or deployable directories."""

    def source_analysis(self, spec: Mapping[str, Any]) -> SourceAnalysis:
        """Return the functions that analyze a unit's source. `spec` may contain unresolved references."""
