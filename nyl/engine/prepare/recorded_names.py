"""Match the names in a commit with the records of a state, although units and environments have since been renamed.

Readers of a producer, the guard of its teardown and the check of a forward-only unit all use this lookup, so they agree
on which unit a name refers to.
"""

from collections.abc import Collection, Container, Mapping
from contextlib import suppress
from functools import cached_property

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.unit_versions import UnitVersions
from nyl.engine.prepare.workspace import Workspace
from nyl.git.history import search_history
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import DesiredUnit, Producer
from nyl.state.model.snapshot import StateSnapshot, environment_names, former_names


def name_among(document: DesiredUnit, declared: Container[str]) -> str | None:
    """Return the name under which a commit declares a recorded unit.

    If it declares several of the unit's names, the older ones have been given to other units.
    """
    newest_first = (document.unit.name, *reversed(former_names(document)))
    return next((name for name in newest_first if name in declared), None)


class RecordedNames:
    """The current and former names in one environment's state. Without a workspace, no commit is read."""

    def __init__(self, state: StateSnapshot, workspace: Workspace | None = None) -> None:
        self.state = state
        self.environment_names = environment_names(state.record)
        self._workspace = workspace
        self._versions = UnitVersions(workspace, state.environment, self.environment_names) if workspace else None

    def declared_at(self, commit: str) -> Mapping[str, RenderedUnit]:
        """Return the environment's units in a commit, or none if the commit cannot be read."""
        if self._workspace is None or self._versions is None:
            return {}
        with suppress(NylError):
            if SourceRemote(self._workspace).has_commit(commit):
                return self._versions.units_at(commit)
        return {}

    def is_unchanged(self, document: DesiredUnit, commit: str) -> bool:
        """Return whether a commit is known to have the spec and files that a unit was recorded with."""
        before = name_among(document, self.declared_at(document.source_commit))
        after = name_among(document, self.declared_at(commit))
        if self._versions is None or before is None or after is None:
            return False
        return self._versions.version(before, document.source_commit) == self._versions.version(after, commit)

    def find(self, name: str, source: Source) -> str | None:
        """Return the stored name of the unit that a source commit calls `name`, or None if no record has that name."""
        is_current_name = name in self.state.desired
        for renamed in self._by_former_name.get(name, ()):
            name_in_source = name_among(renamed, self.declared_at(source.commit))
            if name_in_source != name:
                continue
            if is_current_name and self._contains_rename(source, renamed, name):
                continue
            return renamed.unit.name
        return name if is_current_name else None

    def name_of(self, uid: str | None) -> str | None:
        """Return the stored name of an incarnation, or None if this state does not record it."""
        return self._names_by_uid.get(uid)

    def used_as(self, producer: Producer, commits: Collection[str]) -> set[str]:
        """Return the stored names of the units that a consumer may use, if it was deployed from one of `commits`."""
        if producer.uid in self._names_by_uid:
            return {self._names_by_uid[producer.uid]}
        if producer.environment not in self.environment_names:
            return set()
        if producer.unit not in self.state.desired:
            new_names = {renamed.unit.name for renamed in self._by_former_name.get(producer.unit, ())}
            return new_names or {producer.unit}
        return {self.find(producer.unit, Source(commit)) or producer.unit for commit in commits}

    def _contains_rename(self, source: Source, document: DesiredUnit, old_name: str) -> bool:
        """Return whether a source lacks a unit's later name because it removed the unit after the rename."""
        assert self._workspace is not None
        refs = SourceRemote(self._workspace).refs
        environment = self.state.environment_record
        recorded_commits = (document.source_commit, environment.source_commit if environment else None)
        for commit in filter(None, recorded_commits):
            name = name_among(document, self.declared_at(commit))
            is_renamed = name is not None and name != old_name
            if is_renamed and search_history(refs, commit, tips=[source.tip]):
                return True
        return False

    @cached_property
    def _names_by_uid(self) -> Mapping[str | None, str]:
        return {document.unit.uid: name for name, document in self.state.desired.items() if document.unit.uid}

    @cached_property
    def _by_former_name(self) -> Mapping[str, list[DesiredUnit]]:
        """Former name -> the units that had it, in the order of their creation, by which uids sort."""
        renamed: dict[str, list[DesiredUnit]] = {}
        incarnations = [document for document in self.state.desired.values() if document.unit.uid]
        for document in sorted(incarnations, key=lambda document: document.unit.uid or ""):
            for name in former_names(document):
                renamed.setdefault(name, []).append(document)
        return renamed
