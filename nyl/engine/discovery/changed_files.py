"""Find the files that a pull request changes in a directory, such as a root module, or among a unit's inputs."""

import posixpath
from collections.abc import Mapping
from functools import cached_property

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.inputs import InputReader
from nyl.engine.prepare.units.selected_inputs import select_inputs
from nyl.engine.prepare.units.units import CheckedUnit, inputs_of
from nyl.project.units import RenderedUnit
from nyl.units.source_tree import SourceTree
from nyl.units.terraform.analysis.configuration import SUFFIXES

_CONFIGURATION = (*SUFFIXES, "terragrunt.hcl")
_Files = Mapping[str, str]
"""Path -> blob ID."""


class ChangedFiles:
    """Compares files at a pull request's commit with those at its base."""

    def __init__(self, workspace: Workspace, base: str, commit: str) -> None:
        self.workspace = workspace
        self.base = base
        self.commit = commit
        self._reader = InputReader(workspace.cache, {workspace.repository: workspace.objects})

    def has_directory(self, directory: str) -> bool:
        """Return whether the pull request's commit has a directory."""
        return self.workspace.objects.resolve(f"{self.commit}:{directory}", peel="") is not None  # any type of object

    def tree_at(self, commit: str) -> SourceTree:
        """Return the files of the base or of the pull request's commit."""
        return self.workspace.content(commit).source_tree(self.workspace.objects, self.workspace.cache)

    @cached_property
    def deleted_modules(self) -> set[str]:
        """The directories that have lost all their configuration files. A lock file or a README may remain."""
        return self._module_directories(self.base) - self._module_directories(self.commit)

    def in_directory(self, directory: str) -> set[str]:
        """Return a directory's changed files, without its subdirectories, which may be other roots."""
        return _differing(self._directory_files(directory, self.base), self._directory_files(directory, self.commit))

    def named(self, name: str) -> set[str]:
        """Return the added, edited and deleted files that have a name, in any directory."""
        return _differing(self._named_files(name, self.base), self._named_files(name, self.commit))

    def of_unit(self, unit: RenderedUnit) -> set[str]:
        """Return a unit's changed input files. Raises NylError if the pull request lacks some of its inputs."""
        after = self._input_files(unit, self.commit)
        try:
            before = self._input_files(unit, self.base)
        except NylError:
            # The base lacks some of the inputs, so compare only the paths that the unit reads now.
            listing = self.workspace.listing(self.base)
            before = {path: listing[path].oid for path in after if path in listing}
        return _differing(before, after)

    def _module_directories(self, commit: str) -> set[str]:
        return {posixpath.dirname(path) for path in self.workspace.listing(commit) if path.endswith(_CONFIGURATION)}

    def _directory_files(self, directory: str, commit: str) -> _Files:
        entries = self.workspace.listing(commit).under(directory)
        return {path: entry.oid for path, entry in entries if posixpath.dirname(path) == directory}

    def _named_files(self, name: str, commit: str) -> _Files:
        entries = self.workspace.listing(commit).ending_with([name])
        return {path: entry.oid for path, entry in entries if posixpath.basename(path) == name}

    def _input_files(self, unit: RenderedUnit, commit: str) -> _Files:
        """Return a unit's input files, looking up every source in `commit`, even one that names another revision."""
        driver = self.workspace.driver_of(unit)
        inputs = inputs_of(unit, driver)
        # MAIN identifies the source commit, and any other source has the JSON Pointer of its field.
        source_ids = (MAIN, *(source.pointer for source in inputs.sources))
        contents = dict.fromkeys(source_ids, self.workspace.content(commit))
        # The dependencies on other units do not affect which files are selected, so they are left empty.
        checked = CheckedUnit(unit, driver, references=(), needs=frozenset(), foreign=frozenset())
        selection = select_inputs(checked, inputs, contents, self._reader.tree)
        # `unused` has the files that the unit's patterns match, but that cannot affect it.
        return {file.path: file.oid for source, file in selection.files if (source, file.path) not in selection.unused}


def _differing(before: _Files, after: _Files) -> set[str]:
    return {path for path, _ in before.items() ^ after.items()}
