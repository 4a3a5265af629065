"""`nyl status`: report units, runs and holds for the terminal and the status page, without writing anything.

For example, a commit edits `db` after the last reconcile. The status lists `db` as ready, and its consumer `app` as
blocked. `_environment_report` takes four steps for each environment:

1. Read the declared units (`prepared`) and the state (`snapshot`).
2. Compare them. The resulting `Survey` has the status of each declared unit (`resolutions`) and of each removed unit
   (`deletions`), and the state as it would be after importing dead runs (`ledger`). Until a rollback has finished,
   the units of the restored commit replace the declared ones.
3. Turn the survey into a report. Each warning or error has a *fix*, which often suggests a command.
4. Add advice about rollbacks. If `prod` was rolled back, a fix must not suggest a plain `nyl reconcile`, which would
   deploy the broken version again. If a deployment has failed, offer the commands that roll it back.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress

from msgspec import Struct

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import Clauses, Sentence, command
from nyl.core.structs import replace
from nyl.engine.commands.status.activity import read_activity
from nyl.engine.commands.status.fixes import with_fixes_for_deployed_version, with_fixes_for_started_rollback
from nyl.engine.commands.status.rollbacks import with_rollback_commands
from nyl.engine.commands.status.unrestored import unfinished_rollback
from nyl.engine.execution.reports.status_rows import status_row
from nyl.engine.execution.reports.unit_warnings import condition_warnings
from nyl.engine.model.activity import Activity
from nyl.engine.model.events import Step
from nyl.engine.model.requests import Selection, SourceChoice, StatusRequest
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind, UnitReport, UnitRunFacts, UnitState
from nyl.engine.model.stops import NOT_EVALUATED
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation, open_invocation
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.dead_runs import importable_runs, interrupted_commit
from nyl.engine.prepare.states.undeclared_states import undeclared_states, undeclared_warnings
from nyl.engine.removal.reports.leaving_reports import leaving_warning
from nyl.engine.removal.reports.rename_warnings import rename_warnings, with_rename_fixes
from nyl.engine.removal.reports.teardown_reports import status_rows
from nyl.engine.removal.reports.teardown_warnings import leaving_unit_warnings
from nyl.engine.rules.advice.attestations import failed_attestations
from nyl.engine.rules.advice.repeat_commands import finish_rollback_command, redeploy_command
from nyl.engine.rules.promotions.attestation_status import environment_attestation_reports
from nyl.engine.rules.rollbacks.freezes import freeze_warning
from nyl.engine.rules.runs.deployment import stored_failures
from nyl.engine.run.pauses import outdated_units
from nyl.engine.run.recorded_survey import survey_recorded
from nyl.engine.run.standing_warnings import standing_warnings
from nyl.engine.run.survey import Survey
from nyl.engine.run.waits import only_waits, with_wait
from nyl.engine.source_commit.hotfixes import find_hotfixes
from nyl.engine.source_commit.positions import read_source_position
from nyl.engine.source_commit.source_checks import check_source
from nyl.git.history import is_known_ancestor
from nyl.project.resources import EnvironmentSource
from nyl.state.model.documents import ObservedUnit
from nyl.state.model.lease import dead_runs, unrecorded_breaks
from nyl.state.model.snapshot import RunRef, StateSnapshot
from nyl.state.storage.errors import NotInitialized
lazy from nyl.engine.prepare.states.facts import with_authors
lazy from nyl.engine.prepare.states.previews import describe_preview
lazy from nyl.engine.promotion.status import with_promotions


class _Runs(Struct, frozen=True):
    """The units of live runs, and the dead runs that are not imported yet."""

    executing: Mapping[str, str]
    """Unit -> the run that executes it."""
    checkpointed: Mapping[str, str]
    """Unit -> the run that finished it but has not written its transition."""
    unimported: tuple[str, ...]
    """The dead runs that have results to import, and the runs whose `nyl lease break` is not in the state yet."""

    @property
    def running(self) -> Mapping[str, str]:
        """Unit -> the live run that has started or finished it."""
        return {**self.checkpointed, **self.executing}

    def annotate(self, unit: UnitReport) -> UnitReport:
        """Add a live run's checkpoint to a unit's report."""
        run = self.checkpointed.get(unit.unit)
        if run is None:
            return unit
        return replace(unit, detail=f"run {run} checkpointed its result, which is not in the state yet")


def status(workspace: Workspace, request: StatusRequest) -> Report:
    """Report the status of the selected environments, or of all by default."""
    workspace.listener(Step(None, "reading state"))
    selection = request.selection
    if selection.is_empty:
        selection = Selection(names=tuple(sorted(workspace.worktree.environments)))
    invocation = open_invocation(workspace, selection, SourceChoice())
    # Fetch the states together. Without a selection, include those of environments that are no longer declared.
    if request.selection.is_empty:
        invocation.states.batch_all()
    else:
        invocation.states.set_batch(invocation.order)
    sections = tuple(_environment_report(invocation, name, request.revision) for name in invocation.order)
    if workspace.worktree.promotion_paths:
        sections = with_promotions(invocation.states, sections, request.revision, invocation.prepare)
    if request.with_authors:
        sections = _with_authors(invocation, sections)
    activity = _activity(invocation, request) if request.with_activity else None
    warnings = _warn_of_undeclared(invocation, sections) if request.selection.is_empty else ()
    return Report(ReportKind.STATUS, sections, diagnostics=warnings, activity=activity)


def _with_authors(invocation: Invocation, sections: tuple[EnvironmentReport, ...]) -> tuple[EnvironmentReport, ...]:
    declared = invocation.workspace.worktree.environments
    names = [section.environment for section in sections if section.units]
    state_repositories = {name: invocation.states.store(declared[name]).access.repository for name in names}
    return with_authors(sections, state_repositories)


def _activity(invocation: Invocation, request: StatusRequest) -> Activity:
    """Read the recent runs and the holds. Unless environments are selected, also list the previews."""
    activity = read_activity(invocation, request.revision)
    includes_previews = invocation.workspace.worktree.has_templates and request.selection.is_empty
    if not includes_previews:
        return activity
    previews = list(invocation.states.readable_previews())
    failures = {preview.environment: stored_failures(preview) for preview in previews}
    return replace(activity, previews=tuple(map(describe_preview, previews)), failed_attestations=failures)


def _warn_of_undeclared(invocation: Invocation, sections: Iterable[EnvironmentReport]) -> tuple[Diagnostic, ...]:
    """Warn about environments that are no longer declared but have units. Skip this if the remote was unavailable."""
    if any(each.code is Code.REMOTE_UNAVAILABLE for section in sections for each in section.diagnostics):
        return ()
    return tuple(undeclared_warnings(invocation.states, undeclared_states(invocation.states)))


def _environment_report(invocation: Invocation, name: str, state_revision: str | None) -> EnvironmentReport:
    """Report one environment, now or at an earlier `state_revision`."""
    workspace = invocation.workspace
    now = workspace.clock.now()
    # Steps 1 and 2: read and compare.
    try:
        prepared, snapshot, warnings = _source_and_state(invocation, name, state_revision, now)
        if unfinished := unfinished_rollback(invocation, snapshot):
            survey, unevaluated_units = unfinished.survey, unfinished.unevaluated
        else:
            survey, unevaluated_units = survey_recorded(invocation, prepared, snapshot)
        # This is None unless --source chose the deployed commit, as in a rollback.
        source_override = read_source_position(workspace, prepared.environment, snapshot).override
    except NylError as error:
        return replace(EnvironmentReport.failed(name, error), is_uninitialized=isinstance(error, NotInitialized))
    # Step 3: build the report.
    fails_on_attestations = workspace.config.orchestration.fail_on_failed_attestation
    runs = _classify_runs(snapshot, now)
    report = _survey_report(survey, runs, fails_on_attestations=fails_on_attestations)
    units = tuple(_mark_unevaluated(unit) if unit.unit in unevaluated_units else unit for unit in report.units)
    if state_revision is None:
        with suppress(NylError):  # Looking for rotated secrets may need a fetch, which must not fail the command.
            warnings += tuple(_secret_warnings(invocation, survey))
    if freeze := snapshot.freeze_at(now):
        warnings += (freeze_warning(name, freeze),)
    report = replace(report, units=units, diagnostics=(*warnings, *report.diagnostics))
    # Step 4: add advice about rollbacks. `started_rollback` is the command that finishes an incomplete rollback.
    if not workspace.is_local:  # `nyl rollback` has no --local.
        report = replace(report, started_rollback=finish_rollback_command(snapshot))
    report = with_fixes_for_deployed_version(
        survey, report, source_override, unfinished.unrestored if unfinished else ()
    )
    if state_revision is None:  # A past state cannot be rolled back.
        needs_import = bool(runs.unimported)
        report = with_rollback_commands(invocation, survey, report, source_override, now, needs_import=needs_import)
    return with_fixes_for_started_rollback(survey, report)


def _secret_warnings(invocation: Invocation, survey: Survey) -> list[Diagnostic]:
    """Warn about outdated secrets, with commands that keep a rollback, an unmerged hotfix or a frozen release."""
    if survey.rotations is None:
        return []
    ledger = survey.ledger
    work = outdated_units(survey.resolutions, ledger)
    hotfixes = find_hotfixes(
        invocation.workspace, survey.prepared, ledger, survey.snapshot.override, work=work, only=None
    )
    is_stopped = bool(hotfixes.lost or survey.snapshot.freeze_at(invocation.workspace.clock.now()))
    return survey.rotations.plan_warnings(survey.resolutions, ledger, is_status=True, is_stopped=is_stopped)


def _source_and_state(
    invocation: Invocation, name: str, state_revision: str | None, now: Instant
) -> tuple[PreparedEnvironment, StateSnapshot, tuple[Diagnostic, ...]]:
    """Return the declared units, the state, and a warning if the units come from another commit than usual.

    The units usually come from the environment's source commit. If a reconcile would reject that commit as unprotected
    or outdated, they come from the deployed commit instead.
    """
    if _head_is_unprotected(invocation, name):
        snapshot = _read_state(invocation, name, state_revision)
        deployed_commit = _deployed_commit(snapshot, now)
        commit = deployed_commit or str(invocation.workspace.head)
        return invocation.prepare_at(name, commit), snapshot, (_unprotected_warning(name, deployed_commit),)

    prepared = invocation.prepare(name)
    snapshot = _read_state(invocation, name, state_revision)
    deployed_commit = _deployed_commit(snapshot, now)
    if deployed_commit and state_revision is None and _is_outdated(invocation, prepared, snapshot, deployed_commit):
        with suppress(NylError):  # With --local, the deployed commit may not have been fetched.
            return invocation.prepare_at(name, deployed_commit), snapshot, (_outdated_warning(name, deployed_commit),)
    return prepared, snapshot, ()


def _read_state(invocation: Invocation, name: str, state_revision: str | None) -> StateSnapshot:
    store = invocation.states.store(invocation.workspace.worktree.environments[name])
    if state_revision:
        return store.read_at(state_revision)
    snapshot = store.read(cached=True)
    store.check_project(snapshot)
    return snapshot


def _head_is_unprotected(invocation: Invocation, name: str) -> bool:
    """Return whether the environment deploys HEAD, and HEAD is not on one of its protected refs."""
    source = invocation.workspace.worktree.environments[name].source
    follows_head = source == EnvironmentSource()  # The declaration names no branch, commit or promotion.
    failure = invocation.failures.get(name)  # `open_invocation` has already tried to resolve each source.
    return follows_head and failure is not None and failure.diagnostic.code is Code.SOURCE_UNREACHABLE


def _deployed_commit(snapshot: StateSnapshot, now: Instant) -> str | None:
    """Return the source commit of the last reconcile, even if that is a dead run."""
    record = snapshot.environment_record
    return interrupted_commit(snapshot, now) or (record.source_commit if record else None)


def _is_outdated(invocation: Invocation, prepared: PreparedEnvironment, snapshot: StateSnapshot, deployed: str) -> bool:
    """Return whether the source commit lacks the deployed commit, and a reconcile would reject it as a rollback."""
    workspace = invocation.workspace
    commit = prepared.source.commit
    if is_known_ancestor(workspace.repository, deployed, commit):
        return False
    try:
        check_source(workspace, prepared, invocation.states.store(prepared.environment), snapshot)
    except NylError as error:
        return error.diagnostic.code is Code.SOURCE_SUPERSEDED
    return False


def _unprotected_warning(environment: str, deployed: str | None) -> Diagnostic:
    shown = f" The status is that of the last reconciled commit, {deployed[:12]}." if deployed else ""
    return Diagnostic(
        Code.SOURCE_UNREACHABLE,
        f"HEAD has commits that are not on a protected ref of {environment}.{shown}",
        "push or merge the commits to deploy them",
        Severity.WARNING,
        environment,
    )


def _outdated_warning(environment: str, deployed: str) -> Diagnostic:
    return Diagnostic(
        Code.SOURCE_SUPERSEDED,
        f"This checkout is behind {environment}. The status is that of the last reconciled commit, {deployed[:12]}.",
        "run `git pull` before you plan or reconcile",
        Severity.WARNING,
        environment,
    )


def _classify_runs(snapshot: StateSnapshot, now: Instant) -> _Runs:
    with_broken_lease = {lease_break.run for lease_break in unrecorded_breaks(snapshot.lease, snapshot.runs)}
    dead_with_results = importable_runs(snapshot, now)
    all_dead = dead_runs(snapshot.lease, snapshot.runs, now)
    live = {run: ref for run, ref in snapshot.runs.items() if run not in all_dead}
    executing = {unit: run for run, ref in live.items() for unit in ref.record.executing}
    checkpointed = {unit: run for run, ref in live.items() for unit in ref.checkpoints if unit not in executing}
    return _Runs(executing, checkpointed, unimported=tuple(sorted(dead_with_results.keys() | with_broken_lease)))


def _survey_report(survey: Survey, runs: _Runs, *, fails_on_attestations: bool) -> EnvironmentReport:
    prepared = survey.prepared
    units = _unit_reports(survey, runs)
    record = survey.snapshot.environment_record
    successful_runs = filter(None, (_receipt_run(survey.ledger.observed_of(unit.unit)) for unit in units))
    attestations = environment_attestation_reports(survey.snapshot, prepared.environment.attestations)
    diagnostics = (
        *_removal_and_import_warnings(survey, runs),
        *condition_warnings(prepared.name, units, source=prepared.declared_source),
        *failed_attestations(prepared.name, attestations, units=()),  # of the environment, not of its units
        # These warnings are shared with plans and reconciles. They include the units' failed attestations.
        *standing_warnings(
            prepared, survey.resolutions, survey.ledger, units, fails_on_attestations=fails_on_attestations
        ),
        *survey.unit_diagnostics(only=None),  # of all units
    )
    return EnvironmentReport(
        prepared.name,
        units,
        source=record.source_commit if record else prepared.source.commit,
        desired=survey.snapshot.desired_commit,
        observed=survey.snapshot.observed_commit,
        leaving=survey.leaving,
        diagnostics=with_rename_fixes(survey.deletions, survey.leaving, diagnostics),
        exit_hints=(Exit.WAITING,) if runs.unimported else (),
        graph=prepared.graph,
        attestations=attestations,
        deployed=max(successful_runs, key=lambda run: run.at, default=None),  # the run with the newest receipt
        redeploy=redeploy_command(prepared.environment, survey.snapshot),  # repeats the last promotion, if any
    )


def _unit_reports(survey: Survey, runs: _Runs) -> tuple[UnitReport, ...]:
    """Report the declared units in dependency order, and then the undeclared ones by name."""
    prepared = survey.prepared
    ledger = survey.ledger
    # A deletion report can concern a declared unit too, for example if its teardown was requested.
    deletion_reports = status_rows(survey.deletions, runs.running, {entry.unit: entry for entry in survey.leaving})
    reports: list[UnitReport] = []
    for name in prepared.order:
        if name in deletion_reports:
            reports.append(deletion_reports[name])
            continue
        unit = prepared.units[name]
        reports.append(status_row(unit, survey.resolutions[name], ledger, runs.running, prepared.source.commit))
    undeclared = sorted(deletion_reports.keys() - prepared.units.keys())
    reports += [deletion_reports[name] for name in undeclared]
    return tuple(_with_history_and_producers(survey, runs.annotate(report)) for report in reports)


def _with_history_and_producers(survey: Survey, unit: UnitReport) -> UnitReport:
    """Add a unit's former name, the producers that it waits for, and its last run."""
    unit = replace(unit, moved_from=survey.ledger.moved_from(unit.unit))
    # If a failed unit has the inputs of its last success again, `stop.is_reverted` makes its fix say that the change
    # was reverted. In a paused environment, clear that flag, because a failed rollback can restore those inputs too.
    if survey.snapshot.pause and unit.stop:
        unit = replace(unit, stop=replace(unit.stop, is_reverted=False))
    is_blocked = unit.verdict is UnitState.BLOCKED and unit.unit in survey.resolutions
    needs_only_its_producers = is_blocked and only_waits(survey, unit.unit)
    if needs_only_its_producers:
        unit = with_wait(survey, unit)
    observed = survey.ledger.observed_of(unit.unit)
    if observed and observed.condition:
        return replace(unit, last_run=UnitRunFacts(observed.condition.run, observed.condition.since))
    return replace(unit, last_run=_receipt_run(observed))


def _receipt_run(observed: ObservedUnit | None) -> UnitRunFacts | None:
    return UnitRunFacts(observed.receipt.run, observed.receipt.finished_at) if observed and observed.receipt else None


def _removal_and_import_warnings(survey: Survey, runs: _Runs) -> Iterator[Diagnostic]:
    name = survey.prepared.name
    yield from rename_warnings(survey.deletions, survey.leaving)
    if survey.leaving:
        yield leaving_warning(name, survey.leaving, survey.snapshot.desired)
    for run in runs.unimported:
        yield _unimported_warning(survey.snapshot, run)
    yield from survey.ledger.takeover.warnings  # the warnings that importing those runs would give
    yield from (
        warning for warning in leaving_unit_warnings(name, survey.deletions) if warning.unit not in runs.running
    )


def _unimported_warning(snapshot: StateSnapshot, run: str) -> Diagnostic:
    environment = snapshot.environment
    recover = Sentence(command("recover", environment), " to import without executing units")
    fix = Sentence("make sure its runner has stopped, then run ", command("reconcile", environment), ", or ", recover)
    # `nyl state publish` can push a --local run that rolled back one unit, and prints the steps to finish that work.
    # If any such run exists, suggest no reconcile, because it could also roll back the other units. This applies to
    # every warning, because one reconcile imports all dead runs.
    if any(_is_local_rollback(ref) for ref in snapshot.runs.values()):
        fix = Sentence("finish the steps that were printed when it was published, or run ", recover)
    return Diagnostic(
        Code.RUN_UNIMPORTED,
        f"run {run} of {environment} ended and its results are not imported yet",
        fix,
        Severity.WARNING,
        environment=environment,
    )


def _is_local_rollback(run: RunRef) -> bool:
    has_source_option = run.record.chosen_by is not None  # `chosen_by` is the person who passed --source.
    return bool(run.record.local) and has_source_option


def _mark_unevaluated(unit: UnitReport) -> UnitReport:
    """Note that a unit is only assumed to be current, because `nyl status` runs no command and renders no manifest."""
    if unit.verdict is not UnitState.CURRENT or unit.detail:
        return unit
    return replace(unit, detail=Clauses(NOT_EVALUATED))
