"""List the states that a source commit's branch had before and after it, as far as they can differ for some units."""

import posixpath
from collections.abc import Iterable, Sequence
from functools import cached_property
from itertools import pairwise

from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.commit_details import changed_blobs
from nyl.git.deepening import commits_since, first_parents
from nyl.git.partial_clones import fetch_trees
from nyl.project.config import FILE_NAME
from nyl.project.loading.resource_files import SUFFIXES

_EARLIER_COMMITS = 30
"""The first fetch of a shallow clone's history has this many."""


class BranchHistory:
    """The first-parent commits around `source` that change a declaration or one of the units' `files`.

    `files` is None if any file may be an input. Reading the commits may fetch, and raises NYL-REMOTE-UNAVAILABLE.
    """

    def __init__(self, workspace: Workspace, source: str, tip: str, files: Iterable[str] | None) -> None:
        self._workspace = workspace
        self._remote = SourceRemote(workspace).refs
        self._source = source
        self._tip = tip
        # Input paths are relative to their source field, so only their names are compared.
        names = [""] if files is None else map(posixpath.basename, files)
        self._suffixes = tuple({FILE_NAME, *SUFFIXES, *names})

    @cached_property
    def later(self) -> list[str]:
        """The commits after the source commit, oldest first."""
        return self._distinct(commits_since(self._remote, self._source, self._tip))

    def earlier(self, oldest: str | None) -> list[str]:
        """Return recent commits before the source commit, newest first, back to the state at commit `oldest`."""
        commits = self._ancestors
        if oldest in commits:
            commits = commits[: commits.index(oldest) + 1]
        return [commit for commit in commits if commit in self._distinct_ancestors]

    @cached_property
    def _ancestors(self) -> list[str]:
        return first_parents(self._remote, self._source, _EARLIER_COMMITS)

    @cached_property
    def _distinct_ancestors(self) -> set[str]:
        return set(self._distinct(self._ancestors))

    def _distinct(self, commits: Sequence[str]) -> list[str]:
        """Keep each commit that differs from the previous one in the list, or the first from the source commit."""
        if not self._workspace.is_local:
            fetch_trees(self._workspace.repository, commits)
        pairs = [(commit, previous) for previous, commit in pairwise([self._source, *commits])]
        changes = changed_blobs(self._workspace.repository, pairs, self._suffixes)
        return [commit for commit in commits if changes.get(commit)]
