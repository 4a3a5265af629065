"""Add the directories that a unit requires, as with Terragrunt's `dependency` blocks, to its `dependsOn`.

Suppose that the files of `app` contain `dependency "net" { config_path = "../net" }`:

1. The driver reports the block as a *link*, whose `target` is the directory, or None if it is known only at run time.
2. This module finds the directory's *owners*, the units with that `source.path`. It searches the other environments
   only if that of `app` has none. A `UnitAddress` whose `environment` is None is in the consumer's own environment.
3. With one owner, `app` gets the entry `{unit: net, rerun: true}`, so it waits for `net` and runs again after it.
   Otherwise it gets a warning, and is deployed without the dependency.

If `app` gets no entry, or nyl finds `net` in another environment, the directory is also *protected*: it is listed in
the spec field `dependsOnDirectories` of `app`, which stops the teardown of `net`. Deleting the file that declares `net`
would otherwise remove the dependency, and allow that teardown while `app` still reads it.

*Written* dependencies are those in the user's spec: `dependsOn` and references to other units. This module reads no
state and starts no deployment tool.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from typing import Any

from nyl.core.diagnostics import Diagnostic, NylError, Problems
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.unit_graph import reachable
from nyl.engine.prepare.derived.sources import AnalyzedSources
from nyl.project.resources import Environment
from nyl.project.templating.units import Rendering
from nyl.project.units import DEPENDENCY_DIRECTORIES, RenderedUnit, UnitAddress
from nyl.units.source_analysis import Link
lazy from nyl.engine.prepare.derived.edges import (
    entry_for,
    environments_of,
    find_owners,
    named_producers,
    unlinked_warning,
)

_WRITE_ENTRY = "add the unit that manages it to `spec.dependsOn`"
_REMOVE_ENTRY = "if that order is wrong, remove the entry of `spec.dependsOn` or the reference that causes it"
_ADOPT = Sentence("if nyl should manage that directory, restore or enable its unit, or run ", command("discover"))


class DirectoryEdges:
    """Derives the dependencies on directories in one commit or working tree. `add` is the entry point."""

    def __init__(self, sources: AnalyzedSources) -> None:
        self.sources = sources
        self.problems = Problems()
        """The errors that may have hidden a dependency from `add`. The caller decides whether to raise them."""
        self._project = sources.project
        self._environments = dict(sources.project.environments)
        self._renderings: dict[str, Rendering] = {}
        self._render_errors = Problems()
        # Call these cached forms instead of the `_find_` methods.
        self._units_by_directory = cache(self._find_units_by_directory)
        self._links = cache(self._find_links)
        self._written_environments = cache(self._find_written_environments)
        self._possible_environments = cache(self._find_possible_environments)

    def add(self, environment: Environment, rendering: Rendering) -> Rendering:
        """Return an environment's rendered units with the derived entries, and warnings for links that get none."""
        self._environments[environment.name] = environment
        self._renderings[environment.name] = rendering
        units = dict(rendering.units)
        warnings = list(rendering.warnings)
        for name, unit in rendering.units.items():
            links = self._links(environment.name, name)
            if isinstance(links, NylError):
                self.problems.add(links.at(unit.location).about(environment=environment.name, unit=name))
            elif links:
                units[name], unit_warnings = self._resolve_links(environment.name, unit, links)
                warnings += unit_warnings
        return replace(rendering, units=units, warnings=tuple(warnings))

    def readers(self, environment: Environment, directory: str | None) -> Iterator[RenderedUnit]:
        """Yield the units of an environment that list a directory as protected."""
        for unit in self.add(environment, self._rendering(environment.name)).units.values():
            if directory in unit.spec.get(DEPENDENCY_DIRECTORIES, ()):
                yield unit

    def _resolve_links(
        self, environment: str, unit: RenderedUnit, links: Sequence[Link]
    ) -> tuple[RenderedUnit, list[Diagnostic]]:
        """Return the unit with its derived entries and protected directories, and warnings for the other links."""
        listed = [address.seen_from(environment) for address in unit.depends_on]
        producers: list[UnitAddress] = []
        protected_directories: set[str] = set()
        warnings: list[Diagnostic] = []
        for link in links:
            directory = link.target
            if directory is None:
                continue
            owners = self._owners_of(environment, directory)
            # The user can choose among several owners by listing one in `dependsOn`.
            listed_owners = [address for address in listed if self._directory_of(environment, address) == directory]
            if listed_owners:
                producers += listed_owners
                continue
            if not owners:
                self._report_render_errors()
            if obstacle := self._obstacle(environment, unit.name, directory, owners):
                warnings.append(unlinked_warning(environment, unit.name, link, *obstacle))
                protected_directories.add(directory)
                continue
            [owner] = owners
            producers.append(owner)
            is_in_other_environment = owner.environment is not None
            if is_in_other_environment:
                protected_directories.add(directory)

        # If a directory is known only at run time, the warning asks the user to list its unit in `dependsOn`. So assume
        # that the entries which match no known directory are those units, and warn only if there are none.
        unknown_links = [link for link in links if link.target is None]
        unmatched_entries = [address for address in listed if address not in producers]
        if unknown_links and unmatched_entries:
            producers += unmatched_entries
        else:
            cause = "nyl cannot determine its directory"
            warnings += (unlinked_warning(environment, unit.name, link, cause, _WRITE_ENTRY) for link in unknown_links)
        return _with_entries(unit, listed, producers, protected_directories), warnings

    def _obstacle(
        self, environment: str, unit: str, directory: str, owners: Sequence[UnitAddress]
    ) -> tuple[str, str] | None:
        """Return why a unit cannot wait for a directory's owner, and the fix. Return None if it can."""
        if not owners:
            return f"no enabled unit has the `source.path` {directory or '.'}", _ADOPT
        if len(owners) > 1:
            return f"{directory or '.'} belongs to {enumerated([str(address) for address in owners])}", _WRITE_ENTRY
        [producer] = owners
        if producer.environment is None:
            # A block counts even if nyl cannot evaluate its `enabled`, so it may only seem to close a cycle. If the
            # user has written the opposite order, that order wins.
            if unit in reachable(producer.unit, lambda name: self._written_local_producers(environment, name)):
                return f"the spec of {producer} makes it wait for {unit}", _REMOVE_ENTRY
            return None
        if producer.environment in self._written_environments(environment):
            return None  # A written dependency already orders the two environments, so this link adds no cycle.
        # Look for a way back from the producer's environment, through written dependencies or other links.
        if environment in reachable(producer.environment, self._possible_environments):
            return f"the environments {environment} and {producer.environment} would wait for each other", _WRITE_ENTRY
        return None

    def _report_render_errors(self) -> None:
        """Add the errors from `_rendering` to `problems`, because an invalid unit may be the missing owner."""
        try:
            self._render_errors.raise_any()
        except NylError as error:
            self.problems.add(error)

    def _owners_of(self, environment: str, directory: str) -> list[UnitAddress]:
        return find_owners(self._project, environment, directory, self._units_by_directory)

    def _directory_of(self, environment: str, address: UnitAddress) -> str | None:
        units = self._units_by_directory(address.environment or environment)
        return next((directory for directory, names in units.items() if address.unit in names), None)

    def _written_producers(self, environment: str, unit: RenderedUnit) -> list[UnitAddress]:
        return named_producers(environment, unit, self.sources.driver_of(unit))

    def _written_local_producers(self, environment: str, name: str) -> list[str]:
        unit = self._rendering(environment).units.get(name)
        addresses = self._written_producers(environment, unit) if unit else ()
        return [address.unit for address in addresses if address.environment is None]

    def _find_written_environments(self, environment: str) -> set[str]:
        """Return the other environments that an environment waits for because of written dependencies."""
        units = self._rendering(environment).units.values()
        return environments_of(address for unit in units for address in self._written_producers(environment, unit))

    def _find_possible_environments(self, environment: str) -> set[str]:
        """Return the environments that an environment would wait for if no link were left out to avoid a cycle."""
        environments = set(self._written_environments(environment))
        for name in self._rendering(environment).units:
            links = self._links(environment, name)
            if isinstance(links, NylError):
                continue
            for link in links:
                owners = [] if link.target is None else self._owners_of(environment, link.target)
                if len(owners) == 1:
                    environments |= environments_of(owners)
        return environments

    def _find_units_by_directory(self, environment: str) -> Mapping[str, Sequence[str]]:
        owners = defaultdict(list)
        for unit in self._rendering(environment).units.values():
            if (directory := self.sources.directory(unit)) is not None:
                owners[directory].append(unit.name)
        return owners

    def _find_links(self, environment: str, name: str) -> Sequence[Link] | NylError:
        unit = self._rendering(environment).units[name]
        try:
            return self.sources.requires(self._environments[environment], unit)
        except NylError as error:
            return error

    def _rendering(self, name: str) -> Rendering:
        """Return an environment's units as `add` received them, or else render its valid units."""
        if name not in self._environments:
            return Rendering({})
        if name not in self._renderings:
            self._renderings[name] = self._project.render_adding(self._environments[name], self._render_errors)
        return self._renderings[name]


def _with_entries(
    unit: RenderedUnit, listed: Sequence[UnitAddress], producers: Sequence[UnitAddress], directories: Iterable[str]
) -> RenderedUnit:
    """Give each producer a `dependsOn` entry with `rerun: true`, and store the protected `directories`.

    `listed` has the address of each existing entry. Such an entry keeps its position, and its `rerun` if it sets one.
    """
    entries = [
        _with_rerun(entry) if address in producers else entry
        for address, entry in zip(listed, unit.spec.get("dependsOn", ()), strict=True)
    ]
    added = [address for address in dict.fromkeys(producers) if address not in listed]
    entries += [_with_rerun(entry_for(address)) for address in added]
    fields = {"dependsOn": entries, DEPENDENCY_DIRECTORIES: sorted(directories)}
    spec = {**unit.spec, **{name: value for name, value in fields.items() if value}}
    return replace(unit, spec=spec, depends_on=(*unit.depends_on, *added), derived=tuple(dict.fromkeys(producers)))


def _with_rerun(entry: str | Mapping[str, Any]) -> Mapping[str, Any]:
    fields: Mapping[str, Any] = {"unit": entry} if isinstance(entry, str) else entry
    return {**fields, "rerun": fields.get("rerun", True)}
