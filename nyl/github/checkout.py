"""Check that a workflow's checkout is safe to run.

For a pull request, a workflow normally checks out GitHub's *test merge*, `refs/pull/<number>/merge`. Its parents are a
commit of the base branch and the pull request's head. Either parent can be outdated:

* `check_checkout` compares HEAD with the workflow's event, which needs no Git history. It rejects a test merge of an
  earlier head, and a fork's commit in a run that has the repository's secrets.
* `check_base` compares HEAD with the base branch's current tip. If HEAD lacks changes that the base branch has, a plan
  would show them as reverted.

The parameter `head` is the checked-out commit, HEAD. The pull request's head is `request.head_sha`.
"""

import re
import shlex

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.commit_details import CommitFacts
from nyl.git.history import is_ancestor, search_history
from nyl.git.merges import fetch_merge_base, merge_commits
from nyl.github.context import MERGE_GROUP, PULL_REQUEST_TARGET, PUSH, ActionsContext, PullRequest
from nyl.state.model.commit_message import parse_transition

_TEST_MERGE = re.compile(r"Merge [0-9a-f]{40,64} into [0-9a-f]{40,64}\s*")
"""The message of GitHub's test merge commit."""
_STATE_BRANCHES = "refs/heads/nyl/"


def check_checkout(context: ActionsContext, head: CommitFacts) -> None:
    """Check that HEAD is safe to run for the event's pull request.

    Raises NYL-CHECKOUT-UNTRUSTED if a `pull_request_target` run for a fork has checked out anything but the base. For
    other events, raises NYL-CHECKOUT-STALE if HEAD is an outdated test merge. Those events may also check out
    something else, such as the pull request's base or a commit of another repository.
    """
    request = context.pull_request
    if request is None or request.head_sha is None:
        return
    if context.event == PULL_REQUEST_TARGET:
        if request.is_fork and head.commit not in (context.sha, request.base_sha):
            raise _untrusted(request, head)
    elif request.is_open and _is_stale(context, request, head):
        raise _stale(request, head)


def proposed_for(context: ActionsContext, head: CommitFacts) -> str | None:
    """Return the branch into which an open pull request or a merge queue would merge HEAD, or None."""
    if context.event == MERGE_GROUP:
        return context.queue_base if head.commit == context.sha else None
    request = context.pull_request
    if request is None or not request.is_open or not _is_head_or_its_merge(request, head):
        return None
    return request.base_ref


def is_own_push(context: ActionsContext) -> bool:
    """Return whether nyl's own push triggered the run: a push to a state branch, or of a commit with nyl's trailers.

    A push to the default branch never counts, even if its message has such a trailer.
    """
    if context.event != PUSH or context.ref == f"refs/heads/{context.default_branch}":
        return False
    return context.ref.startswith(_STATE_BRANCHES) or bool(parse_transition(context.pushed_message).trailers)


def check_base(workspace: Workspace, request: PullRequest, head: CommitFacts, may_merge: bool) -> str | None:
    """Ensure that the workspace has the base branch's changes to the project, and return that branch's tip.

    If HEAD lacks some of them, this merges the tip with HEAD and switches the workspace to the merge. It raises
    NYL-CHECKOUT-BEHIND instead if that merge conflicts, if HEAD is not a test merge, or if `may_merge` is false.

    Returns None if HEAD is unrelated to the pull request. Raises NYL-REMOTE-UNAVAILABLE if the base cannot be read.
    """
    if request.base_ref is None or not _is_head_or_its_merge(request, head):
        return None
    remote = SourceRemote(workspace)
    ref = f"refs/heads/{request.base_ref}"
    tip = remote.refs.list(ref).get(ref)
    if tip is None:
        raise _base_deleted(request)
    if _is_up_to_date(workspace, remote, request, head, tip):
        return tip
    base = _base_of_test_merge(remote, request, head, tip)
    merge = merge_commits(workspace.repository, base, tip, head.commit) if base and may_merge else None
    if merge is None:
        raise _behind(request, head, tip)
    workspace.progress(None, f"planning a merge with the current {request.base_ref} ({tip[:12]})")
    workspace.use_merge(merge)
    return tip


def _is_head_or_its_merge(request: PullRequest, head: CommitFacts) -> bool:
    """Return whether the pull request's head is the checked-out commit or one of its parents."""
    return request.head_sha in (head.commit, *head.parents)


def _untrusted(request: PullRequest, head: CommitFacts) -> NylError:
    return NylError(
        Code.CHECKOUT_UNTRUSTED,
        f"Cannot run untrusted commit {head.commit}: it is not the base of {request.repository}#{request.number}. "
        f"The pull request comes from {request.head_repository or 'a deleted fork'}, and this run has the base "
        f"repository's token and secrets.",
        "trigger the workflow with `pull_request`, which withholds secrets from forks, or check out the base branch",
    )


def _is_stale(context: ActionsContext, request: PullRequest, head: CommitFacts) -> bool:
    """Return whether HEAD is a test merge or the event's commit, but lacks the head that the event specifies."""
    if _is_head_or_its_merge(request, head):
        return False
    is_test_merge = len(head.parents) > 1 and _TEST_MERGE.fullmatch(head.message) is not None
    return is_test_merge or head.commit == context.sha


def _stale(request: PullRequest, head: CommitFacts) -> NylError:
    merged = f", which merges {head.parents[1]}" if len(head.parents) > 1 else ""
    return NylError(
        Code.CHECKOUT_STALE,
        f"HEAD is {head.commit}{merged}, but the run expects head {request.head_sha} of "
        f"{request.repository}#{request.number}: GitHub had not yet created its merge commit.",
        f"push a new commit, or check out `ref: refs/pull/{request.number}/merge` once it is updated, because a re-run "
        f"keeps the same merge commit; `ref: {request.head_sha}` checks out the head without merging",
    )


def _base_deleted(request: PullRequest) -> NylError:
    return NylError(
        Code.CHECKOUT_BEHIND,
        f"Cannot plan {request.repository}#{request.number}: its base branch {request.base_ref} no longer exists.",
        "change the pull request's base branch",
    )


def _is_up_to_date(
    workspace: Workspace, remote: SourceRemote, request: PullRequest, head: CommitFacts, tip: str
) -> bool:
    """Return whether HEAD contains the base branch's `tip`, or has merged a base commit with the same project files."""
    repository = remote.repository
    if tip in head.parents or is_ancestor(repository, tip, [head.commit]):
        return True
    # `has_commit` is called only to fetch a missing commit's files. `watch` includes the branch in that fetch.
    remote.watch([f"refs/heads/{request.base_ref}"])
    remote.has_commit(tip)
    if base := _base_of_test_merge(remote, request, head, tip):
        remote.has_commit(base)
        return _project_tree(workspace, base) == _project_tree(workspace, tip)
    # In a full clone, `is_ancestor` was conclusive. A shallow clone may find the tip after fetching more history.
    pull = f"refs/pull/{request.number}/head"
    return repository.is_shallow and bool(search_history(remote.refs, tip, [head.commit], [pull]))


def _base_of_test_merge(remote: SourceRemote, request: PullRequest, head: CommitFacts, tip: str) -> str | None:
    """Return the base branch's commit that HEAD has merged, or None, as when HEAD is the pull request's head itself."""
    if head.commit == request.head_sha:
        return None
    if request.is_stacked:
        # This pull request builds on others. The first parent also contains their changes, which the plan must keep.
        return fetch_merge_base(remote.refs, head.commit, tip)
    return next((parent for parent in head.parents if parent != request.head_sha), None)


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
