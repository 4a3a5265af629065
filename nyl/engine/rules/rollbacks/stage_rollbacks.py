"""Decide whether the rollback of an earlier stage stops a later one.

Suppose that a merge deploys v2 to `staging`, and a person returns to v1 while the job of `prod` waits for its reviewer.
That job then stops, and so does the job of every later merge, until the rollback of `staging` ends. After
`nyl rollback --unit cart`, only a job that changes `cart` stops.

An environment that has already run v2 has nothing left to protect. A rollback that no one ends therefore stops one
release, or one for each unit that it restored.
"""

from collections.abc import Iterable, Iterator, Mapping, Set

from msgspec import Struct

from nyl.engine.rules.executions.rollback_holds import has_restored_version, is_rolled_back_unit
from nyl.engine.rules.rollbacks.pauses import Ancestry, contains, has_removed_changes
from nyl.state.model.documents import DesiredUnit, Hold, ObservedUnit, Pause
from nyl.state.model.snapshot import StateSnapshot
lazy from nyl.engine.rules.rollbacks.pause_progress import restored_units, units_with_undone_release


class PausedStage(Struct, frozen=True):
    """The rollback of a whole stage."""

    stage: str
    pause: Pause
    units: frozenset[str] = frozenset()
    """The units that it has restored, or has yet to restore."""

    @property
    def removed_commit(self) -> str:
        """The commit that was deployed before the rollback."""
        return self.pause.removed_commit

    @property
    def restored_commit(self) -> str:
        """The commit to which the stage returns."""
        return self.pause.restored_commit


class RolledBackUnit(Struct, frozen=True):
    """The rollback of one unit in a stage."""

    stage: str
    unit: str
    hold: Hold
    removed_commit: str
    """The first commit with the version that the hold keeps out."""
    restored_commit: str | None
    """The commit of the restored version, or None if that version is not known to have run."""


type StageRollback = PausedStage | RolledBackUnit


class LaterStage(Struct, frozen=True):
    """The facts about a run that an earlier stage's rollback may stop."""

    commit: str
    edited: Set[str]
    """The units that the run adds, removes, or deploys with another declaration or other files."""
    deployed: Mapping[str, str]
    """Unit -> the commit of its last successful execution."""
    pause: Pause | None
    """The environment's own pause."""


def paused_stage(stage: str, pause: Pause, snapshot: StateSnapshot, ancestry: Ancestry) -> PausedStage:
    """Describe the pause of a stage whose state is `snapshot`."""
    units = restored_units(pause, snapshot) | units_with_undone_release(pause, snapshot, ancestry)
    return PausedStage(stage, pause, frozenset(units))


def rolled_back_units(
    stage: str, desired: Mapping[str, DesiredUnit], observed: Mapping[str, ObservedUnit]
) -> Iterator[RolledBackUnit]:
    """Yield a stage's rolled-back units, except those whose source has been reverted to the restored version."""
    for name, document in desired.items():
        hold = document.hold
        if hold is None or not is_rolled_back_unit(document):
            continue
        if not has_restored_version(document, observed.get(name)):
            # While the unit still runs the broken version, the source may have no pending change.
            removed = hold.pending or document
            yield RolledBackUnit(stage, name, hold, removed.source_commit, restored_commit=None)
        elif hold.pending is not None:
            yield RolledBackUnit(stage, name, hold, hold.pending.source_commit, document.source_commit)


def stops_stage(rollback: StageRollback, run: LaterStage, ancestry: Ancestry) -> bool:
    """Return whether a run could deploy the release that an earlier stage has rolled back."""
    removed = rollback.removed_commit
    if not has_removed_changes(run.commit, removed, rollback.restored_commit, ancestry):
        return False
    # Both environments were rolled back from that release. The person who ends this one's pause vouches for the fix.
    if run.pause is not None and contains(run.pause.removed_commit, removed, ancestry):
        return False

    def has_run_release(units: Iterable[str]) -> bool:
        commits = {run.deployed[name] for name in units if name in run.deployed}
        return any(contains(commit, removed, ancestry) for commit in commits)

    if isinstance(rollback, RolledBackUnit):
        return rollback.unit in run.edited and not has_run_release([rollback.unit])
    if run.edited and not has_run_release(run.deployed):
        return True
    # `--unit portal` may have deployed a part of the release, so each unit of the rollback must have run it too.
    return not all(has_run_release([name]) for name in rollback.units & run.edited)
