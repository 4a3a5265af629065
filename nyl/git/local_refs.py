"""Read local refs, checked-out branches and the default branch without contacting a remote.

Callers need to know the checked-out branches because updating one would make its working tree appear modified.
"""

import os
from collections.abc import Iterator
from pathlib import Path

from nyl.git.project_remote import ORIGIN, USUAL_BRANCHES, remote_name
from nyl.git.repository import Repository

_REF_FORMAT = "%(objectname)%09%(refname)"

_SYMBOLIC_REF_PREFIX = "ref: "

_BRANCH_PREFIX = "refs/heads/"


def refs_below(repository: Repository, namespace: str) -> dict[str, str]:
    """Return the refs under a namespace such as `refs/nyl-seen`, by relative name."""
    refs = list_refs(repository, f"{namespace}/")
    return {ref.removeprefix(f"{namespace}/"): oid for ref, oid in refs.items()}


def list_refs(repository: Repository, *names: str) -> dict[str, str]:
    """Return the object IDs of the refs at or under `names`, by full name, using one Git process."""
    return parse_refs(repository.checked("for-each-ref", f"--format={_REF_FORMAT}", "--", *names)) if names else {}


def tags_at(repository: Repository, commit: str) -> dict[str, str]:
    """Return the lightweight and annotated tags of a commit, by full name."""
    listing = repository.checked("for-each-ref", f"--format={_REF_FORMAT}", f"--points-at={commit}", "refs/tags")
    return parse_refs(listing)


def is_checked_out_by_tag(repository: Repository) -> bool:
    """Return whether HEAD was last moved by `git checkout refs/tags/NAME`, which actions/checkout runs for a tag."""
    entry = repository.git("log", "--walk-reflogs", "-1", "--format=%gs", "HEAD", "--").stdout
    return entry.startswith(b"checkout: ") and b" to refs/tags/" in entry


def reflog_commits(repository: Repository, ref: str) -> list[str]:
    """Return the commits to which a ref was recently moved, newest first."""
    return repository.git("rev-list", "--walk-reflogs", "--max-count=200", ref, "--").stdout.decode().split()


def last_shared_commits(repository: Repository, commit: str, branch: str) -> list[str]:
    """Return the merge bases of `commit` and the ref `branch`, counting the ref's earlier positions in its reflog."""
    reflog = reflog_commits(repository, branch)
    # `git clone` writes no reflog entry. The cloned position is only the value from before the oldest entry.
    initial = repository.resolve(f"{branch}@{{{len(reflog)}}}") if reflog else None
    tips = filter(None, (branch, *reflog, initial))
    return repository.git("merge-base", "--all", commit, *tips).stdout.decode().split()


def parse_refs(listing: bytes) -> dict[str, str]:
    """Parse output in _REF_FORMAT, which is also the format of `git ls-remote`."""
    lines = (os.fsdecode(line).partition("\t") for line in listing.splitlines())
    return {ref: oid for oid, _, ref in lines}


def checked_out(repository: Repository) -> dict[str, Path]:
    """Return the working tree of each checked-out branch, by full ref name. Ignore deleted working trees."""
    # Reading the HEAD files saves a Git process, but other ref backends, such as reftable, do not store HEAD there.
    if _uses_files_backend(repository):
        return dict(_branches_from_head_files(repository))
    return dict(_branches_from_worktree_list(repository))


def known_default_branch(repository: Repository, recorded: str | None = None) -> str:
    """Return the first of: the remote's HEAD, `recorded`, an existing `main` or `master`, the current branch, `main`.

    `recorded` is a default branch that the caller knows from earlier, such as the one in the generated workflows.
    """
    tracking_prefix = f"refs/remotes/{remote_name(repository) or ORIGIN}/"
    return (
        _symbolic_target(repository, f"{tracking_prefix}HEAD", tracking_prefix)
        or recorded
        or _existing_usual_branch(repository, tracking_prefix)
        or _current_branch_or_main(repository)
    )


def _uses_files_backend(repository: Repository) -> bool:
    return repository.config("extensions.refStorage") in (None, "files")


def _branches_from_head_files(repository: Repository) -> Iterator[tuple[str, Path]]:
    common = repository.common_dir
    if repository.config("core.bare") != "true":
        main_tree = repository.root if repository.git_dir == common else None
        yield from _branch_of_worktree(common, main_tree or common.parent)
    # Each linked working tree has a directory with its HEAD, and a file `gitdir` with the path of the tree's `.git`.
    for linked in common.glob("worktrees/*/gitdir"):
        tree = Path(os.fsdecode(linked.read_bytes()).strip()).parent
        if tree.is_dir():
            yield from _branch_of_worktree(linked.parent, tree)


def _branch_of_worktree(git_dir: Path, tree: Path) -> Iterator[tuple[str, Path]]:
    try:
        content = os.fsdecode((git_dir / "HEAD").read_bytes()).strip()
    except OSError:
        return
    if content.startswith(_SYMBOLIC_REF_PREFIX):
        yield content.removeprefix(_SYMBOLIC_REF_PREFIX).strip(), tree


def _branches_from_worktree_list(repository: Repository) -> Iterator[tuple[str, Path]]:
    listing = os.fsdecode(repository.checked("worktree", "list", "--porcelain"))
    for block in listing.split("\n\n"):
        facts = dict(line.partition(" ")[::2] for line in block.splitlines())
        if "branch" in facts and Path(facts["worktree"]).is_dir():
            yield facts["branch"], Path(facts["worktree"])


def _symbolic_target(repository: Repository, symbolic: str, prefix: str) -> str | None:
    result = repository.git("symbolic-ref", "--quiet", symbolic)
    ref = os.fsdecode(result.stdout).strip()
    return ref.removeprefix(prefix) if result.code == 0 and ref.startswith(prefix) else None


def _existing_usual_branch(repository: Repository, tracking_prefix: str) -> str | None:
    existing = (
        name
        for name in USUAL_BRANCHES
        for prefix in (tracking_prefix, _BRANCH_PREFIX)
        if repository.resolve(f"{prefix}{name}") is not None
    )
    return next(existing, None)


def _current_branch_or_main(repository: Repository) -> str:
    return _symbolic_target(repository, "HEAD", _BRANCH_PREFIX) or USUAL_BRANCHES[0]
