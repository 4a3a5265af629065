"""Read the earlier commits of nyl's state on demand, including those from before a `nyl state move`.

A state has a desired and an observed ref, which may be the same. A `Timeline` lists the commits of one ref, newest
first. A `RevisionReader` reads their documents, such as the receipt that a unit had before the last reconcile.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from itertools import count, islice
from typing import Any

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.diagnostics import NylError
from nyl.git.shallow import stored_parents
from nyl.state.model.commit_message import ENVIRONMENT, EVALUATED_AT, OPERATION, parse_transition
from nyl.state.model.coordination import stored_location
from nyl.state.model.documents import Data, ObservedUnit
from nyl.state.model.former_names import environment_names
from nyl.state.model.paths import FileRole, StatePaths
from nyl.state.storage import codec
from nyl.state.storage.access import StateAccess
from nyl.state.storage.codec import Codec, Origin
from nyl.state.storage.history import TransitionCommit, walk
from nyl.state.storage.reader import StoredFile

_parse_path = cache(StatePaths.parse)


class Revision(Struct, frozen=True):
    """A commit of a state ref, and the state's directory in it. The tip has `position` 0."""

    commit: str
    position: int
    paths: StatePaths
    at: Instant
    """The time in the trailer `Nyl-Evaluated-At`, or the commit's time if that is missing or invalid."""
    trailers: Mapping[str, str]


class Timeline:
    """The commits of one state ref, from a fixed tip back to the state's initialization. Each is read once.

    `side` specifies the ref: `FileRole.DESIRED` or `FileRole.OBSERVED`.
    """

    def __init__(self, access: StateAccess, tip: str, side: FileRole) -> None:
        self._unread = _revisions(access, tip, side)
        self._read: list[Revision] = []
        self._error: NylError | None = None

    def __iter__(self) -> Iterator[Revision]:
        for position in count():
            if (revision := self._at(position)) is None:
                return
            yield revision

    def parent(self, revision: Revision) -> Revision | None:
        """Return the commit before `revision`; None for the first."""
        return self._at(revision.position + 1)

    def since(self, revision: Revision) -> list[Revision]:
        """Return `revision` and all later commits, oldest first."""
        return self._read[revision.position :: -1]

    def _at(self, position: int) -> Revision | None:
        if position >= len(self._read):
            # A generator that has raised an error is exhausted, which must not look like the start of the history.
            if self._error:
                raise self._error
            try:
                self._read.extend(islice(self._unread, position + 1 - len(self._read)))
            except NylError as error:
                self._error = error
                raise
        return self._read[position] if position < len(self._read) else None


def _revisions(access: StateAccess, tip: str, side: FileRole) -> Iterator[Revision]:
    """Yield the commits from `tip` backwards. After a move, continue with those of the previous location."""
    location: Data = stored_location(access.refs.location)
    entries = walk(access, tip, summaries=False, files=True)
    for position in count():
        entry = next(entries, None)
        if entry is None:
            return
        paths = StatePaths(location.get("path", ""))
        blob = access.documents.object_id(entry.commit, paths.state)
        if blob is None:
            return  # The state did not exist yet in this commit.
        yield Revision(entry.commit, position, paths, _evaluated_at(entry), entry.record.trailers)
        if old_location := _moved_from(access, entry, StoredFile(Origin(entry.commit, paths.state), blob)):
            joins_refs = _is_single_ref(location) and not _is_single_ref(old_location)
            old_tip = _tip_before_move(access, entry.commit, side, joins_refs=joins_refs)
            location = old_location
            entries = walk(access, old_tip, summaries=False, files=True)


def _tip_before_move(access: StateAccess, move_commit: str, side: FileRole, *, joins_refs: bool) -> str:
    """Return the old ref's tip, which is the last parent of the commit that moved the state."""
    access.fetch_history(move_commit)
    parents = stored_parents(access.repository, [move_commit])[move_commit]
    # If two refs became one, the commit has both old tips as its last parents: the desired, then the observed one.
    if joins_refs and side is FileRole.DESIRED:
        return parents[-2]
    return parents[-1]


def _is_single_ref(location: Data) -> bool:
    return location.get("desiredRef") == location.get("observedRef")


def _moved_from(access: StateAccess, entry: TransitionCommit, state_file: StoredFile) -> Data | None:
    """Return the state's previous location if this commit moved or renamed the whole state."""
    trailers = entry.record.trailers
    if trailers.get(OPERATION) != "state-move":
        return None
    if parse_transition(access.message(entry.commit)).units:
        return None  # Only the listed units were moved.
    record = access.documents.read_document(codec.STATE_RECORD, state_file)
    # Environments may share a ref, so the move may be that of another one.
    if not record.events or trailers[ENVIRONMENT] not in environment_names(record):
        return None
    move_event = record.events[-1]
    return move_event.get("from")


def _evaluated_at(entry: TransitionCommit) -> Instant:
    try:
        return Instant.parse(entry.record.trailers.get(EVALUATED_AT, ""))
    except ValueError:
        return entry.at


@dataclass
class RevisionReader:
    """Reads single documents from revisions. Each blob is parsed at most once."""

    access: StateAccess
    _parsed_by_blob: dict[str, Any] = field(default_factory=dict)
    _blob_by_file: dict[Origin, str | None] = field(default_factory=dict)
    _blob_contains: dict[tuple[str, bytes], bool] = field(default_factory=dict)
    _changes_by_commit: dict[str, frozenset[str]] = field(default_factory=dict)

    def read[T](self, kind: Codec[T], revision: Revision, path: str, containing: bytes = b"") -> T | None:
        """Return a document; None if its file does not exist or lacks the text `containing`."""
        origin = Origin(revision.commit, path)
        if origin not in self._blob_by_file:
            self._blob_by_file[origin] = self.access.documents.object_id(revision.commit, path)
        blob = self._blob_by_file[origin]
        return self.read_many(kind, {path: StoredFile(origin, blob)}, containing).get(path) if blob else None

    def read_many[T](self, kind: Codec[T], files: Mapping[str, StoredFile], containing: bytes = b"") -> dict[str, T]:
        """Return the documents whose files have the text `containing`, without parsing the others."""
        documents = self.access.documents
        if containing:
            unread = documents.contents(
                file.blob for file in files.values() if (file.blob, containing) not in self._blob_contains
            )
            for blob, content in unread.items():
                self._blob_contains[blob, containing] = containing in content
            files = {name: file for name, file in files.items() if self._blob_contains[file.blob, containing]}
        for file in files.values():
            if file.blob not in self._parsed_by_blob:
                self._parsed_by_blob[file.blob] = documents.read_document(kind, file)
        return {name: self._parsed_by_blob[file.blob] for name, file in files.items()}

    def files(self, revision: Revision, units: Iterable[str]) -> Mapping[FileRole, Mapping[str, StoredFile]]:
        """Return the units' files by role and unit, without their artifacts and observations."""
        files: dict[FileRole, dict[str, StoredFile]] = {role: {} for role in FileRole}
        wanted = frozenset(units)
        for path, entry in self.access.documents.tree(revision.commit, revision.paths).items():
            file = _parse_path(revision.paths, path)
            if file and file.unit in wanted and not file.name:  # `name` is that of an artifact or observation
                files[file.role][file.unit] = StoredFile(Origin(revision.commit, path), entry.oid)
        return files

    def observed(self, revision: Revision, unit: str, containing: bytes = b"") -> ObservedUnit | None:
        """Return a unit's observed document, like `read`."""
        return self.read(codec.OBSERVED_UNIT, revision, revision.paths.observed(unit), containing)

    def changed_units(self, parent: Revision, revision: Revision) -> frozenset[str]:
        """Return the units whose observed documents a commit added, changed or deleted."""
        if revision.commit not in self._changes_by_commit:
            files = map(revision.paths.parse, self.access.changed_paths(parent.commit, revision.commit))
            self._changes_by_commit[revision.commit] = frozenset(
                file.unit for file in files if file and file.role is FileRole.OBSERVED
            )
        return self._changes_by_commit[revision.commit]
