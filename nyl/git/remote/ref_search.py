"""Search any number of a remote's refs for a commit, fetching as few of them as possible.

Refs can also be read as part of another fetch, which saves a round trip.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

from msgspec import Struct, field

from nyl.git.history import Reachability, fetch_between, is_ancestor, search_history
from nyl.git.local_refs import list_refs
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.shallow import FULL_DEPTH, stored_parents
from nyl.git.updates import RefStore, matching

_LATEST_REF_COUNT = 30
"""How many of the highest-numbered refs are searched before the rest."""
_REFS_PER_FETCH = 4000
"""Keeps the server from preparing a response for so long that the fetch counts as stalled."""

_RECENT_COMMITS = 4
"""Usually reaches the deployed commit. Git has one depth per fetch, so every state ref gets as many commits."""


class WatchedRefs(Struct):
    """The refs to add to the next fetch, and the latest result for every fetched ref (None if it does not exist)."""

    wanted: set[str] = field(default_factory=set)
    fetched: dict[str, str | None] = {}
    fetched_with: dict[str, frozenset[str]] = {}
    """The commits that were read before or together with each ref. The ref is at least as recent as they are."""
    listings: dict[tuple[str, ...], dict[str, str]] = {}
    """The results of `list_once`, by patterns."""
    confirms_sources: bool = False
    """Whether the command checks its source commits again after reading the state, before it runs any unit."""
    depth: int = 1
    """The number of commits per ref that the next shallow fetch reads."""
    states: set[str] = field(default_factory=set)
    """The state commits that the command has read so far, possibly from another repository."""

    def include_recent_history(self) -> None:
        """Make the first fetch of a command that checks its sources bring their last few commits."""
        if self.confirms_sources and not self.fetched:
            self.depth = _RECENT_COMMITS

    def is_tip(self, commit: str) -> bool:
        """Check whether a fetched or listed ref points to the commit."""
        return commit in self.fetched.values() or any(commit in refs.values() for refs in self.listings.values())


def search_refs(
    remote: RefStore,
    commit: str,
    fetched: Mapping[str, str],
    globs: Sequence[str],
    list_refs: Callable[..., Mapping[str, str]],
) -> Reachability:
    """Check whether `commit` is reachable from the `fetched` refs or from a ref that matches a glob.

    Only a negative result needs every matching ref. Raises NYL-REMOTE-UNAVAILABLE.
    """
    if not globs or is_ancestor(remote.repository, commit, fetched.values()):
        return Reachability(bool(search_history(remote, commit, fetched.values(), list(fetched))), fetched)
    prefixes = [glob.partition("*")[0] + "*" for glob in globs]
    listing = list_refs("HEAD", *prefixes)
    matched = _matching_globs(listing, globs)
    candidates = {**matched, **fetched}
    if commit in matched.values() or search_history(remote, commit, fetched.values(), list(fetched)):
        return Reachability(True, candidates)
    local_tips = set(stored_parents(remote.repository, set(matched.values())))  # Its keys are the existing commits.
    if is_ancestor(remote.repository, commit, local_tips):
        return Reachability(True, candidates)
    for tips in _likeliest_first(matched, default_tip=listing.get("HEAD")):
        is_reachable = _search_tips(remote, commit, tips, local_tips)
        if is_reachable is None:
            current = _matching_globs(remote.fetch_depth(FULL_DEPTH, *prefixes), globs)
            return Reachability(is_ancestor(remote.repository, commit, current.values()), candidates)
        if is_reachable:
            return Reachability(True, candidates)
    return Reachability(False, candidates)


def _search_tips(remote: RefStore, commit: str, tips: set[str], local_tips: set[str]) -> bool | None:
    """Check whether `commit` is reachable from `tips`, or return None if they cannot be fetched by ID."""
    if not remote.repository.is_shallow and not remote.fetch_commits(sorted(tips - local_tips), 1):
        return None
    return search_history(remote, commit, tips, ())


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
        added = self._refs_to_add(tips, complete)
        requested = (*tips, *added, *complete)
        states_read_before = frozenset(watched.states)
        if tips or self._has_unfetched(added):
            refs = self._fetch_tips((*tips, *added), complete, watched.depth)
            watched.depth = 1
        else:
            refs = super().fetch_tips(tips=(), complete=requested)
        moved = {ref: refs[ref] for ref in watched.wanted & refs.keys() if refs[ref] != watched.fetched.get(ref)}
        watched.fetched.update({ref: refs.get(ref) for ref in requested})
        watched.fetched_with.update(dict.fromkeys(requested, states_read_before.union(refs.values())))
        if self.repository.is_shallow:
            self._fill_gaps(moved)
        return matching(refs, (*tips, *complete))

    def list_once(self, *patterns: str) -> dict[str, str]:
        """Return the commits of the matching refs, reusing an earlier result."""
        if patterns not in self._watched.listings:
            self._watched.listings[patterns] = self.list_commits(*patterns)
        return self._watched.listings[patterns]

    def _refs_to_add(self, tips: Sequence[str], complete: Sequence[str]) -> list[str]:
        watched = self._watched
        if complete or self._has_unfetched(tips):
            return sorted(watched.wanted.difference(tips, complete))
        return sorted(watched.wanted.difference(watched.fetched, tips, complete))

    def _has_unfetched(self, refs: Sequence[str]) -> bool:
        return not self._watched.fetched.keys() >= set(refs)

    def _fill_gaps(self, tips: Mapping[str, str]) -> None:
        """Fetch the commits between new tips and their remote-tracking branches. A gap would break `git pull`."""
        tracking_refs = {}
        for ref in tips:
            if name := self.tracking_ref("refs/heads/HEAD" if ref == "HEAD" else ref):
                tracking_refs[ref] = name
        tracked = list_refs(self.repository, *tracking_refs.values()) if tracking_refs else {}
        for ref, name in tracking_refs.items():
            if name in tracked:
                fetch_between(self, tracked[name], tips[ref], [ref])


def _matching_globs(refs: Mapping[str, str], globs: Sequence[str]) -> dict[str, str]:
    return {ref: oid for ref, oid in refs.items() if any(fnmatchcase(ref, glob) for glob in globs)}


def _likeliest_first(refs: Mapping[str, str], default_tip: str | None) -> Iterator[set[str]]:
    """Yield the tips in groups: the default branch, the highest-numbered pull requests or versions, and the rest."""
    if default_tip is not None and default_tip in refs.values():
        yield {default_tip}
    latest = sorted(refs, key=lambda ref: (len(ref), ref), reverse=True)
    tips = list(dict.fromkeys(refs[ref] for ref in latest if refs[ref] != default_tip))
    yield set(tips[:_LATEST_REF_COUNT])
    for start in range(_LATEST_REF_COUNT, len(tips), _REFS_PER_FETCH):
        yield set(tips[start : start + _REFS_PER_FETCH])
