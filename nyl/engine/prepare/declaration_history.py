"""Read a unit's declarations from Git history, including commits that an environment skipped.

Suppose that one commit gives `db` the `deletionPolicy` Retain, and the next deletes its file. If the environment never
ran the first commit, only the history shows that `db` must not be torn down. A `Declaration` is the unit's YAML
document in one commit, with its policy, labels and former names.

`DeclarationHistory` finds the commits that add, remove or disable a unit, and its `Lineage`: the last declaration on
each merged branch.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import cache, partial

from nyl.engine.prepare.commit_declarations import CommitDeclarations
from nyl.engine.prepare.commit_range import CommitRange, UnitReader
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.rules.lineage import Declaration, Lineage, find_lineage, selected_declaration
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
        self._graphs: dict[str, CommitRange] = {}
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
                self._graphs[commit] = CommitRange(self._workspace, commit)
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
            history = CommitRange(self._workspace, tip, *bases)
            for commit in self._commits_changing_ownership(unit, names, history):
                # A shallow clone hides the ancestors of A, so `history` may wrongly include one through a merge.
                predates_fork = search_history(refs, commit, tips=bases)
                if not predates_fork:
                    return True
            if history.is_complete(tuple(history.graph)):  # No commit of the branch has hidden parents.
                return False
        return True

    def _commits_changing_ownership(
        self, unit: UnitIdentity, names: frozenset[str], history: CommitRange
    ) -> Iterator[str]:
        """Yield the commits that add, remove or disable the unit, compared with every parent.

        Merging a branch that only predates a change therefore does not count as a change.
        """
        reader = UnitReader(unit, names, history, self._load_commit)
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

    def _search(self, unit: UnitIdentity, history: CommitRange) -> Lineage:
        """Search for the unit, and repeat the search with each name that it was renamed to."""
        names = frozenset({unit.name})
        while True:
            reader = UnitReader(unit, names, history, self._load_commit)
            lineage = find_lineage(unit.name, history.graph, reader.declarations_at)
            new_names = {each.name for declarations in reader.by_commit.values() for each in declarations} - names
            if not new_names:
                return lineage
            names |= new_names


def _names_and_enabled(declarations: Iterable[Declaration]) -> set[tuple[str, bool]]:
    """Return the names under which the environment selects a unit, each with whether it is enabled."""
    return {(each.name, each.enabled) for each in declarations if each.selected}
