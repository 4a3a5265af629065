"""Reads extra refs as part of another fetch, which saves a round trip."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.updates import matching


@dataclass
class WatchedRefs:
    """The refs to add to the next fetch, and the latest result for every fetched ref (None if it does not exist)."""

    wanted: set[str] = field(default_factory=set)
    fetched: dict[str, str | None] = field(default_factory=dict)
    wanted_tips: set[str] = field(default_factory=set)
    """Like `wanted`, for refs whose history is not needed."""


class WatchingRemote(Remote):
    """A remote whose fetches also read the watched refs."""

    def __init__(self, repository: Repository, name: str, watched: WatchedRefs) -> None:
        super().__init__(repository, name)
        self._watched = watched

    def fetch(self, *patterns: str) -> dict[str, str]:
        """Return the refs that match `patterns`, as `Remote.fetch` returns them."""
        return self.fetch_tips((), patterns)

    def fetch_tips(self, tips: Sequence[str], complete: Sequence[str] = ()) -> dict[str, str]:
        """Return the refs that match the patterns, as `Remote.fetch_tips` returns them."""
        watched = self._watched
        all_complete = (*complete, *sorted(watched.wanted.difference(watched.fetched, complete)))
        all_tips = (*tips, *sorted(watched.wanted_tips.difference(watched.fetched, tips, all_complete)))
        refs = super().fetch_tips(all_tips, all_complete)
        watched.fetched.update({ref: refs.get(ref) for ref in (*all_tips, *all_complete)})
        return matching(refs, (*tips, *complete))
