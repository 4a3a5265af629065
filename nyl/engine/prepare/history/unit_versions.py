"""Read a unit's spec and input files at any commit, so that callers can compare the unit between commits.

Suppose that a run is about to deploy an older commit than the deployed one. `version("db", commit)` returns a
`UnitVersion` for each commit: the spec of `db`, and the blob ID of each of its input files. If the two are equal, the
commits declare `db` alike.

Reading a version runs no program, and fetches no files that the unit takes from another revision or repository. It can
therefore miss inputs. `has_undeclared_inputs` detects units that may read any file, for which callers use
`whole_tree`.

`commits_with_spec` has a separate purpose: it finds substitutes for a recorded commit that no longer exists.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache

from nyl.core.diagnostics import NylError, Problems
from nyl.core.structs import replace
from nyl.engine.model.references import find_references
from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import allowed_tips
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.selected_inputs import select_inputs
from nyl.engine.prepare.units.spec_hooks import expand_units
from nyl.engine.prepare.units.units import CheckedUnit, analyzes_sources, inputs_of
from nyl.engine.rules.commits.ancestry import UnitVersion
from nyl.engine.rules.keys.execution_key import keyed_spec
from nyl.git.deepening import recent_commits
from nyl.project.loading.discovery import Project
from nyl.project.resources import Environment
from nyl.project.templating.units import Rendering
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.former_names import former_names
lazy from nyl.engine.prepare.derived.directories import DirectoryEdges
lazy from nyl.engine.prepare.derived.resources import ResourceEdges
lazy from nyl.engine.prepare.derived.sources import AnalyzedSources
lazy from nyl.engine.prepare.history.declaration_history import DeclarationHistory

SEARCH_DEPTH = 100
"""How many commits of one history are searched for a substitute for a lost commit."""

_FileKey = tuple[str, str]
"""The JSON pointer of the spec field that includes a file, or `MAIN` if there is none, and the file's name."""
_FileContent = tuple[str, bool]
"""A file's blob ID, and whether the file is executable."""


class UnitVersions:
    """Reads one environment's enabled units at any commit. A unit that fails to render counts as absent.

    `other_names` are the environment's names in the commits before a rename.
    """

    def __init__(self, workspace: Workspace, environment: str, other_names: Iterable[str] = ()) -> None:
        self._workspace = workspace
        self._environment = environment
        self._environment_names = (environment, *sorted(other_names))
        # These cached methods are called like any other: `units_at(commit)`, `version(name, commit)` and
        # `whole_tree(commit)`. Their docstrings are on the private methods below.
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
        """Return whether a unit's execution key can depend on files that its version does not list."""
        unit = self.units_at(commit)[name]
        driver = self._workspace.driver_of(unit)
        # A fingerprint is a command whose output is added to the execution key.
        if inputs_of(unit, driver).fingerprint:
            return True
        # With this hook a driver computes further inputs, as KubernetesPublication does by rendering its charts.
        return hasattr(driver, "complete")

    def commits_with_spec(self, document: DesiredUnit) -> Iterator[str]:
        """Yield the commits that declare a unit with the spec that the state records in `document`.

        Only the refs that the environment may run from are searched, and they may be fetched for that.
        """
        workspace = self._workspace
        environment = workspace.worktree.environments.get(self._environment)
        if environment is None:
            return
        history = DeclarationHistory(workspace, environment)
        refs = SourceRemote(workspace).refs
        # The refs can include a state branch, which has no project.
        for tip in filter(workspace.has_project_at, allowed_tips(workspace, environment)):
            # The search starts at the last commits that declare the unit, so that a removed unit is found too.
            lineage = history.lineage(document.unit, tip)
            newest_declarations = list(lineage.newest) if lineage else []
            for start in newest_declarations or [tip]:
                for commit in recent_commits(refs, start, SEARCH_DEPTH):
                    if self._has_recorded_spec(document, commit):
                        yield commit

    def _has_recorded_spec(self, document: DesiredUnit, commit: str) -> bool:
        units = self.units_at(commit)
        recorded = document.unit
        # `keyed_spec` returns the fields that count in the execution key, without the commits that sources pin.
        source_fields = document.inputs.sources
        for name in (recorded.name, *former_names(document)):
            unit = units.get(name)
            if unit is not None and (unit.api_version, unit.kind) == (recorded.api_version, recorded.kind):
                driver = self._workspace.driver_of(unit)
                return keyed_spec(driver, unit.spec, source_fields) == keyed_spec(driver, document.spec, source_fields)
        return False

    def _units_at(self, commit: str) -> Mapping[str, RenderedUnit]:
        """Return the environment's units by name. There are none if the commit does not declare the environment."""
        project = self._workspace.partial_project_at(commit)
        ignored_errors = Problems()
        environment = self._environment_in(project)
        if environment is None:
            return {}
        rendering = project.render_adding(environment, ignored_errors)
        expanded, _ = expand_units(environment.name, rendering, self._workspace.driver_of, project, ignored_errors)
        return expanded.units

    def _derive_dependencies(self, commit: str) -> Mapping[str, RenderedUnit]:
        """Like `units_at`, but add the dependencies in the units' files, such as Terragrunt's `dependency` blocks."""
        units = self.units_at(commit)
        workspace = self._workspace
        if not analyzes_sources(units.values(), workspace.driver_of):
            return units
        project = workspace.partial_project_at(commit)
        environment = self._environment_in(project)
        assert environment is not None
        sources = AnalyzedSources.at(workspace, project, commit, may_fetch=False)
        rendering = DirectoryEdges(sources).add(environment, Rendering(units))
        return ResourceEdges(sources).add(environment, rendering).units

    def _environment_in(self, project: Project) -> Environment | None:
        for name in self._environment_names:
            if name in project.environments:
                return project.environments[name]
        return None

    def _version(self, name: str, commit: str) -> UnitVersion:
        """Return a unit's spec and files. Both are empty if the commit does not have the unit."""
        unit = self.units_at(commit).get(name)
        if unit is None:
            return UnitVersion()
        # A field such as `source: {path: db, revision: v2, commit: ...}` takes its files from another commit. Those are
        # not read, so `sources=()` keeps the field's `commit` in the spec.
        spec = keyed_spec(self._workspace.driver_of(unit), unit.spec, sources=())
        # If the files cannot be selected, for example because a glob has no matches, the version has only the spec.
        with suppress(NylError):
            return UnitVersion(spec, self._input_files(unit, commit))
        return UnitVersion(spec)

    def _whole_tree(self, commit: str) -> UnitVersion:
        """Return a version that has every file of the commit, and no spec."""
        entries = self._workspace.listing(commit).items()
        return UnitVersion(files={(MAIN, path): (entry.oid, entry.is_executable) for path, entry in entries})

    def _input_files(self, unit: RenderedUnit, commit: str) -> dict[_FileKey, _FileContent]:
        """Return the files of this commit that are part of a unit's execution key."""
        workspace = self._workspace
        driver = workspace.driver_of(unit)
        inputs = inputs_of(unit, driver)
        content = workspace.content(commit)
        tree = content.source_tree(workspace.objects, workspace.cache)
        # `MAIN` stands for this commit's files, which a field without a revision reads too.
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
        """Return a unit's producers in this environment. If any reference is invalid, only `dependsOn` counts."""
        addresses = list(unit.depends_on)
        with suppress(NylError):
            references = find_references(unit, self._workspace.driver_of(unit).reference_fields)
            addresses += [reference.producer for reference in references]
        return (address.unit for address in addresses if address.environment in (None, self._environment))
