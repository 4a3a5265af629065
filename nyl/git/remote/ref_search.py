"""Check that a commit is on one of a remote's refs, with as few fetches as possible.

An environment can restrict its source commits to protected refs, such as `main` and `refs/tags/v*`. Checking them must
stay fast, even if a glob matches thousands of refs. This module has two tools for that:

* `search_refs` looks for the commit in the likeliest refs first, and stops when it finds it.
* `WatchingRemote` saves round trips. A caller that will need `main` adds it to `WatchedRefs.wanted`. The next fetch,
  such as that of nyl's state, then also fetches this *watched* ref.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

from msgspec import Struct, field

from nyl.git.history import Reachability, fetch_between, is_ancestor, search_history
from nyl.git.local_refs import list_refs as list_local_refs
from nyl.git.remote.remotes import Remote
from nyl.git.repository import Repository
from nyl.git.shallow import FULL_DEPTH, stored_parents
from nyl.git.updates import RefStore, matching

_LATEST_REF_COUNT = 30
"""How many of the highest-numbered refs are searched before the rest."""
_REFS_PER_FETCH = 4000
"""Keeps the server from preparing a response for so long that the fetch counts as stalled."""

_RECENT_COMMITS = 4
"""The depth for `include_recent_history`. Git has one depth per fetch, so the state refs get as many commits."""


class WatchedRefs(Struct):
    """The refs that one nyl command needs from the project's remote, and the results of its fetches so far."""

    wanted: set[str] = field(default_factory=set)
    """The watched refs, which are added to the next fetch."""
    fetched: dict[str, str | None] = {}
    """The latest tip of each fetched ref, or None if the remote does not have the ref."""
    fetched_with: dict[str, frozenset[str]] = {}
    """Ref -> the commits that arrived in the ref's last fetch, and the `states` that were read before that fetch.

    If `main` was fetched before nyl's state, the state may record a deployed commit that the tip lacks. The caller
    notices that the state's commit is missing from the set of `main`, and fetches `main` again.
    """
    listings: dict[tuple[str, ...], dict[str, str]] = {}
    """The results of `WatchingRemote.list_once`, by patterns."""
    confirms_sources: bool = False
    """Whether the command checks its source commits again after reading the state, as every reconcile does.

    It enables `include_recent_history`, and lets a shallow clone guess the name of the default branch.
    """
    depth: int = 1
    """The number of commits per ref that the next shallow fetch reads."""
    states: set[str] = field(default_factory=set)
    """The commits of nyl's state that the command has read so far, possibly from another repository."""

    def include_recent_history(self) -> None:
        """Add the last few commits of each ref to a reconcile's first fetch. They usually include the deployed one."""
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

    `fetched` has the tips of refs that the caller has already fetched, by name. `list_refs` queries the remote for the
    refs that match patterns. The result has the answer and the candidate refs. Raises NYL-REMOTE-UNAVAILABLE.
    """
    # 1. Search only the fetched refs if there are no globs, or if their local history already has the commit.
    if not globs or is_ancestor(remote.repository, commit, fetched.values()):
        return Reachability(bool(search_history(remote, commit, fetched.values(), list(fetched))), fetched)
    # 2. List the refs that match. Git supports only one `*`, so request each glob's prefix, and filter the result.
    prefixes = [glob.partition("*")[0] + "*" for glob in globs]
    listing = list_refs("HEAD", *prefixes)
    matched = _matching_globs(listing, globs)
    candidates = {**matched, **fetched}
    # 3. Try the matched tips, more history of the fetched refs, and the history of matched tips that the clone has.
    if commit in matched.values() or search_history(remote, commit, fetched.values(), list(fetched)):
        return Reachability(True, candidates)
    local_tips = set(stored_parents(remote.repository, set(matched.values())))  # Its keys are the existing commits.
    if is_ancestor(remote.repository, commit, local_tips):
        return Reachability(True, candidates)
    # 4. Fetch and search the matched refs, one group at a time.
    for tips in _likeliest_first(matched, default_tip=listing.get("HEAD")):
        is_reachable = _search_tips(remote, commit, tips, local_tips)
        if is_reachable is None:
            # The remote rejects commit IDs, or a ref has moved since the listing. Fetch all the refs by name instead.
            refetched = _matching_globs(remote.fetch_depth(FULL_DEPTH, *prefixes), globs)
            return Reachability(is_ancestor(remote.repository, commit, refetched.values()), candidates)
        if is_reachable:
            return Reachability(True, candidates)
    return Reachability(False, candidates)


def _search_tips(remote: RefStore, commit: str, tips: set[str], local_tips: set[str]) -> bool | None:
    """Check whether `commit` is reachable from `tips`, or return None if they cannot be fetched by ID."""
    # In a shallow clone, `search_history` fetches the tips itself, without their files.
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
        """Fetch two lists of patterns at once: `tips`, such as `main`, and `complete`, such as the state refs.

        Only `complete` needs history. The watched refs are fetched and recorded too, but returned only if they match.
        """
        watched = self._watched
        added_refs = self._refs_to_add(tips, complete)
        requested = (*tips, *added_refs, *complete)
        states_read_before = frozenset(watched.states)
        needs_depth = bool(tips) or self._has_unfetched(added_refs)
        if needs_depth:
            refs = self._fetch_tips((*tips, *added_refs), complete, watched.depth)
            watched.depth = 1
        else:
            # All added refs were fetched before, so only their new commits arrive. Pass them as `complete` to avoid
            # `--depth`, which would also cut the history of the state refs and take a second round trip to repair.
            refs = super().fetch_tips(tips=(), complete=requested)

        moved_tips = {ref: refs[ref] for ref in watched.wanted & refs.keys() if refs[ref] != watched.fetched.get(ref)}
        watched.fetched.update({ref: refs.get(ref) for ref in requested})
        as_recent_as = states_read_before.union(refs.values())
        watched.fetched_with.update(dict.fromkeys(requested, as_recent_as))
        if self.repository.is_shallow:
            self._fill_gaps(moved_tips)
        return matching(refs, (*tips, *complete))

    def list_once(self, *patterns: str) -> dict[str, str]:
        """Return the commits of the matching refs, reusing an earlier result."""
        if patterns not in self._watched.listings:
            self._watched.listings[patterns] = self.list_commits(*patterns)
        return self._watched.listings[patterns]

    def _refs_to_add(self, tips: Sequence[str], complete: Sequence[str]) -> list[str]:
        unrequested = self._watched.wanted.difference(tips, complete)
        # A read of nyl's state (`complete`) fetches all watched refs again, so that they can be compared with that
        # state. The first fetch of a ref in `tips` also includes all of them.
        if complete or self._has_unfetched(tips):
            return sorted(unrequested)
        # The caller only updates refs that it has fetched before, so add only the watched refs that are still missing.
        return sorted(unrequested.difference(self._watched.fetched))

    def _has_unfetched(self, refs: Sequence[str]) -> bool:
        return not self._watched.fetched.keys() >= set(refs)

    def _fill_gaps(self, tips: Mapping[str, str]) -> None:
        """Fetch the commits between new tips and their remote-tracking branches. A gap would break `git pull`."""
        tracking_refs = {}
        for ref in tips:
            # The default branch is tracked as `refs/remotes/<remote>/HEAD`.
            if name := self.tracking_ref("refs/heads/HEAD" if ref == "HEAD" else ref):
                tracking_refs[ref] = name
        tracked = list_local_refs(self.repository, *tracking_refs.values()) if tracking_refs else {}
        for ref, name in tracking_refs.items():
            if name in tracked:
                fetch_between(self, tracked[name], tips[ref], [ref])


def _matching_globs(refs: Mapping[str, str], globs: Sequence[str]) -> dict[str, str]:
    return {ref: oid for ref, oid in refs.items() if any(fnmatchcase(ref, glob) for glob in globs)}


def _likeliest_first(refs: Mapping[str, str], default_tip: str | None) -> Iterator[set[str]]:
    """Yield the tips in groups: the default branch, the highest-numbered pull requests or versions, and the rest."""
    if default_tip is not None and default_tip in refs.values():
        yield {default_tip}
    # Comparing lengths first puts `v10` ahead of `v9`.
    latest = sorted(refs, key=lambda ref: (len(ref), ref), reverse=True)
    tips = list(dict.fromkeys(refs[ref] for ref in latest if refs[ref] != default_tip))
    yield set(tips[:_LATEST_REF_COUNT])
    for start in range(_LATEST_REF_COUNT, len(tips), _REFS_PER_FETCH):
        yield set(tips[start : start + _REFS_PER_FETCH])
