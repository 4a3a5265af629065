"""Add the commands that roll back a failed deployment to the reports of `status` and `reconcile`.

Suppose that v1 was deployed, and a unit fails in v2. The failing units and their dependencies are the *suspects*.
`with_incident` searches the history for the *good run*: the last one that had no failure and left the suspects
deployed. The history calls such a run *complete*. The environment's report, its *section*, then gets an `Incident` with
the commands that restore v1. The commands skip the *forward-only* units, such as migrations, with `forwardOnly: true`.

`status` keeps showing the commands in two cases in which no unit is marked as failed any longer:

* The rollback to v1 has run, but left units waiting.
* `nyl recover --retry` has cleared the failure, but the unit has not succeeded since.

If the rollback has restored every unit, there is no incident, even if a test still fails.
"""

from collections.abc import Iterable, Mapping, Set
from contextlib import suppress
from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.commands.incidents.deployment_history import DeploymentHistory, RecordedRun
from nyl.engine.commands.incidents.removed_paths import unrestorable_values
from nyl.engine.model.results import AttestationStatus, EnvironmentReport, Incident, Result
from nyl.engine.model.unit_graph import reachable
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.environments.promotions import with_renamed_path
from nyl.engine.prepare.environments.secrets_files import SecretsFile
from nyl.engine.prepare.units.units import CheckedUnit, recovery_policy
from nyl.engine.promotion.states import SettledVersions
from nyl.engine.rules.advice.repeat_commands import rollback_range
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.recovery.steps import units_with_rejected_state
from nyl.engine.rules.rollbacks.advice import unit_rollback_advice
from nyl.engine.rules.rollbacks.rollbacks import RollbackTarget, with_rollback, with_shortcut
from nyl.engine.rules.rollbacks.unrestored_values import removed_path_warning
from nyl.engine.rules.runs.deployment import failed_executions, units_with_unfinished_attempts
from nyl.engine.rules.runs.ledger import Ledger
from nyl.engine.run.recorded_survey import survey_recorded
from nyl.engine.source_commit.positions import SourceAncestry
from nyl.project.resources import Environment
from nyl.project.units import is_forward_only
from nyl.state.model.documents import Condition, ConditionState
from nyl.state.model.snapshot import StateSnapshot
from nyl.state.storage.snapshot_reader import read_at_commits
from nyl.units.driver import RecoveryPolicy

_IDLE_RESULTS = {
    DecisionStatus.CURRENT: Result.CURRENT,
    DecisionStatus.DRIFTED: Result.DRIFTED,
    DecisionStatus.HELD: Result.HELD,
}
"""The statuses in which a unit has no work waiting, and the result that a run reports for each."""


def with_incident(
    invocation: Invocation,
    prepared: PreparedEnvironment,
    ledger: Ledger,
    section: EnvironmentReport,
    failed_commit: str | None,
    *,
    needs_import: bool = False,
    has_failed: bool = True,
    selected: Set[str] = frozenset(),
) -> EnvironmentReport:
    """Add the good run and the rollback to a failed environment's section.

    * `failed_commit` is the failed run's source commit, if the history lacks that run, such as a dead one.
    * `selected` has the units in the report of the reconcile that has just failed. It is empty for `status`.
    * `needs_import` means that a dead run is not imported yet.
    * `has_failed` is false if no unit is marked as failed any longer, after a rollback or `nyl recover --retry`. The
      section then changes only if there is a run to restore.

    History that cannot be read is reported as unknown, because an error must not hide the failure itself.
    """
    environment = prepared.environment
    # A preview has no rollback, because only `nyl preview up` deploys it.
    if environment.is_preview:
        return section
    failing = _failing_units(ledger, section)  # can have units even if `has_failed` is false
    # The remote's history lacks the work of --local runs, so the search could offer a broken run as the good one.
    if _failed_only_in_local_runs(ledger, failing):
        return section

    # 1. Find the good run. This creates the incident, and the later steps add fields to it.
    history = open_history(invocation, environment, ledger.snapshot)
    suspects = _suspected_units(prepared, ledger, failing)
    forward_only = sorted(name for name, unit in prepared.units.items() if is_forward_only(unit.rendered.spec))
    incident, good_run = _search_history(
        history, section, failed_commit, failing, suspects, forward_only, has_failed=has_failed
    )
    incident = replace(incident, needs_import=needs_import, forward_only=tuple(forward_only))
    section_without_rollback = _section_with(section, incident) if has_failed else section
    if good_run is None:
        return section_without_rollback

    # 2. Build the commands that restore it.
    try:
        if resumed := history.resumed_units(good_run):
            broken = _broken_unit(ledger, history.execution_keys(good_run), failing, forward_only)
            diagnostics = (*section_without_rollback.diagnostics, _resumed_warning(environment.name, resumed, broken))
            return replace(section_without_rollback, diagnostics=diagnostics)
        target = history.target(good_run, failing | selected)
        to_restore = _units_to_restore(ledger, history.execution_keys(good_run)).difference(forward_only)
        rotated_secrets = _rotated_secrets(invocation, prepared, ledger, history, good_run, failing)
        if incident.is_unfinished and not to_restore and _only_tests_remain(ledger, section, history, incident):
            return section  # Repeating the rollback would run no unit. The failed test has its own fix.
    except NylError:
        return section_without_rollback
    if selected and _is_partial_rollback(section, failed_commit, target):
        # The failed run was itself a rollback with --unit, so repeat it for the same units.
        target = replace(target, only=tuple(sorted(selected)))
    incident = _with_commands(invocation, prepared, ledger, replace(incident, rotated=rotated_secrets), target)

    # 3. Note if the commands would change nothing. `new_units` were not in the good run, and have started since.
    new_units = {name for name in prepared.units.keys() - target.units if _has_started(ledger, name)}
    if failing and _is_needless(incident, started_units=failing | to_restore | new_units):
        incident = replace(incident, is_needless=True)

    # 4. Offer `nyl rollback` as a shortcut.
    incident = _with_nyl_rollback(invocation, environment, incident, changes_unit=bool(to_restore))

    # 5. Warn if the commands would keep a value of the failed version.
    warnings = _removed_path_warnings(invocation, environment.name, ledger, incident, target)
    return _section_with(replace(section, diagnostics=(*section.diagnostics, *warnings)), incident)


def _broken_unit(ledger: Ledger, good_keys: dict[str, str], failing: Set[str], forward_only: list[str]) -> str | None:
    """Return the failed unit if no other has changed since the good run, and it can be rolled back."""
    if len(failing) != 1 or _units_to_restore(ledger, good_keys) != failing:
        return None
    (unit,) = failing
    return unit if unit in good_keys and unit not in forward_only else None


def _resumed_warning(environment: str, resumed: list[str], broken: str | None) -> Diagnostic:
    names = enumerated(resumed)
    message = f"The last good commit of {environment} may have the version of {names} that was rolled back."
    fix = Sentence("to undo this deployment, ", unit_rollback_advice(environment, broken))
    return Diagnostic(Code.ROLLBACK_REFUSED, message, fix, Severity.WARNING, environment)


def open_history(invocation: Invocation, environment: Environment, snapshot: StateSnapshot) -> DeploymentHistory:
    """Return the runs that led to a state."""
    states = SettledVersions(invocation.states.store(environment), snapshot)
    ancestry = SourceAncestry(invocation.workspace, environment.source)
    past_results = partial(_past_results, invocation, environment)
    add_renamed_path = partial(with_renamed_path, invocation.workspace.worktree, environment)
    return DeploymentHistory(states, past_results, ancestry, add_renamed_path)


def _failing_units(ledger: Ledger, section: EnvironmentReport) -> set[str]:
    """Return the units whose last execution or attestation failed, even after `nyl recover`. Held units are omitted."""
    failing = _unsuccessful_units(ledger, section)
    for unit in section.units:
        has_failed_test = any(report.status is AttestationStatus.FAIL for report in unit.attestations)
        if has_failed_test and not ledger.is_held(unit.unit):
            failing.add(unit.unit)
    return failing


def _unsuccessful_units(ledger: Ledger, section: EnvironmentReport) -> set[str]:
    names = [unit.unit for unit in section.units]
    return failed_executions(ledger, names).keys() | units_with_unfinished_attempts(ledger, names)


def _only_tests_remain(
    ledger: Ledger, section: EnvironmentReport, history: DeploymentHistory, incident: Incident
) -> bool:
    """Return whether a rollback has left no dead run, and no failed or waiting unit. Raises NylError."""
    if incident.needs_import or _unsuccessful_units(ledger, section):
        return False
    return history.unfinished_rollback() is None


def _failed_only_in_local_runs(ledger: Ledger, failing: Set[str]) -> bool:
    conditions = failed_executions(ledger, failing)
    from_local_runs = {name for name, condition in conditions.items() if condition.is_from_local_run}
    return bool(failing) and from_local_runs == failing


def _suspected_units(prepared: PreparedEnvironment, ledger: Ledger, failing: Iterable[str]) -> set[str]:
    """Return the failing units and their dependencies, except held ones, which a rollback does not run."""

    def needs(name: str) -> Iterable[str]:
        return prepared.units[name].needs if name in prepared.units else ()

    suspects = set[str]()
    for name in failing:
        suspects |= reachable(name, needs)
    return {name for name in suspects if not ledger.is_held(name)}


def _search_history(
    history: DeploymentHistory,
    section: EnvironmentReport,
    failed_commit: str | None,
    failing: Set[str],
    suspects: Set[str],
    forward_only: Iterable[str],
    *,
    has_failed: bool,
) -> tuple[Incident, RecordedRun | None]:
    """Return the incident without its commands, and the good run if there is one.

    There are three cases, in this order: an unfinished rollback, a unit that is marked as failed, and a cleared
    failure. The incident's `attempted` is the commit that failed, and `is_first` means that no run was ever complete.
    """
    attempted = str(section.source)  # The fallback if the history cannot be read.
    with suppress(NylError):
        attempted = failed_commit or history.attempted_commit() or attempted
        if run := history.unfinished_rollback():
            # The rollback to `run` has left units waiting, so offer the same rollback again.
            commit_to_undo = history.failed_commit(run) or attempted
            incident = _incident_for_run(history, commit_to_undo, run, section, has_failed=has_failed)
            return replace(incident, is_unfinished=True), run
        if has_failed:
            if run := history.last_complete(suspects, section.pause):
                return _incident_for_run(history, attempted, run, section, has_failed=True), run
            # There is no good run, at least among the runs that the search covers.
            has_searched_all_runs = history.fits_search_limit()
            return Incident(attempted, is_first=has_searched_all_runs), None
        if failing:
            # `nyl recover` has cleared the failure, but the units have not succeeded since.
            run = history.last_complete(suspects, section.pause)
            # A rollback skips forward-only units, so it helps only if another unit has started since that run.
            if run and history.started_after(run).difference(forward_only):
                return _incident_for_run(history, attempted, run, section, has_failed=False), run
    # There is nothing to restore, or the history cannot be read.
    return Incident(attempted), None


def _incident_for_run(
    history: DeploymentHistory, attempted: str, good_run: RecordedRun, section: EnvironmentReport, *, has_failed: bool
) -> Incident:
    """Describe a failure whose rollback returns to `good_run`, and count the commits that this undoes."""
    # A pause that is newer than the good run shows that a rollback has run since.
    was_paused_since = section.pause is not None and good_run.pause is None
    if has_failed and was_paused_since and attempted == good_run.source_commit:
        # The good run's own commit failed, so the failed run was that rollback. It must be repeated.
        return Incident(attempted, is_unfinished=True)
    undone_commits = {*history.later_commits(good_run), attempted} - {good_run.source_commit}
    return Incident(attempted, undone=len(undone_commits))


def _units_to_restore(ledger: Ledger, keys: Mapping[str, str]) -> set[str]:
    """Return the units that must run again to restore these execution keys, except held ones."""
    changed = set()
    for name, key in keys.items():
        observed = ledger.observed_of(name)
        receipt = observed.receipt if observed else None
        if receipt is None or receipt.execution_key != key or ledger.has_attempt(name):
            changed.add(name)
    return {name for name in changed if not ledger.is_held(name)}


def _rotated_secrets(
    invocation: Invocation,
    prepared: PreparedEnvironment,
    ledger: Ledger,
    history: DeploymentHistory,
    good_run: RecordedRun,
    failing: Set[str],
) -> tuple[str, ...]:
    """Return the secrets of which a unit has received another version since `good_run`."""
    if not invocation.workspace.config.secrets.uses_sops:
        return ()
    secrets_file = SecretsFile(invocation.workspace, prepared.name).current
    rotated = set[str]()
    for name, old_versions in history.secret_versions(good_run).items():
        observed = ledger.observed_of(name)
        new_versions = observed.receipt.secret_versions if observed and observed.receipt else {}
        # A failure records no versions, so read them from the current secrets file.
        if name in failing:
            new_versions = secrets_file.versions(old_versions)
        rotated |= {key for key in old_versions.keys() & new_versions.keys() if old_versions[key] != new_versions[key]}
    return tuple(sorted(rotated))


def _is_partial_rollback(section: EnvironmentReport, attempted: str | None, target: RollbackTarget) -> bool:
    """Return whether the failed run was a rollback of only some units to the target's commit."""
    # The pause of a rollback with --unit has no `current_commit`.
    is_partly_rolled_back = section.pause is not None and section.pause.current_commit is None
    return is_partly_rolled_back and attempted == target.deployment.source_commit


def _with_commands(
    invocation: Invocation, prepared: PreparedEnvironment, ledger: Ledger, incident: Incident, target: RollbackTarget
) -> Incident:
    """Add the steps of the rollback: any promotions and retries, and then the reconcile."""
    records = with_renamed_path(invocation.workspace.worktree, prepared.environment, ledger.snapshot.promotions)
    paths = invocation.workspace.worktree.paths_to(prepared.name)
    promoted = {path.name: records[path.name] for path in paths if path.name in records}
    # A unit that the target lacks is removed instead of run, so it needs no retry.
    conditions = failed_executions(ledger, target.units)
    units_to_retry = [
        name for name, condition in conditions.items() if _needs_retry(prepared.units.get(name), condition)
    ]
    sequence = ledger.snapshot.promotion_sequence
    units_with_rejected_terraform_state = units_with_rejected_state(conditions)
    incident = replace(incident, unrecorded=units_with_rejected_terraform_state, promotion_sequence=sequence)
    return with_rollback(incident, target, prepared.environment, promoted, units_to_retry)


def _needs_retry(unit: CheckedUnit | None, condition: Condition) -> bool:
    """Return whether a reconcile skips a failed or uncertain unit until `nyl recover --retry`."""
    if condition.state is ConditionState.FAILED:
        return not condition.retryable
    if condition.needs_operator or unit is None:
        return True
    return recovery_policy(unit, unit.rendered.spec) is RecoveryPolicy.MANUAL


def _has_started(ledger: Ledger, name: str) -> bool:
    observed = ledger.observed_of(name)
    return bool(observed and observed.receipt) or ledger.has_attempt(name)


def _is_needless(incident: Incident, started_units: Set[str]) -> bool:
    """Return whether the rollback would change nothing, because it skips every unit that started after the good run.

    A rollback that imports a dead run or replaces a promotion is never needless.
    """
    promotes = any(step.name == "promote" for step in incident.rollback)
    if not incident.rollback or incident.needs_import or promotes:
        return False
    return all(unit in incident.forward_only for unit in started_units)


def _with_nyl_rollback(
    invocation: Invocation, environment: Environment, incident: Incident, *, changes_unit: bool
) -> Incident:
    """Offer `nyl rollback` as a shortcut for the steps, except with --local, because it needs the Git host."""
    if invocation.workspace.is_local:
        return incident
    ancestry = SourceAncestry(invocation.workspace, environment.source)
    with suppress(NylError):
        return with_shortcut(incident, environment.name, ancestry, changes_unit=changes_unit)
    return incident


def _removed_path_warnings(
    invocation: Invocation, environment: str, ledger: Ledger, incident: Incident, target: RollbackTarget
) -> list[Diagnostic]:
    if not incident.rollback:
        return []
    commit = target.deployment.source_commit
    revision = rollback_range(commit, incident.attempted)
    stored = ledger.snapshot.promotions
    uses_source_option = incident.rollback[-1].has("source")
    with suppress(NylError):
        kept = unrestorable_values(
            invocation, environment, commit, target.promotions, stored, uses_source_option=uses_source_option
        )
        return [removed_path_warning(environment, revision, path, values) for path, values in kept]
    return []


def _section_with(section: EnvironmentReport, incident: Incident) -> EnvironmentReport:
    # SECRET_ROTATED warns that some units have not received a secret's new value. List that warning first, because the
    # new value may have caused the failure, and a rollback would deploy it too.
    diagnostics = sorted(section.diagnostics, key=lambda each: each.code is not Code.SECRET_ROTATED)
    return replace(section, incident=incident, diagnostics=tuple(diagnostics))


def _past_results(
    invocation: Invocation, environment: Environment, desired_commit: str, observed_commit: str
) -> Mapping[str, Result]:
    """Return each unit's status in an earlier state, at that state's source commit, in the form of a run's result.

    The history uses this for the units that a run with --unit left out. A unit that had work to do but had not failed
    gets the result `blocked`, which the history counts as waiting and not deployed.
    """
    access = invocation.states.store(environment).access
    try:
        snapshot = read_at_commits(access, desired_commit, observed_commit, f"at {desired_commit}")
        assert snapshot.environment_record is not None
        prepared = invocation.prepare_at(environment.name, snapshot.environment_record.source_commit)
        survey, _ = survey_recorded(invocation, prepared, snapshot)
    except NylError:
        return {}  # no unit is known to be deployed, so the search continues with an earlier run
    results = {name: _IDLE_RESULTS.get(each.status, Result.BLOCKED) for name, each in survey.resolutions.items()}
    return results | dict.fromkeys(failed_executions(survey.ledger, results), Result.FAILED)
