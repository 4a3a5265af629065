"""Distinguish a slow Git transfer from a stalled one.

Git's packet traces show when data arrives. `git fetch --progress` would not do: it is silent for a pack with few
objects, and makes the server send kilobytes of messages.

A transfer has no time limit while it receives at least 10 bytes per second over HTTP, or 64 KiB per minute over SSH.
After a download, Git has 10 minutes to index it.
"""

import math
import os
import re
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from nyl.git.variables import low_speed_variables

TOO_SLOW = "Operation too slow"
"""The error with which curl ends a stalled HTTP request."""

_PATIENCE = 10
"""The multiple of the timeout for which Git may be silent, in the phases where that does not indicate a stall."""

# A server also sends these empty packets while its hook hangs.
_KEEPALIVE = re.compile(rb"^packet: +\S+ \\1\n", re.MULTILINE)
_HTTP_RESPONSE = re.compile(rb"^packet: +git< ", re.MULTILINE)
_END_OF_PACK = b" sideband< 0000\n"

_PROGRESS = re.compile(
    r"^(remote: )?("
    r"(Enumerating|Counting|Compressing|Writing|Unpacking) objects: +\d|(Resolving deltas|Checking connectivity): +\d"
    r"|Delta compression using up to \d|Total \d+ \(delta \d"
    r")"
)


class StallDetector:
    """Watches one Git process, which writes its traces to `directory`. `timeout` is in seconds."""

    def __init__(self, directory: Path, timeout: float, now: Callable[[], float] = time.monotonic) -> None:
        self._packets = directory / "packets"
        self._pack = directory / "pack"
        self._timeout = timeout
        self._now = now
        self._active_at = now()
        self._size = 0

    @property
    def variables(self) -> dict[str, str]:
        """The environment variables for the process."""
        traces = {"GIT_TRACE_PACKET": str(self._packets), "GIT_TRACE_PACKFILE": str(self._pack), "GIT_TRACE_BARE": "1"}
        return traces | low_speed_variables(math.ceil(self._timeout))

    def packets(self) -> bytes:
        """Return the conversation with the server so far, without the pack."""
        try:
            return self._packets.read_bytes()
        except OSError:
            return b""

    def is_stalled(self, stderr: bytes) -> bool:
        """Check whether the process has made no progress for too long. Call this regularly, with all of its output."""
        packets = _KEEPALIVE.sub(b"", self.packets())
        size = len(packets) + len(stderr)
        if self._discard_pack() or size > self._size:
            self._size = size
            self._active_at = self._now()
        # curl counts single bytes, whereas a trace shows only complete packets of up to 64 KiB.
        is_watched_by_curl = _HTTP_RESPONSE.search(packets) is not None
        is_indexing = _END_OF_PACK in packets
        limit = self._timeout * _PATIENCE if is_watched_by_curl or is_indexing else self._timeout
        return TOO_SLOW.encode() in stderr or self._now() - self._active_at > limit

    def _discard_pack(self) -> bool:
        """Empty the copy of the pack, which Git appends to, and return whether it had any data."""
        with suppress(OSError):
            if self._pack.stat().st_size:
                os.truncate(self._pack, 0)
                return True
        return False


def without_progress(stderr: str) -> str:
    """Remove the lines that `git push --progress` adds."""
    return "\n".join(line for line in stderr.splitlines() if not _PROGRESS.match(line))
