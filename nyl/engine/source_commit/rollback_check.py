"""Stop a run whose source commit would roll back the deployed commit by accident.

Suppose that `main` has the commits 1 and 2, commit 2 is deployed, and a late job runs for commit 1. Commit 1 is
*behind*, because it lacks the tip of its branch. It also lacks a deployed commit, so `check_rollback` stops the job.

Each rule below gets two objects. `comparison` has the source `commit`, the `deployed` one, and their `ancestry`.
`branch` describes the source commit's branch, and has `missing_tips` if the commit is behind.

The rule depends on what the environment follows. That is the branch or tag in `spec.source.revision`, or else the
checkout. The checkout must be on a protected branch, unless the environment sets `allowUnprotectedSource`.

| The source commit is | Follows a revision | Follows a protected checkout | Follows any checkout |
| --- | --- | --- | --- |
| The tip of a rewritten branch | Runs | Runs | Runs |
| The tip after a force push back to commit 1 | Runs | Stops (runs if commit 2 came from --source) | Runs |
| Commit 1 in a detached checkout | Does not apply | Stops | Stops only in CI |

With --local (`is_local`), nyl cannot fetch, so the clone may have outdated tips, or lack the deployed commit.
"""

from enum import Enum, StrEnum, auto
from functools import cached_property

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.core.manual import OUTAGE
from nyl.engine.prepare.repository.runners import ci_run
from nyl.engine.prepare.repository.source_branch import newer_tips
from nyl.engine.source_commit.branch_tips import is_tag_checkout
from nyl.engine.source_commit.source_comparison import SourceComparison
from nyl.git.history import search_history, was_on_branch
from nyl.git.merges import fetch_merge_base


class Follows(Enum):
    """What selects an environment's source commit if the command line does not."""

    PROTECTED_CHECKOUT = auto()  # The protected branches are those in `protectedRefs`, or else the default branch.
    ANY_CHECKOUT = auto()
    """The environment sets `allowUnprotectedSource`."""
    REVISION = auto()
    """The branch or tag in `spec.source.revision`."""


class Rollback(StrEnum):
    """How a source commit would go back from the deployed commit. The values are part of the error message."""

    OLDER = "is older than"
    DIVERGED = "does not contain"
    UNKNOWN = auto()  # The deployed history is unavailable.


def check_rollback(comparison: SourceComparison, revision: str | None) -> Diagnostic | None:
    """Raise NYL-SOURCE-SUPERSEDED for a rollback, or warn if that is unknown. `revision` is from `spec.source`."""
    branch = _SourceBranch(comparison, revision)
    rollback = _ROLLBACK_RULES[branch.follows](comparison, branch)
    if rollback is None:
        return None
    if rollback is Rollback.UNKNOWN:
        return comparison.missing_history_warning()
    raise comparison.superseded_error(rollback, comparison.ancestry.commit, _next_step(comparison, branch))


def _branch_rollback(comparison: SourceComparison, branch: _SourceBranch) -> Rollback | None:
    """Reject a source commit that is behind its branch, and lacks a commit of that branch that is deployed."""
    # A commit that is not behind is allowed, so that users can switch branches or rewrite history.
    if not branch.missing_tips:
        return None
    if comparison.ancestry.is_unavailable:
        return Rollback.UNKNOWN
    if not branch.has_deployed_commits_that_source_lacks():
        return None
    return Rollback.OLDER if comparison.ancestry.is_source_older else Rollback.DIVERGED


def _protected_checkout_rollback(comparison: SourceComparison, branch: _SourceBranch) -> Rollback | None:
    """Like `_branch_rollback`, but reject an ancestor of the deployed commit even after a force push."""
    workspace = comparison.workspace
    is_offline_full_clone = workspace.is_local and not workspace.repository.is_shallow
    if comparison.ancestry.is_unavailable:
        # If a full clone lacks the deployed commit, the source commit cannot contain it. With --local, treat the
        # missing commit as a newer one of this branch, unless --source may have deployed it (`may_be_override`).
        if is_offline_full_clone and not comparison.deployed.may_be_override:
            return Rollback.DIVERGED
        return Rollback.UNKNOWN
    if comparison.ancestry.is_source_older:
        # If --source deployed a feature branch, allow a return to `main`, although `main` is that branch's ancestor.
        # `is_at_branch` is true if the checkout is on a branch, or detached at a branch's tip.
        returns_from_override = comparison.deployed.may_be_override and branch.is_at_branch
        if not returns_from_override:
            return Rollback.OLDER
    return _branch_rollback(comparison, branch)


def _any_checkout_rollback(comparison: SourceComparison, branch: _SourceBranch) -> Rollback | None:
    """Like `_branch_rollback`, for a checkout that may be on any branch, or detached."""
    # With --local, the known tips may be outdated, so warn about a missing history in any case.
    if comparison.workspace.is_local and comparison.ancestry.is_unavailable:
        return Rollback.UNKNOWN
    if not branch.is_detached:
        return _branch_rollback(comparison, branch)
    # Outside CI, allow a detached checkout, because a person chose that commit. A CI job can be outdated by accident.
    if ci_run(comparison.workspace.environ) is None:
        return None
    return _detached_job_rollback(comparison, branch)


def _detached_job_rollback(comparison: SourceComparison, branch: _SourceBranch) -> Rollback | None:
    # If the commit is no branch's tip, as in the rerun of an old job, reject only an ancestor of the deployed commit.
    if not branch.is_at_branch:
        if comparison.ancestry.is_unavailable:
            return Rollback.UNKNOWN
        return Rollback.OLDER if comparison.ancestry.is_source_older else None
    # The commit is a branch's tip. A detached checkout is compared with the default branch, so a feature branch's tip
    # may seem to be behind. If such a tip is known not to be an ancestor of the deployed commit, allow it.
    if branch.missing_tips and not comparison.ancestry.is_unavailable and not comparison.ancestry.is_source_older:
        return None
    return _branch_rollback(comparison, branch)


_ROLLBACK_RULES = {
    Follows.REVISION: _branch_rollback,
    Follows.PROTECTED_CHECKOUT: _protected_checkout_rollback,
    Follows.ANY_CHECKOUT: _any_checkout_rollback,
}


class _SourceBranch(Struct, frozen=True, dict=True):
    """The branch that the source commit should be up to date with.

    It can have several tips: several protected branches may contain the commit, and --local also reads local refs.
    """

    comparison: SourceComparison
    revision: str | None

    @property
    def follows(self) -> Follows:
        if self.revision is not None:
            return Follows.REVISION
        is_unprotected = self.comparison.environment.allow_unprotected_source
        return Follows.ANY_CHECKOUT if is_unprotected else Follows.PROTECTED_CHECKOUT

    @property
    def is_detached(self) -> bool:
        return self.comparison.remote.checkout_branch is None

    @cached_property
    def is_at_branch(self) -> bool:
        """Whether the checkout is on a branch, or detached at a branch's tip."""
        return not self.is_detached or self.comparison.remote.is_branch_tip(self.comparison.commit, self._as_of)

    @cached_property
    def missing_tips(self) -> dict[str, str]:
        """The branch's tips that the source commit lacks, with their refs, such as `{commit 2: "refs/heads/main"}`."""
        return {tip: ref for tip, ref in self._fetch_tips().items() if not self.comparison.source_contains(tip)}

    @property
    def _as_of(self) -> str | None:
        """The commit of nyl's state that the run has read. A tip that was fetched before that read is fetched again."""
        return self.comparison.deployed.state_commit

    def _fetch_tips(self) -> dict[str, str]:
        """Map the branch's tips to their refs. The order matters, because the error names the first missing tip."""
        remote = self.comparison.remote
        if self.revision:
            preferred = remote.revision_tips(self.revision, self._as_of)[:1]  # a branch before a tag of the same name
            return dict.fromkeys(preferred, self.revision)
        # For a protected checkout, take the tips of the protected branches that are ahead of the source commit.
        protected: dict[str, str] = {}
        if self.follows is Follows.PROTECTED_CHECKOUT:
            protected = newer_tips(remote, self.comparison.environment, self.comparison.commit, self._as_of)
        if not self._may_have_unpushed_commits:
            return protected
        # No protected branch contains an unpushed commit, so add the checkout's branch, or else the default branch.
        ref = remote.checkout_branch or remote.default_pattern
        tips = protected | dict.fromkeys(remote.current_tips(ref, as_of=self._as_of), ref)
        # With --local, put nyl's last fetched tip of the default branch first, because Git's own refs may be older.
        if self.comparison.workspace.is_local and ref == remote.default_pattern:
            return dict.fromkeys(remote.known_tips(["HEAD"]), ref) | tips
        return tips

    def has_deployed_commits_that_source_lacks(self) -> bool:
        """Return whether a missing tip contains a deployed commit that the source commit lacks by accident."""
        refs = self.comparison.remote.refs
        deployed = self.comparison.ancestry.commit
        if self.comparison.source_contains(deployed):
            return False
        for tip in self.missing_tips:
            last_deployed = fetch_merge_base(refs, tip, deployed)  # the branch's newest commit that is deployed
            if last_deployed is None or search_history(refs, last_deployed, tips=[self.comparison.commit]):
                continue
            if not self._is_unpushed_rewrite(last_deployed, tip):
                return True
        return False

    def _is_unpushed_rewrite(self, lost_commit: str, tip: str) -> bool:
        """Return whether the source commit lacks a commit on purpose, after an unpushed amend or rebase."""
        if not self._may_have_unpushed_commits:
            return False
        if self.comparison.fetch_ancestry(tip).is_source_older or self.comparison.ancestry.is_source_older:
            return False  # A commit that is merely behind has rewritten nothing.
        # The user can have rewritten the commit only if the local branch once had it. Otherwise, the clone is outdated.
        return was_on_branch(self.comparison.workspace.repository, lost_commit, self.missing_tips[tip])

    @property
    def _may_have_unpushed_commits(self) -> bool:
        return self.follows is Follows.ANY_CHECKOUT or self.comparison.workspace.is_local


def _next_step(comparison: SourceComparison, branch: _SourceBranch) -> str:
    if branch.follows is Follows.REVISION:
        return "try again"  # The next run resolves the revision again, and gets its new tip.
    if is_tag_checkout(comparison.workspace, comparison.remote, comparison.commit):
        return f"check out a tag that contains {comparison.ancestry.commit} and try again"
    if branch.missing_tips:
        tip, ref = next(iter(branch.missing_tips.items()))
        return comparison.remote.update_step(ref, tip)
    if comparison.workspace.is_local:
        return f"get the deployed commit, for example as a bundle ({OUTAGE}#1-choose-a-clone), and try again"
    return f"run `git merge {comparison.ancestry.commit}`, push and try again"
