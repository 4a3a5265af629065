"""Warn about a unit that is held, uncertain or failed, with a fix to follow.

For a script `db` that failed, `condition_warning` reports "unit db failed: ...". The fix is to correct the error, and
then to run `nyl recover --retry` and `nyl reconcile`. It depends on two fields of the unit's report:

* `verdict` is a `Result` in a run, an `Action` in a plan, and a `UnitState` in `nyl status`.
* `stop` records why the unit does not proceed. Its `lifted_by` has the options with which a reconcile would continue
  the unit, and is None if something else must happen first, such as `nyl recover`.

A fix is a `Sentence`, a `str` that remembers which of its parts are commands. A report on GitHub can therefore name a
workflow in place of a command. `Clauses` is a `Sentence` whose parts are joined with semicolons. Both skip empty parts.
"""

from collections.abc import Iterable, Iterator

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import REASON, Clauses, CommandLine, Phrase, Sentence, command, map_commands, preview_command
from nyl.core.structs import replace
from nyl.engine.model.results import Action, Result, UnitReport, UnitState
from nyl.engine.model.stops import END_EXCLUSION, Cause, NeededOptions, Stop
from nyl.engine.model.traits import presumed_traits
from nyl.engine.rules.advice.repeat_commands import is_rolled_back
from nyl.engine.rules.executions.rollback_holds import rollback_hold_fix
from nyl.project.resources import EnvironmentSource
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.outcomes import FailureCategory
lazy from nyl.core.manual import REJECTED_STATE
lazy from nyl.engine.model.causes import cause_traits
lazy from nyl.engine.rules.advice.next_steps import ROLLBACK_REASON, execution_step, is_preview_step
lazy from nyl.engine.rules.recovery.steps import after_revert_step, retry_command, unchanged_command
lazy from nyl.units.remedies import remedy

_FIXED_IN_SOURCE = (FailureCategory.EXECUTION, FailureCategory.OUTPUTS, FailureCategory.POLICY)
"""The failures that usually need a new commit. The others are usually fixed on the runner."""


def condition_warning(
    environment: str,
    unit: UnitReport,
    source: EnvironmentSource | None = None,
    request: CommandLine | None = None,
    *,
    is_rollback: bool = False,
) -> Diagnostic | None:
    """Return the warning for a unit that is uncertain, has failed, or is held.

    The other arguments choose the commands in the fix:

    * `source` is the Environment's `spec.source`, if the unit runs from it. For a pinned commit, the fix moves the pin.
    * `request` is the command that continues a teardown. If it is `nyl preview down`, the fix repeats it.
    * `is_rollback` is set during a rollback or its plan, because the state may not record the rollback yet.
    """
    stop = unit.stop
    if stop is None:
        return None
    preview_step = _preview_step(environment, source, request)
    if stop.cause is Cause.UNCERTAIN or unit.verdict is UnitState.UNCERTAIN:
        return _uncertain_warning(environment, unit, stop, preview_step)
    if cause_traits(stop.cause).is_failure:
        return _failed_warning(environment, unit, stop, source, preview_step)
    if stop.cause is Cause.HELD:
        return _held_warning(environment, unit, stop, is_rollback=is_rollback)
    return None


def _preview_step(
    environment: str, source: EnvironmentSource | None, request: CommandLine | None
) -> CommandLine | None:
    """Return the *preview step*, `nyl preview up` or `nyl preview down`, or None outside a preview.

    A fix names that command where it would otherwise name `nyl recover` and `nyl reconcile`.
    """
    if source is not None and source.is_preview:
        return preview_command("up", environment)
    return request if is_preview_step(request) else None


def _held_warning(environment: str, unit: UnitReport, stop: Stop, *, is_rollback: bool) -> Diagnostic:
    """Return the warning for a held unit. It appears even without pending work, because the command still exits 2."""
    # A plan's report, whose verdict is `Action.HELD`, can also describe the pending work in `reason`.
    pending_work = unit.detail or (unit.reason if unit.verdict is Action.HELD else "")
    # A unit also counts as held if a setting in its own files excludes it. `nyl resume` cannot end that.
    if stop.excluded_by:
        problem = Sentence(f"unit {unit.unit} of {environment} is held by {stop.excluded_by}: ", pending_work)
        return Diagnostic(Code.UNIT_HELD, problem, END_EXCLUSION, Severity.WARNING, environment, unit.unit)
    reason = f" ({stop.hold_reason})" if stop.hold_reason else ""
    status = "it has drifted" if stop.has_drift else "no changes are pending"
    message = Sentence(f"unit {unit.unit} of {environment} is held", reason, ": ", pending_work or status)
    fix = _held_fix(environment, unit.unit, stop, is_rollback=is_rollback)
    return Diagnostic(Code.UNIT_HELD, message, fix, Severity.WARNING, environment, unit.unit)


def _held_fix(environment: str, unit: str, stop: Stop, *, is_rollback: bool) -> str:
    if stop.rollback is not None:
        return rollback_hold_fix(environment, unit, stop.rollback)
    fix = Sentence("lift the hold with ", command("resume", environment, unit=unit))
    if stop.has_drift:
        fix = Sentence("to keep the change that was made outside nyl, first add it to the code; ", fix)
    if is_rollback or stop.is_for_rollback:
        # A unit is held for a rollback so that the older commit deletes nothing. If it is resumed before the fix is
        # merged, the next run makes those deletions. Give this advice even without pending changes: `nyl status`
        # compares with the branch, not with the older commit, and may show none.
        first = f"first merge the fix, and promote it if {environment} receives promotions"
        fix = Sentence(f"if you held it for a rollback, {first}; ", fix)
    return fix


def _uncertain_warning(environment: str, unit: UnitReport, stop: Stop, preview_step: CommandLine | None) -> Diagnostic:
    if stop.has_rejected_state:  # the backend did not store Terraform's new state
        fix = _import_and_retry(environment, unit.unit, preview_step)
    elif stop.has_unfinished_actions:  # a plain retry would skip a Terraform `action` block
        fix = _invoke_and_retry(environment, unit.unit, preview_step)
    elif stop.needs_consent:  # the unit waits for --approve or --allow-teardown
        fix = Sentence("check what the execution did; ", execution_step(environment, unit.unit, stop))
    elif preview_step is not None:
        fix = Sentence("run ", preview_step, ", which retries the unit")
    elif stop.adoptable_run is not None:  # an earlier run has a receipt for the unit's current inputs
        accept = command("recover", environment, unit=unit.unit, accept=stop.adoptable_run, reason=REASON)
        fix = Sentence("check what the execution did, and adopt its recorded result with ", accept)
    elif stop.lifted_by is not None:  # a reconcile can continue the unit, and needs no approval
        fix = Sentence("run ", command("reconcile", environment), ", which recovers the unit")
    elif stop.is_reverted:  # the unit has the inputs of its last success again
        fix = after_revert_step(environment, unit.unit)
    else:
        retry = retry_command(environment, unit.unit)
        fix = Sentence("check what the execution did, and run ", retry, " once it is safe to run it again")
    message = Sentence(f"unit {unit.unit} is uncertain: ", _detail(unit, stop))
    return Diagnostic(Code.UNIT_UNCERTAIN, message, fix, Severity.WARNING, environment, unit.unit, unit.location)


def _failed_warning(
    environment: str, unit: UnitReport, stop: Stop, source: EnvironmentSource | None, preview_step: CommandLine | None
) -> Diagnostic:
    """Return the warning for a unit that failed, or whose plan a policy denied.

    The fix contains no --approve, because the corrected unit will have a plan that no one has seen.
    """
    correction = remedy(stop.text, unit.category, unit.kind)
    # A unit that failed in an earlier run is `Action.BLOCKED` in a plan. In a run, it is `Result.FAILED` without a
    # duration. In both cases, the user may have fixed the cause by now.
    was_not_run = unit.verdict is Result.FAILED and unit.duration_ms is None
    if unit.verdict is Action.BLOCKED or was_not_run:
        outcome = "cannot run" if unit.verdict is Action.BLOCKED else "was not run"
        message = Sentence(f"unit {unit.unit} {outcome}; it failed in an earlier run: ", _detail(unit, stop))
        correction = Sentence(correction, " if you have not already")
    else:
        message = Sentence(f"unit {unit.unit} failed: ", _detail(unit, stop))
    if stop.has_rejected_state:
        fix = _import_and_retry(environment, unit.unit, preview_step)
    elif stop.has_unfinished_actions:
        fix = _invoke_and_retry(environment, unit.unit, preview_step)
    elif preview_step is not None:
        fix = preview_retry(correction, unit.unit, preview_step)
    else:
        fix = _retry_fix(correction, environment, unit, stop, source)
    code = Code.POLICY_DENIED if stop.cause is Cause.POLICY_DENIED else Code.UNIT_FAILED
    return Diagnostic(code, message, fix, Severity.WARNING, environment, unit.unit, unit.location)


def _import_and_retry(environment: str, unit: str, preview_step: CommandLine | None) -> str:
    """Return the fix for an apply whose new state the backend rejected, as when credentials expire halfway.

    A plain retry would create the new resources again. The only copy of that state is a backup on the runner, which may
    be deleted by now, so these steps import the resources instead.
    """
    hold = command("hold", environment, unit=unit, reason=REASON)
    unlock = replace(command("force-unlock", environment, unit=unit), argument="<lock>")
    import_resource = replace(command("exec", environment, unit=unit), argument="-- import '<address>' '<id>'")
    resume = command("resume", environment, unit=unit)
    # After `nyl exec`, the unit will wait for an approval of its plan. Build that stop to get its commands.
    stop_after_exec = Stop(Cause.REPAIRED, lifted_by=NeededOptions(approval=True, has_plan=True))
    retry = Clauses(retry_command(environment, unit), execution_step(environment, unit, stop_after_exec))
    return Clauses(
        # `git pull` is needed because in a clone without the failed commit, its change would appear to be reverted.
        Sentence("restore access to the backend, and run `git pull` and ", hold),
        Sentence("unless you can upload the backup, run ", import_resource, " for each new resource"),
        "without the backup, the retry generates any new `random_password` again",
        # "that" is the import, two clauses above.
        Sentence("if that reports the failed run's lock, first run ", unlock),
        Sentence("then run ", resume, ", followed by ", preview_step or retry),
        f"for ID formats, replacements and unfinished resources, see {REJECTED_STATE}",
    )


def _invoke_and_retry(environment: str, unit: str, preview_step: CommandLine | None) -> str:
    """Return the fix for Terraform `action` blocks that did not finish. No later plan invokes them."""
    hold = command("hold", environment, unit=unit, reason=REASON)
    invoke = replace(command("exec", environment, unit=unit), argument="-- apply -auto-approve -invoke='<address>'")
    resume = command("resume", environment, unit=unit)
    retry = preview_step or Sentence(retry_command(environment, unit), " and ", command("reconcile", environment))
    return Clauses(
        Sentence("check what the actions did, fix the cause, and run ", hold),
        Sentence("run ", invoke, " for each action, with `--source HEAD` after `exec` if a newer commit corrects it"),
        Sentence("then run ", resume, ", followed by ", retry),
        Sentence("to continue without the actions, run only ", retry),
    )


def _retry_fix(
    correction: str, environment: str, unit: UnitReport, stop: Stop, source: EnvironmentSource | None
) -> str:
    """Return the fix for an ordinary failure. `correction` is the advice for its cause, such as "fix the error"."""
    reconcile = Sentence(command("reconcile", environment))
    # If the correction needs a new commit, the fix also explains how that commit reaches the environment.
    source_to_correct = source if unit.category in _FIXED_IN_SOURCE else None
    if stop.lifted_by is not None:  # the failure is retryable, so it needs no `nyl recover`
        return _correct_and_run(correction, reconcile, environment, source_to_correct)
    if stop.is_reverted:  # the unit has the inputs of its last success again
        return after_revert_step(environment, unit.unit)
    recover_and_run = Sentence(retry_command(environment, unit.unit), " and ", reconcile)
    fix = _correct_and_run(correction, recover_and_run, environment, source_to_correct)
    if presumed_traits(unit.kind).runs_scripts:
        return Sentence(fix, "; if the script is safe to repeat, set `idempotent: true` to retry future failures")
    return fix


def _correct_and_run(correction: str, commands: str, environment: str, source: EnvironmentSource | None) -> str:
    """Return "CORRECTION, then run COMMANDS".

    A promoted or pinned `source` would run the failed commit again, so the fix then says how to select a new one.
    """
    if source and source.promotion_path:
        return _promote_and_run(correction, commands, environment, source.promotion_path)
    if source and source.commit:
        pin = f"{environment} is pinned, so first set `spec.source.commit` to the corrected commit or an earlier one"
        return Sentence(correction, f"; {pin}; then run ", map_commands(commands, _with_no_destroy))
    return Sentence(correction, ", commit any edits" if source else "", ", then run ", commands)


def _promote_and_run(correction: str, commands: str, environment: str, promotion_path: str) -> str:
    """Return the fix for an environment that receives promotions. It depends on where the user reads it:

        Terminal   "CORRECTION; ... if the correction is a new commit, first promote it with ...; then run COMMANDS"
        Workflow   "CORRECTION, then run COMMANDS; ... if the correction is a new commit, promote that commit instead"

    A workflow retries by promoting the failed commit again, which would undo a newer promotion.
    """
    if_new_commit = f"; {environment} runs its promoted commit, so if the correction is a new commit, "
    promotion = Sentence(if_new_commit, "first promote it with ", command("promote", path=promotion_path), ";")
    # A `Phrase` is its first argument in a terminal, and `in_workflow` in a workflow's report.
    terminal_advice = Phrase(promotion, in_workflow=",")
    workflow_advice = Phrase("", in_workflow=f"{if_new_commit}promote that commit instead")
    retry = map_commands(commands, _with_no_destroy)
    return Sentence(correction, terminal_advice, " then run ", retry, workflow_advice)


def _with_no_destroy(line: CommandLine) -> CommandLine:
    """Add --no-destroy to a reconcile, because the user may choose an earlier commit instead of a corrected one."""
    is_reconcile = line.name == "reconcile"
    return line.with_options(no_destroy=is_reconcile)


def _detail(unit: UnitReport, stop: Stop) -> str:
    """Return what went wrong. In a plan, a blocked unit has that text in its stop."""
    return stop.text if unit.verdict is Action.BLOCKED else unit.detail


def preview_retry(remedy: str, unit: str, step: CommandLine) -> str:
    """Return the fix for a failure in a preview: follow `remedy`, then repeat the command `step`.

    `step` is `nyl preview up` or `nyl preview down`, which both retry every unit without `nyl recover`.
    """
    retry = Sentence(remedy, ", then run ", step)
    if step.name != "preview down":
        return retry
    corrected = preview_command("down", step.argument).with_options(source="HEAD")
    forget = command("state forget", step.argument, unit=unit)
    use_correction = Sentence("if the unit's spec or files are wrong, commit the fix and run ", corrected)
    last_resort = Sentence("as a last resort, run ", forget, " and delete its resources manually")
    if step.has("source"):  # the command already selects a commit with --source
        return Clauses(retry, last_resort)
    return Clauses(retry, use_correction, last_resort)


def with_abandon_teardown_fix(warning: Diagnostic) -> Diagnostic:
    """Offer to abandon the teardown of a unit that is declared again. The ordinary retry would destroy the unit."""
    if warning.code not in (Code.UNIT_FAILED, Code.UNIT_UNCERTAIN, Code.POLICY_DENIED):
        return warning
    abandon = command("recover", str(warning.environment), unit=warning.unit, abandon_teardown=True, reason=REASON)
    return replace(warning, fix=Sentence("to keep the unit, run ", abandon, "; to finish its teardown, ", warning.fix))


def with_rollback_fix(warning: Diagnostic, *, can_keep_receipt: bool = False) -> Diagnostic:
    """Add the way to continue a rollback to the warning about a script that failed in it.

    `can_keep_receipt` is set for a unit with `forwardOnly: true` that has succeeded before, and that the rollback ran
    only because of --reapply.
    """
    if warning.code not in (Code.UNIT_FAILED, Code.UNIT_UNCERTAIN):
        return warning
    if can_keep_receipt:
        advice = Sentence(
            "a rollback skips this forward-only unit unless you pass --reapply; if the execution changed nothing, run ",
            unchanged_command(str(warning.environment), str(warning.unit)),
            " to keep its last successful result",
        )
    else:
        # A hold lets the rollback finish, which is right for a migration. Any other script would keep its broken
        # version deployed. The advice therefore omits the hold command, so that no one pastes it without checking.
        advice = Sentence(
            "if this unit is a migration, hold it and repeat the rollback "
            "(see docs/operations/rollback.md#a-migration-fails in nyl's manual)"
        )
    return replace(warning, fix=Sentence(advice, "; otherwise ", warning.fix))


def former_incarnation_warnings(environment: str, units: Iterable[UnitReport]) -> Iterator[Diagnostic]:
    """Warn about each unit that cannot start until an earlier unit of the same name is deleted.

    A full reconcile does not call this, because it reports on the deletion itself.
    """
    fix = Sentence("run ", command("reconcile", environment), ", because a run of selected units deletes nothing")
    for unit in units:
        if unit.stop is not None and unit.stop.cause is Cause.FORMER_INCARNATION:
            message = Sentence(f"unit {unit.unit} cannot start: ", unit.stop.text)
            yield Diagnostic(Code.TEARDOWN_PENDING, message, fix, Severity.WARNING, environment, unit.unit)


def hold_stop(snapshot: StateSnapshot, reason: str) -> Stop:
    """Return the stop of a held unit. `reason` is the --reason of its hold."""
    # A rollback that stopped before its first change is not in the state yet, so the hold's reason counts too.
    is_for_rollback = reason == ROLLBACK_REASON or is_rolled_back(snapshot)
    return Stop(Cause.HELD, hold_reason=reason, is_for_rollback=is_for_rollback)
