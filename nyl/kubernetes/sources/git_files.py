"""Read the files of other Git repositories that rendering needs.

A *lock* is the commit ID that a resource, such as an ApplicationGroup, records for a branch or tag. Rendering reads
that commit, and never looks up the branch or tag again.
"""

import threading
from pathlib import Path

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.deepening import fetch_commit
from nyl.git.objects import ObjectReader
from nyl.git.refs import without_credentials
from nyl.git.remote.mirrors import mirror, offline_mirror
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.kubernetes.sources.filtered_files import rejecting_filtered
from nyl.project.files.trees import CommitTree
from nyl.project.unreadable import Unreadable


class GitFiles:
    """Fetches missing commits by ID into mirrors under `cache`, unless `offline` is set. Thread-safe.

    Git filters are not applied. Reading a file that needs its filter, such as git-crypt, raises NYL-SOURCE-INPUT. Other
    files with a filter are read as stored, and added to `unfiltered` for a warning.
    """

    def __init__(
        self, project: Repository, cache: Path, *, offline: bool = False, unfiltered: list[Unreadable] | None = None
    ) -> None:
        self._unfiltered = [] if unfiltered is None else unfiltered
        self._project = project
        self._cache = cache
        self._offline = offline
        self._mutex = threading.Lock()
        self._remotes: dict[str, tuple[Remote, ObjectReader]] = {}
        self._trees: dict[tuple[str, str], CommitTree] = {}

    def tree(self, url: str, commit: str, lock: str) -> CommitTree:
        """Return a commit's tree. `lock` names the resource that locks it, for errors, as in `ApplicationGroup web`.

        Raises NYL-SOURCE-MISSING, NYL-URL-REFUSED and NYL-REMOTE-UNAVAILABLE.
        """
        with self._mutex:
            key = (url, commit)
            if key not in self._trees:
                self._trees[key] = self._read_tree(url, commit, lock)
            return self._trees[key]

    def tagged(self, url: str, tag: str) -> str | None:
        """Fetch a tag and return its commit, or None. Offline, return the commit from the last fetch.

        Raises NYL-URL-REFUSED and NYL-REMOTE-UNAVAILABLE, or NYL-SOURCE-MISSING for a tag that is unknown offline.
        """
        ref = f"refs/tags/{tag}"
        with self._mutex:
            remote, reader = self._remote(url)
            if not self._offline:
                oid = remote.fetch_depth(1, ref).get(ref)
                return reader.resolve(oid) if oid is not None else None
            commit = reader.resolve(remote.kept_ref(ref))
        if commit is None:
            message = f"Tag {tag} of {without_credentials(url)} is not in the cache and cannot be fetched offline."
            raise NylError(Code.SOURCE_MISSING, message, "run the command once without --offline")
        return commit

    def close(self) -> None:
        """Stop the object readers. They restart on demand."""
        with self._mutex:
            for _, reader in self._remotes.values():
                reader.close()

    def _read_tree(self, url: str, commit: str, lock: str) -> CommitTree:
        remote, reader = self._remote(url)
        if reader.resolve(commit) is None:
            if self._offline:
                raise _missing_offline(url, commit, lock)
            if not fetch_commit(remote.repository, remote, commit) or reader.resolve(commit) is None:
                raise _missing(url, commit, lock)
        return rejecting_filtered(CommitTree(reader, commit, ""), remote.repository, self._unfiltered)

    def _remote(self, url: str) -> tuple[Remote, ObjectReader]:
        if url not in self._remotes:
            find = offline_mirror if self._offline else mirror
            remote = find(self._project, self._cache, url)
            self._remotes[url] = (remote, ObjectReader(remote.repository))
        return self._remotes[url]


def _missing_offline(url: str, commit: str, lock: str) -> NylError:
    return NylError(
        Code.SOURCE_MISSING,
        f"Commit {commit} of {without_credentials(url)}, locked by {lock}, is not available offline.",
        "run the command once without --offline",
    )


def _missing(url: str, commit: str, lock: str) -> NylError:
    return NylError(
        Code.SOURCE_MISSING,
        f"Commit {commit}, locked by {lock}, was not found in {without_credentials(url)}.",
        "push the commit to that repository, or run `nyl update source-locks`",
    )
