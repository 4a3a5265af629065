"""Read an environment's deployed commit and pause, and the ancestry that pauses and repairs depend on."""

from collections.abc import Iterable
from contextlib import suppress
from functools import cache, partial

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.dead_runs import interrupted_reconciles, running_reconciles
from nyl.engine.rules.rollbacks.pauses import Move, SourcePosition, override_after
from nyl.git.history import is_known_ancestor, precedes
from nyl.project.resources import Environment, EnvironmentSource
from nyl.state.model.coordination import RunRecord
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.engine.rules.rollbacks.cautions import DeployedVersion


class SourceAncestry(Struct, frozen=True):
    """Compares source commits. A shallow clone fetches their history, which can raise NYL-REMOTE-UNAVAILABLE."""

    workspace: Workspace
    source: EnvironmentSource

    def is_older(self, commit: str, other: str) -> bool:
        """Return whether `commit` is an ancestor of a different commit. A commit that no longer exists has none."""
        repository = self.workspace.repository
        if commit == other or is_known_ancestor(repository, other, commit):
            return False
        return bool(precedes(repository, SourceRemote(self.workspace).refs, commit, other, ()))

    def is_merged(self, commit: str) -> bool:
        """Return whether the branch that the environment follows contains a commit."""
        return any(commit == tip or self.is_older(commit, tip) for tip in self._tips())

    def is_tip(self, commit: str) -> bool:
        """Return whether a commit is the newest one on that branch. Offline, a stale clone could only guess."""
        return not self.workspace.is_local and set(self._tips()) == {commit}

    def _tips(self) -> list[str]:
        if self.source.commit or self.source.promotion_path:
            return []
        remote = SourceRemote(self.workspace)
        if self.source.revision:
            return remote.revision_tips(self.source.revision)
        return remote.current_tips(remote.default_pattern)


def read_source_position(workspace: Workspace, environment: Environment, snapshot: StateSnapshot) -> SourcePosition:
    """Return the recorded position, advanced by any interrupted runs, such as a cancelled rollback."""
    return _position_after(interrupted_reconciles(snapshot, workspace.clock.now()), workspace, environment, snapshot)


def read_latest_position(workspace: Workspace, environment: Environment, snapshot: StateSnapshot) -> SourcePosition:
    """Like `read_source_position`, but also count a run that is in progress, such as a rollback that takes an hour."""
    now = workspace.clock.now()
    runs = (*interrupted_reconciles(snapshot, now), *running_reconciles(snapshot, now))
    return _position_after(runs, workspace, environment, snapshot)


def _position_after(
    runs: Iterable[RunRecord], workspace: Workspace, environment: Environment, snapshot: StateSnapshot
) -> SourcePosition:
    # A preview's commit is always chosen, and no merge deploys it.
    if environment.is_preview:
        return SourcePosition()
    record = snapshot.environment_record
    position = SourcePosition(record.source_commit if record else None, snapshot.override)
    ancestry = SourceAncestry(workspace, environment.source)
    for run in runs:
        move = Move(
            run.source_commit,
            run.run,
            run.chosen_by or "",
            run.started_at,
            is_chosen=run.chosen_by is not None,
            is_partial=True,
            promotion_sequence=snapshot.promotion_sequence,
        )
        position = SourcePosition(move.commit, override_after(position, move, ancestry))
    return position


def deployed_version(workspace: Workspace, environment: Environment, snapshot: StateSnapshot) -> DeployedVersion:
    """Return the facts for a caution. A failed fetch raises no error, because it must not hide the report."""
    try:
        override = read_source_position(workspace, environment, snapshot).override
    except NylError:
        override = snapshot.override
    promotion = snapshot.promotions.get(environment.source.promotion_path or "")
    is_in_source = cache(partial(_is_in_source, SourceAncestry(workspace, environment.source), promotion))
    return DeployedVersion(environment, override, promotion, snapshot.desired, is_in_source)


def _is_in_source(ancestry: SourceAncestry, promotion: PromotionRecord | None, commit: str) -> bool:
    pinned = promotion.source_commit if promotion else ancestry.source.commit
    with suppress(NylError):
        if pinned is None:
            return ancestry.is_merged(commit)
        return commit == pinned or ancestry.is_older(commit, pinned)
    return False
