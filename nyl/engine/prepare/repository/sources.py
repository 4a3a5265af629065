"""Select an environment's source commit.

Suppose that `prod` has `source: {revision: stable}`. `watch_sources` first *watches* `stable`, which adds that ref to
the command's first fetch. `decide_source` then returns the commit that `stable` points to. These are all the cases:

| The environment has | Source commit | Must be on |
| --- | --- | --- |
| --source | That revision | A protected ref |
| `spec.source.commit` and `revision` | That commit | That revision or a protected ref |
| Only one of those fields | That commit or revision | A protected ref |
| `fromPromotion` (`promoted_source`) | The promoted commit | A protected ref |
| None of these | HEAD | A protected ref |

The *protected refs* are `spec.protectedRefs`, or else the default branch. With `allowUnprotectedSource`, the last
column applies only in the second row.
"""

from collections.abc import Iterable, Iterator
from contextlib import suppress

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.model.requests import Proposal, Restoration
from nyl.engine.prepare.repository.protected_refs import (
    confirm_reachable,
    fetch_allowed_commit,
    protected_patterns,
    require_reachable,
)
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.source_branch import likeliest_refs
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.worktree.snapshots import WorktreeSnapshot
from nyl.project.resources import Environment
from nyl.state.model.documents import Pause
from nyl.state.model.promotions import PromotionRecord
lazy from nyl.git.merges import squash_commit


class Source(Struct, frozen=True):
    """A run's source commit. `override` is --source. With --worktree, `snapshot` is a commit of the working tree."""

    commit: str
    override: str | None = None
    snapshot: WorktreeSnapshot | None = None
    is_proposal: bool = False
    """Whether the commit is only planned, and never deployed. That applies to a pull request and to its base branch."""
    promotion: PromotionRecord | None = None
    """The record of the promotion that supplied the commit, if any."""
    proposal: Proposal | None = None
    """The planned pull request or push. For a base branch, this is None although `is_proposal` is true."""
    restoration: Restoration | None = None
    """Set if the run only rolls back some units, and leaves the environment at `commit`."""

    @property
    def revision(self) -> str:
        """The name under which nyl's state records the commit: its ID or, with --worktree, the snapshot's ref."""
        return self.snapshot.ref if self.snapshot else self.commit

    @property
    def tip(self) -> str:
        """The last real commit: `commit` or, with --worktree, the commit on which the snapshot is based."""
        return (self.snapshot.base if self.snapshot else None) or self.commit

    @property
    def is_promoted_rollback(self) -> bool:
        """Whether a rollback of a promotion selected the commit."""
        return self.promotion is not None and self.promotion.rollback

    def is_chosen(self, pause: Pause | None) -> bool:
        """Return whether --source or a rollback has selected the commit. `pause` is the environment's."""
        # `nyl status` compares with the commit of an unfinished rollback, although it has no --source.
        is_restored = pause is not None and pause.current_commit == self.commit
        return bool(self.override) or self.is_promoted_rollback or is_restored

    @property
    def worktree(self) -> dict[str, object] | None:
        """The snapshot's fields in reports."""
        snapshot = self.snapshot
        if snapshot is None:
            return None
        return {"snapshot": snapshot.commit, "base": snapshot.base, "ref": snapshot.ref, "files": snapshot.files}

    @property
    def details(self) -> dict[str, object]:
        """The fields that --source and --worktree add to the message of the transition commit."""
        if self.restoration is not None:
            return {"rollback": True}
        override = {"revision": self.override, "commit": self.commit} if self.override is not None else None
        fields = {"sourceOverride": override, "worktreeSource": self.worktree}
        return {name: value for name, value in fields.items() if value is not None}


def watch_sources(workspace: Workspace, environments: Iterable[Environment]) -> None:
    """Add the refs that select and protect the environments' source commits to the first fetch."""
    remote = SourceRemote(workspace)
    if remote.reads_only_local_refs:  # There is no remote, or the command has --local.
        return
    default_branch = remote.default_pattern
    if workspace.config.secrets.uses_sops:
        # A run checks that its secrets are not older than those on the default branch and on the checkout's branch.
        remote.watch([default_branch, *remote.branch_names])
    for environment in environments:
        revision = environment.source.revision
        remote.watch(() if environment.allow_unprotected_source else protected_patterns(remote, environment))
        if revision is not None:
            # A CI job may run after a newer commit has changed `spec.source`. Watch the default branch to detect that.
            remote.watch([default_branch], revision=revision)


def decide_source(workspace: Workspace, environment: Environment, override: str | None) -> Source:
    """Select the source commit. `override` is --source. Raises NYL-SOURCE-MISSING and NYL-SOURCE-UNREACHABLE."""
    remote = SourceRemote(workspace)
    declared = environment.source
    needs_protected_ref = not environment.allow_unprotected_source
    if override is not None:
        source = Source(remote.revision(override), override)
    elif declared.commit is not None and declared.revision is not None:
        source = Source(remote.pinned(declared.commit, declared.revision))
        require_reachable(remote, environment, source.commit, revisions=[declared.revision])
        return source
    elif (revision := declared.revision or declared.commit) is not None:
        source = Source(remote.revision(revision))
    else:
        source = Source(head_commit(workspace))
        if needs_protected_ref:
            # Fetch the last few commits too. A reconcile compares HEAD with the deployed commit, usually one of them.
            workspace.watched_refs.include_recent_history()
    if needs_protected_ref:
        require_reachable(remote, environment, source.commit, revisions=[])
        if any("*" in pattern for pattern in environment.protected_refs or ()):
            # A glob such as `release/*` cannot be watched, so watch the matching refs that probably have the commit.
            remote.watch(likeliest_refs(remote, environment, source.commit))
    return source


def promoted_source(workspace: Workspace, environment: Environment, record: PromotionRecord) -> Source:
    """Fetch and check a promoted commit. Raises NYL-SOURCE-UNREACHABLE."""
    fetch_allowed_commit(SourceRemote(workspace), environment, record.source_commit)
    return Source(record.source_commit, promotion=record)


def head_commit(workspace: Workspace) -> str:
    """Return the checked-out commit. Raises NYL-SOURCE-MISSING."""
    if workspace.head is None:
        raise NylError(
            Code.SOURCE_MISSING,
            "The repository has no commits, but nyl runs from a commit.",
            "commit the project with `git add -A && git commit -m 'Start a project'`, then run nyl again",
        )
    return workspace.head


def as_squashed(workspace: Workspace, source: Source) -> str:
    """Squash the commits of `source.proposal` onto its base. Without a proposal or a base, return `source.commit`.

    Suppose that one commit of a branch gives a unit `deletionPolicy: Retain`, and the next removes the unit. A squash
    merge loses that setting, so the plan must not rely on it.
    """
    proposal = source.proposal
    if proposal is None:
        return source.commit
    base = proposal.base
    if base is None and proposal.branch:
        ref = f"refs/heads/{proposal.branch}"
        base = SourceRemote(workspace).tips(ref).get(ref)
    return squash_commit(workspace.repository, source.commit, base) if base else source.commit


def allowed_tips(workspace: Workspace, environment: Environment) -> Iterator[str]:
    """Yield the commits that an environment may deploy: its source commit, if valid, and each allowed ref's tip."""
    remote = SourceRemote(workspace)
    with suppress(NylError):
        commit = decide_source(workspace, environment, override=None).commit
        # `decide_source` may have trusted this clone's copy of the protected refs, so check the remote's refs too.
        confirm_reachable(workspace, environment)
        yield commit
    patterns = protected_patterns(remote, environment)
    if environment.allow_unprotected_source:
        patterns += ("refs/heads/*",)
    # `tips` fetches its commits. `matching_tips` only lists them, so `has_commit` fetches each, or else drops it.
    literal_tips = remote.tips(*(pattern for pattern in patterns if "*" not in pattern))
    yield from filter(None, map(remote.objects.resolve, literal_tips.values()))
    glob_tips = remote.matching_tips([pattern for pattern in patterns if "*" in pattern])
    yield from filter(remote.has_commit, glob_tips.values())
