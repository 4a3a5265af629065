"""Read a unit's declarations from Git history, including commits that an environment skipped.

Suppose that one commit gives `db` the `deletionPolicy` Retain, and the next deletes its file. If the environment never
ran the first commit, only the history shows that `db` must not be torn down. A `Declaration` is the unit's YAML
document in one commit, with its policy, labels and former names.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cache, partial

from nyl.engine.prepare.history.commit_declarations import CommitDeclarations
from nyl.engine.prepare.history.commit_range import CommitChanges, UnitReader
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.removal.lineage import Declaration, Lineage, find_lineage, selected_declaration
from nyl.git.deepening import deepening
from nyl.git.history import search_history
from nyl.git.merges import fetch_merge_base
from nyl.project.resources import Environment
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import UnitIdentity


class DeclarationHistory:
    """One environment's unit declarations, in any commit."""

    def __init__(self, workspace: Workspace, environment: Environment) -> None:
        self._workspace = workspace
        self._remote = SourceRemote(workspace)
        self._load_commit = cache(partial(CommitDeclarations, workspace, environment))
        self._ranges: dict[str, CommitChanges] = {}
        self.has_commit = cache(self._remote.has_commit)
        self._merge_base = cache(partial(fetch_merge_base, self._remote.refs))

    def lineage(self, unit: UnitIdentity, commit: str) -> Lineage | None:
        """Search back from a commit for a unit's newest declaration on each merged branch.

        Suppose that main last declares `db` at a1, and then merges a branch that last declares it at b1. If the merge
        lacks `db`, the result's `newest` maps a1 and b1 to their declarations.

        A shallow clone is deepened as needed. Returns None if history is missing. Raises NYL-REMOTE-UNAVAILABLE.
        """
        if declaration := self.selected(unit, commit):
            return Lineage(newest={commit: declaration})
        for _ in deepening(self._remote.refs, commit):  # Each repetition fetches more history.
            if commit not in self._ranges:
                self._ranges[commit] = CommitChanges(self._workspace, commit)
            commits = self._ranges[commit]
            lineage = self._search(unit, commits)
            # At `roots`, the search ran out of parents. If a shallow clone only hides them, they may declare the unit.
            if not commits.has_hidden_parents(lineage.roots):
                return lineage
            del self._ranges[commit]  # The cached range lacks the commits that the next fetch adds.
        return None

    def selected(self, unit: UnitIdentity, commit: str) -> Declaration | None:
        """Return the unit's declaration in one commit, if the environment selects it there."""
        return selected_declaration(unit.name, self._load_commit(commit).declarations(unit, frozenset({unit.name})))

    def under_any_name(self, unit: UnitIdentity, names: Iterable[str], commit: str) -> tuple[Declaration, ...]:
        """Return the selected declarations in one commit whose present or former name is among `names`."""
        return tuple(each for each in self._load_commit(commit).declarations(unit, frozenset(names)) if each.selected)

    def changes_ownership(
        self, unit: UnitIdentity, names: frozenset[str], source: str, tip: str, bases: Sequence[str]
    ) -> bool:
        """Return whether a branch, such as a hotfix, has added, removed or disabled a unit since it forked.

        The branch forked at `bases`, and its newest commit is `tip`. Without `bases`, its whole history counts.
        `source` is the commit to deploy. It is `tip`, unless --worktree adds the uncommitted changes to that commit.

        A shallow clone is deepened as needed, and missing history counts as a change. Raises NYL-REMOTE-UNAVAILABLE.
        """
        at_source = _names_and_enabled(self.under_any_name(unit, names, source))
        baselines = bases or [tip]  # Without `bases`, this comparison finds only the uncommitted changes.
        at_baselines = (_names_and_enabled(self.under_any_name(unit, names, commit)) for commit in baselines)
        differs_from_baselines = all(each != at_source for each in at_baselines)
        # If the branch adds `db` and removes it again, `source` equals the baselines. So also check each commit.
        return differs_from_baselines or self._any_commit_changes(unit, names, tip, bases)

    def _any_commit_changes(self, unit: UnitIdentity, names: frozenset[str], tip: str, bases: Sequence[str]) -> bool:
        refs = self._remote.refs
        for _ in deepening(refs, tip):
            commits = CommitChanges(self._workspace, tip, *bases)
            for commit in self._commits_changing_ownership(unit, names, commits):
                # In a shallow clone, `commits` may include one from before the fork, which is not the branch's change.
                is_ancestor_of_base = search_history(refs, commit, tips=bases)
                if not is_ancestor_of_base:
                    return True
            if not commits.has_hidden_parents(commits.graph):
                return False
        return True

    def _commits_changing_ownership(
        self, unit: UnitIdentity, names: frozenset[str], commits: CommitChanges
    ) -> Iterator[str]:
        """Yield each commit that adds, removes or disables the unit. A merge must differ from all its parents."""
        reader = UnitReader(unit, names, commits, self._load_commit)
        for commit, parents in commits.graph.items():
            ownership = _names_and_enabled(reader.declarations_at(commit))
            if parents and all(_names_and_enabled(reader.declarations_at(parent)) != ownership for parent in parents):
                yield commit

    def has_inherited_retain(self, unit: UnitIdentity, retaining: str, other: str) -> bool:
        """Return whether the commit `other` has inherited the Retain that a unit has in the commit `retaining`.

        Suppose that `db` has Retain on a branch (`retaining`), but not on main (`other`). If `db` already had Retain
        where the branch forked, the result is True: main inherited that policy, and has since removed it on purpose.
        """
        base = self.merge_base(retaining, other)
        if base is None:
            return False
        if base == retaining:
            return True
        declaration = self.selected(unit, base)
        return declaration is not None and declaration.policy is DeletionPolicy.RETAIN

    def merge_base(self, commit: str, other: str) -> str | None:
        """Return the merge base of `commit` and the local commit `other`, or None if the history is unavailable."""
        return self._merge_base(commit, other) if self.has_commit(commit) else None

    def _search(self, unit: UnitIdentity, commits: CommitChanges) -> Lineage:
        """Search for the unit, and repeat the search with each name that it was renamed to."""
        names = frozenset({unit.name})
        while True:
            reader = UnitReader(unit, names, commits, self._load_commit)
            lineage = find_lineage(unit.name, commits.graph, reader.declarations_at)
            new_names = {each.name for declarations in reader.by_commit.values() for each in declarations} - names
            if not new_names:
                return lineage
            names |= new_names


def _names_and_enabled(declarations: Iterable[Declaration]) -> set[tuple[str, bool]]:
    """Return the names under which the environment selects a unit, each with whether it is enabled."""
    return {(each.name, each.enabled) for each in declarations if each.selected}
