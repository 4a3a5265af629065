"""Find merge bases, and merge commits without a working tree, even in a shallow clone.

To see what a branch would look like after a merge, pass the result of `fetch_merge_base` to `merge_commits`. No ref
points to the commits that these functions write, so Git's garbage collection removes them eventually.
"""

from collections.abc import Iterable, Iterator

from nyl.git.commits import CommitSpec, CommitWriter, Earlier
from nyl.git.config import Identity
from nyl.git.deepening import fetch_commit
from nyl.git.graph import CommitGraph
from nyl.git.history import search_history
from nyl.git.repository import Repository
from nyl.git.updates import RefStore

_AUTHOR = Identity("nyl", "nyl@localhost")


def fetch_merge_base(remote: RefStore, commit: str, other: str) -> str | None:
    """Return the best common ancestor of two commits, and fetch its files. Raises NYL-REMOTE-UNAVAILABLE."""
    return next(_fetch_merge_bases(remote, commit, other), None)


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


def merge_commits(repository: Repository, base: str, ours: str, theirs: str) -> str | None:
    """Write an unreferenced three-way merge. Return None on a conflict, or if Git is older than 2.38."""
    writer = CommitWriter(repository)
    # Git may not find the merge base in a shallow clone. So copy the commits, with `base` as the parent of both sides.
    revisions = (f"{commit}^{{tree}}" for commit in (base, ours, theirs))
    base_tree, *side_trees = repository.checked("rev-parse", *revisions).decode().split()
    base_copy = Earlier(0)  # Refers to the first commit of the same `write`.
    side_specs = [_temporary_commit(tree, base_copy) for tree in side_trees]
    _, *sides = writer.write([_temporary_commit(base_tree), *side_specs])
    merged = repository.git("merge-tree", "--write-tree", *sides)
    if merged.code != 0:
        return None
    return writer.write([_temporary_commit(merged.stdout.decode().strip(), ours, theirs)])[0]


def squash_commit(repository: Repository, commit: str, parent: str) -> str:
    """Write an unreferenced commit that has the files of `commit`, and `parent` as its only parent."""
    tree = repository.checked("rev-parse", f"{commit}^{{tree}}").decode().strip()
    return CommitWriter(repository).write([_temporary_commit(tree, parent)])[0]


def _fetch_merge_bases(remote: RefStore, commit: str, other: str) -> Iterator[str]:
    """Yield every best common ancestor. There are several if both sides have merged the same branches."""
    repository = remote.repository
    if not repository.is_shallow:
        yield from repository.git("merge-base", "--all", commit, other).stdout.decode().split()
        return
    bases = _search_merge_bases(remote, repository.resolve(commit) or commit, repository.resolve(other) or other)
    yield from (base for base in bases if fetch_commit(repository, remote, base))


def _search_merge_bases(remote: RefStore, commit: str, other: str) -> Iterable[str]:
    if search_history(remote, commit, [other]):  # `commit` is an ancestor of `other`
        return [commit]
    if search_history(remote, other, [commit]):
        return [other]
    graph = CommitGraph(remote.repository)  # The two searches have recorded both histories back to their fork.
    candidates = graph.heads(graph.ancestors([commit]) & graph.ancestors([other]))
    # A candidate may still be an ancestor of another candidate, through commits that neither search has fetched.
    return (base for base in candidates if not search_history(remote, base, set(candidates) - {base}))


def _temporary_commit(tree: str, *parents: str | Earlier) -> CommitSpec:
    return CommitSpec(b"nyl: preview merge\n", _AUTHOR, seconds=0, parents=parents, tree=tree, is_temporary=True)
