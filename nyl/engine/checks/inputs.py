"""Check units' input files for `nyl validate`, without contacting a remote."""

from collections.abc import Iterable, Iterator
from functools import cached_property

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.pointers import field_path
from nyl.core.structs import replace
from nyl.engine.context.content import MAIN, Content
from nyl.engine.context.source_trees import worktree_source_tree
from nyl.engine.context.workspace import Workspace
from nyl.engine.prepare.driver_calls import declared_inputs
from nyl.engine.prepare.input_selection import select_inputs
from nyl.engine.prepare.preflight import CheckedUnit
from nyl.project.resources import Environment, EnvironmentSource
from nyl.units.inputs import SourceField
from nyl.units.source_tree import SourceTree


class InputCheck:
    """Analyzes the working tree, or `commit` if it is given."""

    def __init__(self, workspace: Workspace, commit: str | None) -> None:
        self._workspace = workspace
        self._commit = commit

    @cached_property
    def tree(self) -> SourceTree:
        """The files under analysis."""
        if self._commit is None:
            return worktree_source_tree(self._workspace)
        return self.content.source_tree(self._workspace.objects, self._workspace.cache)

    @cached_property
    def content(self) -> Content:
        """The same files as seen from the project's directory."""
        if self._commit is None:
            return Content(self._workspace.repository, "", self._workspace.project_folder, self.tree.entries)
        return self._workspace.content(self._commit)

    def diagnostics(self, environment: Environment, units: Iterable[CheckedUnit]) -> Iterator[Diagnostic]:
        """Report the units' input problems, as warnings if the environment runs from another revision."""
        for unit in units:
            for diagnostic in self._check(unit):
                severity = Severity.WARNING if environment.source != EnvironmentSource() else diagnostic.severity
                yield replace(diagnostic, environment=environment.name, severity=severity)

    def _check(self, unit: CheckedUnit) -> list[Diagnostic]:
        try:
            inputs = declared_inputs(unit)
            local = {MAIN}
            for source in inputs.sources:
                if not (source.revision or source.repository or source.repository_ref):
                    self._check_source_path(source)
                    local.add(source.pointer)
            inputs = replace(inputs, files=tuple(files for files in inputs.files if files.source in local))
            if not inputs.files:
                return []
            return select_inputs(unit, inputs, dict.fromkeys(local, self.content), lambda _: self.tree).warnings
        except NylError as error:
            # The project check reports invalid paths and driver failures.
            return [unit.located(error).diagnostic] if error.diagnostic.code is Code.SOURCE_INPUT else []

    def _check_source_path(self, source: SourceField) -> None:
        path, entries = self.tree.resolve(self.content.rooted(source.path)).path, self.tree.entries
        # Input selection has more specific errors for broken symlinks and submodules.
        if path is None or any(path.startswith(f"{submodule}/") for submodule in entries.submodules):
            return
        if not any(entries.under(path)):
            field = field_path(f"{source.pointer}/path", "spec")
            raise NylError(
                Code.SOURCE_INPUT,
                f"The source path {source.path} was not found in {self.content.description}.",
                f"correct `{field}`, or commit the directory",
            )
