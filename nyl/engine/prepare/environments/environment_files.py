"""Find the files of other environments that a Command opens only because they are next to its own.

`helm template chart -f chart/values-dev.yaml` opens every file in `chart`, including `values-prod.yaml`. An edit of
that file must not run the unit in `dev`, because the same unit deploys it in `prod`.
"""

import posixpath
from collections.abc import Collection, Set
from functools import cached_property

from nyl.engine.prepare.history.unit_versions import UnitVersions
from nyl.engine.prepare.repository.content import CommitContent
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.executions.counterparts import is_counterpart
from nyl.project.units import RenderedUnit


class EnvironmentFiles:
    """Tells which of the files that a unit `opened` in `environment` are for its other environments."""

    def __init__(
        self, workspace: Workspace, environment: str, unit: RenderedUnit, content: CommitContent, opened: Set[str]
    ) -> None:
        self._workspace = workspace
        self._environment = environment
        self._unit = unit
        self._content = content
        self._opened = opened

    def of_others(self, paths: Collection[str]) -> set[str]:
        """Return the `paths` that the unit leaves to another environment. Pass only files that a pattern matches."""
        found = set[str]()
        for other in self._workspace.worktree.environments:
            counterparts = (path for path in paths if is_counterpart(path, other, self._environment, self._opened))
            unnamed = [path for path in counterparts if not self._is_named(path, other)]
            if unnamed and self._runs_in(other):
                found.update(unnamed)
        return found

    def _runs_in(self, other: str) -> bool:
        """An environment such as `shared` may have other units, and `config/shared.yaml` is then for all of them."""
        return self._unit.name in UnitVersions(self._workspace, other).units_at(self._content.commit)

    def _is_named(self, path: str, other: str) -> bool:
        """Return whether the unit asks for the file, as in `-f values-prod.yaml -f values-staging.yaml`."""
        return any(other in segment and segment in self._text for segment in path.split("/"))

    @cached_property
    def _text(self) -> str:
        """The unit's spec and the scripts that it names."""
        spec = str({**self._unit.spec, "files": ()})
        entries = self._content.entries
        files = (path for path in self._opened if path in entries and path not in entries.submodules)
        blobs = [entries[path].oid for path in files if posixpath.basename(path) in spec]
        scripts = self._workspace.objects.read_many(blobs).values()
        return "\n".join([spec, *(script.decode(errors="replace") for script in scripts)])
