"""Present the working tree like a commit, so that `nyl validate` and `nyl discover` can analyze uncommitted files."""

import hashlib
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.attributes import ATTRIBUTES_FILE, FilteredFiles, attribute_files, may_filter
from nyl.git.trees import TreeEntry, TreeListing
from nyl.git.worktree.status import worktree_changes
from nyl.units.source_tree import SourceTree

_SYMLINK_MODE = "120000"
_REGULAR_FILE_MODE = "100644"


def worktree_source_tree(workspace: Workspace) -> SourceTree:
    """Return the tracked and untracked files of the whole repository, without ignored ones. Writes no Git objects."""
    entries = dict(workspace.listing(workspace.head).items()) if workspace.head else {}
    on_disk: dict[str, Path] = {}
    for path in worktree_changes(workspace.repository):
        entries.pop(path, None)
        file = workspace.root / path
        with suppress(OSError):  # deleted, unreadable, or a nested repository
            # The file may have no blob, so a digest stands in for its ID. A listing requires IDs of equal length.
            oid = hashlib.sha256(_read_as_blob(file)).hexdigest()[: len(workspace.repository.null_oid)]
            entries[path] = TreeEntry(_SYMLINK_MODE if file.is_symlink() else _REGULAR_FILE_MODE, oid)
            on_disk[oid] = file

    def read_blobs(oids: Iterable[str]) -> dict[str, bytes]:
        wanted = set(oids)
        committed = workspace.objects.read_many(wanted - on_disk.keys())
        return committed | {oid: _read_as_blob(on_disk[oid]) for oid in wanted & on_disk.keys()}

    head = workspace.head
    # A Git filter, such as git-crypt, decrypts files on checkout. `FilteredFiles` reads committed files through it.
    filtered = FilteredFiles(workspace.repository, workspace.objects, workspace.listing(head)) if head else None
    listing = TreeListing.of(entries)
    # With such a filter, uncommitted files may contain decrypted secrets. Do not cache their analysis on disk.
    uncacheable = on_disk.keys() if on_disk and _may_be_decrypted(workspace, on_disk.values()) else ()
    return SourceTree(listing, read_blobs, workspace.cache, filtered=filtered, private_blobs=uncacheable)


def _may_be_decrypted(workspace: Workspace, uncommitted: Iterable[Path]) -> bool:
    """Return whether the committed or uncommitted attributes assign a Git filter to any file."""
    attributes = attribute_files(workspace.objects, workspace.listing(workspace.head)) if workspace.head else {}
    attributes |= {str(file): _read_as_blob(file) for file in uncommitted if file.name == ATTRIBUTES_FILE}
    return may_filter(workspace.repository, attributes)


def _read_as_blob(file: Path) -> bytes:
    return os.fsencode(file.readlink()) if file.is_symlink() else file.read_bytes()
