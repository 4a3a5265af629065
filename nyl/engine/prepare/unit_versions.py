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

_FileKey = tuple[str, str]
_FileContent = tuple[str, bool]


class UnitVersions:
    """One environment's enabled units, in commits whose project may be invalid.

    `other_names` are the environment's names in the commits before a rename.
    """

    def __init__(self, workspace: Workspace, environment: str, other_names: Iterable[str] = ()) -> None:
        self._workspace = workspace
        self._environment = environment
        self._environment_names = (environment, *sorted(other_names))
        self.units_at = cache(self._units_at)
        self._units_with_derived = cache(self._derive_dependencies)
        self.version = cache(self._version)
        self.whole_tree = cache(self._whole_tree)

    def with_producers(self, name: str, commit: str) -> set[str]:
        """Return a unit and the units of its environment that it depends on, directly or not."""
        units = self._units_with_derived(commit)
        found = set[str]()
        pending = [name]
        while pending:
            unit = units.get(pending.pop())
            if unit is not None and unit.name not in found:
                found.add(unit.name)
                pending += self._direct_producers(unit)
        return found

    def has_undeclared_inputs(self, name: str, commit: str) -> bool:
        """Return whether a unit's execution key can depend on any file, through a fingerprint or a rendered chart."""
        unit = self.units_at(commit)[name]
        driver = self._workspace.driver_of(unit)
        if inputs_of(unit, driver).fingerprint:
            return True
        return hasattr(driver, "complete")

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
            newest_declarations = list(lineage.newest) if lineage else []
            for start in newest_declarations or [tip]:
                for commit in recent_commits(refs, start, SEARCH_DEPTH):
                    if self._has_recorded_spec(document, commit):
                        yield commit

    def _has_recorded_spec(self, document: DesiredUnit, commit: str) -> bool:
        units = self.units_at(commit)
        recorded = document.unit
        source_fields = document.inputs.sources
        for name in (recorded.name, *former_names(document)):
            unit = units.get(name)
            if unit is not None and (unit.api_version, unit.kind) == (recorded.api_version, recorded.kind):
                driver = self._workspace.driver_of(unit)
                return keyed_spec(driver, unit.spec, source_fields) == keyed_spec(driver, document.spec, source_fields)
        return False

    def _units_at(self, commit: str) -> Mapping[str, RenderedUnit]:
        project = self._workspace.partial_project_at(commit)
        ignored_errors = Problems()
        environment = self._environment_in(project)
        if environment is None:
            return {}
        rendering = project.render_adding(environment, ignored_errors)
        expanded, _ = expand_units(environment.name, rendering, self._workspace.driver_of, project, ignored_errors)
        return expanded.units

    def _derive_dependencies(self, commit: str) -> Mapping[str, RenderedUnit]:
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
        for name in self._environment_names:
            if name in project.environments:
                return project.environments[name]
        return None

    def _version(self, name: str, commit: str) -> UnitVersion:
        """Return a unit's version. A source field with its own revision counts as spec, including its pin."""
        unit = self.units_at(commit).get(name)
        if unit is None:
            return UnitVersion()
        spec = keyed_spec(self._workspace.driver_of(unit), unit.spec, sources=())
        with suppress(NylError):  # a glob without matches
            return UnitVersion(spec, self._input_files(unit, commit))
        return UnitVersion(spec)

    def _whole_tree(self, commit: str) -> UnitVersion:
        """Return the version of a unit that reads every file."""
        entries = self._workspace.listing(commit).items()
        return UnitVersion(files={(MAIN, path): (entry.oid, entry.is_executable) for path, entry in entries})

    def _input_files(self, unit: RenderedUnit, commit: str) -> dict[_FileKey, _FileContent]:
        workspace = self._workspace
        driver = workspace.driver_of(unit)
        inputs = inputs_of(unit, driver)
        content = workspace.content(commit)
        tree = content.source_tree(workspace.objects, workspace.cache)
        fields_without_revision = (source.pointer for source in inputs.sources if source.revision is None)
        contents = dict.fromkeys((MAIN, *fields_without_revision), content)
        inputs_in_commit = replace(inputs, files=tuple(globs for globs in inputs.files if globs.source in contents))
        without_dependencies = CheckedUnit(unit, driver, references=(), needs=frozenset(), foreign=frozenset())
        selection = select_inputs(without_dependencies, inputs_in_commit, contents, tree_of=lambda _content: tree)
        files: dict[_FileKey, _FileContent] = {}
        for source, file in selection.files:
            is_in_execution_key = (source, file.path) not in selection.unused
            if is_in_execution_key:
                files[source, file.name] = (file.oid, file.executable)
        return files

    def _direct_producers(self, unit: RenderedUnit) -> Iterator[str]:
        addresses = list(unit.depends_on)
        with suppress(NylError):
            references = find_references(unit, self._workspace.driver_of(unit).reference_fields)
            addresses += [reference.producer for reference in references]
        return (address.unit for address in addresses if address.environment in (None, self._environment))
