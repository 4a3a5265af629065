"""Identify and cache the downloads that rendering needs.

A *key* identifies each download, as in `@chart/https://charts.example.com#web@1.2.3`. `DownloadCache` stores them on
disk by key. `vendor.py` uses the same keys for the copies that `nyl vendor` commits to the project.
"""

import hashlib
import os
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError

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
