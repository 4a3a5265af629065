"""Read a unit's spec and files at any commit, without running a program or contacting the units' other sources."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache

from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.engine.model.references import find_references
from nyl.engine.prepare.content import MAIN
from nyl.engine.prepare.declaration_history import DeclarationHistory
from nyl.engine.prepare.inputs import select_inputs
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.sources import allowed_tips
from nyl.engine.prepare.units import CheckedUnit, analyzes_sources, expand_units, inputs_of
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.ancestry import UnitVersion
from nyl.engine.rules.execution_key import keyed_spec
from nyl.git.history import recent_commits
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.templating.units import Rendering
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.snapshot import former_names

SEARCH_DEPTH = 100
"""The commits of one history that are compared with a unit whose recorded commit no longer exists."""


class UnitVersions:
    """One environment's enabled units, in commits whose project may be invalid.

    `other_names` are the environment's names in the commits before a rename.
    """

    def __init__(self, workspace: Workspace, environment: str, other_names: Iterable[str] = ()) -> None:
        self._workspace = workspace
        self._environment = environment
        self._names = (environment, *sorted(other_names))
        self.units_at = cache(self._render)
        self._linked_units = cache(self._link)
        self.version = cache(self._version)
        self.whole_tree = cache(self._whole_tree)

    def with_producers(self, name: str, commit: str) -> set[str]:
        """Return a unit and the units of its environment that it depends on, directly or not."""
        units = self._linked_units(commit)
        found = set[str]()
        pending = [name]
        while pending:
            if (unit := units.get(pending.pop())) is not None and unit.name not in found:
                found.add(unit.name)
                pending += self._producers(unit)
        return found

    def has_undeclared_inputs(self, name: str, commit: str) -> bool:
        """Return whether a unit's execution key can depend on any file, through a fingerprint or a rendered chart."""
        unit = self.units_at(commit)[name]
        driver = self._workspace.driver_of(unit)
        return bool(inputs_of(unit, driver).fingerprint) or hasattr(driver, "complete")

    def commits_with_spec(self, document: DesiredUnit) -> Iterator[str]:
        """Yield commits that the environment may run from and that declare a unit with its recorded spec.

        Each ref is searched backwards from the unit's newest declaration, so that a removed unit is found too.
        """
        workspace = self._workspace
        environment = workspace.worktree.environments.get(self._environment)
        if environment is None:
            return
        history = DeclarationHistory(workspace, environment)
        refs = SourceRemote(workspace).refs
        # A state branch has no project.
        for tip in filter(workspace.has_project_at, allowed_tips(workspace, environment)):
            lineage = history.lineage(document.unit, tip)
            for start in lineage.newest if lineage and lineage.newest else [tip]:
                commits = recent_commits(refs, start, SEARCH_DEPTH)
                yield from (commit for commit in commits if self._has_spec(document, commit))

    def _has_spec(self, document: DesiredUnit, commit: str) -> bool:
        units = self.units_at(commit)
        recorded = document.unit
        sources = document.inputs.sources
        for name in (recorded.name, *former_names(document)):
            unit = units.get(name)
            if unit is not None and (unit.api_version, unit.kind) == (recorded.api_version, recorded.kind):
                driver = self._workspace.driver_of(unit)
                return keyed_spec(driver, unit.spec, sources) == keyed_spec(driver, document.spec, sources)
        return False

    def _render(self, commit: str) -> Mapping[str, RenderedUnit]:
        project = self._workspace.partial_project_at(commit)
        problems = Problems()
        environment = self._environment_in(project)
        if environment is None:
            return {}
        rendering = project.render_adding(environment, problems)
        return expand_units(environment.name, rendering, self._workspace.driver_of, project, problems)[0].units

    def _link(self, commit: str) -> Mapping[str, RenderedUnit]:
        """Return the units with the dependencies that their drivers derive."""
        units = self.units_at(commit)
        workspace = self._workspace
        if not analyzes_sources(units.values(), workspace.driver_of):
            return units
        from nyl.engine.prepare.derived.directories import DirectoryEdges
        from nyl.engine.prepare.derived.resources import ResourceEdges
        from nyl.engine.prepare.derived.sources import AnalyzedSources

        project = workspace.partial_project_at(commit)
        tree = workspace.content(commit).source_tree(workspace.objects, workspace.cache)
        environment = self._environment_in(project)
        assert environment is not None
        sources = AnalyzedSources(project, tree, workspace.driver_of, repository=workspace.repository)
        rendering = DirectoryEdges(sources).add(environment, Rendering(units))
        return ResourceEdges(sources).add(environment, rendering).units

    def _environment_in(self, project: Project) -> Environment | None:
        return next((project.environments[name] for name in self._names if name in project.environments), None)

    def _version(self, name: str, commit: str) -> UnitVersion:
        """Return a unit's version. A source field with its own revision counts as spec, including its pin."""
        unit = self.units_at(commit).get(name)
        if unit is None:
            return UnitVersion()
        spec = keyed_spec(self._workspace.driver_of(unit), unit.spec, ())
        with suppress(NylError):  # a glob without matches
            return UnitVersion(spec, self._files(unit, commit))
        return UnitVersion(spec)

    def _whole_tree(self, commit: str) -> UnitVersion:
        """Return the version of a unit that reads every file."""
        entries = self._workspace.listing(commit).items()
        return UnitVersion(files={(MAIN, path): (entry.oid, entry.is_executable) for path, entry in entries})

    def _files(self, unit: RenderedUnit, commit: str) -> dict[tuple[str, str], tuple[str, bool]]:
        workspace = self._workspace
        driver = self._workspace.driver_of(unit)
        inputs = inputs_of(unit, driver)
        content = workspace.content(commit)
        tree = content.source_tree(workspace.objects, workspace.cache)
        local = (MAIN, *(source.pointer for source in inputs.sources if source.revision is None))
        selection = select_inputs(
            CheckedUnit(unit, driver, (), frozenset(), frozenset()),
            replace(inputs, files=tuple(files for files in inputs.files if files.source in local)),
            dict.fromkeys(local, content),
            lambda _: tree,
        )
        used = ((source, file) for source, file in selection.files if (source, file.path) not in selection.unused)
        return {(source, file.name): (file.oid, file.executable) for source, file in used}

    def _producers(self, unit: RenderedUnit) -> Iterator[str]:
        addresses = list(unit.depends_on)
        with suppress(NylError):
            references = find_references(unit, self._workspace.driver_of(unit).reference_fields)
            addresses += [reference.producer for reference in references]
        return (address.unit for address in addresses if address.environment in (None, self._environment))
