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

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import chain, pairwise, repeat

from msgspec import Struct

from nyl.git.commits import CommitSpec, CommitWriter, Earlier
from nyl.git.config import Identity
from nyl.git.graph import CommitGraph, has_records
from nyl.git.repository import Repository
from nyl.git.shallow import FULL_DEPTH, boundary, stored_parents
from nyl.git.updates import CommitFetch, RefStore

_REGULAR_MODE_PREFIX = b"100"
"""Matches the modes 100644 and 100755, but not those of symlinks and submodules."""

MAX_SHALLOW_TIPS = 100
"""A request for more commits than this fetches their whole history, because every boundary commit slows down Git."""

# How many commits each round fetches behind the boundary. Growing depths keep the number of round trips small.
_DEPTHS = (32, 128, 512, 2048, 8192, 8192, 32768, FULL_DEPTH)
_NEARBY_DEPTH = 4
_BRANCHES_AND_TAGS = ("refs/heads/*", "refs/tags/*")

_AUTHOR = Identity("nyl", "nyl@localhost")


class Reachability(Struct, frozen=True):
    """The result of a reachability check, and the searched refs with their commits."""

    is_reachable: bool
    searched: Mapping[str, str]

    def __bool__(self) -> bool:
        return self.is_reachable


class CommitFacts(Struct, frozen=True):
    """Commit metadata. `parents` includes parents that a shallow clone hides."""

    commit: str
    parents: tuple[str, ...]
    message: str
    committed_at: int = 0
    """Seconds since the epoch."""


class CommitSummary(Struct, frozen=True):
    """The details by which a person recognizes a commit."""

    subject: str
    author: str = ""
    tags: tuple[str, ...] = ()


class WrittenFile(Struct, frozen=True):
    """A version of a regular file, and the commit that introduces it."""

    commit: str
    path: str
    oid: str


def summarize_commits(repository: Repository, commits: Collection[str]) -> dict[str, CommitSummary]:
    """Summarize commits, given their full IDs, with one Git process. Skip those that the clone lacks."""
    summaries = {}
    for commit, refs, author, subject in _commit_fields(repository, commits, ("%H", "%D", "%an", "%s"), "--no-walk"):
        tags = tuple(ref.removeprefix("tag: ") for ref in refs.split(", ") if ref.startswith("tag: "))
        summaries[commit] = CommitSummary(subject, author, tags)
    return summaries


def authors_by_trailer(repository: Repository, tips: Collection[str], trailer: str, since: int) -> dict[str, str]:
    """Map each value of a trailer to its commit's author. Follow first parents back to the Unix time `since`."""
    fields = (f"%(trailers:key={trailer},valueonly,unfold,separator=%x20)", "%an")
    options = ("--first-parent", f"--max-age={max(since, 0)}")
    return {value: author for value, author in _commit_fields(repository, tips, fields, *options) if value}


def commit_graph(repository: Repository, tip: str, *bases: str) -> dict[str, tuple[str, ...]]:
    """Return the parents of each local commit that is reachable from `tip` but not from `bases`, children first."""
    revisions = (tip, *(f"^{base}" for base in bases))
    lines = repository.checked("rev-list", "--topo-order", "--parents", *revisions, "--").decode().splitlines()
    return {commit: tuple(parents) for commit, *parents in map(str.split, lines)}


def recent_commits(remote: RefStore, tip: str, count: int) -> Iterator[str]:
    """Yield up to `count` commits of a history, children first. A shallow clone is deepened only on demand."""
    seen: set[str] = set()
    for _ in deepening(remote, tip):
        commits = [commit for commit in commit_graph(remote.repository, tip) if commit not in seen]
        yield from commits[: count - len(seen)]
        seen.update(commits)
        if len(seen) >= count:
            return


def commits_since(remote: RefStore, commit: str, tip: str) -> list[str]:
    """Return the commits through which a branch moved from `commit` to its local descendant `tip`, oldest first.

    The path follows first parents, and so omits the commits of merged branches. It follows another parent only if the
    first does not contain `commit`, as after a `git pull` that merges. A shallow clone is deepened as needed.
    """
    for _ in deepening(remote, tip):
        graph = commit_graph(remote.repository, tip, commit)
        path = _path_back(graph, tip, commit)
        follows_first_parents = all(graph[child][:1] == (parent,) for child, parent in pairwise(path))
        # A shallow clone may hide that a first parent contains `commit`, so any other path needs the full history.
        if follows_first_parents or not lacks_parents(remote.repository, graph):
            break
    return path[-2::-1]  # Reversed, and without `commit`.


def _path_back(graph: dict[str, tuple[str, ...]], tip: str, commit: str) -> list[str]:
    """Return the path from `tip` to `commit`, inclusive. Each step takes the first parent that contains `commit`."""
    descendants = {commit}
    for child, parents in reversed(graph.items()):
        if descendants.intersection(parents):
            descendants.add(child)
    path = [tip]
    while path[-1] != commit:
        parents = graph[path[-1]]
        path.append(next((parent for parent in parents if parent in descendants), commit))
    return path


def first_parents(remote: RefStore, commit: str, count: int) -> list[str]:
    """Return up to `count` first-parent ancestors of a commit, newest first. A shallow clone is deepened as needed."""
    repository = remote.repository
    for _ in deepening(remote, commit):
        commits = _rev_list(repository, [commit], (), "--first-parent", f"--max-count={count + 1}")
        if len(commits) > count or not lacks_parents(repository, commits[-1:]):
            break
    return commits[1:]


def lacks_parents(repository: Repository, commits: Iterable[str]) -> bool:
    """Return whether a shallow clone hides the parents of one of these commits."""
    return any(stored_parents(repository, boundary(repository).intersection(commits)).values())


def commits_before_changes(repository: Repository, tip: str, paths: Sequence[str], count: int) -> list[str]:
    """Return the first parents of the last `count` local commits that changed one of the paths."""
    if not paths:
        return []
    pathspecs = [f":(top,literal){path}" for path in paths if "\n" not in path]
    lines = os.fsencode("\n".join([tip, "--", *pathspecs, ""]))
    commits = repository.checked("rev-list", f"--max-count={count}", "--stdin", stdin=lines).decode().split()
    return [parent for commit in commits if (parent := repository.resolve(f"{commit}^"))]


def changed_blobs(
    repository: Repository, pairs: Sequence[tuple[str, str]], suffixes: tuple[str, ...]
) -> dict[str, list[tuple[str, str]]]:
    """Compare pairs of commits, and return the paths and blob IDs of both versions of each changed regular file.

    Only paths that end in one of the `suffixes` count. The result is keyed by each pair's first commit.
    """
    lines = "".join(f"{commit} {other}\n" for commit, other in pairs).encode()
    output = repository.checked("diff-tree", "--stdin", "-r", "-z", "--raw", "--no-renames", "--always", stdin=lines)
    changes: dict[str, list[tuple[str, str]]] = {}
    fields = iter(output.split(b"\0")[:-1])
    blobs = list[tuple[str, str]]()
    # Each pair's first commit is followed by two fields per file: `:100644 100644 OLD_ID NEW_ID M`, and the path.
    for field in fields:
        if not field.startswith(b":"):
            blobs = []
            changes[field.decode()] = blobs
            continue
        path = os.fsdecode(next(fields))
        if path.endswith(suffixes):
            old_mode, new_mode, old_oid, new_oid, _status = field[1:].split()
            versions = ((old_mode, old_oid), (new_mode, new_oid))
            blobs += [(path, oid.decode()) for mode, oid in versions if mode.startswith(_REGULAR_MODE_PREFIX)]
    return changes


def unpublished_files(
    repository: Repository, tip: str, published: Collection[str], paths: Collection[str]
) -> Iterator[WrittenFile]:
    """Yield the versions of `paths` that the unpublished commits of `tip` introduce, oldest first.

    A commit is published if the `published` commits or a remote-tracking ref contain it. A merge introduces a version
    only if none of its parents has that version.
    """
    if not paths:
        return
    pathspecs = ("--", *(f":(top,literal){path}" for path in paths))
    revisions = (tip, "--not", *published, "--remotes")
    commits = repository.checked("rev-list", "--full-history", "--reverse", *revisions, *pathspecs)
    options = ("--stdin", "-r", "-z", "-c", "--raw", "--root", "--no-renames")
    fields = iter(repository.checked("diff-tree", *options, *pathspecs, stdin=commits).split(b"\0")[:-1])
    commit = ""
    for field in fields:
        if not field.startswith(b":"):
            commit = field.decode()
            continue
        path = os.fsdecode(next(fields))
        # An entry has one colon per parent. For a merge: `::MODE1 MODE2 NEW_MODE ID1 ID2 NEW_ID STATUS`.
        parent_count = field.count(b":")
        parts = field.split()
        new_mode = parts[parent_count]
        *parent_oids, oid = parts[parent_count + 1 : -1]
        if path in paths and new_mode.startswith(_REGULAR_MODE_PREFIX) and oid not in parent_oids:
            yield WrittenFile(commit, path, oid.decode())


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


def fetch_merge_base(remote: RefStore, commit: str, other: str) -> str | None:
    """Return the best common ancestor of two commits, and fetch its files. Raises NYL-REMOTE-UNAVAILABLE."""
    return next(_fetch_merge_bases(remote, commit, other), None)


def _fetch_merge_bases(remote: RefStore, commit: str, other: str) -> Iterator[str]:
    """Yield every best common ancestor. There are several if both sides have merged the same branches."""
    repository = remote.repository
    if not repository.is_shallow:
        yield from repository.git("merge-base", "--all", commit, other).stdout.decode().split()
        return
    bases = _search_merge_bases(remote, repository.resolve(commit) or commit, repository.resolve(other) or other)
    yield from (base for base in bases if fetch_commit(repository, remote, base))


def _search_merge_bases(remote: RefStore, commit: str, other: str) -> Iterable[str]:
    if search_history(remote, commit, [other]):
        return [commit]
    if search_history(remote, other, [commit]):
        return [other]
    graph = CommitGraph(remote.repository)
    candidates = graph.heads(graph.ancestors([commit]) & graph.ancestors([other]))
    # A candidate may still be an ancestor of another candidate, through commits that neither search has fetched.
    return (base for base in candidates if not search_history(remote, base, set(candidates) - {base}))


def combined_merge_bases(remote: RefStore, commit: str, other: str) -> tuple[str, ...]:
    """Return the merge bases of two commits. If there are several, merge them into one, as `git merge` does.

    No ref points to that merge. If the bases cannot be merged, they are returned separately.
    """
    bases = tuple(_fetch_merge_bases(remote, commit, other))
    if len(bases) < 2:
        return bases
    combined = bases[0]
    for base in bases[1:]:
        ancestor = fetch_merge_base(remote, combined, base)
        if ancestor is None:
            return bases
        merged = merge_commits(remote.repository, ancestor, combined, base)
        if merged is None:
            return bases
        combined = merged
    return (combined,)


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


def fetch_commit(repository: Repository, remote: RefStore, commit: str) -> bool:
    """Fetch a missing commit and return whether it exists. Raises NYL-REMOTE-UNAVAILABLE.

    A shallow repository receives the commit without its history, unless the remote rejects the commit ID.
    """
    if repository.resolve(commit) is not None:
        return True
    outcome = remote.request_commits([commit], 1)
    if outcome is not CommitFetch.REJECTED:
        return outcome is CommitFetch.FETCHED
    remote.fetch_depth(FULL_DEPTH, *_BRANCHES_AND_TAGS)
    return repository.resolve(commit) is not None


def last_change(remote: RefStore, tip: str, path: str) -> str | None:
    """Return the last commit that changed a file, or None if there is none or the history is unavailable."""
    repository = remote.repository
    for _ in deepening(remote, tip):
        commit = repository.checked("rev-list", "-1", tip, "--", f":(top,literal){path}").decode().strip()
        # At a shallow boundary, every file appears to be new.
        if commit not in _clone_frontier(repository, [tip]):
            return commit or None
    return None


def deepening(remote: RefStore, commit: str) -> Iterator[None]:
    """Yield immediately, and again after each fetch of more of a commit's history, until it is complete.

    Callers repeat a local query in `for _ in deepening(remote, commit)`, and leave the loop when they have a result.
    """
    yield
    for depth in _DEPTHS:
        if not _deepen(remote, _clone_frontier(remote.repository, [commit]), depth, _BRANCHES_AND_TAGS):
            return
        yield


def parse_commit(commit: str, content: bytes) -> CommitFacts:
    """Parse the raw content of a commit object."""
    header, _, message = content.partition(b"\n\n")
    fields = [line.split(b" ", 1) for line in header.split(b"\n") if b" " in line]
    parents = tuple(value.decode() for name, value in fields if name == b"parent")
    time = re.search(rb"^committer .*> (\d+)", header, re.MULTILINE)
    return CommitFacts(commit, parents, message.decode(errors="replace"), int(time[1]) if time else 0)


def merge_commits(repository: Repository, base: str, ours: str, theirs: str) -> str | None:
    """Write an unreferenced three-way merge. Return None on a conflict, or if Git is older than 2.38."""
    writer = CommitWriter(repository)
    # Git may not find the merge base in a shallow clone. So copy the commits, with `base` as the parent of both sides.
    revisions = (f"{commit}^{{tree}}" for commit in (base, ours, theirs))
    base_tree, *trees = repository.checked("rev-parse", *revisions).decode().split()
    base_copy = Earlier(0)  # Refers to the first commit of the same `write`.
    _, *sides = writer.write([_temporary_commit(base_tree), *(_temporary_commit(tree, base_copy) for tree in trees)])
    merged = repository.git("merge-tree", "--write-tree", *sides)
    if merged.code != 0:
        return None
    return writer.write([_temporary_commit(merged.stdout.decode().strip(), ours, theirs)])[0]


def squash_commit(repository: Repository, commit: str, parent: str) -> str:
    """Write an unreferenced commit that has the files of `commit`, and `parent` as its only parent."""
    tree = repository.checked("rev-parse", f"{commit}^{{tree}}").decode().strip()
    return CommitWriter(repository).write([_temporary_commit(tree, parent)])[0]


def _temporary_commit(tree: str, *parents: str | Earlier) -> CommitSpec:
    return CommitSpec(b"nyl: preview merge\n", _AUTHOR, 0, parents, tree=tree, is_temporary=True)


def _clone_frontier(repository: Repository, tips: Iterable[str], excluded: Iterable[str] = ()) -> dict[str, int]:
    """Map the boundary commits in the history of `tips`, but not of `excluded`, to their timestamps. Omit roots."""
    shallow = boundary(repository)
    entries = map(str.split, _rev_list(repository, tips, excluded, "--timestamp") if shallow else ())
    times = {oid: int(time) for time, oid in entries if oid in shallow}
    return {oid: times[oid] for oid, parents in stored_parents(repository, times).items() if parents}


def _rev_list(repository: Repository, tips: Iterable[str], excluded: Iterable[str], *options: str) -> list[str]:
    """List commits, skipping missing ones. `--missing` disables the lazy fetches of a partial clone."""
    revisions = "".join(f"{revision}\n" for revision in (*tips, *(f"^{oid}" for oid in excluded)))
    options = (*options, "--ignore-missing", "--missing=allow-any", "--stdin")
    return repository.checked("rev-list", *options, stdin=revisions.encode()).decode().splitlines()


def _commit_fields(
    repository: Repository, tips: Collection[str], fields: Sequence[str], *options: str
) -> list[list[str]]:
    """Return the formatted fields of each listed commit. Tips that are not the ID of a local commit are skipped."""
    revisions = "".join(f"{tip}\n" for tip in tips if re.fullmatch("[0-9a-f]{40}|[0-9a-f]{64}", tip))
    if not revisions:
        return []
    shape = ("--encoding=UTF-8", f"--format=%x00{'%x00'.join(fields)}")
    options = (*options, *shape, "--ignore-missing", "--missing=allow-any", "--stdin")
    output = repository.checked("rev-list", *options, stdin=revisions.encode()).decode(errors="replace")
    return [line.split("\0", len(fields))[1:] for line in output.split("\n") if line.startswith("\0")]


def _deepen(remote: RefStore, commits: Collection[str], depth: int, fallback: Sequence[str] = ()) -> bool:
    """Fetch behind boundary commits, or the `fallback` refs if the remote rejects IDs. Return whether any arrived."""
    if remote.request_commits(commits, _depth_for(commits, depth)) is CommitFetch.REJECTED and fallback:
        remote.fetch_depth(FULL_DEPTH, *fallback)
    return not boundary(remote.repository).issuperset(commits)


def _depth_for(commits: Collection[str], depth: int) -> int:
    return depth if len(commits) <= MAX_SHALLOW_TIPS else FULL_DEPTH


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
