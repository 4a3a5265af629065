"""Pause an environment's deployments after a rollback.

Suppose that a merge deploys v2, and a person returns to v1 with `--source`. The branch still contains v2, so any merge
would deploy it again. nyl therefore stores a pause, and runs stop until a person ends it.

A reconcile without --source is *ordinary*. One with --source records an *override* in the state, which here contains:

    source_commit      v1    the commit that --source deployed
    ordinary_commit    v2    the commit of the last ordinary reconcile
    pause                    None unless a rollback is in effect
      removed_commit   v2
      restored_commit  v1
      current_commit   v1    changes with a later hotfix, and is None if only some units ran

`override_after` builds the override, and `stops_run` enforces the pause. `is_overtaken` also stops a rollback that was
approved so late that it would replace a newer deployment.

| Event | The pause |
| --- | --- |
| `--source v1`, even if its units wait or fail | Starts |
| `--source` with v1 again, with an unmerged hotfix, or with an even older commit | Remains |
| The re-run of a job that was planned before the rollback | Remains, because the job is stopped |
| A deployment of v2, a later commit of the branch or its tip | Ends, unless --unit leaves changes undeployed |
| A run without changes in a checkout of the hotfix | Remains |
| A revert that leaves nothing to deploy | Ends, unless a held unit has a pending change |
| A merge without changes, while the rollback has restored no unit | Remains, because the job is stopped |
"""

from typing import Protocol

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.state.model.documents import Pause, SourceOverride


class Ancestry(Protocol):
    """Facts about source commits. Reading one may fetch."""

    def is_older(self, commit: str, other: str) -> bool:
        """Return whether `commit` is an ancestor of a different commit."""

    def is_merged(self, commit: str) -> bool:
        """Return whether the branch that the environment follows contains a commit."""

    def is_tip(self, commit: str) -> bool:
        """Return whether a commit is the newest one on that branch."""


class SourcePosition(Struct, frozen=True):
    """An environment's deployed commit, and the override that is in effect."""

    commit: str | None = None
    override: SourceOverride | None = None

    @property
    def pause(self) -> Pause | None:
        """The environment's pause, if any."""
        return self.override.pause if self.override else None


class Move(Struct, frozen=True):
    """A reconcile that moves the environment to `commit`."""

    commit: str
    run: str
    by: str
    at: Instant
    is_chosen: bool = False
    """Whether --source selected the commit."""
    is_pinned: bool = False
    """Whether `source.commit` or a promotion selected the commit. Either can go back on purpose."""
    is_partial: bool = False
    """Whether the run leaves out units that have changes, as --unit can."""
    promotion_sequence: int = 0
    """The number of the environment's newest promotion."""


def override_after(before: SourcePosition, move: Move, ancestry: Ancestry) -> SourceOverride | None:
    """Return the override that a reconcile records, or None. An ordinary run reads `ancestry` only during a pause."""
    pause = before.pause
    if pause is not None and not _ends_pause(pause, move, ancestry):
        continued = _continued_pause(pause, move, ancestry)
        return SourceOverride(move.commit, ordinary_commit=pause.removed_commit, pause=continued)
    # From here on, there was no pause, or this run ends it. A run that ends a pause never starts the next one.
    if not move.is_chosen:  # Outside a pause, only --source records an override.
        return None
    ordinary = _last_ordinary_commit(before, ancestry)
    if pause is None and ordinary is not None and ancestry.is_older(move.commit, ordinary):
        # --source goes back, which starts a pause. But if it goes back to the tip, the newer commit was on a feature
        # branch. The next merge would not deploy that commit again, so no pause is needed.
        if ancestry.is_tip(move.commit):
            return SourceOverride(move.commit, ordinary_commit=move.commit, partial=_partial_field(before, move))
        return SourceOverride(move.commit, ordinary_commit=ordinary, pause=_new_pause(ordinary, move))
    # Any other --source, such as a hotfix, is recorded without a pause.
    return SourceOverride(move.commit, ordinary_commit=ordinary, partial=_partial_field(before, move))


def as_partial(override: SourceOverride) -> SourceOverride:
    """Record that a unit does not run the override's commit, so that no repair deploys that commit to all units."""
    if override.pause is not None:
        return replace(override, pause=replace(override.pause, current_commit=None))
    return replace(override, partial=True)


def continues_override(before: SourcePosition, move: Move, ancestry: Ancestry, *, has_work: bool) -> bool:
    """Return whether a plain run of an unmerged commit, as in a checkout of the hotfix, counts as one with --source.

    It would otherwise end the override, although the branch still has the broken release or lacks the hotfix.
    """
    override = before.override
    if override is None or move.is_chosen or move.is_pinned or ancestry.is_merged(move.commit):
        return False
    if override.pause is not None:
        # A release branch is never merged. It ends the pause with a revert, or with changes that a person has allowed.
        return not has_work and not contains(move.commit, override.pause.removed_commit, ancestry)
    if not has_work:
        return True
    # A second commit on the hotfix's branch is a hotfix too, unless the last release came from a release branch.
    ordinary = override.ordinary_commit
    follows_branch = ordinary is not None and ancestry.is_merged(ordinary)
    return follows_branch and contains(move.commit, override.source_commit, ancestry)


def returns_to_source(before: SourcePosition, move: Move, ancestry: Ancestry) -> bool:
    """Return whether a run moves from a hotfix to the environment's source. A checkout of the hotfix does not count."""
    if before.override is None or before.pause is not None or move.is_chosen:
        return False
    return move.is_pinned or ancestry.is_merged(move.commit)


def stops_run(pause: Pause | None, *, undoes_rollback: bool, promotion_sequence: int) -> bool:
    """Return whether a pause stops a run that no person has allowed.

    A run `undoes_rollback` if it has changes to deploy, including those of held units, or if the rollback has yet to
    restore a unit. `promotion_sequence` is the number of the newest promotion.
    """
    if pause is None:
        return False
    is_new_promotion = promotion_sequence > pause.promotion_sequence
    return undoes_rollback and not is_new_promotion


def is_overtaken(commit: str, planned_against: str, deployed: str) -> bool:
    """Return whether a third commit is deployed: neither `commit` nor the one that its plan was made against.

    An earlier attempt of the same deployment may already have recorded `commit`.
    """
    return deployed not in (planned_against, commit)


def is_rolled_back(commit: str, pause: Pause, ancestry: Ancestry) -> bool:
    """Return whether a commit has changes that a rollback removed. A hotfix of the restored commit has none."""
    return has_removed_changes(commit, pause.removed_commit, pause.restored_commit, ancestry)


def has_removed_changes(commit: str, removed: str, restored: str | None, ancestry: Ancestry) -> bool:
    """Like `is_rolled_back`, for a rollback between two commits. If `restored` is unknown, any older commit counts."""
    if commit == restored:
        return False
    if contains(commit, removed, ancestry):
        return True
    if not ancestry.is_older(commit, removed):
        return False
    # The commit is between the restored and the removed one.
    return restored is None or not ancestry.is_older(commit, restored)


def contains(commit: str, other: str, ancestry: Ancestry) -> bool:
    """Return whether `commit` is `other`, or one of its descendants."""
    return commit == other or ancestry.is_older(other, commit)


def _partial_field(before: SourcePosition, move: Move) -> bool | None:
    """Return whether --unit has left some of the commit's changes undeployed, or None if that is unknown."""
    # If --source has already deployed this commit, repairing one unit with --unit does not make that deployment
    # partial, so keep the stored value. An override that was written during a pause or by nyl 0.7.0 stores None.
    if move.is_partial and before.override is not None and before.commit == move.commit:
        return before.override.partial
    return move.is_partial


def _ends_pause(pause: Pause, move: Move, ancestry: Ancestry) -> bool:
    """Return whether a run ends a pause. After a rollback from v2 to v1, a complete deployment of v2 or v3 does."""
    removed = pause.removed_commit
    if move.is_partial:
        return False
    if move.is_chosen:
        # With --source, an unmerged fix does not count, because the branch would still deploy the broken version.
        supersedes_rollback = contains(move.commit, removed, ancestry) and ancestry.is_merged(move.commit)
    elif move.is_pinned:  # `source.commit` or a promotion selects its commit on purpose, even an older one.
        supersedes_rollback = True
    else:
        # The rerun of an older commit's job must not end the pause, because the branch may still be broken.
        supersedes_rollback = not ancestry.is_older(move.commit, removed)
    # Deploying the tip also ends the pause, because the removed commit may be on a branch that is never merged.
    return supersedes_rollback or ancestry.is_tip(move.commit)


def _continued_pause(pause: Pause, move: Move, ancestry: Ancestry) -> Pause:
    """Return the pause after a run that does not end it, such as a repeated or second rollback, or a hotfix."""
    if move.commit == pause.current_commit:
        return pause
    # A second rollback gives the pause a new `run`, so that an approval from before it no longer counts.
    is_second_rollback = move.is_chosen and ancestry.is_older(move.commit, pause.removed_commit)
    if not is_second_rollback:
        return replace(pause, current_commit=None if move.is_partial else move.commit)
    if move.is_partial:
        # After a rollback to v1, `--source v0 --unit db` may be just a repair of `db`, so v1 stays `restored_commit`.
        return replace(pause, run=move.run, current_commit=None, promotion_sequence=move.promotion_sequence)
    return _new_pause(pause.removed_commit, move)


def _new_pause(removed: str, move: Move) -> Pause:
    return Pause(
        run=move.run,
        by=move.by,
        at=move.at,
        removed_commit=removed,
        restored_commit=move.commit,
        current_commit=None if move.is_partial else move.commit,
        promotion_sequence=move.promotion_sequence,
    )


def _last_ordinary_commit(before: SourcePosition, ancestry: Ancestry) -> str | None:
    """Return the commit of the last deployment without --source, or of a merged hotfix, or else None."""
    override = before.override
    if override is None:
        return before.commit
    ordinary = override.ordinary_commit
    if ordinary is None or override.pause is not None:
        return ordinary
    # A hotfix that --source deployed counts as ordinary once it is merged, even if no run has followed the merge.
    if ancestry.is_merged(override.source_commit):
        return override.source_commit
    return ordinary
