"""Check that a pull request includes its base's latest changes, which a plan would otherwise show as reverted."""

import shlex

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.context.remotes import SourceRemote
from nyl.engine.context.workspace import Workspace
from nyl.git.ancestry import is_ancestor, search_history
from nyl.git.commit_facts import CommitFacts
from nyl.git.merges import merge_commits
from nyl.github.context import PullRequest


def check_base(workspace: Workspace, request: PullRequest, head: CommitFacts, may_merge: bool = True) -> None:
    """If the base changed the project after GitHub's test merge, switch the workspace to an updated merge.

    Raises NYL-CHECKOUT-BEHIND instead on a conflict, for an unmerged head, or without `may_merge`. Raises
    NYL-REMOTE-UNAVAILABLE if the base cannot be read.
    """
    if request.base_ref is None or request.head_sha not in (head.commit, *head.parents):
        return
    remote = SourceRemote(workspace)
    ref = f"refs/heads/{request.base_ref}"
    tip = remote.refs.list(ref).get(ref)
    if tip is None:
        raise _base_deleted(request)
    if _is_up_to_date(workspace, remote, request, head, tip):
        return
    base = _merged_base(request, head)
    merge = merge_commits(workspace.repository, base, tip, head.commit) if base and may_merge else None
    if merge is None:
        raise _behind(request, head, tip)
    workspace.progress(None, f"planning a merge with the current {request.base_ref} ({tip[:12]})")
    workspace.use_merge(merge)


def _merged_base(request: PullRequest, head: CommitFacts) -> str | None:
    """Return the base commit of a test merge, or None if HEAD is the pull request's head."""
    if head.commit == request.head_sha:
        return None
    return next((parent for parent in head.parents if parent != request.head_sha), None)


def _is_up_to_date(
    workspace: Workspace, remote: SourceRemote, request: PullRequest, head: CommitFacts, tip: str
) -> bool:
    repository = remote.repository
    if tip in head.parents or is_ancestor(repository, tip, [head.commit]):
        return True
    remote.watch([f"refs/heads/{request.base_ref}"])
    remote.has_commit(tip)
    if base := _merged_base(request, head):
        remote.has_commit(base)
        return _project_tree(workspace, base) == _project_tree(workspace, tip)
    # The result is final for a full clone. A shallow clone may need more history.
    pull = f"refs/pull/{request.number}/head"
    return repository.is_shallow and bool(search_history(remote.refs, tip, [head.commit], [pull]))


def _project_tree(workspace: Workspace, commit: str) -> bytes:
    return workspace.repository.git("rev-parse", "--verify", f"{commit}:{workspace.project_folder}").stdout


def _behind(request: PullRequest, head: CommitFacts, tip: str) -> NylError:
    base = shlex.quote(request.base_ref or "")
    return NylError(
        Code.CHECKOUT_BEHIND,
        f"HEAD ({head.commit}) is behind {request.base_ref} ({tip}). A plan for "
        f"{request.repository}#{request.number} would show the missing changes as reverted.",
        f"update the pull request's branch; or merge before the plan: `git fetch origin {base} && "
        "git merge --no-edit FETCH_HEAD`",
    )


def _base_deleted(request: PullRequest) -> NylError:
    return NylError(
        Code.CHECKOUT_BEHIND,
        f"Cannot plan {request.repository}#{request.number}: its base branch {request.base_ref} no longer exists.",
        "change the pull request's base branch",
    )
