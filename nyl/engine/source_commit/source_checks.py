"""Check a run's source commit before any unit is resolved, so that a late job does not roll back a deployment.

CI jobs can run out of order. Suppose that the job of commit 1 starts after commit 2 was deployed. `check_source` stops
the job if commit 2 changed the Environment's `spec.source`, or if the job would deploy an older commit. A
`SourceComparison` pairs the job's source commit with one deployed commit, and fetches their history only if needed.
"""

from collections.abc import Iterator

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.repository.protected_refs import confirm_reachable
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.dead_runs import importable_runs
from nyl.engine.rules.recovery.dead_run_entries import reconciled_commits
from nyl.engine.source_commit.branch_tips import latest_state_commit
from nyl.engine.source_commit.hotfix_warnings import (
    EndedOverride,
    declares_as_recorded,
    find_ended_hotfix,
    find_ended_override,
    override_warning,
)
from nyl.engine.source_commit.outdated_spec_source import SpecSourceHistory, check_spec_source
from nyl.engine.source_commit.source_comparison import Deployed, SourceComparison
from nyl.git import shallow
from nyl.project.resources import EnvironmentSource
from nyl.state.model.documents import DesiredUnit, LifecycleState
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.store import StateStore
lazy from nyl.engine.prepare.states.previews import check_unchanged
lazy from nyl.engine.source_commit.kept_values import kept_value_warnings
lazy from nyl.engine.source_commit.rollback_check import check_rollback


class SourceFindings(Struct, frozen=True):
    """What `check_source` has found about a commit that may be deployed."""

    prepared: PreparedEnvironment
    ended_override: EndedOverride | None = None
    """The hotfix or rollback whose changes the commit takes back."""
    other_warnings: tuple[Diagnostic, ...] = ()
    """For example, that a deployed commit is unavailable."""

    @property
    def warnings(self) -> tuple[Diagnostic, ...]:
        """All warnings, including the one about `ended_override`."""
        if self.ended_override is None:
            return self.other_warnings
        return (*self.other_warnings, override_warning(self.prepared, self.ended_override))


def check_source(
    workspace: Workspace, prepared: PreparedEnvironment, store: StateStore, state: StateSnapshot
) -> SourceFindings:
    """Check a run's source commit against the state and the remote. Call it after reading the state.

    Raises NYL-SOURCE-UNREACHABLE and NYL-SOURCE-SUPERSEDED.
    """
    environment = prepared.environment
    source = prepared.source
    # A branch that was fetched before the state was read may lack a commit that the state shows as deployed. So tell
    # `watched_refs`, which tracks fetches, that the state has been read. It then treats only later fetches as fresh.
    workspace.watched_refs.states.update((state.desired_commit, latest_state_commit(state)))
    # Fail if a force push has dropped the source commit since it was selected.
    confirm_reachable(workspace, environment)
    # A preview runs the commit that its state records, so check only that no other command has changed that record.
    if environment.is_preview:
        check_unchanged(environment, state)
        return SourceFindings(prepared)
    # If --worktree deploys uncommitted files, check their `base`, which is the checked-out commit.
    uncommitted = source.snapshot
    commit = uncommitted.base if uncommitted else source.commit
    if commit is None:  # The repository has no commits.
        return SourceFindings(prepared)
    if source.restoration is not None:  # The commit is already deployed.
        return SourceFindings(prepared)
    # If the user chose the commit with --source, a rollback is allowed. Only warn if the environment *keeps* a promoted
    # value, such as an image from dev, although the chosen commit would produce another value.
    if source.override is not None:
        return SourceFindings(prepared, other_warnings=kept_value_warnings(workspace, prepared, state))
    # A proposal, such as a pull request, is only planned and cannot roll back. Warn if its merge would undo a hotfix.
    if source.is_proposal:
        return SourceFindings(prepared, find_ended_hotfix(workspace, prepared, store, state))
    # A promoted commit comes from the state, so it is never outdated. Only warn if it undoes a --source deployment.
    if environment.source.promotion_path:
        return SourceFindings(prepared, find_ended_override(workspace, prepared, store, state))
    warnings = _check_deployed_commits(workspace, prepared, store, state, commit)
    return SourceFindings(prepared, find_ended_override(workspace, prepared, store, state), tuple(warnings))


def _check_deployed_commits(
    workspace: Workspace, prepared: PreparedEnvironment, store: StateStore, state: StateSnapshot, commit: str
) -> list[Diagnostic]:
    """Raise NYL-SOURCE-SUPERSEDED if `commit` would roll back a deployed commit. Warn if that cannot be checked."""
    environment = prepared.environment
    remote = SourceRemote(workspace)
    # --worktree deploys the working tree, whatever `spec.source` selects.
    is_worktree = prepared.source.snapshot is not None
    declared = EnvironmentSource() if is_worktree else environment.source
    promoted_commits = {path: record.source_commit for path, record in state.promotions.items()}
    spec_source = SpecSourceHistory(workspace, remote, environment.name, declared, promoted_commits)
    warnings = []
    for deployed in _deployed_commits(workspace, store, state, prepared.source.commit):
        comparison = SourceComparison(workspace, remote, environment, commit, deployed)
        warning = _check_comparison(comparison, spec_source, prepared, state)
        if warning is not None and warning not in warnings:
            warnings.append(warning)
    return warnings


def _deployed_commits(
    workspace: Workspace, store: StateStore, state: StateSnapshot, source_commit: str
) -> Iterator[Deployed]:
    """Yield the commit that the state records as deployed and those of dead runs, except `source_commit` itself."""
    # A dead run may have deployed a newer commit than the one that the state records.
    dead_run_commits = reconciled_commits(importable_runs(state, workspace.clock.now()))
    # Map each deployed commit to the commit of nyl's state that records it, or to None for a dead run's commit.
    state_commits: dict[str, str | None] = dict.fromkeys(dead_run_commits)
    if state.environment_record is not None:
        state_commits[state.environment_record.source_commit] = state.desired_commit
    for commit, state_commit in state_commits.items():
        if commit and commit != source_commit:
            base_commit = store.access.base_commit(commit)  # This changes only a commit from --worktree.
            yield Deployed(base_commit, store, state_commit)


def _check_comparison(
    comparison: SourceComparison, spec_source: SpecSourceHistory, prepared: PreparedEnvironment, state: StateSnapshot
) -> Diagnostic | None:
    missing_history_warning = check_spec_source(spec_source, comparison)  # Raises if `spec.source` is outdated.
    # If `spec.source.commit` pins the commit, a rollback is intended. If the source commit contains the deployed one,
    # there is no rollback. In both cases the history does not matter, so the warning is dropped too.
    if spec_source.declared.commit is not None or comparison.contains_deployed:
        return None
    # Save a fetch of the history if the commit is a branch's tip and changes nothing, since it cannot roll back.
    if _is_tip_without_deployed_history(comparison) and _would_change_nothing(prepared, state):
        return missing_history_warning
    return check_rollback(comparison, spec_source.declared.revision) or missing_history_warning


def _is_tip_without_deployed_history(comparison: SourceComparison) -> bool:
    """Return whether the source commit is a remote tip, and the clone lacks the history of the recorded deployment."""
    if not comparison.deployed.state_commit:
        return False  # A dead run's deployment is not recorded, so `_would_change_nothing` cannot see its changes.
    workspace = comparison.workspace
    deployed = comparison.deployed.commit
    is_cut_off = deployed in shallow.boundary(workspace.repository) or workspace.objects.resolve(deployed) is None
    return is_cut_off and workspace.watched_refs.is_tip(comparison.commit)


def _would_change_nothing(prepared: PreparedEnvironment, state: StateSnapshot) -> bool:
    """Return whether the source commit is known to have the recorded Environment and units, and needs no record."""
    record = state.environment_record
    if record is None:
        return False
    # An environment that has attestations or is promoted from records a version even for a commit without changes.
    records_versions = prepared.can_settle
    if records_versions:
        return False
    if record.document != prepared.environment.document:
        return False
    if set(record.ownership) != prepared.units.keys():
        return False
    return all(_is_unit_unchanged(prepared, name, state.desired.get(name)) for name in prepared.units)


def _is_unit_unchanged(prepared: PreparedEnvironment, name: str, desired: DesiredUnit | None) -> bool:
    unit = prepared.units[name]
    if desired is None or desired.lifecycle is not LifecycleState.ACTIVE:
        return False
    if (desired.unit.api_version, desired.unit.kind) != (unit.rendered.api_version, unit.rendered.kind):
        return False
    if not declares_as_recorded(prepared, desired):
        return False
    # A unit's `fingerprint` command or its driver's `complete` method adds inputs that are not known yet.
    return desired.inputs.fingerprint is None and not hasattr(unit.driver, "complete")
