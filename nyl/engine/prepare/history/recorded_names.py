"""Match the names in a commit with the records of a state, although units and environments have since been renamed.

Suppose that an environment has deployed these commits, and that another one still runs A and reads an output of `net`:

    A    declares `net`
    B    renames `net` to `lan`
    C    declares `lan`, and a new unit `net`

The state stores the first unit under its "current name" `lan`, with the former name `net`. For A,
`RecordedNames.find("net", ...)` therefore returns `lan`. For C, it returns `net`.

This lookup is used to read a producer's outputs, to protect a producer from teardown, and to check a unit with
`forwardOnly`, so all three agree on which unit a name refers to.
"""

from collections.abc import Collection, Container, Mapping
from contextlib import suppress
from functools import cached_property

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.history.unit_versions import UnitVersions
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.history import search_history
from nyl.project.units import RenderedUnit
from nyl.state.model.documents import DesiredUnit, Producer
from nyl.state.model.former_names import environment_names, former_names
from nyl.state.model.snapshot import StateSnapshot


def name_among(document: DesiredUnit, declared: Container[str]) -> str | None:
    """Return the newest of a recorded unit's names that a commit has `declared`, or None if it has none of them.

    If the commit declares older names too, they have been given to other units.
    """
    newest_first = (document.unit.name, *reversed(former_names(document)))
    return next((name for name in newest_first if name in declared), None)


class RecordedNames:
    """The current and former names in one environment's state."""

    def __init__(self, state: StateSnapshot, workspace: Workspace) -> None:
        self.state = state
        self.environment_names = environment_names(state.record)
        self._workspace = workspace
        self._versions = UnitVersions(workspace, state.environment, self.environment_names)

    def declared_at(self, commit: str) -> Mapping[str, RenderedUnit]:
        """Return the environment's units in a commit. The result is empty for an unreadable commit."""
        with suppress(NylError):
            if SourceRemote(self._workspace).has_commit(commit):
                return self._versions.units_at(commit)
        return {}

    def is_unchanged(self, document: DesiredUnit, commit: str) -> bool:
        """Return whether a commit is known to have the spec and files that a unit was recorded with."""
        before = name_among(document, self.declared_at(document.source_commit))
        after = name_among(document, self.declared_at(commit))
        if before is None or after is None:
            return False
        return self._versions.version(before, document.source_commit) == self._versions.version(after, commit)

    def find(self, name: str, source: Source) -> str | None:
        """Return the current name of the unit that a source commit calls `name`, or None if the state lacks it."""
        is_current_name = name in self.state.desired
        for renamed in self._by_former_name.get(name, ()):
            name_in_source = name_among(renamed, self.declared_at(source.commit))
            # As in C, the source may know the renamed unit under a newer name, and so mean another unit.
            if name_in_source != name:
                continue
            # A commit after C that removes `lan` declares the same names as A. Only its history shows that it means
            # the new `net`.
            if is_current_name and self._contains_rename(source, renamed, name):
                continue
            return renamed.unit.name
        return name if is_current_name else None

    def name_of(self, uid: str | None) -> str | None:
        """Return the current name of the unit with this ID, which a rename keeps, or None if the state lacks it."""
        return self._names_by_uid.get(uid)

    def present_names_of(self, producer: Producer, commits: Collection[str]) -> set[str]:
        """Return the current names of the units that a consumer may use as its recorded `producer`.

        The consumer was deployed from one of `commits`. For a producer `net` without a uid, the result is `{"lan"}` for
        A, and `{"lan", "net"}` for A and C. An unknown name in this environment is returned unchanged.
        """
        if producer.uid in self._names_by_uid:
            return {self._names_by_uid[producer.uid]}
        # Only a reference such as `fromUnit` records a uid. Without a known uid, the names have to decide.
        if producer.environment not in self.environment_names:  # The producer belongs to another state.
            return set()
        if producer.unit not in self.state.desired:
            new_names = {renamed.unit.name for renamed in self._by_former_name.get(producer.unit, ())}
            return new_names or {producer.unit}
        # A unit has that name today, but the consumer's commit may mean an earlier one.
        return {self.find(producer.unit, Source(commit)) or producer.unit for commit in commits}

    def _contains_rename(self, source: Source, document: DesiredUnit, old_name: str) -> bool:
        """Return whether the source descends from a commit that declares the unit under another name than `old_name`.

        Only two commits are tried: those that the state records for the unit and for its environment.
        """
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
        """The units that had each former name, oldest first. Their uids sort by creation time."""
        renamed: dict[str, list[DesiredUnit]] = {}
        # A unit without a uid has never run, or was torn down.
        incarnations = [document for document in self.state.desired.values() if document.unit.uid]
        for document in sorted(incarnations, key=lambda document: document.unit.uid or ""):
            for name in former_names(document):
                renamed.setdefault(name, []).append(document)
        return renamed
