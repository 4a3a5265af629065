"""Collect the warnings and errors of a finished reconcile, and adapt the commands that they advise to its options.

Suppose that `nyl reconcile -e prod --source abc --plan FILE` stops at `db`, which needs an approval. The warning's
*fix* advises a plain `nyl reconcile -e prod` with --approve, which would deploy another commit than `abc`, and ignore
the reviewed plan. `report_diagnostics` therefore takes three steps:

1. It collects the diagnostics from the modules that know each problem.
2. It adds the run's options to the commands in their fixes:

       The fix                                          Gets                    From
       continues the run, as an approval does           --source and --plan     `_with_source_and_limits`
       starts other work, which --plan would block      --source                `_with_source_options`
       is for a unit that --unit left out               the deployed commit     `_with_fix_at_deployed_commit`

3. It replaces fixes that would compete with better advice: to correct an invalid newest commit, or to declare a rename.

`finished` describes the run. Its main fields are:

    prepared       the environment and its units, as the source commit declares them
    resolutions    the status of each declared unit
    shown          the report's rows, one for each unit
    only           the units selected with --unit, or None
    limits         the options that restricted the run's work, such as --plan, --shown and --unit
    pausing        how the run changed the environment's pause; `pausing.before.pause` is the one that it found
"""

from collections.abc import Iterable, Iterator, Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.exits import Exit
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.engine.execution.reports.drift_reports import reverted_warnings
from nyl.engine.execution.reports.recreations import recreation_warnings
from nyl.engine.execution.reports.unit_warnings import condition_warnings, resolution_diagnostics
from nyl.engine.model.results import EnvironmentReport, UnitReport
from nyl.engine.model.stops import Cause
from nyl.engine.prepare.environments.checkout_upgrade import upgrade_warnings
from nyl.engine.removal.reports.leaving_reports import leaving_warning
from nyl.engine.removal.reports.rename_warnings import rename_warnings, with_rename_fixes
from nyl.engine.removal.reports.teardown_warnings import deletion_warnings
from nyl.engine.resolution.former_units import skipped_scripts
from nyl.engine.rules.advice.run_options import RunOptions, with_run_options
from nyl.engine.rules.commits.ancestry import with_invalid_tip_fix
from nyl.engine.rules.executions.forward_only import forward_only_commit
from nyl.engine.rules.executions.rollback_holds import rollback_hold, still_held_warning
from nyl.engine.rules.plans.reviewed_plan import new_plan_fix
from nyl.engine.rules.recovery.conditions import former_incarnation_warnings, with_rollback_fix
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.engine.rules.rollbacks.kept_versions import keeping_version
from nyl.engine.rules.rollbacks.pause_messages import pause_warning, resume_step, resumed_warning, source_step
from nyl.engine.run.blocked_readers import blocked_reader_warnings
from nyl.engine.run.finished_run import FinishedRun
from nyl.engine.run.standing_warnings import standing_warnings
from nyl.state.model.documents import Pause, SourceOverride


def report_diagnostics(
    finished: FinishedRun, override: SourceOverride | None, extra: Iterable[Diagnostic]
) -> tuple[Diagnostic, ...]:
    """Return the run's diagnostics, the caller's `extra` ones and a warning about a pause, with their final fixes.

    `override` records the hotfix or rollback commit that the environment runs after this run, if any, and its pause.
    """
    problems = [_with_fix_at_deployed_commit(finished, each, override) for each in _run_diagnostics(finished)]
    for each in extra:
        # The fix for an error continues this run, so it needs the same source. A warning may advise another commit.
        if each.severity is Severity.ERROR:
            problems += _with_source_options(finished, [each])
        else:
            problems.append(each)
    problems += _pause_warnings(finished, override.pause if override else None)
    # If the branch's newest commit is invalid, advise correcting it instead of leaving work to that commit's run.
    diagnostics = with_invalid_tip_fix(finished.facts.environment, problems)
    # If a unit appears to have been renamed, all warnings that this causes get the same fix.
    return with_rename_fixes(finished.deletions, finished.leaving, diagnostics)


# 1. The warnings and errors


def _run_diagnostics(finished: FinishedRun) -> list[Diagnostic]:
    """Return the run's warnings and errors, in the order in which they are shown."""
    environment = finished.facts.environment
    snapshot = finished.ledger.snapshot
    # A teardown that failed before its destructive step is still pending, and has its own warning.
    pending_teardowns = finished.deletions.failed_before_start
    rows = [row for row in finished.shown if row.unit not in pending_teardowns]
    stopped_unit_warnings = _stopped_unit_warnings(finished, rows)

    # The table in the module docstring explains which fixes get `_with_source_and_limits` or `_with_source_options`.
    diagnostics = list(upgrade_warnings(finished.prepared, finished.outcome.dispatched, snapshot))
    diagnostics += rename_warnings(finished.deletions, finished.leaving)
    if finished.leaving:
        diagnostics.append(leaving_warning(environment, finished.leaving, snapshot.desired))
    if finished.outcome.stopped_by is not None:
        diagnostics += _with_source_and_limits(finished, [_fail_fast_warning(environment, finished.outcome.stopped_by)])
    diagnostics += _with_source_and_limits(finished, _resolution_errors(finished))
    skipped_by_rollback = skipped_scripts(finished.ledger, finished.resolutions, is_run=True)
    diagnostics += _with_source_options(finished, skipped_by_rollback)
    diagnostics += _with_source_and_limits(finished, deletion_warnings(environment, finished.deletions))

    diagnostics += finished.deletions.removals.warnings
    diagnostics += finished.ledger.takeover.warnings  # from importing dead runs
    diagnostics += _with_source_and_limits(finished, stopped_unit_warnings)
    diagnostics += _restored_unit_warnings(finished)
    diagnostics += reverted_warnings(finished.outcome, snapshot)
    remote_state_waits = blocked_reader_warnings(finished.prepared, finished.resolutions, finished.ledger, rows)
    diagnostics += _with_source_and_limits(finished, remote_state_waits)

    # These describe the state, such as a failed attestation. `nyl plan` and `nyl status` show them too.
    diagnostics += standing_warnings(
        finished.prepared,
        finished.resolutions,
        finished.ledger,
        finished.shown,
        source_options(finished),
        fails_on_attestations=finished.fails_on_attestations,
    )
    recreated_producers = recreation_warnings(finished.prepared.units, finished.resolutions, finished.ledger)
    diagnostics += _with_source_options(finished, recreated_producers)
    diagnostics += _with_source_options(finished, finished.warnings)
    if finished.only:
        # --unit deletes nothing, so a selected unit may wait for the deletion of an earlier unit of the same name.
        diagnostics += _with_source_options(finished, former_incarnation_warnings(environment, rows))
    return diagnostics


def _resolution_errors(finished: FinishedRun) -> tuple[Diagnostic, ...]:
    """Return the errors and warnings from resolving the units, limited by --unit or --leaving."""
    only = finished.only
    if finished.leaving_only:
        only = frozenset(report.unit for report in finished.shown)
    return resolution_diagnostics(finished.facts.environment, finished.resolutions, only)


def _restored_unit_warnings(finished: FinishedRun) -> Iterator[Diagnostic]:
    """Say how to end the holds of the units that now run their restored version."""
    ledger = finished.ledger
    results = {name: result.observed for name, result in ledger.results.items()}
    after_run = replace(ledger.snapshot, desired=ledger.documents, observed={**ledger.snapshot.observed, **results})
    for unit in sorted(ledger.restoring):
        hold = rollback_hold(after_run, unit)
        if hold is not None and hold.is_finished:
            yield still_held_warning(finished.facts.environment, unit, hold)


def _fail_fast_warning(environment: str, unit: str) -> Diagnostic:
    reconcile = command("reconcile", environment)
    return Diagnostic(
        Code.RUN_STOPPED,
        f"--fail-fast stopped the run of {environment} after {unit}",
        Sentence(f"follow the fix for {unit}; ", reconcile, " then starts the remaining units"),
        Severity.WARNING,
        environment,
        unit,
    )


def _stopped_unit_warnings(finished: FinishedRun, rows: Sequence[UnitReport]) -> list[Diagnostic]:
    """Warn about the units that are stopped, for example by a failure or a missing approval."""
    # These units are declared, but their teardown continues, because it was already started or requested.
    teardowns = [row.unit for row in rows if finished.deletions.is_torn_down_although_declared(row.unit)]
    warnings = condition_warnings(
        finished.facts.environment,
        rows,
        teardowns,
        finished.prepared.declared_source,
        is_rollback=finished.pausing.is_rollback,
    )
    return [_with_rollback_fix(finished, _with_reapply_fix(finished, warning, rows)) for warning in warnings]


def _with_reapply_fix(finished: FinishedRun, warning: Diagnostic, rows: Sequence[UnitReport]) -> Diagnostic:
    """If --plan stopped a unit that --reapply selected, advise a new plan that has --reapply too."""
    if not finished.reapplies or warning.code is not Code.APPROVAL_MISSING:
        return warning
    stop = next((row.stop for row in rows if row.unit == warning.unit), None)
    if stop is None:
        return warning
    can_continue_with_options = stop.lifted_by is not None  # such as --approve
    if stop.cause is Cause.OUTSIDE_PLAN and not can_continue_with_options:
        return replace(warning, fix=new_plan_fix(finished.facts.environment, warning.unit))
    return warning


def _with_rollback_fix(finished: FinishedRun, warning: Diagnostic) -> Diagnostic:
    """If a script failed during a rollback, advise how to continue the rollback."""
    if warning.unit is None or warning.unit not in finished.failed_rollbacks:
        return warning
    return with_rollback_fix(warning, can_keep_receipt=_can_keep_receipt(finished, warning.unit))


def _can_keep_receipt(finished: FinishedRun, name: str) -> bool:
    """Return whether to suggest `nyl recover --unchanged`, which keeps a failed unit's last successful result.

    This suits a `forwardOnly` unit, such as a migration, that a rollback ran only because of --reapply.
    """
    if not finished.reapplies:
        return False
    unit = finished.prepared.units[name]
    recorded = finished.ledger.snapshot.desired[name]
    observed = finished.ledger.snapshot.observed.get(name)
    # The last success cannot be kept if a run of another commit has started the unit since then.
    was_recorded_at_other_commit = recorded.source_commit != finished.prepared.source.commit
    if was_recorded_at_other_commit and has_attempt(recorded, observed):
        return False
    # `forward_only_commit` returns None unless the unit is forward-only and has a receipt.
    return forward_only_commit(unit.rendered.spec, recorded, observed, unit.driver) is not None


def _pause_warnings(finished: FinishedRun, pause_after_run: Pause | None) -> list[Diagnostic]:
    """Warn if the environment is paused after the run, or if the run ends a pause by deploying changes."""
    environment = finished.prepared.environment
    # A unit that `nyl rollback --unit` has restored is meant to stay held.
    rows = tuple(row for row in finished.shown if not (row.hold and row.hold.is_finished_rollback))
    has_succeeded = EnvironmentReport(environment.name, rows).exit is Exit.OK
    if pause_after_run is not None:
        # Both steps advise replacing the broken version, as in "merge a fix or a revert". `resume_step` adds how to
        # deploy that, which is left out while the rollback is unfinished, because every command must then continue it.
        fix = resume_step(environment) if has_succeeded else f"after the rollback, {source_step(environment.source)}"
        return [pause_warning(environment.name, pause_after_run, fix)]
    ended_pause = finished.pausing.before.pause
    # A run that withdraws a waiting rollback has no work, but the later stages may now take the release.
    if ended_pause is None or not (finished.pausing.has_work or finished.pausing.meets_pause):
        return []
    # The run has undone a rollback, so advise how to roll back again. Passing `deployed` offers `nyl rollback` instead
    # of a reconcile. That command has no --local and may refuse to run after a failure, so these cases omit it.
    deployed = finished.prepared.source.tip if has_succeeded and not finished.local else None
    recorded = finished.ledger.snapshot.desired.values()
    return [resumed_warning(environment.name, ended_pause, recorded, deployed=deployed)]


# 2. The run's options in their fixes


def _with_source_and_limits(finished: FinishedRun, diagnostics: Iterable[Diagnostic]) -> tuple[Diagnostic, ...]:
    """Add this run's limits and source to the commands in the fixes, so that they do no more than this run."""
    return _with_source_options(finished, with_run_options(diagnostics, finished.facts.environment, finished.options))


def _with_source_options(finished: FinishedRun, diagnostics: Iterable[Diagnostic]) -> tuple[Diagnostic, ...]:
    """Add this run's --source, --worktree and --no-destroy to the fixes, so that they deploy the same commit."""
    return with_run_options(diagnostics, finished.facts.environment, source_options(finished))


def source_options(finished: FinishedRun) -> RunOptions:
    """Return the --source, --worktree and --no-destroy with which another reconcile deploys what this run did."""
    source = finished.prepared.source
    declared = finished.prepared.declared_source
    is_preview = declared is not None and declared.is_preview
    no_destroy = finished.options.no_destroy or source.is_promoted_rollback
    source_option = source.override
    return RunOptions(source_option, bool(source.worktree), is_preview=is_preview, no_destroy=no_destroy)


def _with_fix_at_deployed_commit(
    finished: FinishedRun, problem: Diagnostic, override: SourceOverride | None
) -> Diagnostic:
    """If a problem concerns a unit outside --unit, make its fix use the deployed hotfix or rollback commit, if any.

    Otherwise the fix would advise a plain reconcile, which deploys the environment's usual source to that unit.
    """
    if finished.only is None or problem.unit in finished.only:
        return problem
    return keeping_version(problem, finished.prepared.environment, override, finished.ledger.snapshot.desired)
