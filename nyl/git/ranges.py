"""List the commits that a deployment adds and removes when it moves from one source commit to another.

    A <- B <- C <- D    From the hotfix H to D, the commits D and C are added, and H is removed.
         ^--- H

A merged pull request is listed as one commit with the pull request's title. Any other merge is a *plain merge*. Its
title may not describe its changes, so the commits that it merges are listed too.

A shallow clone uses its `CommitGraph`, which often has these commits already, from an earlier ancestry check.
"""

from collections.abc import Mapping
from heapq import heappop, heappush

from msgspec import Struct

from nyl.git.deepening import fetch_commit
from nyl.git.graph import CommitGraph, CommitNode, read_nodes
from nyl.git.history import search_history
from nyl.git.updates import RefStore


class TitledCommit(Struct, frozen=True):
    """A commit with its subject, or with the title and number of the pull request that it merges."""

    commit: str
    title: str


class CommitRange(Struct, frozen=True):
    """The commits that only the new version has, and those that only the old one has, newest first."""

    added: tuple[TitledCommit, ...]
    removed: tuple[TitledCommit, ...]


def commit_range(remote: RefStore, old: str, new: str) -> CommitRange | None:
    """Compare two commits, or return None if their history is unavailable.

    A shallow clone fetches the commits that it needs, without files. Raises NYL-REMOTE-UNAVAILABLE.
    """
    repository = remote.repository
    if not repository.is_shallow:
        if not all(fetch_commit(repository, remote, commit) for commit in (old, new)):
            return None
        nodes = read_nodes(repository, [f"{old}...{new}"])
        return CommitRange(_to_list(_walk(nodes, new)), _to_list(_walk(nodes, old)))
    # Search from `old` first, because that search fails early if a force push has dropped `old`.
    removed = _commits_only_in(remote, old, new)
    if removed is None:
        return None
    added = _commits_only_in(remote, new, old)
    if added is None:
        return None
    return CommitRange(_to_list(added), _to_list(removed))


def _commits_only_in(remote: RefStore, tip: str, other: str) -> dict[str, CommitNode] | None:
    """Return the commits that `tip` contains and `other` does not, or None if their history is unavailable.

    A shallow clone knows only part of the history. Each round therefore walks the known commits from `tip`, takes the
    first of these steps that applies, and starts over:

    1. If the walk reached unknown commits, fetch their history until it joins that of `other`.
    2. Search the history of `other` for the oldest walked commits, because its unfetched part may contain them.

    When no step remains, the walked commits are the result.
    """
    requested = set[str]()  # the commits that step 1 has tried to fetch
    checked_against_other = set[str]()  # the commits that step 2 has searched for
    while True:
        graph = CommitGraph(remote.repository)
        tip_history = graph.ancestors([tip])
        other_history = graph.ancestors([other])
        # The first round's search also fetches `other`. If it is still unknown after that, it is unavailable.
        is_first_round = not (requested or checked_against_other)
        is_other_unknown = other not in graph and other not in tip_history
        if is_other_unknown and not is_first_round:
            return None
        walked = _walk(graph.nodes(tip_history - other_history), tip)
        parents = {parent for node in walked.values() for parent in _followed_parents(node)}
        unknown = {tip, *parents} - walked.keys() - other_history
        has_failed_fetch = not requested.isdisjoint(unknown)
        if has_failed_fetch:
            return None
        # Each search adds the commits that it fetches to the graph. With `refs=()`, it never fetches whole branches.
        if unknown:
            search_history(remote, other, unknown, refs=())
            requested |= unknown
        elif unchecked := _oldest_commits(walked, other) - checked_against_other:
            if any(search_history(remote, commit, [other], refs=()) is None for commit in unchecked):
                return None
            checked_against_other |= unchecked
        else:
            return walked


def _oldest_commits(walked: Mapping[str, CommitNode], other: str) -> set[str]:
    """Return the walked commits that have no walked parent. Skip the children of `other`, which it cannot contain."""
    walked_or_other = {other, *walked}
    return {commit for commit, node in walked.items() if walked_or_other.isdisjoint(node.parents)}


def _walk(nodes: Mapping[str, CommitNode], tip: str) -> dict[str, CommitNode]:
    """Follow the history from `tip` for as long as it is in `nodes`, in the order of `git log`."""
    walked = {}
    seen = {tip}
    # Each entry has the negated time, the order of discovery and the commit, so the newest commit is popped first.
    queue = [(0, 0, tip)] if tip in nodes else []
    while queue:
        _, _, commit = heappop(queue)
        walked[commit] = nodes[commit]
        for parent in _followed_parents(nodes[commit]):
            if parent in nodes and parent not in seen:
                seen.add(parent)
                heappush(queue, (-nodes[parent].time, len(seen), parent))
    return walked


def _followed_parents(node: CommitNode) -> tuple[str, ...]:
    return node.parents if node.is_plain_merge else node.parents[:1]


def _to_list(walked: Mapping[str, CommitNode]) -> tuple[TitledCommit, ...]:
    """Return the commits with their titles, omitting merges such as `Merge branch 'main'`.

    If there are only such merges, they are kept, because a merge can have changes of its own.
    """
    commits = [TitledCommit(commit, node.title) for commit, node in walked.items()]
    described = [titled for titled in commits if not _has_default_title(walked[titled.commit])]
    return tuple(described or commits)


def _has_default_title(node: CommitNode) -> bool:
    return node.is_plain_merge and node.title.startswith("Merge ")
