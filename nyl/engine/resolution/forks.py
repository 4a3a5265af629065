"""Find out what a source commit asks for when it does not contain a recorded commit, by way of their merge base.

Suppose that `main` added a unit after a hotfix branched off. The hotfix lacks that unit, but did not remove it, so it
must not tear it down. Likewise, it must not run its older version of a migration with `forwardOnly: true`, unless it
changed that migration. Any other unit runs in the version that the source commit has.
"""

from contextlib import suppress
from functools import cache, partial

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.declaration_history import DeclarationHistory
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.recorded_names import name_among
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.unit_versions import UnitVersions
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.resolution.source_checks import Deployed
from nyl.engine.rules.ancestry import (
    Relation,
    UnitVersion,
    has_own_change,
    keeps_unit,
    missing_changes,
    removes_spared_unit,
)
from nyl.engine.rules.ledger import Ledger
from nyl.git.history import combined_merge_bases, is_known_ancestor, precedes, search_history
from nyl.state.model.documents import DesiredUnit, FormerUnit, UnitIdentity
from nyl.state.model.snapshot import environment_names, former_names
from nyl.state.store import StateStore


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
        self._commit = source.commit
        self._tip = source.snapshot.base if source.snapshot else source.commit
        self._versions = UnitVersions(workspace, prepared.name, environment_names(ledger.snapshot.record))
        self._fork = cache(self._find_fork)

    def is_older(self, unit: str, recorded: str) -> bool | None:
        """Return whether the source has an older version of a unit than a recorded commit; None if that is unknown."""
        fork = self._fork(recorded)
        if fork.relation is Relation.UNKNOWN:
            return None
        is_changed = partial(self._has_own_version, unit, recorded, fork.bases)
        # The rule for forward-only units counts every ancestor as older, even if the unit is unchanged.
        return keeps_unit(fork.relation, is_changed, is_forward_only=True)

    def is_diverged(self, recorded: str) -> bool:
        """Return whether neither the source commit nor a recorded one contains the other, as with a hotfix."""
        return self._fork(recorded).relation is Relation.DIVERGED

    def keeps(self, document: DesiredUnit, recorded: str, *, is_forward_only: bool) -> bool:
        """Return whether a unit that a recorded commit declares is only missing from the source, and not removed."""
        fork = self._fork(recorded)
        is_changed = partial(self._has_removed, document, fork.bases)
        return keeps_unit(fork.relation, is_changed, is_forward_only=is_forward_only)

    def removes(self, document: DesiredUnit, spared_since: str) -> bool:
        """Return whether the source has removed a unit that an earlier source commit merely lacked."""
        fork = self._fork(spared_since)
        return removes_spared_unit(fork.relation, partial(self._has_removed, document, fork.bases))

    def adds_again(self, former: FormerUnit) -> bool:
        """Return whether the source added a released or moved unit again after it left."""
        fork = self._fork(former.removed_at)
        if fork.relation is not Relation.DIVERGED:
            return fork.relation is Relation.CONTAINS
        return self._changes_ownership(former.unit, former.names, fork.bases)

    def rolls_back_removal(self, document: DesiredUnit, recorded: str) -> bool:
        """Return whether the source is an ancestor of a recorded commit that no longer declares a unit."""
        if self._fork(recorded).relation is not Relation.OLDER:
            return False
        self._fetch_files(recorded)
        return name_among(document, self._versions.units_at(recorded)) is None

    def _find_fork(self, recorded: str) -> _Fork:
        """Relate the source commit to a recorded one. A snapshot counts as its base."""
        tip = self._tip
        if tip is None or recorded == self._commit:
            return _Fork(Relation.CONTAINS)
        deployed = Deployed(recorded, self._store, None)
        with suppress(NylError):
            deployed.resolve_snapshot()
            repository = self._workspace.repository
            if is_known_ancestor(repository, deployed.commit, tip):
                return _Fork(Relation.CONTAINS)
            refs = SourceRemote(self._workspace).refs
            is_older = precedes(repository, refs, tip, deployed.commit, ())
            # The comparison has shown whether the commit has parents, so only a snapshot is fetched with its files.
            commit = deployed.commit
            deployed.resolve_snapshot(fetch=True)
            if deployed.commit != commit:
                is_older = deployed.commit != tip and precedes(repository, refs, tip, deployed.commit, ())
            if is_older is None:
                return _Fork(Relation.UNKNOWN)
            if is_older:
                return _Fork(Relation.OLDER)
            if search_history(refs, deployed.commit, [tip]):
                return _Fork(Relation.CONTAINS)
            self._fetch_files(deployed.commit)
            return _Fork(Relation.DIVERGED, combined_merge_bases(refs, deployed.commit, tip))
        return _Fork(Relation.UNKNOWN)

    def _fetch_files(self, commit: str) -> None:
        SourceRemote(self._workspace).has_commit(commit)

    def _has_own_version(self, unit: str, recorded: str, bases: tuple[str, ...]) -> bool:
        """Return whether the source's side changed a unit, or already has the changes of the recorded side."""
        if not bases:
            return True
        base_versions = [self._version_at(unit, base) for base in bases]
        if has_own_change(self._versions.version(unit, self._commit), base_versions):
            return True
        return all(self._has_recorded_changes(unit, recorded, base) for base in bases)

    def _has_recorded_changes(self, unit: str, recorded: str, base: str) -> bool:
        """Return whether the source repeats the recorded side's changes to a unit, as a squash merge does."""
        versions = self._versions
        # The recorded commit may be a snapshot that only the state repository has.
        if self._workspace.objects.resolve(recorded) is None:
            return False
        name = self._name_at(unit, recorded)
        units = versions.with_producers(name, recorded)
        # The recorded version cannot be read, so nothing shows that the source has it.
        if not units:
            return False
        commits = (base, recorded, self._commit)
        # Any file may be an input of such a unit, so the source must have all of the recorded side's changes.
        if any(versions.has_undeclared_inputs(each, recorded) for each in units):
            trees = [versions.whole_tree(commit) for commit in commits]
            return not missing_changes(*trees)
        own_versions = [self._version_at(unit, commit) for commit in commits]
        if missing_changes(*own_versions):
            return False
        # The changes of its producers count too, because a migration may be in an image that another unit builds.
        for producer in units - {name}:
            producer_versions = [versions.version(producer, commit) for commit in commits]
            if missing_changes(*producer_versions):
                return False
        return True

    def _version_at(self, unit: str, commit: str) -> UnitVersion:
        return self._versions.version(self._name_at(unit, commit), commit)

    def _name_at(self, unit: str, commit: str) -> str:
        """Return the name that a unit of the source has in a commit."""
        document = self._ledger.desired_of(unit)
        if document is None:
            return unit
        return name_among(document, self._versions.units_at(commit)) or unit

    def _has_removed(self, document: DesiredUnit, bases: tuple[str, ...]) -> bool:
        """Return whether the source's side removed or disabled a unit. Without a base, its whole history counts."""
        return self._changes_ownership(document.unit, (document.unit.name, *former_names(document)), bases)

    def _changes_ownership(self, unit: UnitIdentity, names: tuple[str, ...], bases: tuple[str, ...]) -> bool:
        history = DeclarationHistory(self._workspace, self._environment)
        return history.changes_ownership(unit, frozenset(names), self._commit, self._tip or self._commit, bases)
