"""Read a unit's declarations in a range of commits, without loading the project at each commit.

If a commit edits only `web.yaml`, which does not mention `db`, then its parent has the same declarations of `db`.
"""

import posixpath
import re
from collections.abc import Callable, Iterable

from msgspec import Struct

from nyl.engine.prepare.history.commit_declarations import CommitDeclarations
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.removal.lineage import Declaration
from nyl.git.commit_details import changed_blobs
from nyl.git.deepening import commit_graph, lacks_parents
from nyl.project.config import FILE_NAME
from nyl.project.loading.resource_files import SUFFIXES
from nyl.project.resources import RESOURCES
from nyl.state.model.documents import UnitIdentity

_WORD = re.compile(r"[\w.-]+")
_AFFECTS_ALL_UNITS = frozenset({FILE_NAME, "Environment", "EnvironmentGroup"})
"""A changed file that has one of these as its name, or as a word in its text, may affect every unit."""
_FIRST_BATCH = 8
_LARGEST_BATCH = 2048


class CommitChanges:
    """The local commits that `tip` has and `bases` lack. `graph` maps each to its parents, children first."""

    def __init__(self, workspace: Workspace, tip: str, *bases: str) -> None:
        self._workspace = workspace
        self.graph = commit_graph(workspace.repository, tip, *bases)
        edges = ((parent, commit) for commit, parents in self.graph.items() for parent in parents)
        self.child_of = {parent: commit for parent, commit in edges if parent in self.graph}
        """One child of each commit. Any will do, because `changed_words` compares the commit with that same child."""
        self._order = list(self.graph)
        self._words: dict[str, frozenset[str]] = {}
        self._api_groups = [version.partition("/")[0].encode() for version in (RESOURCES, *workspace.kinds.groups())]
        parentless = [commit for commit, parents in self.graph.items() if not parents]
        self._with_hidden_parents = {commit for commit in parentless if lacks_parents(workspace.repository, [commit])}

    def has_hidden_parents(self, commits: Iterable[str]) -> bool:
        """Return whether any of these commits has parents that a shallow clone hides."""
        return not self._with_hidden_parents.isdisjoint(commits)

    def changed_words(self, commit: str) -> frozenset[str]:
        """Return the names of the YAML, JSON and nyl.toml files that differ from the child, and their resources' words.

        If the child edits units.yaml, which declares `db`, the result is like `{"units.yaml", "kind", "db", ...}`.
        """
        if commit not in self._words:
            self._read_batch(first=commit)
        return self._words[commit]

    def _read_batch(self, first: str) -> None:
        start = self._order.index(first)
        # The batches start small and grow, because most searches end early.
        size = min(_FIRST_BATCH + len(self._words), _LARGEST_BATCH)
        pairs = [(commit, self.child_of[commit]) for commit in self._order[start : start + size]]
        changes = changed_blobs(self._workspace.repository, pairs, (*SUFFIXES, FILE_NAME))
        blobs = self._workspace.objects.read_many(oid for files in changes.values() for _, oid in files)
        words_by_blob = {oid: self._resource_words(data) for oid, data in blobs.items()}
        for commit, files in changes.items():
            file_names = frozenset(posixpath.basename(path) for path, _ in files)
            self._words[commit] = file_names.union(*(words_by_blob[oid] for _, oid in files))

    def _resource_words(self, data: bytes) -> frozenset[str]:
        """Return a file's words if it mentions an API group such as `gitops.nyl`, and may thus declare a resource."""
        is_resource = any(group in data for group in self._api_groups)
        return frozenset(_WORD.findall(data.decode(errors="replace")) if is_resource else ())


class UnitReader(Struct):
    """Reads one unit's declarations, under any of `names`, reusing a child commit's result if possible."""

    unit: UnitIdentity
    names: frozenset[str]
    commits: CommitChanges
    load_commit: Callable[[str], CommitDeclarations]
    by_commit: dict[str, tuple[Declaration, ...]] = {}

    def declarations_at(self, commit: str) -> tuple[Declaration, ...]:
        """Return the unit's declarations in a commit, and add them to `by_commit`."""
        if commit not in self.by_commit:
            child = self.commits.child_of.get(commit)
            relevant_words = self.names | _AFFECTS_ALL_UNITS
            if child in self.by_commit and self.commits.changed_words(commit).isdisjoint(relevant_words):
                self.by_commit[commit] = self.by_commit[child]
            else:
                self.by_commit[commit] = self.load_commit(commit).declarations(self.unit, self.names)
        return self.by_commit[commit]
