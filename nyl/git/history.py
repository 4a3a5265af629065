"""Query commit history: ancestry, changed files, commit objects, and merges without a working tree.

CI often has a shallow clone. To check that the source commit D descends from the deployed commit A, nyl needs B and C:

    A <- B <- C <- D    The clone has only D. D is a *boundary commit*: Git hides its parents.

History is fetched only behind the boundary commits that could change the result, because `git fetch --deepen` and
`--unshallow` would deepen every ref, including nyl's state. A `remote` offers two ways to fetch commits by ID:

* `request_graph` fetches no files, and records the commits only in nyl's `CommitGraph`. That is enough to compare them.
* `request_commits` *deepens* the clone: it fetches commits with their files, so that Git commands can read them.

If a remote rejects requests by commit ID, the whole history of some refs is fetched instead. Functions without a
`remote` parameter use only the history that the clone has. There are several ways to check ancestry:

    is_ancestor               never fetches, so a shallow clone can give a false negative
    is_known_ancestor         never fetches either, but always sees the parents of boundary commits, such as C
    search_history            fetches until the result is certain
    precedes, is_reachable    call `search_history` for one commit, or for the remote's refs
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain, repeat

from msgspec import Struct

from nyl.git.deepening import _BRANCHES_AND_TAGS, _DEPTHS, _clone_frontier, _deepen, _depth_for, _rev_list, fetch_commit
from nyl.git.graph import CommitGraph, has_records
from nyl.git.repository import Repository
from nyl.git.shallow import FULL_DEPTH
from nyl.git.updates import CommitFetch, RefStore

_NEARBY_DEPTH = 4


class Reachability(Struct, frozen=True):
    """The result of a reachability check, and the searched refs with their commits."""

    is_reachable: bool
    searched: Mapping[str, str]

    def __bool__(self) -> bool:
        return self.is_reachable


def is_reachable(
    repository: Repository,
    remote: RefStore,
    commit: str,
    refs: Iterable[str],
    tips: Mapping[str, str] | None = None,
) -> Reachability:
    """Check whether `commit` is reachable from the remote's `refs`. Raises NYL-REMOTE-UNAVAILABLE.

    Pass freshly read `tips` to skip the fetch. A shallow clone fetches the commits that it needs, without files.
    """
    patterns = tuple(refs)
    searched = dict(tips) if tips is not None else remote.fetch(*patterns)
    return Reachability(bool(search_history(remote, commit, searched.values(), patterns)), searched)


def precedes(repository: Repository, remote: RefStore, commit: str, other: str, refs: Sequence[str]) -> bool | None:
    """Check whether `commit` is an ancestor of `other`, or return None if `other` or its history cannot be found.

    A shallow clone fetches the files of neither. Raises NYL-REMOTE-UNAVAILABLE.
    """
    if not repository.is_shallow and not fetch_commit(repository, remote, other):
        return None
    return search_history(remote, commit, [other], (*refs, *_BRANCHES_AND_TAGS))


def search_history(
    remote: RefStore, commit: str, tips: Collection[str], refs: Sequence[str] = _BRANCHES_AND_TAGS
) -> bool | None:
    """Check whether `commit` is reachable from `tips`, or return None if their history is unavailable.

    A shallow clone fetches commits without their files, in rounds. The known history of the tips and that of `commit`
    each have a *frontier*: the commits with a parent that is still unknown. Each round fetches behind both frontiers,
    until the tips reach `commit`, or until every path from the tips has ended or joined the ancestors of `commit`.
    Knowing the ancestors of `commit` lets a negative search stop where the two histories meet, instead of at the root.

    `refs` are fetched if the remote rejects commit IDs. Raises NYL-REMOTE-UNAVAILABLE.
    """
    repository = remote.repository
    if _is_local_ancestor(repository, commit, tips):
        return True
    if not repository.is_shallow:
        return False
    tips = _peel_tags(repository, tips)
    last_requested_frontier: dict[str, int] = {}
    depths = chain(_DEPTHS, repeat(FULL_DEPTH))
    while True:
        # 1. Search the history that is known so far.
        graph = CommitGraph(repository)
        tip_history = graph.ancestors(tips)
        if commit in tip_history:
            return True
        commit_history = graph.ancestors([commit])

        # 2. Find both frontiers, each a mapping from commit to timestamp. A tip or `commit` that is still unknown
        # belongs to its own frontier, with the timestamp 0.
        unknown_tips = {tip: 0 for tip in tips if tip not in graph and tip not in commit_history}
        tip_frontier = graph.cut_off(tip_history, excluded=commit_history) | unknown_tips
        if not tip_frontier:  # No unknown ancestor of the tips could lead to `commit`.
            return False
        if tip_frontier == last_requested_frontier:  # The previous round fetched none of their parents.
            return None
        commit_frontier = graph.cut_off(commit_history, excluded=tip_history) if commit in graph else {commit: 0}

        # 3. Fetch behind the frontiers. The outcome is FETCHED, MISSING if the remote lacks a requested commit, or
        # REJECTED if it does not accept requests by commit ID.
        depth = next(depths)
        wanted = _newest(tip_frontier, commit_frontier, depth)
        outcome = remote.request_graph(wanted, _depth_for(wanted, depth))
        remote_may_lack_commit = outcome is CommitFetch.MISSING and commit not in graph
        # One unavailable commit fails the whole request, so retry with only the tips' frontier.
        if outcome is not CommitFetch.FETCHED and wanted != tip_frontier.keys():
            wanted = set(tip_frontier)
            outcome = remote.request_graph(wanted, _depth_for(wanted, depth))
        # If the request succeeds without `commit`, the remote lacks `commit`. So the tips cannot descend from it.
        if remote_may_lack_commit and outcome is CommitFetch.FETCHED:
            return False
        if outcome is CommitFetch.REJECTED and refs:
            remote.fetch_depth(FULL_DEPTH, *refs)

        # 4. Let the next round detect a lack of progress, unless `_newest` has postponed part of the tips' frontier.
        requested_whole_frontier = wanted >= tip_frontier.keys()
        last_requested_frontier = tip_frontier if requested_whole_frontier else {}


def is_ancestor(repository: Repository, commit: str, tips: Iterable[str]) -> bool:
    """Check whether `commit` is reachable from a tip, without fetching. A shallow clone can give a false negative.

    If an earlier `search_history` has recorded commits in the `CommitGraph`, the graph is searched too.
    """
    known = tuple(tips)
    if _is_local_ancestor(repository, commit, known):
        return True
    return has_records(repository) and commit in CommitGraph(repository).ancestors(_peel_tags(repository, known))


def is_known_ancestor(repository: Repository, commit: str, tip: str) -> bool:
    """Like `is_ancestor`, but read a shallow clone's `CommitGraph` even if no search has recorded commits in it.

    The graph knows the parents of boundary commits. In the module's example, C is therefore a known ancestor of D.
    """
    if _is_local_ancestor(repository, commit, [tip]):
        return True
    return repository.is_shallow and commit in CommitGraph(repository).ancestors(_peel_tags(repository, [tip]))


def was_on_branch(repository: Repository, commit: str, branch: str) -> bool:
    """Check whether a local branch once contained the commit, by its reflog, as `git push --force-if-includes` does."""
    reflog = repository.git("rev-list", "--walk-reflogs", "--max-count=200", branch, "--")
    return is_ancestor(repository, commit, reflog.stdout.decode().split())


def last_shared_commits(repository: Repository, commit: str, branch: str) -> list[str]:
    """Return the merge bases of `commit` and the ref `branch`, counting the ref's earlier positions in its reflog."""
    reflog = repository.git("rev-list", "--walk-reflogs", "--max-count=200", branch, "--").stdout.decode().split()
    # `git clone` writes no reflog entry. The cloned position is only the value from before the oldest entry.
    initial = repository.resolve(f"{branch}@{{{len(reflog)}}}") if reflog else None
    tips = filter(None, (branch, *reflog, initial))
    return repository.git("merge-base", "--all", commit, *tips).stdout.decode().split()


def fetch_between(remote: RefStore, commit: str, tip: str, refs: Sequence[str] = _BRANCHES_AND_TAGS) -> None:
    """Deepen a shallow clone, with files, until it connects local `tip` to `commit` or to their common ancestors.

    `refs` are fetched if the remote rejects commit IDs. Raises NYL-REMOTE-UNAVAILABLE.
    """
    repository = remote.repository
    for depth in _DEPTHS:
        if _is_local_ancestor(repository, commit, [tip]):
            return
        tip_frontier = _clone_frontier(repository, [tip], excluded=[commit])
        if not tip_frontier:
            return
        commit_frontier = _clone_frontier(repository, [commit], excluded=[tip])
        if _deepen(remote, _newest(tip_frontier, commit_frontier, depth), depth):
            continue
        # Nothing arrived. One unavailable commit fails the whole request, so retry with only the tip's frontier.
        if not _deepen(remote, tip_frontier, depth, fallback=refs):
            return


def fetch_nearby(remote: RefStore, commit: str, local: Collection[str]) -> None:
    """Try to fetch a commit that a shallow clone lacks, with its files and the history that connects it to `local`.

    This prepares a later ancestry check against the `local` commits. If `commit` is one of their last few ancestors,
    one round trip fetches everything. Raises NYL-REMOTE-UNAVAILABLE.
    """
    repository = remote.repository
    if not (local and repository.is_shallow) or repository.resolve(commit) is not None:
        return
    if remote.request_commits({commit, *_clone_frontier(repository, local)}, _NEARBY_DEPTH) is CommitFetch.FETCHED:
        search_history(remote, commit, local, refs=())  # Records the commits in between.


def _newest(tip_frontier: Mapping[str, int], commit_frontier: Mapping[str, int], depth: int) -> set[str]:
    """Choose the commits behind which a round fetches, given the timestamps of both frontiers.

    The search goes back in time. If one frontier has reached March and the other only June, the round takes only the
    commits from June or later, so that the second side catches up. The first round and the rounds of full depth take
    all commits, so a wrong timestamp never changes a result.
    """
    since = 0
    if commit_frontier and _DEPTHS[0] < depth < FULL_DEPTH:
        commit_side_reached = min(commit_frontier.values())
        tip_side_reached = min(tip_frontier.values())
        since = max(commit_side_reached, tip_side_reached)
    return {oid for oid, time in {**tip_frontier, **commit_frontier}.items() if time >= since}


def _is_local_ancestor(repository: Repository, commit: str, tips: Iterable[str]) -> bool:
    known = tuple(dict.fromkeys(tips))
    if commit in known:
        return True
    oid = repository.resolve(commit) if known else None
    # List the tips' history down to the commit's parents (`^@`). The reverse query, `git rev-list COMMIT --not TIPS`,
    # would stop early if commit times are out of order.
    return oid is not None and oid in _rev_list(repository, known, [f"{oid}^@"])


def _peel_tags(repository: Repository, tips: Collection[str]) -> list[str]:
    """Replace each annotated tag among `tips` with its commit. IDs that the clone lacks are returned unchanged."""
    commits = _rev_list(repository, tips, (), "--no-walk") if tips else []
    tags_or_missing = set(tips).difference(commits)
    # `--objects` also lists the tag objects themselves. The tips that it omits are not in the clone, and are kept.
    options = ("--no-walk", "--objects", "--no-object-names", "--filter=tree:0")
    local_objects = _rev_list(repository, tags_or_missing, (), *options) if tags_or_missing else []
    return [*commits, *tags_or_missing.difference(local_objects)]
