"""Find the rollbacks of earlier stages that stop a run, as `engine/rules/rollbacks/stage_rollbacks.py` describes.

Suppose that `staging` was rolled back from v2, and that `prod` is about to deploy v2. Its state shows the pause. If
`staging` has since deployed the fix v3, the job of v2 is late, and only the state's history shows the rollback.

After `nyl rollback --unit cart`, a person merges the fix, and then resumes `cart`. Until that fix is deployed, no hold
stops the job of an older commit. Such a late job therefore also reads its own environment's history.

Only a run with changes reads these states.
"""

from collections.abc import Mapping, Set
from functools import cached_property

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic, NylError
from nyl.engine.model.unit_graph import cycle_of
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.read_files import reads_at, runs_for_reads
from nyl.engine.prepare.history.unit_versions import UnitVersions
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.states import States
from nyl.engine.resolution.resolver import Resolver
from nyl.engine.rules.promotions.stages import earlier_stages
from nyl.engine.rules.rollbacks.stage_messages import StageStop, unchecked_stage_warning
from nyl.engine.rules.rollbacks.stage_rollbacks import (
    LaterStage,
    RolledBackUnit,
    StageRollback,
    paused_stage,
    rolled_back_units,
    stops_stage,
)
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.run.newer_tip import NewerTip
from nyl.engine.run.own_inputs import OwnInputs
from nyl.engine.source_commit.positions import SourceAncestry, read_latest_position
from nyl.project.resources import Environment
from nyl.state.model.documents import Pause
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.store import StateStore
lazy from nyl.engine.prepare.environments.validation import environment_producers
lazy from nyl.engine.rules.rollbacks.pause_progress import deployed_commits
lazy from nyl.engine.source_commit.past_rollbacks import past_rollbacks


class EarlierStages(Struct, frozen=True):
    """The effect of the earlier stages on a run."""

    stops: tuple[StageStop, ...] = ()
    warnings: tuple[Diagnostic, ...] = ()
    """One for each stage that could not be checked."""


def check_earlier_stages(
    states: States, own: OwnInputs, resolver: Resolver, changing: Set[str], pause: Pause | None, tip: NewerTip | None
) -> EarlierStages:
    """Return the rollbacks that stop a run.

    `changing` has its units with work, and `pause` is its own pause. `tip` is None unless the branch has moved on.
    """
    prepared = own.prepared
    outdated = {name for name in changing if not _repeats_execution(name, resolver)}
    if not outdated or not _follows_branch(prepared):
        return EarlierStages()
    project = states.workspace.worktree
    stages = earlier_stages(project, prepared.name, dict.fromkeys(project.declared, frozenset[str]()))
    read = states.read_all(project.declared[stage] for stage in stages) if stages else {}
    check = _Check(states, own, resolver.ledger, outdated, pause, tip)
    stops: list[StageStop] = []
    errors = {}
    for name, state in read.items():
        if isinstance(state, NylError):
            errors[name] = state
            continue
        try:
            stops += check.stops_of(project.declared[name], *state)
        except NylError as error:
            errors[name] = error
    warnings = tuple(unchecked_stage_warning(prepared.name, name, error) for name, error in errors.items())
    own_stops = check.resumed_units(prepared.environment, states.store(prepared.environment), resolver.ledger.snapshot)
    return EarlierStages((*_without_consumers(states.workspace, prepared.name, stops), *own_stops), warnings)


class _Check(Struct, frozen=True, dict=True):
    """Compares one run with the earlier stages."""

    states: States
    own: OwnInputs
    ledger: Ledger
    outdated: Set[str]
    pause: Pause | None
    tip: NewerTip | None

    @cached_property
    def _run(self) -> LaterStage:
        """The run's facts. Finding them may render a chart again, so an ordinary release skips that."""
        edited = {name for name in self.outdated if _is_edited(name, self.own, self.ledger)}
        return LaterStage(self.own.prepared.source.commit, edited, deployed_commits(self.ledger.snapshot), self.pause)

    def stops_of(self, stage: Environment, store: StateStore, snapshot: StateSnapshot) -> list[StageStop]:
        """Return the rollbacks of one stage that stop the run. Raises NylError if its history is unreadable."""
        workspace = self.states.workspace
        ancestry = SourceAncestry(workspace, stage.source)
        position = read_latest_position(workspace, stage, snapshot)
        current: list[StageRollback] = list(rolled_back_units(stage.name, snapshot.desired, snapshot.observed))
        if position.pause is not None:
            current.append(paused_stage(stage.name, position.pause, snapshot, ancestry))
        if stops := [StageStop(each) for each in current if stops_stage(each, self._run, ancestry)]:
            return stops
        is_late = position.commit is not None and ancestry.is_older(self.own.prepared.source.commit, position.commit)
        if not is_late:
            return self.resumed_units(stage, store, snapshot)
        for rollback in past_rollbacks(store, snapshot, self._run, ancestry):
            if not stops_stage(rollback, self._run, ancestry):
                continue
            if not self._has_accepted_version(rollback, snapshot, ancestry):
                return [StageStop(rollback, newer_commit=position.commit)]
        return []

    def resumed_units(self, stage: Environment, store: StateStore, snapshot: StateSnapshot) -> list[StageStop]:
        """Return the units that were resumed for a fix which is not deployed yet, and which the run's commit lacks."""
        if self.tip is None:
            return []
        ancestry = SourceAncestry(self.states.workspace, stage.source)
        rollbacks = past_rollbacks(store, snapshot, self._run, ancestry)
        resumed = {each.unit: each for each in rollbacks if isinstance(each, RolledBackUnit)}
        stops = []
        for unit, rollback in resumed.items():
            # If the tip has the same version, the person has resumed that one, as after a false alarm.
            if not stops_stage(rollback, self._run, ancestry) or not self.tip.may_change(unit):
                continue
            # A rollback from v3 to v1 has undone v2 too.
            is_between = ancestry.is_older(self._run.commit, rollback.removed_commit)
            has_version_between = is_between and not self._has_accepted_version(rollback, snapshot, ancestry)
            if has_version_between or self._has_version_of(rollback.removed_commit, unit):
                stops.append(StageStop(rollback, newer_commit=self.tip.commit))
        return stops

    def _has_accepted_version(self, rollback: StageRollback, snapshot: StateSnapshot, ancestry: SourceAncestry) -> bool:
        """Return whether the run deploys the version that a unit's rollback restored, or that has replaced it."""
        if not isinstance(rollback, RolledBackUnit):
            return False
        commits = [rollback.restored_commit]
        # If the rollback has failed, the stage still runs one of the commits that it was to undo.
        running = deployed_commits(snapshot).get(rollback.unit)
        if running and ancestry.is_older(rollback.removed_commit, running):
            commits.append(running)
        return any(self._has_version_of(commit, rollback.unit) for commit in commits if commit)

    def _has_version_of(self, commit: str, unit: str) -> bool:
        """Return whether the run is known to deploy a unit as another commit declares it."""
        workspace = self.states.workspace
        prepared = self.own.prepared
        # A publication's fix, for example, can be in any file.
        if unit not in prepared.units or prepared.has_fingerprint(unit):
            return False
        if not SourceRemote(workspace).has_commit(commit):
            return False
        versions = UnitVersions(workspace, prepared.name)
        if unit not in versions.units_at(commit):
            return False
        if versions.version(unit, commit) != versions.version(unit, prepared.source.commit):
            return False
        return self._reads_at(commit, unit) == self._reads_at(prepared.source.commit, unit)

    def _reads_at(self, commit: str, unit: str) -> Mapping[str, str]:
        """Return the blob IDs of the files outside `spec.files` whose edits run a unit."""
        receipt = self.ledger.receipt_of(unit)
        if receipt is None or not receipt.reads or not runs_for_reads(self.own.prepared.units[unit]):
            return {}
        return reads_at(receipt.reads, self.states.workspace.content(commit).entries)


def _repeats_execution(name: str, resolver: Resolver) -> bool:
    """Return whether a unit would run with the inputs of its receipt, as in a reapply, a repair or a rotation."""
    resolution = resolver.resolutions.get(name)
    receipt = resolver.ledger.receipt_of(name)
    return resolution is not None and receipt is not None and resolution.key == receipt.execution_key


def _follows_branch(prepared: PreparedEnvironment) -> bool:
    """Return whether a merge has selected the commit. A person has chosen any other, or a promotion has checked it."""
    source = prepared.source
    declared = prepared.environment.source
    is_chosen = source.override or source.snapshot or source.restoration
    return not (is_chosen or declared.commit or declared.promotion_path)


def _is_edited(name: str, own: OwnInputs, ledger: Ledger) -> bool:
    """Return whether the commit changes a unit. A producer's new output does not count."""
    unit = own.prepared.units.get(name)
    if unit is None:
        return True
    if own.has_fingerprint(unit):  # A publication, for example, can read any file.
        return not own.is_deployed(name, ledger)
    has_changed_reads = bool(own.reads.changed(name, ledger.receipt_of(name)))
    return has_changed_reads or own.version(name) != own.deployed_version(name, ledger)


def _without_consumers(workspace: Workspace, environment: str, stops: list[StageStop]) -> tuple[StageStop, ...]:
    """Omit the stages that are in fact deployed later, because they read from the environment.

    If `dev` reads from `network`, its fix may need a change there. This renders every environment, so it comes last.
    """
    if not stops:
        return ()
    producers = environment_producers(workspace)
    if cycle_of(producers):
        return tuple(stops)
    earlier = earlier_stages(workspace.worktree, environment, producers)
    return tuple(stop for stop in stops if stop.rollback.stage in earlier)
