"""Find out whether a job's source commit is behind the tip of its branch.

Suppose that the job of commit 1 starts after commit 2 was pushed to `main`. `newer_tip` returns commit 2, so that
`engine/run/newer_tip.py` can stop the job if commit 2 reverts what it would deploy.
"""

from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.source_branch import newer_tips
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.history import precedes
from nyl.git.local_refs import is_checked_out_by_tag, tags_at
from nyl.git.partial_clones import fetch_trees
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.engine.prepare.repository.runners import ci_run


def newer_tip(workspace: Workspace, prepared: PreparedEnvironment, snapshot: StateSnapshot) -> str | None:
    """Return the tip of the source commit's branch if the commit is behind it, and fetch the tip's files.

    A commit that was chosen, pinned or promoted has no branch, and neither has a checkout at a pushed tag. Call
    `source_checks.check_source` first, so that the tips that it fetches are reused. Raises NYL-REMOTE-UNAVAILABLE.
    """
    environment = prepared.environment
    source = prepared.source
    # The commit comes from --source, from a pull request, or from --worktree.
    is_explicit = source.override is not None or source.is_proposal or source.snapshot is not None
    is_pinned = environment.source.commit is not None or environment.source.promotion_path is not None
    # Someone chose this commit, so it is not the accident of a late job.
    if is_explicit or is_pinned:
        return None
    remote = SourceRemote(workspace)
    is_checkout = environment.source.revision is None
    if not environment.allow_unprotected_source:  # search the protected branches that the environment may deploy
        tips = newer_tips(remote, environment, source.commit, latest_state_commit(snapshot))
        tip = next(iter(tips), None)
    elif is_checkout and ci_run(workspace.environ):
        # A person may deploy any commit here, but a late job must not deploy one that its branch has reverted.
        tip = _checkout_branch_tip(remote, source.commit, latest_state_commit(snapshot))
    else:
        tip = None
    if tip is None:
        return None
    # A release tag is deployed although its branch has moved on. Checked last, because it takes a round trip.
    if is_checkout and is_tag_checkout(workspace, remote, source.commit):
        return None
    if not workspace.is_local:
        fetch_trees(workspace.repository, [tip])
    return tip


def _checkout_branch_tip(remote: SourceRemote, commit: str, as_of: str | None) -> str | None:
    """Return the tip of the checkout's branch if it is ahead of the commit."""
    branch = remote.checkout_branch
    if not branch:
        return None
    for tip in remote.current_tips(branch, as_of=as_of):
        if tip != commit and precedes(remote.repository, remote.refs, commit, tip, ()):
            return tip
    return None


def is_tag_checkout(workspace: Workspace, remote: SourceRemote, commit: str) -> bool:
    """Return whether the checkout is detached at a pushed tag, and does not belong to a branch's CI job."""
    if remote.checkout_branch is not None:
        return False
    repository = workspace.repository
    # GITHUB_REF is the workflow's trigger. A workflow that was started on a branch can still check out a tag.
    if workspace.environ.get("GITHUB_REF", "").startswith("refs/heads/") and not is_checked_out_by_tag(repository):
        return False
    # The Git plugin of Jenkins sets `origin/BRANCH` or `origin/tags/TAG`.
    jenkins_ref = workspace.environ.get("GIT_BRANCH", "")
    if jenkins_ref.startswith("origin/") and not jenkins_ref.startswith("origin/tags/"):
        return False
    # Offline or without a remote, a pushed tag cannot be distinguished from a local one.
    if remote.reads_only_local_refs:
        return bool(tags_at(repository, commit))
    return commit in remote.matching_tips(["refs/tags/*"]).values()


def latest_state_commit(snapshot: StateSnapshot) -> str:
    """Return a commit that identifies this read of the state, to pass as `as_of` when fetching a tip.

    A tip that was fetched before that read is fetched again, because a newer commit may have been deployed in between.
    """
    return snapshot.lease_commit or snapshot.desired_commit  # The lease's commit changes even if a run has no work.
