"""Serve a rendering's downloads, such as Helm charts, from the vendor snapshot that is committed to the project.

Rendering calls `read(key, fetch)` for each download. `key` identifies it, and `fetch` gets it over the network.
`digest(key)` returns its SHA-256 if that is known without a `read`. Each class implements both for one purpose:

| Class | Used for | If the snapshot lacks a download |
| --- | --- | --- |
| `Vendored` | An ordinary rendering | Uses the download cache, or fails if `vendor.mode` is `required` |
| `Recorder` | `nyl vendor` | Uses the download cache, and collects the content for the new snapshot |
| `Inspection` | `nyl vendor --check` | Notes it as missing, and continues if it is cached |
| `Direct` | Rendering without a snapshot or cache | Fetches it |
"""

import hashlib
import threading
from collections.abc import Callable
from dataclasses import dataclass, field

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.kubernetes.sources.downloads import DownloadReader, title_of
from nyl.kubernetes.sources.vendor import Snapshot


class Vendored(Struct, frozen=True):
    """Reads downloads from the snapshot, or else from the download cache."""

    snapshot: Snapshot
    elsewhere: DownloadReader | None
    """The download cache. None if `vendor.mode` is `required`, which forbids downloads."""

    def digest(self, key: str) -> str | None:
        """Return the digest from the snapshot or the download cache."""
        vendored = self.snapshot.entries.get(key)
        if vendored or self.elsewhere is None:
            return vendored
        return self.elsewhere.digest(key)

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Read a download. Raises NYL-VENDOR-CORRUPT, and NYL-VENDOR-MISSING if it must be vendored but is not."""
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
    """Records every download used during rendering. Thread-safe."""

    known: Snapshot
    """The previous snapshot, which is reused unless `is_refreshing` is set."""
    elsewhere: DownloadReader
    """The download cache, for downloads that the previous snapshot does not provide."""
    is_refreshing: bool = False
    found: dict[str, bytes] = field(default_factory=dict)
    """The content of each recorded download, by key."""
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def digest(self, key: str) -> str | None:
        """Return None to force a `read` of every download."""
        return None

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Read and record a download from the previous snapshot or the download cache."""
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
        """The hex SHA-256 of each recorded download, by key."""
        with self._lock:
            return {key: hashlib.sha256(data).hexdigest() for key, data in self.found.items()}

    def _read_previous(self, key: str) -> bytes | None:
        if self.is_refreshing:
            return None
        try:
            return self.known.get(key)
        except NylError as error:
            if error.diagnostic.code is Code.VENDOR_CORRUPT:
                return None  # Fetch corrupt downloads again.
            raise


@dataclass
class Inspection:
    """Records which downloads a snapshot provides and lacks, without fetching. Thread-safe."""

    snapshot: Snapshot
    elsewhere: DownloadReader
    """The download cache, used offline. With it, rendering can continue past a missing download."""
    used: set[str] = field(default_factory=set)
    missing: set[str] = field(default_factory=set)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def digest(self, key: str) -> str | None:
        """Return None to force a `read` of every download."""
        return None

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Read a download. Raises NYL-VENDOR-MISSING if it is neither vendored nor cached."""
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


@dataclass(frozen=True)
class Direct:
    """Fetches every download, without a cache or snapshot."""

    def digest(self, key: str) -> str | None:
        """Return None, because no downloads are stored."""
        return None

    def read(self, key: str, fetch: Callable[[], bytes]) -> bytes:
        """Fetch the download."""
        return fetch()


def _no_fetch() -> bytes:
    raise NylError(Code.VENDOR_MISSING, "Downloads are disabled during this check.", "run `nyl vendor`")
