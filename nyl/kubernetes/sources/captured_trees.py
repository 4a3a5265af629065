"""Read another Git repository through tar archives, so that the parts that rendering uses can be vendored.

Suppose that a project deploys the directory `apps` of another repository. On first access, `CapturedTree` *captures*
the directory: it packs the files into an archive, and stores that like a download. If the archive is already stored,
for example in the vendor snapshot, Git is not used at all. The rest of the commit is never stored.

| Access | Key of the stored content |
| --- | --- |
| A directory, and any file in it | `@tree/<url>@<commit>/apps` |
| A file outside the captured directories | `@file/<url>@<commit>/values.yaml` |
| The target of a symlink | `@link/<url>@<commit>/apps/current` |
"""

import io
import os
import tarfile
import threading
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Protocol

from msgspec import Struct

from nyl.core.canonical import digest_bytes
from nyl.core.codes import Code
from nyl.core.diagnostics import Location, NylError
from nyl.git.trees import TreeEntry
from nyl.kubernetes.sources.downloads import FILE, LINK, TREE, DownloadReader, title_of
from nyl.project.files.trees import WholeTree

# Git's file modes.
_SYMLINK = "120000"
_SUBMODULE = "160000"
_EXECUTABLE = "100755"
_REGULAR = "100644"

_Unpacked = Mapping[str, tuple[TreeEntry, bytes]]
"""The Git entry and content of each file in a captured archive, by its path in the repository."""


class GitTrees(Protocol):
    """Provides the files of other repositories, at the commits that the project has pinned."""

    def tree(self, url: str, commit: str, lock: str) -> WholeTree:
        """Return a commit's tree. For errors, `lock` names the resource that pins it, as in `ApplicationGroup web`."""


class CapturedTrees(Struct, frozen=True):
    """A `GitTrees` that reads captured archives, and uses `git` to create missing ones."""

    git: GitTrees
    artifacts: DownloadReader  # the downloads, which include the archives

    def tree(self, url: str, commit: str, lock: str) -> WholeTree:
        """Return a lazy tree, which raises NylError on access if it is unavailable."""
        return CapturedTree(f"{url}@{commit}", commit, self.artifacts, lambda: self.git.tree(url, commit, lock))


class CapturedTree:
    """A thread-safe view of another repository's commit, read from captured archives. It implements `WholeTree`."""

    project_folder = ""
    """Paths are relative to the repository's root."""

    def __init__(
        self, url_and_commit: str, commit: str, downloads: DownloadReader, load_tree: Callable[[], WholeTree]
    ) -> None:
        """`load_tree` reads the commit from Git. It is called only if `downloads` lacks an archive."""
        self.name = f"commit {commit[:12]}"
        self._url_and_commit = url_and_commit
        self._downloads = downloads
        self._load_tree = load_tree
        self._directory_archives: dict[str, _Unpacked] = {}
        self._file_archives: dict[str, _Unpacked] = {}
        self._mutex = threading.RLock()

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
        return os.fsdecode(self._downloads.read(key, lambda: os.fsencode(self._load_tree().link_target(path))))

    def _content(self, path: str) -> bytes:
        entry, content = self._lookup(path) or (None, b"")
        if entry is None or not entry.is_regular:
            message = f"{path} cannot be read: it is not a regular file of {self.name}."
            raise NylError(Code.FILE_INACCESSIBLE, message, "replace it with a regular file", location=Location(path))
        return content

    def _lookup(self, path: str) -> tuple[TreeEntry, bytes] | None:
        with self._mutex:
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
        return self._downloads.digest(f"{TREE}{self._url_and_commit}/{folder}") is not None

    def _load_directory(self, folder: str) -> _Unpacked:
        """Return an archive that contains the directory. It may be that of a parent, or of the root ("")."""
        with self._mutex:
            for parent, archive in self._directory_archives.items():
                if not parent or folder == parent or folder.startswith(f"{parent}/"):
                    return archive
            key = f"{TREE}{self._url_and_commit}/{folder}"
            self._directory_archives[folder] = self._capture(key, lambda: self._pack_directory(folder))
            return self._directory_archives[folder]

    def _capture(self, key: str, pack: Callable[[], bytes]) -> _Unpacked:
        try:
            return unpacked_entries(self._downloads.read(key, pack))
        except (tarfile.TarError, EOFError, ValueError) as error:
            message = f"The vendored copy of {title_of(key)} is not a valid archive: {error}."
            raise NylError(Code.VENDOR_CORRUPT, message, "run `nyl vendor --refresh`") from None

    def _pack_directory(self, folder: str) -> bytes:
        tree = self._load_tree()
        return packed_entries(dict(tree.under(folder)), tree)

    def _pack_file(self, path: str) -> bytes:
        tree = self._load_tree()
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
                mode = _SYMLINK if member.issym() else _SUBMODULE
                entries[member.name] = (TreeEntry(mode, ""), b"")
                continue
            stream = opened.extractfile(member)
            data = stream.read() if stream is not None else b""
            mode = _EXECUTABLE if member.mode & 0o100 else _REGULAR
            entries[member.name] = (TreeEntry(mode, digest_bytes(data)), data)
    return entries


def _parents(path: str) -> Iterator[str]:
    """Yield the parent directories, from the nearest to the root."""
    while path:
        path = path.rpartition("/")[0]
        yield path
