"""Decide what a hotfix or a rollback changes, by comparing its source commit with a commit in nyl's state.

Suppose that `main` added `db` after a hotfix branched off. The hotfix lacks `db` but did not remove it, so deploying
the hotfix must not tear `db` down. The hotfix may also have an older version of a migration with `forwardOnly: true`.
That migration must not run, unless the hotfix changed it.

Each method of `Forks` first finds the relation of the source commit to a *recorded* commit from nyl's state:

| `Relation` | The source commit | Example |
| --- | --- | --- |
| CONTAINS | Is the recorded commit, or descends from it | An ordinary deployment |
| OLDER | Is an ancestor of the recorded commit | A rollback |
| DIVERGED | Is on another branch. Each *side* has its own commits since the merge base | A hotfix |
| UNKNOWN | Cannot be compared, because the history is unavailable | After a force push |

If the commits have diverged, only the changes on the source's side are intended. To find those, nyl compares a unit's
spec and files (a `UnitVersion`) in the source commit with those in the merge base.

--worktree deploys uncommitted files as a commit without parents. Such a commit has no history, so on either side the
relation is computed from its *base commit*, which is the commit that was checked out.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.history.recorded_names import name_among
from nyl.engine.prepare.history.unit_versions import UnitVersions
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.commits.ancestry import UnitVersion, has_own_change, missing_changes
from nyl.engine.rules.commits.spared_units import Relation, keeps_unit, removes_spared_unit
from nyl.engine.rules.runs.ledger import Ledger
from nyl.git.history import is_known_ancestor, precedes, search_history
from nyl.state.model.documents import DesiredUnit, FormerUnit, UnitIdentity
from nyl.state.model.former_names import environment_names, former_names
from nyl.state.store import StateStore
lazy from nyl.engine.prepare.history.declaration_history import DeclarationHistory
lazy from nyl.git.merges import combined_merge_bases


class _Fork(Struct, frozen=True):
    relation: Relation
    bases: tuple[str, ...] = ()
    """The merge base of diverged commits, or several that could not be merged into one."""


class Forks:
    """Compares a run's source commit with recorded commits. A shallow clone fetches commits as needed."""

    def __init__(self, workspace: Workspace, prepared: PreparedEnvironment, store: StateStore, ledger: Ledger) -> None:
        source = prepared.source
        self._workspace = workspace
        self._environment = prepared.environment
        self._store = store
        self._ledger = ledger
        self._source_commit = source.commit
        # `source.snapshot` is set only with --worktree. Its base commit is None if the repository has no commits.
        self._tip_for_history = source.snapshot.base if source.snapshot else source.commit
        self._versions = UnitVersions(workspace, prepared.name, environment_names(ledger.snapshot.record))
        self._fork = cache(self._find_fork)

    def is_older(self, unit: str, recorded: str) -> bool | None:
        """Return whether a unit is older in the source than in a recorded commit, or None if that is unknown.

        In a rollback, the answer is yes even for an unchanged unit, so that a unit with `forwardOnly: true` is skipped.
        In a hotfix, the answer is yes if only the recorded side has changed the unit, and the hotfix lacks that change.
        """
        fork = self._fork(recorded)
        if fork.relation is Relation.UNKNOWN:
            return None
        if fork.relation is Relation.DIVERGED:
            return self._is_older_in_hotfix(unit, recorded, fork.bases)
        return fork.relation is Relation.OLDER

    def lacks_changes(self, unit: str, recorded: str) -> bool | None:
        """Like `is_older`, but the answer is also yes if a hotfix has changed another of the unit's files or fields."""
        fork = self._fork(recorded)
        if fork.relation is Relation.DIVERGED:
            return any(self._lacks_recorded_changes(unit, recorded, base) for base in fork.bases)
        return self.is_older(unit, recorded)

    def is_diverged(self, recorded: str) -> bool:
        """Return whether neither the source commit nor a recorded one contains the other, as with a hotfix."""
        return self._fork(recorded).relation is Relation.DIVERGED

    def contains(self, recorded: str) -> bool:
        """Return whether the source commit is known to be a recorded one, or to descend from it."""
        return self._fork(recorded).relation is Relation.CONTAINS

    def merge_base(self, recorded: str) -> str | None:
        """Return the commit at which the source commit has diverged from a recorded one, if it has."""
        return next(iter(self._fork(recorded).bases), None)

    def keeps(self, document: DesiredUnit, recorded: str, *, must_not_repeat: bool) -> bool:
        """Return whether a unit that the source commit lacks must stay. The commit `recorded` declares the unit.

        A hotfix keeps the units that it did not remove itself. A rollback keeps only those that must not run twice.
        """
        fork = self._fork(recorded)
        has_removed = partial(self._source_removed, document, fork.bases)
        return keeps_unit(fork.relation, has_removed, must_not_repeat=must_not_repeat)

    def removes(self, document: DesiredUnit, recorded: str) -> bool:
        """Return whether the source has removed a unit that an earlier run kept. `recorded` declares that unit."""
        fork = self._fork(recorded)
        return removes_spared_unit(fork.relation, partial(self._source_removed, document, fork.bases))

    def adds_again(self, former: FormerUnit) -> bool:
        """Return whether the source declares a unit again on purpose, after the unit has left the environment.

        Suppose that `main` removed `db`. A hotfix that branched off earlier still declares `db`, but has not added it.
        """
        fork = self._fork(former.removed_at)  # `removed_at` is the commit that removed the unit.
        if fork.relation is not Relation.DIVERGED:
            return fork.relation is Relation.CONTAINS
        return self._source_changed_presence(former.unit, former.names, fork.bases)

    def rolls_back_removal(self, document: DesiredUnit, recorded: str) -> bool:
        """Return whether the source is a rollback from `recorded`, a later commit that no longer declares the unit."""
        if self._fork(recorded).relation is not Relation.OLDER:
            return False
        self._fetch_files(recorded)
        return name_among(document, self._versions.units_at(recorded)) is None

    def _find_fork(self, recorded: str) -> _Fork:
        """Relate the source commit to a recorded one. If a fetch or another step fails, the relation is unknown."""
        source = self._tip_for_history
        if source is None or recorded == self._source_commit:
            return _Fork(Relation.CONTAINS)
        with suppress(NylError):
            recorded = self._store.access.base_commit(recorded)  # This changes only a commit from --worktree.
            # An ordinary deployment is usually recognized without a fetch.
            if is_known_ancestor(self._workspace.repository, recorded, source):
                return _Fork(Relation.CONTAINS)
            return self._fetch_and_compare(source, recorded)
        return _Fork(Relation.UNKNOWN)

    def _fetch_and_compare(self, source: str, recorded: str) -> _Fork:
        remote_refs = SourceRemote(self._workspace).refs
        # `refs=()` adds nothing to the default search of all branches and tags. The result is None without the history.
        source_precedes = partial(precedes, self._workspace.repository, remote_refs, source, refs=())
        is_source_older = source_precedes(recorded)
        # A shallow clone may have lacked `recorded`, so that `_find_fork` could not see that it is from --worktree.
        # The search above has usually fetched the commit. If it turns out to have a base commit, compare that instead.
        base_commit = self._store.access.base_commit(recorded, fetch=True)
        if base_commit != recorded:
            recorded = base_commit
            is_source_older = recorded != source and source_precedes(recorded)
        if is_source_older is None:
            return _Fork(Relation.UNKNOWN)
        if is_source_older:
            return _Fork(Relation.OLDER)
        if search_history(remote_refs, recorded, tips=[source]):
            return _Fork(Relation.CONTAINS)
        self._fetch_files(recorded)
        return _Fork(Relation.DIVERGED, combined_merge_bases(remote_refs, recorded, source))

    def _fetch_files(self, commit: str) -> None:
        SourceRemote(self._workspace).has_commit(commit)  # This fetches the commit if it is missing.

    def _is_older_in_hotfix(self, unit: str, recorded: str, bases: tuple[str, ...]) -> bool:
        if not bases:  # Without a merge base, the hotfix's changes are unknown. The unit counts as changed, and runs.
            return False
        base_versions = [self._version_at(unit, base) for base in bases]
        if has_own_change(self._versions.version(unit, self._source_commit), base_versions):
            return False
        return any(self._lacks_recorded_changes(unit, recorded, base) for base in bases)

    def _lacks_recorded_changes(self, unit: str, recorded: str, base: str) -> bool:
        """Return whether the source lacks a change that was made to a unit between `base` and `recorded`."""
        # If the recorded branch was squash-merged, the source has its changes but not its commits, so compare contents.
        versions = self._versions
        # If the recorded version cannot be read, assume that it is the newer one.
        # For example, a commit from --worktree may exist only in the state repository.
        if self._workspace.objects.resolve(recorded) is None:
            return True
        recorded_name = self._name_at(unit, recorded)
        unit_and_producers = versions.with_producers(recorded_name, recorded)
        if not unit_and_producers:
            return True

        def lacks_changes_to(content_at: Callable[[str], UnitVersion]) -> bool:
            return bool(missing_changes(content_at(base), content_at(recorded), other=content_at(self._source_commit)))

        # If a unit may read any file, as with a `fingerprint` command, compare all files.
        if any(versions.has_undeclared_inputs(each, recorded) for each in unit_and_producers):
            return lacks_changes_to(versions.whole_tree)
        if lacks_changes_to(partial(self._version_at, unit)):
            return True
        # The changes of its producers count too, because a migration may be in an image that another unit builds.
        producers = unit_and_producers - {recorded_name}
        return any(lacks_changes_to(partial(versions.version, producer)) for producer in producers)

    def _version_at(self, unit: str, commit: str) -> UnitVersion:
        return self._versions.version(self._name_at(unit, commit), commit)

    def _name_at(self, unit: str, commit: str) -> str:
        document = self._ledger.desired_of(unit)
        if document is None:
            return unit
        return name_among(document, self._versions.units_at(commit)) or unit

    def _source_removed(self, document: DesiredUnit, bases: tuple[str, ...]) -> bool:
        """Return whether the source's side removed or disabled a unit. Without `bases`, search its whole history."""
        return self._source_changed_presence(document.unit, (document.unit.name, *former_names(document)), bases)

    def _source_changed_presence(self, unit: UnitIdentity, names: tuple[str, ...], bases: tuple[str, ...]) -> bool:
        """Return whether the source's side added a unit that the source declares, or removed one that it lacks."""
        history = DeclarationHistory(self._workspace, self._environment)
        tip = self._tip_for_history or self._source_commit  # The two commits differ only with --worktree.
        return history.changes_ownership(unit, frozenset(names), self._source_commit, tip, bases)
