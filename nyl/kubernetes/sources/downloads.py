"""Read the remote content that rendering needs: downloads, and the files of other Git repositories.

A *key* identifies each download, as in `@chart/https://charts.example.com#web@1.2.3`. `DownloadCache` stores them on
disk by key. `vendor.py` uses the same keys for the copies that `nyl vendor` commits to the project.

`GitFiles` reads other repositories. A *lock* is the commit ID that a resource, such as an ApplicationGroup, records for
a branch or tag. Rendering reads that commit, and never looks up the branch or tag again.
"""

import hashlib
import os
import tempfile
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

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

CHART = "@chart/"
"""Key prefix of a chart archive, followed by its reference."""
MANIFEST = "@manifest/"
"""Key prefix of a manifest file, followed by its URL and, for a RemoteManifest, `@sha256:<digest>`."""
KUSTOMIZATION = "@kustomization/"
"""Key prefix of a remote kustomization's files, followed by its reference."""
TREE = "@tree/"
"""Key prefix of a remote directory, followed by `<url>@<commit>/<path>`."""
FILE = "@file/"
"""Key prefix of a remote file that is vendored separately, and not as part of a `TREE`."""
LINK = "@link/"
"""Key prefix of the target of a symlink that was followed, in the vendor snapshot and in a tree's index."""
_TITLES = {
    CHART: "the chart",
    KUSTOMIZATION: "the kustomization",
    MANIFEST: "the file",
    "@git/": "the file",  # a rendering's input from another repository: `@git/<url>@<commit>/<path>`
    FILE: "the file",
    TREE: "the directory",
    LINK: "the symlink",
}
_DIGEST_LENGTH = 64


class DownloadReader(Protocol):
    """A thread-safe source of downloads."""

    def digest(self, key: str) -> str | None:
        """Return the download's hex SHA-256, or None if it is unknown without calling `read`."""

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Return the stored download, or call `fetch`. Raises NylError if it is unavailable."""


class DownloadCache:
    """Caches charts, manifests and kustomizations. Git content is cached by the mirrors of `GitFiles` instead.

    An entry is a file with the content's hex SHA-256, a newline and the content. A corrupt entry is a miss. `refresh`
    fetches them again, unless `offline` is set.
    """

    def __init__(self, folder: Path, *, offline: bool = False, refresh: bool = False) -> None:
        self._folder = folder
        self._offline = offline
        self._ignores_cached = refresh and not offline

    def digest(self, key: str) -> str | None:
        """Return the cached digest, unless the download is to be refreshed."""
        if not self._is_cacheable(key) or self._ignores_cached:
            return None
        try:
            with self._path(key).open("rb") as file:
                return file.read(_DIGEST_LENGTH).decode("ascii", "replace")
        except OSError:
            return None

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Return the cached download, or fetch and cache it. Raises NYL-DOWNLOAD-FAILED for a miss when offline."""
        if not self._is_cacheable(key):
            return fetch()
        path = self._path(key)
        cached = None if self._ignores_cached else _read_entry(path)
        if cached is not None:
            return cached
        if self._offline:
            message = f"{title_of(key)} is not in the cache and cannot be fetched offline."
            fix = "run the command once without --offline, or add it to the project with `nyl vendor`"
            raise NylError(Code.DOWNLOAD_FAILED, message, fix)
        data = fetch()
        _write_entry(path, data)
        return data

    def _path(self, key: str) -> Path:
        return self._folder / hashlib.sha256(key.encode()).hexdigest()

    @staticmethod
    def _is_cacheable(key: str) -> bool:
        return key.startswith((CHART, MANIFEST, KUSTOMIZATION))


def manifest_key(url: str, sha256: str) -> str:
    """Return the key of a RemoteManifest's file."""
    return f"{MANIFEST}{url}@sha256:{sha256}"


def title_of(key: str) -> str:
    """Describe a download for messages, such as `the chart https://charts.example.com#web@1.2.3`."""
    for prefix, title in _TITLES.items():
        if key.startswith(prefix):
            return f"{title} {key.removeprefix(prefix)}"
    return key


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


def _read_entry(path: Path) -> bytes | None:
    try:
        content = path.read_bytes()
    except OSError:
        return None
    digest = content[:_DIGEST_LENGTH]
    data = content[_DIGEST_LENGTH + 1 :]
    return data if hashlib.sha256(data).hexdigest().encode() == digest else None


def _write_entry(path: Path, data: bytes) -> None:
    """Write an entry atomically. Ignore failures, because the cache is optional."""
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        descriptor, temporary = tempfile.mkstemp(dir=path.parent, prefix=".")
        with os.fdopen(descriptor, "wb") as file:
            file.write(hashlib.sha256(data).hexdigest().encode() + b"\n" + data)
        Path(temporary).replace(path)
    except OSError:
        return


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
