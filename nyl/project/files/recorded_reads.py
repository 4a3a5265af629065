"""Record which files a computation read, to decide later whether its cached result is still valid.

    recording = RecordingTree(tree)
    manifests = render(recording)
    reads = recording.reads         # store this with the result
    reads.hold_in(later_tree)       # true if `render` would read the same files there

A file is compared by its mode and its *identity*, which is a blob ID, or a content digest if it is uncommitted.
"""

import hashlib
from collections.abc import Collection, Iterator, Mapping

from msgspec import Struct

from nyl.project.files.trees import WholeTree
lazy from nyl.git.trees import TreeEntry


class RecordingTree:
    """A thread-safe tree wrapper that records every read."""

    def __init__(self, tree: WholeTree) -> None:
        self._tree = tree
        self.name = tree.name
        self.project_folder = tree.project_folder
        self._entries: dict[str, str] = {}
        self._directory_digests: dict[str, str] = {}
        self._suffix_digests: dict[str, str] = {}

    @property
    def reads(self) -> TreeReads:
        """The reads so far."""
        return TreeReads(dict(self._entries), folders=dict(self._directory_digests), names=dict(self._suffix_digests))

    def files(self, suffixes: tuple[str, ...]) -> Mapping[str, str]:
        """List files and record the listing."""
        for suffix in suffixes:
            self._suffix_digests[suffix] = _suffix_digest(self._tree, suffix)
        return self._tree.files(suffixes)

    def read_many(self, paths: Collection[str]) -> dict[str, bytes]:
        """Read files and record their identities."""
        for path in paths:
            self._entries[path] = _mode_and_identity(self._tree, path)
        return self._tree.read_many(paths)

    def entry(self, path: str) -> TreeEntry | None:
        """Look up an entry and record the result."""
        self._entries[path] = _mode_and_identity(self._tree, path)
        return self._tree.entry(path)

    def under(self, folder: str) -> Iterator[tuple[str, TreeEntry]]:
        """List a directory and record the listing."""
        if folder not in self._directory_digests:
            self._directory_digests[folder] = _directory_digest(self._tree, folder)
        return self._tree.under(folder)

    def link_target(self, path: str) -> str:
        """Read a symlink and record its identity."""
        self._entries[path] = _mode_and_identity(self._tree, path)
        return self._tree.link_target(path)


class TreeReads(Struct, frozen=True):
    """The results of reads from a tree, including lookups of missing paths."""

    entries: Mapping[str, str]
    """Mode and identity by path; '' for a missing path."""
    folders: Mapping[str, str]
    """Digest of the recursive listing, by directory."""
    names: Mapping[str, str]
    """For each suffix that `files` was asked for, such as `.yaml`, a digest of the matching paths and identities."""

    def hold_in(self, tree: WholeTree) -> bool:
        """Return whether the same reads produce the same results in `tree`."""
        return (
            all(_mode_and_identity(tree, path) == recorded for path, recorded in self.entries.items())
            and all(_directory_digest(tree, folder) == recorded for folder, recorded in self.folders.items())
            and all(_suffix_digest(tree, suffix) == recorded for suffix, recorded in self.names.items())
        )


def _mode_and_identity(tree: WholeTree, path: str) -> str:
    entry = tree.entry(path)
    return f"{entry.mode} {entry.oid}" if entry is not None else ""


def _directory_digest(tree: WholeTree, folder: str) -> str:
    return _digest(f"{entry.mode} {entry.oid} {path}" for path, entry in tree.under(folder))


def _suffix_digest(tree: WholeTree, suffix: str) -> str:
    return _digest(f"{identity} {path}" for path, identity in sorted(tree.files((suffix,)).items()))


def _digest(lines: Iterator[str]) -> str:
    return hashlib.sha256("\0".join(lines).encode(errors="surrogateescape")).hexdigest()
