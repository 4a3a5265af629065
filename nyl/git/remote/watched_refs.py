"""Reads extra refs as part of another fetch, which saves a round trip."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from nyl.git.ancestry import search_history
from nyl.git.ref_files import list_refs
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.updates import matching


@dataclass
class WatchedRefs:
    """The refs to add to the next fetch, and the latest result for every fetched ref (None if it does not exist)."""

    wanted: set[str] = field(default_factory=set)
    fetched: dict[str, str | None] = field(default_factory=dict)
    fetched_with: dict[str, frozenset[str]] = field(default_factory=dict)
    """All tips of the fetch that last read each ref. The ref is at least as recent as those commits."""
    listings: dict[tuple[str, ...], dict[str, str]] = field(default_factory=dict)
    """The results of `list_once`, by patterns."""
    confirms_sources: bool = False
    """Whether the command checks its source commits again after reading the state, before it runs any unit."""

    def is_tip(self, commit: str) -> bool:
        """Check whether a fetched or listed ref points to the commit."""
        return commit in self.fetched.values() or any(commit in refs.values() for refs in self.listings.values())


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
        # Each state's first read refreshes the watched refs, so that they can be compared with it.
        is_first_read = not watched.fetched.keys() >= {*tips, *complete}
        extra = sorted(watched.wanted.difference(() if is_first_read else watched.fetched, tips, complete))
        requested = (*tips, *extra, *complete)
        refs = super().fetch_tips((*tips, *extra), complete)
        moved = {ref: refs[ref] for ref in watched.wanted & refs.keys() if refs[ref] != watched.fetched.get(ref)}
        watched.fetched.update({ref: refs.get(ref) for ref in requested})
        watched.fetched_with.update(dict.fromkeys(requested, frozenset(refs.values())))
        if self.repository.is_shallow:
            self._connect(moved)
        return matching(refs, (*tips, *complete))

    def list_once(self, *patterns: str) -> dict[str, str]:
        """Return the commits of the matching refs, reusing an earlier result."""
        if patterns not in self._watched.listings:
            self._watched.listings[patterns] = self.list_commits(*patterns)
        return self._watched.listings[patterns]

    def _connect(self, tips: Mapping[str, str]) -> None:
        """Fetch the commits between new tips and their remote-tracking branches. A gap would break `git pull`."""
        names = {ref: name for ref in tips if (name := self.tracking_ref("refs/heads/HEAD" if ref == "HEAD" else ref))}
        tracked = list_refs(self.repository, *names.values()) if names else {}
        for ref, name in names.items():
            if name in tracked:
                search_history(self, tracked[name], [tips[ref]], [ref])
