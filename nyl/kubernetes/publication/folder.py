"""Write a DeploymentTarget's rendered manifests, its *tree*, to a local directory, without following symlinks.

The *index*, `_nyl/index.json`, has the digest of each file that nyl owns. `OutputTree` compares it with the directory
to find obsolete files and manual edits, and accesses the files through `OutputFolder`.

A write saves the new index as `_nyl/.pending.json`, changes the files, and then renames that to `index.json`. After an
interruption, a file that matches either index counts as unmodified, so any later write can continue.
"""

import hashlib
import os
import stat
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

from msgspec import Struct

from nyl.core import faults
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.core.system import file_lock
from nyl.kubernetes.model.index import Index, decode, encode
from nyl.kubernetes.model.layout import INDEX_PATH
from nyl.kubernetes.model.tree import NOT_A_FILE, ExistingFiles, RenderedTree, recover_owned_files
from nyl.kubernetes.publication.tree_update import TreeUpdate, foreign_tree, tree_update
from nyl.project.files.paths import ancestor_directories

_METADATA = "_nyl"
_STAGED = f"{_METADATA}/.writing"
"""Temporary file for atomic writes. After a crash, the next writer replaces it."""
_PENDING_INDEX = "_nyl/.pending.json"
_BATCH = 500


class _ExistingTree(Struct, frozen=True):
    index: Index | None
    """Includes the files of an interrupted write."""
    pending: bool
    """Whether an interrupted write left a pending index."""
    files: dict[str, bool]
    """Path -> whether it is a regular file rather than, for example, a symlink."""


class OutputTree:
    """A target's tree in an output directory."""

    def __init__(
        self,
        base: Path,
        prefix: str,
        on_wait: Callable[[str], None] = lambda text: None,
        check_index: Callable[[Index], None] = lambda index: None,
    ) -> None:
        """The tree is in `base / prefix`. `check_index` can reject the existing tree by raising."""
        self._check_index = check_index
        self._folder = OutputFolder(base, prefix)
        self._on_wait = on_wait

    def preview(self, tree: RenderedTree) -> TreeUpdate:
        """Compute the changes without writing. Raises NYL-TREE-INDEX, NYL-TREE-FOREIGN, NYL-PATH-REFUSED."""
        self._folder.check()
        return self._plan_update(tree, self._scan())

    def write(self, tree: RenderedTree, *, force: bool) -> TreeUpdate:
        """Write the changes. Raises the errors of `preview` and `TreeUpdate.check`."""
        self._folder.check()
        with self._folder.locked(self._on_wait):
            existing = self._scan()
            update = self._plan_update(tree, existing)
            update.check(force=force)
            if not update.is_empty:
                self._apply(tree, update, existing)
            return update

    def _scan(self) -> _ExistingTree:
        files = self._folder.files()
        index = self._read_index(INDEX_PATH)
        pending = self._read_index(_PENDING_INDEX)
        for index_path in (INDEX_PATH, _PENDING_INDEX):
            files.pop(index_path, None)
        if pending is not None:
            index = self._recover_index(index, pending, files)
        return _ExistingTree(index, pending is not None, files)

    def _recover_index(self, index: Index | None, pending: Index, files: dict[str, bool]) -> Index:
        """Return an index of the files that an interrupted write left between `index` and `pending`."""
        # An index lists the files of removed Applications under `kept` instead of `files`, while Argo CD needs them.
        old_files = index.files if index else {}
        owned = {path: digest for path, digest in old_files.items() if path not in pending.kept}
        digests = self._folder.digests(owned.keys() | pending.files.keys(), files)
        kept = {**(index.kept if index else {}), **pending.kept}
        return replace(index or pending, files=recover_owned_files(owned, pending.files, digests), kept=kept)

    def _read_index(self, path: str) -> Index | None:
        data = self._folder.read(path)
        return None if data is None else decode(data, str(self._folder.path / path))

    def _plan_update(self, tree: RenderedTree, existing: _ExistingTree) -> TreeUpdate:
        for path in existing.files:
            if path.endswith(f"/{INDEX_PATH}"):
                self._reject_nested(path, tree)
        indexed = existing.index.paths if existing.index else set()
        digests = self._folder.digests(tree.files.keys() | indexed, existing.files)
        owner = existing.index.owner if existing.index else None
        present = ExistingFiles(existing.files, digests)
        update = tree_update(tree, existing.index, present, str(self._folder.path), owner, self._folder.read_many)
        if existing.index is not None:
            self._check_index(existing.index)
        return replace(update, writes_index=True) if existing.pending else update

    def _reject_nested(self, path: str, tree: RenderedTree) -> None:
        """Raise NYL-TREE-FOREIGN if the index at `path`, in a subdirectory, belongs to another target."""
        nested = self._read_index(path)
        if nested is not None and nested.target != tree.target.name:
            raise foreign_tree(str(self._folder.path / path.removesuffix(f"/{INDEX_PATH}")), nested.target, tree.target)

    def _apply(self, tree: RenderedTree, update: TreeUpdate, existing: _ExistingTree) -> None:
        """Write the update. Tests can interrupt it at each `faults.point`."""
        folder = self._folder
        changes = update.changes
        if existing.pending and existing.index is not None:
            # Save the recovered index before the pending index is overwritten.
            folder.write(INDEX_PATH, encode(existing.index))
            faults.point("after settling the tree")
        folder.write(_PENDING_INDEX, encode(update.index))
        faults.point("after journal of the tree")
        # Remove first: on a case-insensitive file system, a case-only rename would otherwise delete the new file.
        folder.remove(changes.removed)
        faults.point("after removals of the tree")
        for start in range(0, len(changes.written), _BATCH):
            for path, content in tree.contents.read_many(changes.written[start : start + _BATCH]).items():
                folder.write(path, content)
                faults.point("after a file of the tree")
        folder.rename(_PENDING_INDEX, INDEX_PATH)
        faults.point("after index of the tree")


class OutputFolder:
    """Accesses files by POSIX path relative to `base / prefix`. OS errors raise NYL-FILE-INACCESSIBLE."""

    def __init__(self, base: Path, prefix: str) -> None:
        self.path = base / prefix
        self._base = base

    def check(self) -> None:
        """Raise NYL-PATH-REFUSED if part of the prefix, or `_nyl`, is a symlink or not a directory."""
        relative = self.path.relative_to(self._base) / _METADATA
        for folder in (self._base / parent for parent in reversed([relative, *relative.parents[:-1]])):
            if os.path.lexists(folder) and (folder.is_symlink() or not folder.is_dir()):
                raise NylError(
                    Code.PATH_REFUSED,
                    f"Cannot write the tree: {folder} is a symlink or is not a directory.",
                    "remove it, or choose another directory with --output-dir",
                )

    @contextmanager
    def locked(self, on_wait: Callable[[str], None]) -> Iterator[None]:
        """Create the directory and lock it exclusively, without leaving a lock file."""
        message = f"waiting for another nyl process to finish writing {self.path}"
        with ExitStack() as stack:
            with _translate_errors(self.path):
                self.path.mkdir(parents=True, exist_ok=True)
                stack.enter_context(file_lock(self.path, on_wait=lambda: on_wait(message)))
            yield

    def files(self) -> dict[str, bool]:
        """Map every file except the staging file to whether it is a regular file."""
        files: dict[str, bool] = {}
        if self.path.is_dir():
            with _translate_errors(self.path):
                _walk(str(self.path), "", files)
        files.pop(_STAGED, None)
        return files

    def read(self, path: str) -> bytes | None:
        """Read a regular file, or return None if there is none."""
        target = self.path / path
        with _translate_errors(target):
            try:
                return target.read_bytes() if stat.S_ISREG(target.lstat().st_mode) else None
            except FileNotFoundError, NotADirectoryError:
                return None

    def read_many(self, paths: Iterable[str]) -> dict[str, bytes]:
        """Read the regular files among `paths`."""
        return {path: content for path in paths if (content := self.read(path)) is not None}

    def digests(self, paths: Iterable[str], files: dict[str, bool]) -> dict[str, str]:
        """Return the digests of the paths that appear in `files`, the result of `files()`."""
        with _translate_errors(self.path):
            return {
                path: _digest(f"{self.path}/{path}") if files[path] else NOT_A_FILE for path in paths if path in files
            }

    def write(self, path: str, content: bytes) -> None:
        """Write a file atomically."""
        staged = f"{self.path}/{_STAGED}"
        target = f"{self.path}/{path}"
        with _translate_errors(self.path):
            _create_file(staged, content)
            try:
                os.replace(staged, target)  # noqa: PTH105 -- creating a Path is slower than the rename
            except FileNotFoundError:
                Path(target).parent.mkdir(parents=True)
                Path(staged).replace(target)
            except IsADirectoryError:
                Path(target).rmdir()
                Path(staged).replace(target)

    def rename(self, path: str, new: str) -> None:
        """Rename a file atomically, replacing the destination."""
        with _translate_errors(self.path / path):
            (self.path / path).replace(self.path / new)

    def remove(self, paths: Collection[str]) -> None:
        """Remove files and any directories that become empty."""
        for path in paths:
            with _translate_errors(self.path / path):
                (self.path / path).unlink(missing_ok=True)
        folders = {folder for path in paths for folder in ancestor_directories(path)}
        for folder in sorted(folders, key=lambda path: path.count("/"), reverse=True):
            with suppress(OSError):  # Not empty, or already removed.
                (self.path / folder).rmdir()


def _walk(folder: str, prefix: str, files: dict[str, bool]) -> None:
    with os.scandir(folder) as entries:
        for entry in entries:
            if entry.is_dir(follow_symlinks=False):
                _walk(entry.path, f"{prefix}{entry.name}/", files)
            else:
                files[prefix + entry.name] = entry.is_file(follow_symlinks=False)


def _create_file(path: str, content: bytes) -> None:
    """Create a file. An existing entry is unlinked first, so symlinks are never followed."""
    try:
        file = _new_file(path)
    except FileNotFoundError:
        Path(path).parent.mkdir(parents=True)
        file = _new_file(path)
    except FileExistsError:
        Path(path).unlink()
        file = _new_file(path)
    with file:
        file.write(content)


def _new_file(path: str) -> BinaryIO:
    return open(path, "xb")  # noqa: PTH123 -- Path is too slow here


def _digest(path: str) -> str:
    with open(path, "rb", buffering=0) as file:  # noqa: PTH123 -- Path is too slow for large trees
        return hashlib.sha256(file.read()).hexdigest()


@contextmanager
def _translate_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise NylError(
            Code.FILE_INACCESSIBLE,
            f"Cannot access {error.filename or path}: {error.strerror or error}.",
            "check its permissions, or choose another directory with --output-dir",
        ) from None
