"""Capture a working tree's files as a *snapshot* commit, for commands with `--worktree`.

`nyl plan --worktree` calls `capture`, and uses the snapshot as its source commit. That does not change the index, HEAD
or any branch. A snapshot has no parent, and a trailer names its *base*, the commit that was checked out:

    Nyl-Worktree-Base: <commit>

nyl's state records the snapshot's ref, `refs/nyl-worktrees/<snapshot>`. `worktree_commit_of` finds the snapshot in such
a ref, and `base_or_commit` finds the base of a snapshot.
"""

import os
import re
import shlex
from collections.abc import Iterable
from functools import partial
from pathlib import Path
lazy import shutil
lazy from tempfile import TemporaryDirectory

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.attributes import (
    ATTRIBUTES_FILE,
    FilteredFiles,
    content_filters,
    filter_commands,
    is_required_or_encrypting,
    setup_advice,
)
from nyl.git.commits import CommitSpec, CommitWriter
from nyl.git.config import Identity
from nyl.git.objects import ObjectReader
from nyl.git.process import command_failed
from nyl.git.repository import Repository

_NAMESPACE = "refs/nyl-worktrees"
_BASE_TRAILER = "Nyl-Worktree-Base"
_AUTHOR = Identity("nyl", "nyl@localhost")


class WorktreeSnapshot(Struct, frozen=True):
    """A captured working tree.

    `base` is the checked-out commit, or None before the first commit. `created` is false if an identical snapshot
    already existed. `files` is the number of its files, and `seconds` the duration of the capture.
    """

    commit: str
    base: str | None
    created: bool
    files: int
    seconds: float

    @property
    def ref(self) -> str:
        """The local ref that protects the snapshot from garbage collection."""
        return f"{_NAMESPACE}/{self.commit}"


def capture(repository: Repository, base: str | None, exclude: Path | None = None) -> WorktreeSnapshot:
    """Capture the files that `git add --all` would stage, except for those in the cache directory `exclude`.

    Raises NYL-WORKTREE-REFUSED for a bare repository, tracked files in `exclude` or a changed file whose
    encrypting filter is unavailable, or NYL-GIT-FAILED.
    """
    started = repository.clock.monotonic()
    root = repository.root
    if root is None:
        raise NylError(
            Code.WORKTREE_REFUSED,
            f"{repository.git_dir} is a bare repository, so there is no working tree to capture.",
            "run the command in a checkout, or without --worktree",
        )
    cache_path = _subdirectory_path(root, exclude)
    with TemporaryDirectory(prefix="nyl-index-", dir=repository.git_dir) as folder:
        index_env = {"GIT_INDEX_FILE": str(_copy_index(repository, Path(folder)))}
        if cache_path:
            _reject_tracked_cache(repository, cache_path, index_env)
        _add_all(repository, cache_path, index_env)
        files = os.fsdecode(repository.checked("ls-files", "-z", "--cached", env=index_env)).split("\0")[:-1]
        _reject_unfiltered(repository, root, base, files, index_env)
        tree = repository.checked("write-tree", env=index_env).decode().strip()
    commit = _write_commit(repository, tree, base)
    created = _create_ref(repository, commit)
    return WorktreeSnapshot(commit, base, created, len(files), repository.clock.monotonic() - started)


def worktree_commit_of(revision: str) -> str | None:
    """Return the commit of a snapshot ref, or None for any other revision."""
    namespace, _, commit = revision.rpartition("/")
    return commit if namespace == _NAMESPACE else None


def is_snapshot_ref(revision: str | None) -> bool:
    """Return whether a recorded source revision is a working tree snapshot."""
    return (revision or "").startswith(f"{_NAMESPACE}/")


def base_or_commit(repository: Repository, commit: str) -> str:
    """Return the base if `commit` is a snapshot, and otherwise `commit` itself. Does not fetch."""
    if repository.would_fetch_history(commit):  # In a partial clone, reading a missing commit makes Git fetch it.
        return commit
    return base_of(repository.git("cat-file", "commit", commit).stdout) or commit


def base_of(commit: bytes) -> str | None:
    """Return the base commit of a snapshot, from its commit object; None for any other commit."""
    match = re.search(rf"^{_BASE_TRAILER}: ([0-9a-f]{{40,64}})$".encode(), commit, re.MULTILINE)
    has_parent = b"\nparent " in commit
    return match[1].decode() if match and not has_parent else None


def _subdirectory_path(root: Path, folder: Path | None) -> str:
    """Return the path of `folder` relative to `root`, or "" if it is not a subdirectory of `root`."""
    if folder is None:
        return ""
    relative = os.path.relpath(os.path.realpath(folder), os.path.realpath(root))
    return "" if relative == "." or Path(relative).parts[0] == ".." else relative


def _copy_index(repository: Repository, folder: Path) -> Path:
    index = folder / "index"
    try:
        shutil.copyfile(repository.git_dir / "index", index)
    except FileNotFoundError:
        return index
    # Git uses the index's timestamp to decide which files need a content comparison.
    shutil.copystat(repository.git_dir / "index", index)
    return index


def _reject_tracked_cache(repository: Repository, folder: str, index_env: dict[str, str]) -> None:
    listing = repository.checked("--literal-pathspecs", "ls-files", "-z", "--cached", "--", folder, env=index_env)
    tracked = os.fsdecode(listing).split("\0")[:-1]
    if tracked:
        more = f" and {len(tracked) - 1} more" if len(tracked) > 1 else ""
        raise NylError(
            Code.WORKTREE_REFUSED,
            f"Git tracks {tracked[0]}{more} in the cache directory {folder}, which is excluded from snapshots.",
            f"move the cache elsewhere, or run `git rm -r --cached -- {shlex.quote(folder)}`",
        )


def _add_all(repository: Repository, cache_path: str, index_env: dict[str, str]) -> None:
    arguments = ("add", "--all", "--", ":(top)", *_exclusion(repository, cache_path))
    result = repository.git(*arguments, env=index_env)
    # If a filter fails and is not `required`, Git stages the unencrypted file and exits with code 0.
    if "external filter" in result.stderr:
        raise NylError(
            Code.WORKTREE_REFUSED,
            "A Git filter failed, so the snapshot could contain an unencrypted file.",
            "check the `filter.<name>.clean` command in your Git configuration",
        )
    if result.code != 0:
        raise command_failed(arguments, result)


def _exclusion(repository: Repository, folder: str) -> list[str]:
    """Return the pathspec that excludes a directory. `git add` rejects one for a directory that is already ignored."""
    if not folder or repository.git("check-ignore", "--quiet", "--", f"{folder}/").code == 0:
        return []
    return [f":(top,exclude,literal){folder}"]


def _reject_unfiltered(
    repository: Repository, root: Path, base: str | None, files: list[str], index_env: dict[str, str]
) -> None:
    """Reject a changed file that would not be encrypted, because snapshots become part of the state's history.

    For example, `.gitattributes` assigns `filter=git-crypt` to the file, but this clone has no command for that filter.
    """
    attribute_files = [path for path in files if path.rpartition("/")[2] == ATTRIBUTES_FILE and (root / path).is_file()]
    filter_by_path = content_filters(repository, {path: (root / path).read_bytes() for path in attribute_files}, files)
    unfiltered = {path: name for path, name in filter_by_path.items() if not filter_commands(repository, name)}
    if unfiltered and base is not None:  # keep only the changed files; without a base, all are new
        listing = repository.checked("diff-index", "--cached", "--name-only", "-z", base, "--", env=index_env)
        changed = set(os.fsdecode(listing).split("\0"))
        unfiltered = {path: name for path, name in unfiltered.items() if path in changed}
    missing_filters = sorted(set(unfiltered.values()))
    for name in missing_filters:
        # A missing filter is harmless unless it is marked `required`, or its name or stored files suggest encryption.
        read_headers = partial(_stored_headers, repository, base, name)  # searched for the signature of ciphertext
        if is_required_or_encrypting(repository, name, read_headers):
            path = min(path for path, other in unfiltered.items() if other == name)
            raise NylError(
                Code.WORKTREE_REFUSED,
                f"{path} changed, but its Git filter {name} is not set up, "
                "so the snapshot would contain it unfiltered.",
                f"undo the change, or {setup_advice(repository, name)}",
            )


def _stored_headers(repository: Repository, base: str | None, name: str) -> Iterable[bytes]:
    """Return the beginnings of the files that the base commit stores through a filter."""
    if base is None:
        return ()
    with ObjectReader(repository) as objects:
        return FilteredFiles(repository, objects, objects.tree(base)).stored_headers(name)


def _write_commit(repository: Repository, tree: str, base: str | None) -> str:
    message = f"nyl: worktree snapshot\n\n{_BASE_TRAILER}: {base or 'none'}\n"
    # With a fixed author and date, the same files and base result in the same commit.
    spec = CommitSpec(message.encode(), _AUTHOR, seconds=0, tree=tree)
    return CommitWriter(repository).write([spec])[0]


def _create_ref(repository: Repository, commit: str) -> bool:
    ref = f"{_NAMESPACE}/{commit}"
    if repository.resolve(ref) == commit:
        return False
    repository.checked("update-ref", ref, commit)
    return True
