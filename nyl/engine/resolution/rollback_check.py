"""Decide whether a source commit is a rollback."""

from enum import StrEnum, auto

from nyl.engine.resolution.source_comparison import Follows, _Comparison


class Rollback(StrEnum):
    """How a source commit would go back from the deployed commit. The values are part of the error message."""

    OLDER = "is older than"
    DIVERGED = "does not contain"
    # The deployed history is unavailable. This only causes a warning, because a lost commit would stop every run.
    UNKNOWN = auto()


def _branch_rollback(comparison: _Comparison) -> Rollback | None:
    """Reject a source commit that lacks deployed commits of its own branch, as a late job's commit does."""
    # A commit that is up to date with its branch is allowed, so that users can switch branches or rewrite history.
    if not comparison.missing_tips:
        return None
    if comparison.is_history_unavailable:
        return Rollback.UNKNOWN
    if not comparison.lacks_deployed_commits:
        return None
    return Rollback.OLDER if comparison.is_older else Rollback.DIVERGED


def _protected_checkout_rollback(comparison: _Comparison) -> Rollback | None:
    """Like `_branch_rollback`, but reject an ancestor of the deployed commit even after a force push."""
    # An offline clone cannot check where the deployed commit came from, so it assumes the source commit's branch.
    if comparison.is_offline_without_deployed and not comparison.deployed.may_be_override:
        return Rollback.DIVERGED
    if comparison.is_history_unavailable:
        return Rollback.UNKNOWN
    if comparison.is_older:
        # After a feature branch was deployed with --source, `main` may replace it although `main` is its ancestor.
        returns_from_override = comparison.deployed.may_be_override and comparison.is_on_branch
        if not returns_from_override:
            return Rollback.OLDER
    return _branch_rollback(comparison)


def _any_checkout_rollback(comparison: _Comparison) -> Rollback | None:
    """Like `_branch_rollback`, for a checkout that may be on any branch, or detached."""
    # Offline, `missing_tips` may be out of date, so warn about a missing history even if no tip is missing.
    if comparison.workspace.is_local and comparison.is_history_unavailable:
        return Rollback.UNKNOWN
    # A person who detached HEAD chose this commit, whereas a branch or a CI job can be outdated by accident.
    if comparison.is_detached_outside_ci:
        return None
    # This CI job is detached at a commit that is not a branch's tip, as in the rerun of an old job.
    if not comparison.is_on_branch:
        if comparison.is_history_unavailable:
            return Rollback.UNKNOWN
        return Rollback.OLDER if comparison.is_older else None
    # For a detached checkout, `missing_tips` refers to the default branch. A feature branch may lack its commits.
    is_feature_branch_tip = comparison.is_detached and comparison.missing_tips and comparison.is_older is False
    if is_feature_branch_tip:
        return None
    return _branch_rollback(comparison)


_ROLLBACK_RULES = {
    Follows.REVISION: _branch_rollback,
    Follows.PROTECTED_CHECKOUT: _protected_checkout_rollback,
    Follows.ANY_CHECKOUT: _any_checkout_rollback,
}
