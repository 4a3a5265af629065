"""Read, build, check and write the vendor snapshot: committed copies of the remote content that rendering needs.

Here, an artifact is a download, such as a Helm chart or a directory of another repository. `index.json` maps each
artifact's key, such as `@chart/https://charts.example.com#web@1.2.3`, to a digest. `files/<digest>` has its content.

Rendering requests every download from an `Artifacts` object. Its `read` returns the content, and its `digest` returns
the SHA-256 if that is known without a `read`, or else None. This module has four implementations:

* `Vendored` reads the `Snapshot` during an ordinary rendering.
* `Recorder` collects the downloads for `nyl vendor`, which then calls `planned_entries` and `write_snapshot`.
* `Inspection` finds the missing and unused ones for `nyl vendor --check`.
* `Direct` stores no downloads.

Other Git repositories are read through a `CapturedTree`. It "captures" each directory or file that rendering accesses
by packing it into a tar archive, which is then an artifact like any other. The rest of the commit is not vendored.
"""

import hashlib
import io
import json
import os
import tarfile
import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol

from msgspec import Struct

from nyl.core.canonical import digest_bytes
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.core.faults import point
from nyl.core.system import write_atomically
from nyl.git.trees import TreeEntry
from nyl.kubernetes.sources.artifacts import FILE, LINK, TREE, Artifacts, title_of
from nyl.project.files.trees import WholeTree

INDEX = "index.json"
_FILES = "files"
VERSION = 1
_ATTRIBUTES = "* -text -diff -filter\n"
"""The snapshot's `.gitattributes`. Newline conversion and LFS filters would invalidate the digests."""
_IGNORE = "!*\n"
"""The snapshot's `.gitignore`, which overrides the project's ignore patterns."""
# Git's file modes.
_SYMLINK = "120000"
_SUBMODULE = "160000"
_EXECUTABLE = "100755"
_REGULAR = "100644"

_Unpacked = Mapping[str, tuple[TreeEntry, bytes]]
"""The Git entry and content of each file in a captured archive, by its path in the repository."""


class Snapshot(Struct, frozen=True):
    """The vendored artifacts: key -> hex SHA-256. `folder` is relative to the root of `tree`."""

    tree: WholeTree
    folder: str
    entries: Mapping[str, str] = {}

    @classmethod
    def read(cls, tree: WholeTree, folder: str) -> "Snapshot":
        """Read the snapshot, which is empty if it has no index. Raises NYL-VENDOR-CORRUPT for an invalid index."""
        path = f"{folder}/{INDEX}"
        entry = tree.entry(path)
        if entry is None or not entry.is_regular:
            return cls(tree, folder)
        return cls(tree, folder, decoded(tree.read_many([path])[path], path))

    def get(self, key: str) -> bytes | None:
        """Return an artifact, or None if it is not indexed. Raises NYL-VENDOR-CORRUPT if missing or modified."""
        digest = self.entries.get(key)
        if digest is None:
            return None
        path = f"{self.folder}/{_FILES}/{digest}"
        entry = self.tree.entry(path)
        if entry is None or not entry.is_regular:
            raise _corrupt(path, f"the vendored copy of {title_of(key)} is missing")
        data = self.tree.read_many([path])[path]
        if hashlib.sha256(data).hexdigest() != digest:
            raise _corrupt(path, f"the vendored copy of {title_of(key)} does not match its digest")
        return data


@dataclass(frozen=True)
class Direct:
    """Fetches every artifact, without a cache or snapshot."""

    def digest(self, key: str) -> str | None:
        """Return None, because no artifacts are stored."""
        return None

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Fetch the artifact."""
        return fetch()


class Vendored(Struct, frozen=True):
    """Reads artifacts from the snapshot, falling back to `elsewhere`."""

    snapshot: Snapshot
    elsewhere: Artifacts | None
    """The download cache. None if `vendor.mode` is `required`, which forbids downloads."""

    def digest(self, key: str) -> str | None:
        """Return the digest from the snapshot or the fallback."""
        vendored = self.snapshot.entries.get(key)
        if vendored or self.elsewhere is None:
            return vendored
        return self.elsewhere.digest(key)

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Read an artifact. Raises NYL-VENDOR-CORRUPT, and NYL-VENDOR-MISSING if there is no fallback."""
        vendored = self.snapshot.get(key)
        if vendored is not None:
            return vendored
        if self.elsewhere is None:
            message = (
                f"{title_of(key)} is not in the vendor directory {self.snapshot.folder}, and `vendor.mode` is "
                "`required`."
            )
            raise NylError(Code.VENDOR_MISSING, message, "run `nyl vendor` and commit the result")
        return self.elsewhere.read(key, fetch)


@dataclass
class Recorder:
    """Records every artifact used during rendering. Thread-safe."""

    known: Snapshot
    """The previous snapshot, which is reused unless `is_refreshing` is set."""
    elsewhere: Artifacts
    """The download cache, for artifacts that the previous snapshot does not provide."""
    is_refreshing: bool = False
    found: dict[str, bytes] = field(default_factory=dict)
    """The content of each recorded artifact, by key."""
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def digest(self, key: str) -> str | None:
        """Return None to force a `read` of every artifact."""
        return None

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Read and record an artifact from the previous snapshot or the fallback."""
        with self._lock:
            content = self.found.get(key)
        if content is None:
            content = self._read_previous(key)
            if content is None:
                content = self.elsewhere.read(key, fetch)
            with self._lock:
                self.found[key] = content
        return content

    @property
    def digests(self) -> dict[str, str]:
        """Key -> hex SHA-256 of every recorded artifact."""
        with self._lock:
            return {key: hashlib.sha256(data).hexdigest() for key, data in self.found.items()}

    def _read_previous(self, key: str) -> bytes | None:
        if self.is_refreshing:
            return None
        try:
            return self.known.get(key)
        except NylError as error:
            if error.diagnostic.code is Code.VENDOR_CORRUPT:
                return None  # Fetch corrupt artifacts again.
            raise


@dataclass
class Inspection:
    """Records which artifacts a snapshot provides and lacks, without fetching. Thread-safe."""

    snapshot: Snapshot
    elsewhere: Artifacts
    """The download cache, used offline. With it, rendering can continue past a missing artifact."""
    used: set[str] = field(default_factory=set)
    missing: set[str] = field(default_factory=set)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def digest(self, key: str) -> str | None:
        """Return None to force a `read` of every artifact."""
        return None

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Read an artifact. Raises NYL-VENDOR-MISSING if it is neither vendored nor cached."""
        vendored = self.snapshot.get(key)
        with self._lock:
            (self.used if vendored is not None else self.missing).add(key)
        if vendored is not None:
            return vendored
        try:
            return self.elsewhere.read(key, _no_fetch)
        except NylError:
            message = f"{title_of(key)} is not in the vendor directory {self.snapshot.folder}."
            raise NylError(Code.VENDOR_MISSING, message, "run `nyl vendor` and commit the result") from None


class GitTrees(Protocol):
    """Provides the files of other repositories, at the commits that the project has locked."""

    def tree(self, url: str, commit: str, lock: str) -> WholeTree:
        """Return a commit's tree. If it is unavailable, the NylError cites `lock`, such as `ApplicationGroup web`."""


class CapturedTrees(Struct, frozen=True):
    """A `GitTrees` that reads captured archives from `artifacts`, and uses `git` to create missing ones."""

    git: GitTrees
    artifacts: Artifacts

    def tree(self, url: str, commit: str, lock: str) -> WholeTree:
        """Return a lazy tree, which raises NylError on access if it is unavailable."""
        return CapturedTree(f"{url}@{commit}", commit, self.artifacts, lambda: self.git.tree(url, commit, lock))


class VendorChanges(Struct, frozen=True):
    """The artifact keys that differ between two snapshots."""

    added: tuple[str, ...]
    changed: tuple[str, ...]
    removed: tuple[str, ...]


def encoded(entries: Mapping[str, str]) -> bytes:
    """Return the content of `index.json`, sorted by key."""
    document = {"version": VERSION, "files": dict(sorted(entries.items()))}
    return (json.dumps(document, indent=2, ensure_ascii=False) + "\n").encode()


def decoded(data: bytes, path: str) -> dict[str, str]:
    """Parse `index.json` into digests by key. Raises NYL-VENDOR-CORRUPT."""
    try:
        document: Any = json.loads(data)
        version = document["version"]
        files = document["files"]
    except (ValueError, KeyError, TypeError):
        raise _corrupt(path, "it is not a valid vendor index") from None
    if version != VERSION:
        raise _corrupt(path, f"index version {version!r} is not supported")
    if not isinstance(files, dict) or not all(_is_digest(digest) for digest in files.values()):
        raise _corrupt(path, "it is not a valid vendor index")
    return files


class CapturedTree:
    """A thread-safe view of another repository's commit, read from captured archives. It implements `WholeTree`."""

    project_folder = ""

    def __init__(self, place: str, commit: str, artifacts: Artifacts, tree: Callable[[], WholeTree]) -> None:
        """`place` is `<url>@<commit>`. `tree` loads the commit from Git, only if `artifacts` lacks an archive."""
        self.name = f"commit {commit[:12]}"
        self._url_and_commit = place
        self._artifacts = artifacts
        self._tree = tree
        self._directory_archives: dict[str, _Unpacked] = {}
        self._file_archives: dict[str, _Unpacked] = {}
        self._lock = threading.RLock()

    def files(self, suffixes: tuple[str, ...]) -> Mapping[str, str]:
        """Return the object IDs of the regular files with one of the suffixes."""
        return {path: entry.oid for path, entry in self.under("") if entry.is_regular and path.endswith(suffixes)}

    def under(self, folder: str) -> Iterator[tuple[str, TreeEntry]]:
        """Yield all entries under a directory, sorted by path."""
        prefix = f"{folder}/" if folder else ""
        archive = self._load_directory(folder)
        return ((path, entry) for path, (entry, _) in archive.items() if path.startswith(prefix))

    def entry(self, path: str) -> TreeEntry | None:
        """Return the file, symlink or submodule at a path."""
        entry, _content = self._lookup(path) or (None, b"")
        return entry

    def read_many(self, paths: Collection[str]) -> dict[str, bytes]:
        """Read files. Raises NYL-FILE-INACCESSIBLE if a path is not a regular file."""
        return {path: self._content(path) for path in paths}

    def link_target(self, path: str) -> str:
        """Return the target of a symlink, which is captured separately from its directory."""
        key = f"{LINK}{self._url_and_commit}/{path}"
        return os.fsdecode(self._artifacts.read(key, lambda: os.fsencode(self._tree().link_target(path))))

    def _content(self, path: str) -> bytes:
        entry, content = self._lookup(path) or (None, b"")
        if entry is None or not entry.is_regular:
            message = f"{path} cannot be read: it is not a regular file of {self.name}."
            raise NylError(Code.FILE_INACCESSIBLE, message, "replace it with a regular file", location=Location(path))
        return content

    def _lookup(self, path: str) -> tuple[TreeEntry, bytes] | None:
        with self._lock:
            for folder in _parents(path):
                # Prefer a parent directory's archive, even one that is stored but not yet loaded. That way, it does not
                # matter whether the file or the directory is accessed first.
                if folder in self._directory_archives or self._has_stored_archive(folder):
                    return self._load_directory(folder).get(path)
            if path not in self._file_archives:
                self._file_archives[path] = self._capture(
                    f"{FILE}{self._url_and_commit}/{path}", lambda: self._pack_file(path)
                )
            return self._file_archives[path].get(path)

    def _has_stored_archive(self, folder: str) -> bool:
        return self._artifacts.digest(f"{TREE}{self._url_and_commit}/{folder}") is not None

    def _load_directory(self, folder: str) -> _Unpacked:
        """Return an archive that contains the directory. It may be that of a parent, or of the root ("")."""
        with self._lock:
            for parent, archive in self._directory_archives.items():
                if not parent or folder == parent or folder.startswith(f"{parent}/"):
                    return archive
            key = f"{TREE}{self._url_and_commit}/{folder}"
            self._directory_archives[folder] = self._capture(key, lambda: self._pack_directory(folder))
            return self._directory_archives[folder]

    def _capture(self, key: str, pack: Callable[[], bytes]) -> _Unpacked:
        try:
            return unpacked_entries(self._artifacts.read(key, pack))
        except (tarfile.TarError, EOFError, ValueError) as error:
            message = f"The vendored copy of {title_of(key)} is not a valid archive: {error}."
            raise NylError(Code.VENDOR_CORRUPT, message, "run `nyl vendor --refresh`") from None

    def _pack_directory(self, folder: str) -> bytes:
        tree = self._tree()
        return packed_entries(dict(tree.under(folder)), tree)

    def _pack_file(self, path: str) -> bytes:
        tree = self._tree()
        entry = tree.entry(path)
        # An empty archive records that the file does not exist.
        return packed_entries({path: entry} if entry is not None else {}, tree)


def packed_entries(entries: Mapping[str, TreeEntry], tree: WholeTree) -> bytes:
    """Pack tree entries as a reproducible `.tar`, in which a directory member represents a submodule."""
    contents = tree.read_many([path for path, entry in entries.items() if entry.is_regular])
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for path, entry in sorted(entries.items()):
            member = tarfile.TarInfo(path)
            member.mode = 0o755 if entry.is_executable else 0o644
            if entry.is_symlink:
                member.type = tarfile.SYMTYPE
            elif entry.is_submodule:
                member.type = tarfile.DIRTYPE
            data = contents.get(path, b"")
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return buffer.getvalue()


def unpacked_entries(archive: bytes) -> dict[str, tuple[TreeEntry, bytes]]:
    """Unpack captured entries, sorted by path. Symlink targets are not stored. Raises TarError."""
    entries = {}
    with tarfile.open(fileobj=io.BytesIO(archive)) as opened:
        for member in opened:
            if member.issym() or member.isdir():
                entries[member.name] = (TreeEntry(_SYMLINK if member.issym() else _SUBMODULE, ""), b"")
                continue
            stream = opened.extractfile(member)
            data = stream.read() if stream is not None else b""
            mode = _EXECUTABLE if member.mode & 0o100 else _REGULAR
            entries[member.name] = (TreeEntry(mode, digest_bytes(data)), data)
    return entries


def planned_entries(old: Mapping[str, str], found: Mapping[str, str], *, prune: bool) -> dict[str, str]:
    """Return the new snapshot's entries. Unused entries are kept unless `prune` is set."""
    return dict(found) if prune else {**old, **found}


def vendor_changes(old: Mapping[str, str], new: Mapping[str, str]) -> VendorChanges:
    """Compare the entries of two snapshots."""
    return VendorChanges(
        added=tuple(sorted(new.keys() - old.keys())),
        changed=tuple(sorted(key for key in new.keys() & old.keys() if new[key] != old[key])),
        removed=tuple(sorted(old.keys() - new.keys())),
    )


def write_snapshot(root: Path, folder: str, entries: Mapping[str, str], contents: Mapping[str, bytes]) -> list[str]:
    """Write a snapshot and return the changed paths. `contents` must include every artifact not yet on disk.

    `entries` has the digests and `contents` the bytes, both by key. Identical artifacts share a file.
    New files are written before the index and obsolete ones are removed after it, so a crash leaves a valid snapshot.
    Raises NYL-FILE-INACCESSIBLE, and NYL-PATH-REFUSED for a symlink in the path.
    """
    directory = root / folder
    _reject_symlinks(root, folder)
    wanted = {f"{_FILES}/{digest}": contents.get(key) for key, digest in entries.items()}  # None: already on disk
    texts = {".gitattributes": _ATTRIBUTES.encode(), ".gitignore": _IGNORE.encode()}
    changed: list[str] = []
    try:
        for name, data in sorted({**texts, **wanted}.items()):
            if data is not None and _differs(directory / name, data):
                _write(directory / name, data)
                changed.append(f"{folder}/{name}")
        point("vendored files written")  # Tests simulate a crash at each `point`.
        index = encoded(entries)
        if _differs(directory / INDEX, index):
            _write(directory / INDEX, index)
            changed.append(f"{folder}/{INDEX}")
        point("vendor index written")
        changed += _remove_unused(directory / _FILES, {Path(name).name for name in wanted}, f"{folder}/{_FILES}")
    except OSError as error:
        message = f"{error.filename or directory} cannot be written: {error.strerror}."
        raise NylError(
            Code.FILE_INACCESSIBLE, message, "make the vendor directory writable", location=Location(folder)
        ) from None
    return changed


def _corrupt(path: str, reason: str) -> NylError:
    return NylError(
        Code.VENDOR_CORRUPT,
        f"{path} cannot be used: {reason}.",
        "run `nyl vendor --refresh`, or restore the file from Git",
        location=Location(path),
    )


def _is_digest(value: object) -> bool:
    """Check whether a value is a lowercase hex SHA-256."""
    return isinstance(value, str) and len(value) == 64 and all(char in "0123456789abcdef" for char in value)


def _parents(path: str) -> Iterator[str]:
    """Yield the parent directories, from the nearest to the root."""
    while path:
        path = path.rpartition("/")[0]
        yield path


def _reject_symlinks(root: Path, folder: str) -> None:
    directory = root
    for part in (*folder.split("/"), _FILES):
        directory = directory / part
        if directory.is_symlink():
            message = f"Cannot write vendored files through the symlink {directory.relative_to(root)}."
            fix = "set `vendor.path` in nyl.toml to a directory without symlinks"
            raise NylError(Code.PATH_REFUSED, message, fix, location=Location(folder))


def _differs(path: Path, data: bytes) -> bool:
    try:
        return path.stat().st_size != len(data) or path.read_bytes() != data
    except FileNotFoundError:
        return True


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(path, data)


def _remove_unused(folder: Path, wanted: set[str], relative: str) -> list[str]:
    """Remove unused files. Only files named after a digest belong to nyl."""
    unused = [path for path in sorted(folder.glob("*")) if path.name not in wanted and _is_digest(path.name)]
    for path in unused:
        path.unlink()
    return [f"{relative}/{path.name}" for path in unused]


def _no_fetch() -> bytes:
    raise NylError(Code.VENDOR_MISSING, "Downloads are disabled during this check.", "run `nyl vendor`")
