"""Walk a branch's history, and deepen a shallow clone only as far as the result requires.

Suppose that `last_change` looks for the commit that last changed `app.yaml`, and the clone has only the newest commit.
That is a *boundary commit*: Git hides its parents. The function runs its query, fetches 32 commits behind the boundary,
and repeats both with growing depths until the result is certain. `deepening` provides that loop.

Commits are requested by ID, with their files, because `git fetch --deepen` would deepen every ref, including nyl's
state. If the remote rejects IDs, the whole history of its branches and tags is fetched instead.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import pairwise

from nyl.git.repository import Repository
from nyl.git.shallow import FULL_DEPTH, boundary, stored_parents
from nyl.git.updates import CommitFetch, RefStore

MAX_SHALLOW_TIPS = 100
"""A request for more commits than this fetches their whole history, because every boundary commit slows down Git."""

ROUND_DEPTHS = (32, 128, 512, 2048, 8192, 8192, 32768, FULL_DEPTH)
"""How many commits each round fetches behind the boundary. Growing depths keep the number of round trips small."""
BRANCHES_AND_TAGS = ("refs/heads/*", "refs/tags/*")


def deepening(remote: RefStore, commit: str) -> Iterator[None]:
    """Yield immediately, and again after each fetch of more of a commit's history, until it is complete.

    Callers repeat a local query in `for _ in deepening(remote, commit)`, and leave the loop when they have a result.
    """
    yield
    for depth in ROUND_DEPTHS:
        if not deepen_behind(remote, boundary_behind(remote.repository, [commit]), depth, BRANCHES_AND_TAGS):
            return
        yield


def last_change(remote: RefStore, tip: str, path: str) -> str | None:
    """Return the last commit that changed a file, or None if there is none or the history is unavailable."""
    repository = remote.repository
    for _ in deepening(remote, tip):
        commit = repository.checked("rev-list", "-1", tip, "--", f":(top,literal){path}").decode().strip()
        # At a shallow boundary, every file appears to be new.
        if commit not in boundary_behind(repository, [tip]):
            return commit or None
    return None


def replaced_since(remote: RefStore, tip: str, path: str, seconds: int) -> Iterator[str]:
    """Yield the commits whose version of a file a branch has replaced since a Unix time, newest first.

    Each is the first parent of a commit that changed the file. A shallow clone is deepened only on demand.
    """
    repository = remote.repository
    for _ in deepening(remote, tip):
        options = ("--first-parent", f"--max-age={seconds}", tip, "--", f":(top,literal){path}")
        changes = repository.checked("rev-list", *options).decode().split()
        # At a shallow boundary, every file appears to be new.
        uncertain = boundary_behind(repository, [tip]).keys() & changes
        parents = stored_parents(repository, changes)
        yield from (parents[commit][0] for commit in changes if parents[commit] and commit not in uncertain)
        if not uncertain:
            return


def first_parents(remote: RefStore, commit: str, count: int) -> list[str]:
    """Return up to `count` first-parent ancestors of a commit, newest first. A shallow clone is deepened as needed."""
    repository = remote.repository
    for _ in deepening(remote, commit):
        commits = rev_list(repository, [commit], (), "--first-parent", f"--max-count={count + 1}")
        if len(commits) > count or not lacks_parents(repository, commits[-1:]):
            break
    return commits[1:]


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
    return list(reversed(path[:-1]))


def _path_back(graph: dict[str, tuple[str, ...]], tip: str, commit: str) -> list[str]:
    """Return the path from `tip` to `commit`, inclusive. Each step takes the first parent that contains `commit`."""
    descendants = {commit}
    for child, parents in reversed(graph.items()):
        if descendants.intersection(parents):
            descendants.add(child)
    path = [tip]
    while path[-1] != commit:
        parents = graph[path[-1]]
        # If a shallow clone hides the way to `commit`, jump there. The caller then fetches more history.
        path.append(next((parent for parent in parents if parent in descendants), commit))
    return path


def fetch_commit(repository: Repository, remote: RefStore, commit: str) -> bool:
    """Fetch a missing commit and return whether it exists. Raises NYL-REMOTE-UNAVAILABLE.

    A shallow repository receives the commit without its history, unless the remote rejects the commit ID.
    """
    if repository.resolve(commit) is not None:
        return True
    outcome = remote.request_commits([commit], 1)
    if outcome is not CommitFetch.REJECTED:
        return outcome is CommitFetch.FETCHED
    remote.fetch_depth(FULL_DEPTH, *BRANCHES_AND_TAGS)
    return repository.resolve(commit) is not None


def deepen_behind(remote: RefStore, commits: Collection[str], depth: int, fallback: Sequence[str] = ()) -> bool:
    """Fetch behind boundary commits, or the `fallback` refs if the remote rejects IDs. Return whether any arrived."""
    if remote.request_commits(commits, request_depth(commits, depth)) is CommitFetch.REJECTED and fallback:
        remote.fetch_depth(FULL_DEPTH, *fallback)
    return not boundary(remote.repository).issuperset(commits)  # A commit leaves the boundary when its parents arrive.


def request_depth(commits: Collection[str], depth: int) -> int:
    """Return the depth at which to request these commits."""
    return depth if len(commits) <= MAX_SHALLOW_TIPS else FULL_DEPTH


def boundary_behind(repository: Repository, tips: Iterable[str], excluded: Iterable[str] = ()) -> dict[str, int]:
    """Map the boundary commits in the history of `tips`, but not of `excluded`, to their timestamps. Omit roots."""
    boundary_commits = boundary(repository)
    lines = rev_list(repository, tips, excluded, "--timestamp") if boundary_commits else ()
    times = {oid: int(time) for time, oid in map(str.split, lines) if oid in boundary_commits}
    return {oid: times[oid] for oid, parents in stored_parents(repository, times).items() if parents}


def lacks_parents(repository: Repository, commits: Iterable[str]) -> bool:
    """Return whether a shallow clone hides the parents of one of these commits."""
    on_boundary = boundary(repository).intersection(commits)
    return any(stored_parents(repository, on_boundary).values())


def commit_graph(repository: Repository, tip: str, *bases: str) -> dict[str, tuple[str, ...]]:
    """Return the parents of each local commit that is reachable from `tip` but not from `bases`, children first."""
    revisions = (tip, *(f"^{base}" for base in bases))
    lines = repository.checked("rev-list", "--topo-order", "--parents", *revisions, "--").decode().splitlines()
    return {commit: tuple(parents) for commit, *parents in map(str.split, lines)}


def rev_list(repository: Repository, tips: Iterable[str], excluded: Iterable[str], *options: str) -> list[str]:
    """List commits, skipping missing ones. `--missing` disables the lazy fetches of a partial clone."""
    revisions = "".join(f"{revision}\n" for revision in (*tips, *(f"^{oid}" for oid in excluded)))
    options = (*options, "--ignore-missing", "--missing=allow-any", "--stdin")
    return repository.checked("rev-list", *options, stdin=revisions.encode()).decode().splitlines()
