"""Read a unit's declarations from Git history, including commits that an environment skipped.

Suppose that one commit gives `db` the `deletionPolicy` Retain, and the next deletes its file. If the environment never
ran the first commit, only the history shows that `db` must not be torn down. A `Declaration` is the unit's YAML
document in one commit, with its policy, labels and former names.

`DeclarationHistory` finds the commits that add, remove or disable a unit, and its `Lineage`: the last declaration on
each merged branch.
"""

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cache, cached_property, partial
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import NylError, Problems
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.declarations import policy_of
from nyl.engine.rules.lineage import Declaration, Lineage, find_lineage, selected_declaration
from nyl.git.commit_details import changed_blobs
from nyl.git.deepening import commit_graph, deepening, lacks_parents
from nyl.git.history import search_history
from nyl.git.merges import fetch_merge_base
from nyl.project.config import FILE_NAME
from nyl.project.loading.resource_files import SUFFIXES
from nyl.project.resources import RESOURCES, Environment
from nyl.project.units import DeletionPolicy, RenderedUnit, UnitDocument
from nyl.state.model.documents import UnitIdentity

_WORD = re.compile(r"[\w.-]+")
_AFFECTS_ALL_UNITS = frozenset({FILE_NAME, "Environment", "EnvironmentGroup"})
"""A changed file that has one of these as its name, or as a word in its text, may affect every unit."""
_LITERAL_POLICY = re.compile(r"""\bdeletionPolicy["']?: *["']?(Retain|Teardown)\b""")
"""Matches `deletionPolicy: Retain` and `"deletionPolicy": "Retain"`."""
_FIRST_BATCH = 8
_LARGEST_BATCH = 2048


class DeclarationHistory:
    """One environment's unit declarations, in any commit."""

    def __init__(self, workspace: Workspace, environment: Environment) -> None:
        self._workspace = workspace
        self._remote = SourceRemote(workspace)
        self._load_commit = cache(partial(_CommitDeclarations, workspace, environment))
        self._graphs: dict[str, _CommitGraph] = {}
        self.has_commit = cache(self._remote.has_commit)
        self._merge_base = cache(partial(fetch_merge_base, self._remote.refs))

    def lineage(self, unit: UnitIdentity, commit: str) -> Lineage | None:
        """Search back from a commit for a unit's last declarations, or return None if the history is unavailable.

        A shallow clone is deepened as needed. Raises NYL-REMOTE-UNAVAILABLE.
        """
        if declaration := self.selected(unit, commit):
            return Lineage(newest={commit: declaration})
        # Before each repetition, `deepening` fetches more history.
        for _ in deepening(self._remote.refs, commit):
            if commit not in self._graphs:
                self._graphs[commit] = _CommitGraph(self._workspace, commit)
            history = self._graphs[commit]
            lineage = self._search(unit, history)
            # The search ran out of parents at `roots`. If a shallow clone hides some there, they may declare the unit.
            if history.is_complete(lineage.roots):
                return lineage
            del self._graphs[commit]  # Its graph lacks the commits that the next fetch adds.
        return None

    def selected(self, unit: UnitIdentity, commit: str) -> Declaration | None:
        """Return the unit's declaration in one commit, if the environment selects it there."""
        return selected_declaration(unit.name, self._load_commit(commit).declarations(unit, frozenset({unit.name})))

    def under_any_name(self, unit: UnitIdentity, names: Iterable[str], commit: str) -> tuple[Declaration, ...]:
        """Return the selected declarations in one commit that have one of a unit's names, or were renamed from one."""
        return tuple(each for each in self._load_commit(commit).declarations(unit, frozenset(names)) if each.selected)

    def changes_ownership(
        self, unit: UnitIdentity, names: frozenset[str], source: str, tip: str, bases: Sequence[str]
    ) -> bool:
        """Return whether a branch, such as a hotfix, has added, removed or disabled a unit since it forked.

        If a hotfix forks from main at A and adds B and C, then `bases`, the merge bases, are `[A]`, and `tip` is C.
        `source` is the commit to deploy: C, or with --worktree a snapshot of C with the uncommitted changes.

        Without `bases`, all history counts. A shallow clone is deepened as needed, and unavailable history counts as a
        change. Raises NYL-REMOTE-UNAVAILABLE.
        """
        # Only this comparison sees uncommitted changes, so if there is no A to compare `source` with, use C.
        at_source = _names_and_enabled(self.under_any_name(unit, names, source))
        at_fork = (_names_and_enabled(self.under_any_name(unit, names, commit)) for commit in bases or [tip])
        if at_source not in at_fork:
            return True
        # A and C are also equal if B adds the unit and C removes it.
        return self._any_commit_changes(unit, names, tip, bases)

    def _any_commit_changes(self, unit: UnitIdentity, names: frozenset[str], tip: str, bases: Sequence[str]) -> bool:
        refs = self._remote.refs
        for _ in deepening(refs, tip):
            history = _CommitGraph(self._workspace, tip, *bases)
            for commit in self._commits_changing_ownership(unit, names, history):
                # A shallow clone hides the ancestors of A, so `history` may wrongly include one through a merge.
                predates_fork = search_history(refs, commit, tips=bases)
                if not predates_fork:
                    return True
            if history.is_complete(tuple(history.graph)):  # No commit of the branch has hidden parents.
                return False
        return True

    def _commits_changing_ownership(
        self, unit: UnitIdentity, names: frozenset[str], history: "_CommitGraph"
    ) -> Iterator[str]:
        """Yield the commits that add, remove or disable the unit, compared with every parent.

        Merging a branch that only predates a change therefore does not count as a change.
        """
        reader = _UnitReader(unit, names, history, self._load_commit)
        for commit, parents in history.graph.items():
            ownership = _names_and_enabled(reader.declarations_at(commit))
            if parents and all(_names_and_enabled(reader.declarations_at(parent)) != ownership for parent in parents):
                yield commit

    def has_inherited_retain(self, unit: UnitIdentity, retaining: str, other: str) -> bool:
        """Return whether the history of the commit `other` includes the Retain that a unit has in `retaining`.

        Suppose that `db` has Retain on a branch (`retaining`), but not on main (`other`). If it already had Retain
        where they forked, main has since removed it on purpose, and the result is True.
        """
        base = self.merge_base(retaining, other)
        if base is None:
            return False
        if base == retaining:
            return True
        declaration = self.selected(unit, base)
        return declaration is not None and declaration.policy is DeletionPolicy.RETAIN

    def merge_base(self, commit: str, other: str) -> str | None:
        """Return the best common ancestor of a recorded commit and a local one, if it is available."""
        return self._merge_base(commit, other) if self.has_commit(commit) else None

    def _search(self, unit: UnitIdentity, history: "_CommitGraph") -> Lineage:
        """Search for the unit, and repeat the search with each name that it was renamed to."""
        names = frozenset({unit.name})
        while True:
            reader = _UnitReader(unit, names, history, self._load_commit)
            lineage = find_lineage(unit.name, history.graph, reader.declarations_at)
            new_names = {each.name for declarations in reader.by_commit.values() for each in declarations} - names
            if not new_names:
                return lineage
            names |= new_names


class _UnitReader(Struct):
    """Reads one unit's declarations, under any of `names`, from the commits of a history.

    Loading a commit is slow. Searches go from children to parents, so a commit reuses its child's result, unless they
    differ in nyl.toml, an Environment, an EnvironmentGroup or a file that mentions one of `names`.
    """

    unit: UnitIdentity
    names: frozenset[str]
    history: "_CommitGraph"
    load_commit: Callable[[str], "_CommitDeclarations"]
    by_commit: dict[str, tuple[Declaration, ...]] = {}

    def declarations_at(self, commit: str) -> tuple[Declaration, ...]:
        if commit not in self.by_commit:
            child = self.history.child_of.get(commit)
            relevant_words = self.names | _AFFECTS_ALL_UNITS
            if child in self.by_commit and self.history.changed_words(commit).isdisjoint(relevant_words):
                self.by_commit[commit] = self.by_commit[child]
            else:
                self.by_commit[commit] = self.load_commit(commit).declarations(self.unit, self.names)
        return self.by_commit[commit]


class _CommitDeclarations:
    """The readable declarations of one commit, whose project may be invalid.

    Units are selected and rendered with the commit's own Environment, or with `environment` if the commit lacks it.
    """

    def __init__(self, workspace: Workspace, environment: Environment, commit: str) -> None:
        self._project = workspace.partial_project_at(commit)
        self._environment = self._project.environments.get(environment.name, environment)

    def declarations(self, unit: UnitIdentity, names: frozenset[str]) -> tuple[Declaration, ...]:
        """Return the documents of the unit's kind that have one of the names, or were renamed from one."""
        # A renamed document is indexed under several names. Its location removes the duplicates.
        by_location = {each.location: each for name in sorted(names) for each in self._by_name.get(name, ())}
        same_kind = (
            each for each in by_location.values() if (each.api_version, each.kind) == (unit.api_version, unit.kind)
        )
        declarations = filter(None, map(self._declaration, same_kind))
        return tuple(each for each in declarations if not names.isdisjoint({each.name, *each.moved_from}))

    @cached_property
    def _by_name(self) -> Mapping[str, list[UnitDocument]]:
        """The unit documents, under both their names and the names in their `movedFrom`."""
        index: dict[str, list[UnitDocument]] = {}
        for document in self._project.units:
            index.setdefault(document.name, []).append(document)
            # A disabled or deselected unit can be renamed too.
            is_renamed = "movedFrom" in self._project.spec_text(document)
            declaration = self._declaration(document) if is_renamed else None
            for name in declaration.moved_from if declaration else ():
                index.setdefault(name, []).append(document)
        return index

    @cached_property
    def _enabled(self) -> Mapping[str, RenderedUnit]:
        ignored_errors = Problems()  # `_declaration` falls back to the text of an invalid spec.
        return self._project.render_adding(self._environment, ignored_errors).units

    def _declaration(self, document: UnitDocument) -> Declaration | None:
        """Return a document's declaration, or None if its spec is empty in this environment."""
        rendered = self._enabled.get(document.name)
        spec: Mapping[str, Any] | None
        policy: DeletionPolicy | None
        try:
            # Only enabled units are already rendered, and another document can have the same name.
            if rendered is not None and rendered.location == document.location:
                spec = rendered.spec
            else:
                spec = self._project.checked_spec(document, self._environment)
            if spec is None:
                return None
            policy = policy_of(spec)
        except NylError:
            spec = {}
            policy = self._policy_from_text(document)
        return Declaration(
            name=document.name,
            file=document.location.file,
            policy=policy,
            selected=self._environment.selects(document.labels),
            labels=document.labels,
            moved_from=tuple(_former_names(spec)),
            templated=document.templated,
            enabled=spec.get("enabled") is not False,
        )

    def _policy_from_text(self, document: UnitDocument) -> DeletionPolicy | None:
        """Return the policy in the text of a spec that does not render, unless it is ambiguous."""
        without_comments = re.sub(r"(?<!\S)#.*", "", self._project.spec_text(document))
        literals = set(_LITERAL_POLICY.findall(without_comments))
        rest = _LITERAL_POLICY.sub("", without_comments).lower()
        # A misspelled `deletionPolcy: Retain`, for example, must not fall back to the default and cause a teardown.
        has_other_mention = "deletionpolicy" in rest or "retain" in rest
        if len(literals) > 1 or has_other_mention:
            return None
        if literals:
            return DeletionPolicy(literals.pop())
        return policy_of(self._project.config.unit_defaults.get(document.kind, {}))


def _names_and_enabled(declarations: Iterable[Declaration]) -> set[tuple[str, bool]]:
    """Return the names under which the environment selects a unit, each with whether it is enabled."""
    return {(each.name, each.enabled) for each in declarations if each.selected}


def _former_names(spec: Mapping[str, Any]) -> Iterator[str]:
    value = spec.get("movedFrom", ())
    yield from [value] if isinstance(value, str) else value


class _CommitGraph:
    """The local commits that `tip` has and `bases` lack. `graph` maps each to its parents, children first.

    Changes are read in growing batches, because most searches end early.
    """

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

    def is_complete(self, commits: tuple[str, ...]) -> bool:
        """Return whether none of these commits has parents that a shallow clone hides."""
        return self._with_hidden_parents.isdisjoint(commits)

    def changed_words(self, commit: str) -> frozenset[str]:
        """Return the names of the YAML, JSON and nyl.toml files that differ from the child, and their resources' words.

        If the child edits units.yaml, which declares `db`, the result is like `{"units.yaml", "kind", "db", ...}`.
        """
        if commit not in self._words:
            self._read_batch(first=commit)
        return self._words[commit]

    def _read_batch(self, first: str) -> None:
        start = self._order.index(first)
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
