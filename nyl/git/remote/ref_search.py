"""Search any number of a remote's refs for a commit, fetching as few of them as possible."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

from nyl.git.ancestry import MAX_SHALLOW_TIPS, Reachability, deepening, is_ancestor, search_history
from nyl.git.shallow import FULL_DEPTH, stored_parents
from nyl.git.updates import RefStore

_LATEST_REFS = 30
_REFS_PER_FETCH = 4000
"""Keeps each fetch well within the network timeout."""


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
    matched = _matching(listing, globs)
    searched = {**matched, **fetched}
    if commit in matched.values() or search_history(remote, commit, fetched.values(), list(fetched)):
        return Reachability(True, searched)
    local = set(stored_parents(remote.repository, set(matched.values())))
    if is_ancestor(remote.repository, commit, local):
        return Reachability(True, searched)
    for tips in _likeliest_first(matched, listing.get("HEAD")):
        missing = sorted(tips - local)
        if len(missing) > _REFS_PER_FETCH // 2:
            # So many refs need the shared history. Fetched separately, it arrives once and in bounded steps.
            list(deepening(remote, commit))
        if not remote.fetch_commits(missing, 1 if len(missing) <= MAX_SHALLOW_TIPS else FULL_DEPTH):
            # The remote rejects commit IDs, or a ref has moved since the listing.
            current = _matching(remote.fetch_depth(FULL_DEPTH, *prefixes), globs)
            return Reachability(is_ancestor(remote.repository, commit, current.values()), searched)
        if search_history(remote, commit, tips, prefixes):
            return Reachability(True, searched)
    return Reachability(False, searched)


def _matching(refs: Mapping[str, str], globs: Sequence[str]) -> dict[str, str]:
    return {ref: oid for ref, oid in refs.items() if any(fnmatchcase(ref, glob) for glob in globs)}


def _likeliest_first(refs: Mapping[str, str], default_tip: str | None) -> Iterator[set[str]]:
    """Yield the tips in groups: the default branch, the highest-numbered pull requests or versions, and the rest."""
    if default_tip is not None and default_tip in refs.values():
        yield {default_tip}
    latest = sorted(refs, key=lambda ref: (len(ref), ref), reverse=True)
    tips = list(dict.fromkeys(refs[ref] for ref in latest if refs[ref] != default_tip))
    yield set(tips[:_LATEST_REFS])
    for start in range(_LATEST_REFS, len(tips), _REFS_PER_FETCH):
        yield set(tips[start : start + _REFS_PER_FETCH])
