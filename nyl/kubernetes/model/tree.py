"""Rendered trees, and the file changes and conflicts that arise when one is updated.

Files outside the index are never modified. Only nyl may modify indexed files.
"""

import unicodedata
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Protocol

from msgspec import Struct

from nyl._moved import offer_released_names
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Location, NylError
from nyl.kubernetes.model.manifests import ObjectIdentity
from nyl.kubernetes.model.resources import Cluster, DeploymentTarget
from nyl.project.resources import ProjectIdentity
from nyl.project.unreadable import Unreadable

NOT_A_FILE = ""
"""Placeholder digest for a symlink, a directory or a file with an unexpected mode."""


class FileFacts(Struct, frozen=True):
    """The metadata of a rendered file."""

    sha256: str
    sha1_blob: str
    """The blob ID in a SHA-1 Git repository."""
    identity: ObjectIdentity | None = None
    """None for a state file or a placeholder."""
    origin: str = ""
    """The source `file:line`, for errors."""


class TreeContents(Protocol):
    """Provides the contents of rendered files."""

    def read_many(self, paths: Collection[str]) -> Mapping[str, bytes]:
        """Return the contents of the given files."""


class CarriedFile(Struct, frozen=True):
    """A carried state file, which the target owns and writes with its tree."""

    path: str
    content: bytes


@dataclass(frozen=True)
class RenderedTree:
    """The desired contents of a target's prefix, without the ownership index."""

    target: DeploymentTarget
    cluster: Cluster
    files: Mapping[str, FileFacts]
    """Workload, catalog, namespace and carried state files, by path relative to the prefix."""
    contents: TreeContents
    inputs: Mapping[str, str]
    """The `inputs` of the index: repository-relative path or `@...` key -> hex digest."""
    commit: str | None
    """The source commit; None for a working tree with changes."""
    releases: int
    read_state: frozenset[str] = frozenset()
    """State files that are read but not carried. They are kept, but no longer owned."""
    suspended_state: frozenset[str] = frozenset()
    """Carried state files of disabled groups. Their content and ownership are preserved."""
    warnings: tuple[Diagnostic, ...] = ()
    project: ProjectIdentity | None = None
    unreadable: Callable[[], Iterable[Unreadable]] = field(default=tuple, compare=False)
    """Lists the declarations that could not be read. Only needed before files are removed."""
    missing_sources: tuple[NylError, ...] = ()
    """Errors for groups without a source directory. Such a tree can be compared, but not written."""
    records: Callable[[], Mapping[str, Any]] = field(default=dict, compare=False)
    """Returns the `releases` of the index."""


class _Entry(Struct, frozen=True):
    path: str
    is_folder: bool
    facts: FileFacts
    """For a directory, the metadata of its first file."""


class EditKind(StrEnum):
    """How an indexed file was modified outside nyl."""

    CHANGED = "changed"
    REMOVED = "removed"
    REPLACED = "file type or mode changed"


@dataclass(frozen=True, order=True)
class ManualEdit:
    """An indexed file that was modified outside nyl."""

    path: str
    kind: EditKind

    def __str__(self) -> str:
        return f"{self.path} ({self.kind})"


@dataclass(frozen=True, order=True)
class PathConflict:
    """An unowned file that conflicts with a rendered path, ignoring case."""

    path: str
    """The rendered file or directory."""
    unowned: str

    def __str__(self) -> str:
        return self.unowned if self.path == self.unowned else f"{self.unowned} (conflicts with {self.path})"


class DesiredFiles(Struct, frozen=True):
    """The desired files under the prefix."""

    files: Mapping[str, str]
    """Path -> hex SHA-256."""
    adopted: Collection[str] = frozenset()
    """Carried state files, which may overwrite unowned files."""
    read_state: frozenset[str] = frozenset()
    """Files that are kept, but no longer owned."""
    suspended: frozenset[str] = frozenset()
    """Files whose content and ownership are preserved."""


class ExistingFiles(Struct, frozen=True):
    """The existing files under the prefix, without the indexes."""

    paths: Collection[str]
    digests: Mapping[str, str]
    """Digest or NOT_A_FILE for each desired or owned path that exists."""


class TreeChanges(Struct, frozen=True):
    """The planned changes and conflicts, each sorted."""

    files: Mapping[str, str]
    """The owned files after the update: path -> digest."""
    added: tuple[str, ...] = ()
    changed: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
    edits: tuple[ManualEdit, ...] = ()
    obstacles: tuple[PathConflict, ...] = ()

    @property
    def written(self) -> tuple[str, ...]:
        """The files to write."""
        return tuple(sorted((*self.added, *self.changed)))

    @property
    def is_empty(self) -> bool:
        """Whether no file has to be written or removed."""
        return not (self.added or self.changed or self.removed)


_EDIT_BY_DIGEST = {None: EditKind.REMOVED, NOT_A_FILE: EditKind.REPLACED}


def tree_changes(wanted: DesiredFiles, owned: Mapping[str, str], present: ExistingFiles) -> TreeChanges:
    """Compare desired and existing files. `owned` maps indexed paths to digests."""
    digests = present.digests
    suspended = (wanted.suspended & owned.keys()) - wanted.files.keys()
    suspended_files = {path: digests[path] for path in suspended if digests.get(path)}
    owned_after = {**wanted.files, **suspended_files}
    newly_owned = owned_after.keys() - owned.keys()
    written = {path for path, digest in wanted.files.items() if digests.get(path) != digest}
    obsolete = owned.keys() - owned_after.keys() - wanted.read_state - suspended
    unowned = [path for path in present.paths if path not in owned and path not in wanted.adopted]
    return TreeChanges(
        files=owned_after,
        added=tuple(sorted(written - owned.keys())),
        changed=tuple(sorted(written & owned.keys())),
        removed=tuple(sorted(path for path in obsolete if path in digests)),
        edits=tuple(sorted(edits_of(owned, digests))),
        obstacles=tuple(sorted(set(_path_conflicts(written | newly_owned, unowned)))),
    )


def path_collisions(files: Iterable[tuple[str, FileFacts]]) -> list[NylError]:
    """Return an error for each pair of paths that are equal, ignoring case and Unicode normalization."""
    finder = _CollisionFinder()
    for path, facts in files:
        finder.add_file(path, facts)
    return finder.problems


def fold_path(path: str) -> str:
    """Normalize a path's case and Unicode composition for comparison."""
    if path.isascii():
        return path.lower()
    return unicodedata.normalize("NFC", unicodedata.normalize("NFC", path).casefold())


def recover_owned_files(
    owned: Mapping[str, str], pending: Mapping[str, str], digests: Mapping[str, str]
) -> dict[str, str]:
    """Return the owned files after an interrupted update from `owned` to `pending`.

    A file that matches either index counts as unmodified. Other files keep their expected digest.
    """
    recovered: dict[str, str] = {}
    for path in owned.keys() | pending.keys():
        accepted = {index[path] for index in (owned, pending) if path in index}
        digest = digests.get(path)
        must_exist = path in owned and path in pending
        if digest in accepted:
            recovered[path] = str(digest)
        elif digest is not None or must_exist:
            recovered[path] = owned.get(path) or pending[path]
    return recovered


def edits_of(owned: Mapping[str, str], digests: Mapping[str, str]) -> Iterator[ManualEdit]:
    """Yield the owned files whose digests differ from the index."""
    for path, digest in owned.items():
        actual = digests.get(path)
        if actual != digest:
            yield ManualEdit(path, _EDIT_BY_DIGEST.get(actual, EditKind.CHANGED))


def _path_conflicts(rendered: Collection[str], unowned: Collection[str]) -> Iterator[PathConflict]:
    """Yield the unowned files that are in the way. A rendered `a/b` conflicts with `a/B`, `a`, `a/b/c` and `A/c`."""
    if not unowned:
        return
    files = {fold_path(path): path for path in rendered}
    folders = {fold_path(folder): folder for path in rendered for folder in _parent_directories(path)}
    for path in unowned:
        conflict = files.get(fold_path(path)) or folders.get(fold_path(path))
        if conflict is not None:
            yield PathConflict(conflict, path)
            continue
        for folder in _parent_directories(path):
            key = fold_path(folder)
            is_spelled_differently = key in folders and folders[key] != folder
            if key in files or is_spelled_differently:
                yield PathConflict(files.get(key) or folders[key], path)
                break


def _parent_directories(path: str) -> Iterator[str]:
    end = path.find("/")
    while end >= 0:
        yield path[:end]
        end = path.find("/", end + 1)


class _CollisionFinder:
    """Indexes entries by exact parent and folded name, so that colliding directories are reported only once."""

    def __init__(self) -> None:
        self.problems: list[NylError] = []
        self._entries: dict[tuple[str, str], _Entry] = {}
        self._folders: set[str] = set()

    def add_file(self, path: str, facts: FileFacts) -> None:
        self._add(_Entry(path, False, facts))
        folder = path.rpartition("/")[0]
        while folder and folder not in self._folders:
            self._folders.add(folder)
            self._add(_Entry(folder, True, facts))
            folder = folder.rpartition("/")[0]

    def _add(self, entry: _Entry) -> None:
        parent, _, name = entry.path.rpartition("/")
        first = self._entries.setdefault((parent, fold_path(name)), entry)
        if first is not entry:
            self.problems.append(_collision_error(first, entry))


def _collision_error(first: _Entry, second: _Entry) -> NylError:
    problem = "have the same path" if first.path == second.path else "have paths that collide on some file systems"
    return NylError(
        Code.PATH_COLLISION,
        f"{_describe(first.facts)} and {_describe(second.facts)} {problem}: {first.path} and {second.path}.",
        "rename one of the two",
        location=Location.parse(second.facts.origin) if second.facts.origin else None,
    )


def _describe(facts: FileFacts) -> str:
    name = str(facts.identity) if facts.identity is not None else "a state file"
    return f"{name} ({facts.origin})" if facts.origin else name


offer_released_names(__name__)
