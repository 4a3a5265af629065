"""Limit the time that a command loses on fetches that it can do without."""

import time
from collections.abc import Callable
from threading import Lock

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.git.updates import RefStore

_SECONDS = 7.0
"""The total for all failed fetches. Stopping Git can take two more seconds, and the manual promises ten."""


class FetchedBranch(Struct, frozen=True):
    """A branch's repository and its commit, which is None if the branch does not exist."""

    refs: RefStore
    commit: str | None


class OptionalFetches:
    """Fetches each branch at most once, and does not contact a repository again after a failure. Thread-safe."""

    def __init__(self, seconds: float = _SECONDS) -> None:
        self._seconds_left = seconds
        self._failed: set[str] = set()
        self._branches: dict[tuple[str, str], FetchedBranch] = {}
        self._lock = Lock()

    def branch(self, url: str, ref: str, fetch: Callable[[float], FetchedBranch]) -> FetchedBranch | None:
        """Return a branch, or None if it is unavailable. `fetch` receives a deadline for `Repository.with_deadline`."""
        with self._lock:
            may_fetch = url not in self._failed and self._seconds_left > 0
            if may_fetch and (url, ref) not in self._branches:
                began = time.monotonic()
                try:
                    self._branches[url, ref] = fetch(began + self._seconds_left)
                except NylError, OSError:
                    self._failed.add(url)
                    self._seconds_left -= time.monotonic() - began
            return self._branches.get((url, ref))
