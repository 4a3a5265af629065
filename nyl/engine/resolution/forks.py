"""Find out what a source commit asks for when it does not contain a recorded commit, by way of their merge base.

Suppose that `main` added a unit after a hotfix branched off. The hotfix lacks that unit, but did not remove it, so it
must not tear it down. Likewise, it must not run its older version of a migration with `forwardOnly: true`, unless it
changed that migration. Any other unit runs in the version that the source commit has.

If `main` then replaces the hotfix without having merged it, `replaced_override` warns about the units that lose it.
"""

from collections.abc import Collection
from contextlib import suppress
from functools import cache, partial

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.engine.prepare.declaration_history import DeclarationHistory
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.recorded_names import name_among
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.unit_versions import UnitVersions
from nyl.engine.prepare.workspace import Workspace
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
from nyl.state.model.commit_message import has_source_override
from nyl.state.model.documents import DesiredUnit, FormerUnit, UnitIdentity
from nyl.state.model.snapshot import StateSnapshot, environment_names, former_names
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
        self._source_commit = source.commit
        self._history_tip = source.snapshot.base if source.snapshot else source.commit
        self._versions = UnitVersions(workspace, prepared.name, environment_names(ledger.snapshot.record))
        self._fork = cache(self._find_fork)

    def is_older(self, unit: str, recorded: str) -> bool | None:
        """Return whether the source has an older version of a unit than a recorded commit; None if that is unknown."""
        fork = self._fork(recorded)
        if fork.relation is Relation.UNKNOWN:
            return None
        if fork.relation is Relation.DIVERGED:
            return not self._has_own_version(unit, recorded, fork.bases)
        # The rule for forward-only units counts every ancestor as older, even if the unit is unchanged.
        return fork.relation is Relation.OLDER

    def is_diverged(self, recorded: str) -> bool:
        """Return whether neither the source commit nor a recorded one contains the other, as with a hotfix."""
        return self._fork(recorded).relation is Relation.DIVERGED

    def keeps(self, document: DesiredUnit, recorded: str, *, is_forward_only: bool) -> bool:
        """Return whether a unit that a recorded commit declares is only missing from the source, and not removed."""
        fork = self._fork(recorded)
        has_removed = partial(self._has_removed, document, fork.bases)
        return keeps_unit(fork.relation, has_removed, is_forward_only=is_forward_only)

    def removes(self, document: DesiredUnit, spared_since: str) -> bool:
        """Return whether the source has removed a unit that an earlier source commit merely lacked."""
        fork = self._fork(spared_since)
        return removes_spared_unit(fork.relation, partial(self._has_removed, document, fork.bases))

    def adds_again(self, former: FormerUnit) -> bool:
        """Return whether the source added a released or moved unit again after it left."""
        fork = self._fork(former.removed_at)
        if fork.relation is not Relation.DIVERGED:
            return fork.relation is Relation.CONTAINS
        return self._adds_or_removes(former.unit, former.names, fork.bases)

    def rolls_back_removal(self, document: DesiredUnit, recorded: str) -> bool:
        """Return whether the source is an ancestor of a recorded commit that no longer declares a unit."""
        if self._fork(recorded).relation is not Relation.OLDER:
            return False
        self._fetch_files(recorded)
        return name_among(document, self._versions.units_at(recorded)) is None

    def _find_fork(self, recorded: str) -> _Fork:
        """Relate the source commit to a recorded one. A snapshot counts as its base."""
        if self._history_tip is None or recorded == self._source_commit:
            return _Fork(Relation.CONTAINS)
        with suppress(NylError):
            return self._compare_histories(self._history_tip, recorded)
        return _Fork(Relation.UNKNOWN)

    def _compare_histories(self, source: str, recorded: str) -> _Fork:
        access = self._store.access
        recorded = access.base_commit(recorded)
        repository = self._workspace.repository
        if is_known_ancestor(repository, recorded, source):
            return _Fork(Relation.CONTAINS)

        remote = SourceRemote(self._workspace).refs
        is_source_older = precedes(repository, remote, source, recorded, refs=())
        # The comparison has shown whether the commit has parents, so only a snapshot is fetched with its files.
        snapshot_base = access.base_commit(recorded, fetch=True)
        if snapshot_base != recorded:
            recorded = snapshot_base
            is_source_older = recorded != source and precedes(repository, remote, source, recorded, refs=())
        if is_source_older is None:
            return _Fork(Relation.UNKNOWN)
        if is_source_older:
            return _Fork(Relation.OLDER)

        if search_history(remote, recorded, tips=[source]):
            return _Fork(Relation.CONTAINS)
        self._fetch_files(recorded)
        return _Fork(Relation.DIVERGED, combined_merge_bases(remote, recorded, source))

    def _fetch_files(self, commit: str) -> None:
        SourceRemote(self._workspace).has_commit(commit)

    def _has_own_version(self, unit: str, recorded: str, bases: tuple[str, ...]) -> bool:
        """Return whether the source's side changed a unit, or already has the changes of the recorded side."""
        if not bases:
            return True
        base_versions = [self._version_at(unit, base) for base in bases]
        if has_own_change(self._versions.version(unit, self._source_commit), base_versions):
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
        commits = (base, recorded, self._source_commit)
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
        return self._adds_or_removes(document.unit, (document.unit.name, *former_names(document)), bases)

    def _adds_or_removes(self, unit: UnitIdentity, names: tuple[str, ...], bases: tuple[str, ...]) -> bool:
        history = DeclarationHistory(self._workspace, self._environment)
        tip = self._history_tip or self._source_commit
        return history.changes_ownership(unit, frozenset(names), self._source_commit, tip, bases)


def undone_hotfix(
    workspace: Workspace, prepared: PreparedEnvironment, store: StateStore, snapshot: StateSnapshot
) -> tuple[Diagnostic, ...]:
    """Warn if a version that a person has chosen or proposed lacks the deployed hotfix. A rollback is not a hotfix."""
    pause = snapshot.pause
    is_at_rollback = pause is not None and pause.current_commit == pause.restored_commit
    if is_at_rollback:
        return ()
    return replaced_override(workspace, prepared, store, snapshot)


def replaced_override(
    workspace: Workspace, prepared: PreparedEnvironment, store: StateStore, snapshot: StateSnapshot
) -> tuple[Diagnostic, ...]:
    """Warn about the units that lose changes which were deployed with --source, such as a hotfix."""
    record = snapshot.environment_record
    commit = prepared.source.commit
    if record is None or record.source_commit == commit:
        return ()
    if not _was_deployed_with_source_option(prepared, store, snapshot):
        return ()
    remote = SourceRemote(workspace)

    @cache
    def is_merged(deployed: str) -> bool | None:
        return precedes(workspace.repository, remote.refs, deployed, commit, refs=())

    if is_merged(record.source_commit):
        return ()
    units = []
    for unit in record.ownership:
        desired = snapshot.desired.get(unit)
        if desired is None:
            continue
        description = _going_back(prepared, desired, record.ownership)
        # A unit that was last deployed from a merged commit has no change of the override to lose.
        if description and not is_merged(desired.source_commit):
            units.append(description)
    if not units:
        return ()
    return (_override_warning(prepared, record.source_commit, units),)


def _override_warning(prepared: PreparedEnvironment, override: str, units: list[str]) -> Diagnostic:
    name = prepared.name
    hotfix = override[:12]
    path = prepared.environment.source.promotion_path
    keep = "merge it"
    if path:
        keep = Sentence("merge it and run ", command("promote", path=path))
    fix: str = Sentence("to keep that commit, ", keep, ", or run ", command("reconcile", name, source=hotfix))
    if prepared.source.override is not None:
        fix = "to keep its changes, choose a commit that contains them"
    return Diagnostic(
        Code.SOURCE_OVERRIDE_ENDED,
        f"{name} returns from commit {hotfix}, which was deployed with --source, to {prepared.source.commit[:12]}. "
        f"These units go back: {', '.join(units)}.",
        Sentence(fix, "; ignore this if you have squashed or cherry-picked it, which nyl cannot detect"),
        Severity.WARNING,
        name,
    )


def _going_back(prepared: PreparedEnvironment, desired: DesiredUnit, recorded: Collection[str]) -> str | None:
    """Name a recorded unit that the source commit changes or removes. A rename alone loses nothing."""
    name = desired.unit.name
    if name in prepared.units:
        return None if declares_as_recorded(prepared, desired) else name
    recorded_names = {name, *former_names(desired)}
    for new_name, unit in prepared.units.items():
        if new_name in recorded:
            continue
        if recorded_names.isdisjoint((new_name, *unit.rendered.former_names)):
            continue
        has_same_spec = {**desired.spec, "movedFrom": None} == {**unit.rendered.spec, "movedFrom": None}
        has_same_files = desired.inputs.files == prepared.inputs[new_name].record.files
        if has_same_spec and has_same_files:
            return None
        return f"{name} (renamed to {new_name})"
    return f"{name} (leaves)"


def _was_deployed_with_source_option(prepared: PreparedEnvironment, store: StateStore, snapshot: StateSnapshot) -> bool:
    """Return whether --source selected the deployed commit, as far as that is known without a round trip."""
    promotion = prepared.source.promotion
    record = snapshot.environment_record
    access = store.access
    # A shallow clone may lack the transition that the last step reads.
    if snapshot.override is not None:
        return True
    if promotion is not None and record is not None:
        # If the promoted commit was already applied, only --source can have replaced it since.
        applied = record.applied_promotion_sequence or 0
        if promotion.sequence <= applied:
            return True
    path = f":(top,literal){access.paths.environment}"
    message = access.repository.git("log", "-1", "--format=%B", snapshot.desired_commit, "--", path).stdout
    return has_source_override(message.decode(errors="replace"))


def declares_as_recorded(prepared: PreparedEnvironment, desired: DesiredUnit) -> bool:
    """Return whether the source commit declares a unit with its recorded spec and files."""
    unit = prepared.units.get(desired.unit.name)
    if unit is None or desired.spec != unit.rendered.spec:
        return False
    return desired.inputs.files == prepared.inputs[unit.name].record.files
