"""Find the other names that a recorded unit has had, in commits that an environment may have skipped.

Suppose that `db` is deployed. One commit renames it to `sql` with `movedFrom: db`, and the next removes that field.
Only the commit in between shows that both are one unit. `RenameHistory` reads it, and returns `{"db", "sql"}`.
"""

from collections.abc import Iterator
from contextlib import suppress

from msgspec import Struct

from nyl.core.diagnostics import NylError, Problems
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.history import fetch_between
from nyl.project.loading.resource_files import SUFFIXES
from nyl.state.model.documents import DesiredUnit

_Rename = frozenset[str]
"""A unit's name and the names in its `movedFrom`."""


class RenameHistory(Struct):
    """Reads the `movedFrom` fields between an environment's source commit and those of its recorded units."""

    workspace: Workspace
    environment: str
    source: Source
    _between: dict[str, frozenset[_Rename] | None] = {}
    """Caches `_renames_since`, by recorded commit."""

    def __call__(self, document: DesiredUnit) -> frozenset[str] | None:
        """Return every name that those commits give a recorded unit, or None if they are unavailable."""
        commit = document.source_commit
        if commit not in self._between:
            self._between[commit] = self._renames_since(commit)
        renames = self._between[commit]
        if renames is None:
            return None
        names = frozenset({document.unit.name})
        # Follow chains: renames from `a` to `b` and from `b` to `c` make all three the names of one unit.
        while True:
            extended = names.union(*(rename for rename in renames if rename & names))
            if extended == names:
                return names
            names = extended

    def _renames_since(self, recorded: str) -> frozenset[_Rename] | None:
        remote = SourceRemote(self.workspace)
        tip = self.source.tip  # The source commit, or with --worktree, HEAD.
        with suppress(NylError):
            if remote.has_commit(recorded) and _connect_histories(remote, recorded, tip):
                # List the commits that change a `movedFrom` line. Only a parent has a deleted line, so add the parents.
                # Both sides of `recorded...tip` count, so that a rollback finds the renames that it undoes.
                files = (f":(top)*{suffix}" for suffix in SUFFIXES)
                options = ("--format=%H %P", "--no-patch", "--no-show-signature", "--full-history", "--no-textconv")
                log = remote.repository.git("log", *options, "-GmovedFrom", f"{recorded}...{tip}", "--", *files)
                if log.code == 0:
                    commits_and_parents = set(log.stdout.decode().split())
                    return frozenset(rename for commit in commits_and_parents for rename in self._renames_at(commit))
        return None

    def _renames_at(self, commit: str) -> Iterator[_Rename]:
        with suppress(NylError):  # no environment can have deployed the names in an invalid commit
            project = self.workspace.project_at(commit)
            if environment := project.environments.get(self.environment):
                units = project.render_adding(environment, Problems()).units.values()  # skips invalid units
                yield from (frozenset({unit.name, *unit.former_names}) for unit in units if unit.former_names)


def _connect_histories(remote: SourceRemote, commit: str, other: str) -> bool:
    """Fetch the commits between two local ones, with their files, and return whether their histories meet."""
    if remote.repository.is_shallow:
        fetch_between(remote.refs, commit, other)
        fetch_between(remote.refs, other, commit)
    return remote.repository.git("merge-base", commit, other).code == 0
