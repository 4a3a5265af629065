"""Fetch the refs of several environments in one round trip."""

from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from nyl.git.partial_clones import fetch_trees
from nyl.git.remote.remotes import Remote
from nyl.git.updates import RefStore, matching
from nyl.project.resources import StateLocation


class RefPatterns(Struct, frozen=True):
    """The refs to fetch without their history (`tips`) and with it (`complete`)."""

    tips: tuple[str, ...] = ()
    complete: tuple[str, ...] = ()


class _Fetch(Struct, frozen=True):
    remote: str
    patterns: tuple[str, ...]


_Results = dict[_Fetch, Mapping[str, str]]
"""The refs that each fetch returned, oldest fetch first."""


class StateFetcher(Struct):
    """Fetches for the stores of one command, and caches the results until one of them pushes.

    A run pushes when it takes its lease and around every unit, so it never reuses a fetch from before those. Only
    `recent` also returns results from before a lease changed hands.
    """

    omits_history: bool = False
    """Whether to fetch only the tips of state refs that are new to the repository."""
    companions: Callable[[StateLocation], Sequence[RefPatterns]] = lambda location: ()
    """Returns the refs to add to a fetch from a location's repository."""
    _results: _Results = {}
    _recent: _Results = {}

    def fetch(self, remote: Remote, location: StateLocation, own: RefPatterns) -> dict[str, str]:
        """Fetch `own` together with its companions, and return the refs that match `own`."""
        groups = (own, *self.companions(location))
        tips = sorted({pattern for group in groups for pattern in group.tips})
        complete = sorted({pattern for group in groups for pattern in group.complete})
        caches = (self._results, self._recent)
        key = _Fetch(remote.description, (*tips, *complete))
        refs = remote.fetch_tips(tips, complete) if tips and self.omits_history else remote.fetch(*key.patterns)
        fetch_trees(remote.repository, refs.values())
        for results in caches:
            results.pop(key, None)
            results[key] = refs
        return matching(refs, (*own.tips, *own.complete))

    def cached(self, remote: RefStore, patterns: Sequence[str]) -> dict[str, str] | None:
        """Return the matching refs from the latest fetch that covered all the patterns, if any."""
        return _latest(self._results, remote, patterns)

    def recent(self, remote: RefStore, patterns: Sequence[str]) -> dict[str, str] | None:
        """Like `cached`, for any fetch since the command last ran a unit, wrote state or waited for a lease."""
        return _latest(self._recent, remote, patterns)

    def invalidate(self, *, keeps_recent: bool = False) -> None:
        """Discard the results, including those of fetches that are still running in other threads."""
        self._results = {}
        if not keeps_recent:
            self._recent = {}


def _latest(results: _Results, remote: RefStore, patterns: Sequence[str]) -> dict[str, str] | None:
    wanted = dict.fromkeys(patterns, "")
    for fetch, refs in reversed(results.copy().items()):
        if fetch.remote == remote.description and matching(wanted, fetch.patterns) == wanted:
            return matching(refs, patterns)
    return None
