"""Adapt the advice (*fixes*) of `nyl status` so that it does not undo a rollback or a *hotfix*.

A hotfix deploys another commit with --source. The state's `override` records that, and any pause. A plain
`nyl reconcile` would repair drift, but also replace the hotfix, so `keeping_version` adds --source to that command.
`survey` has the environment's declared units (`prepared`) and its state (`snapshot`).
"""

from collections.abc import Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic
from nyl.core.sentences import CommandLine, Phrase, Sentence, map_commands
from nyl.core.structs import replace
from nyl.engine.model.results import EnvironmentReport, UnitState
from nyl.engine.rules.recovery.conditions import with_rollback_fix
from nyl.engine.rules.rollbacks.cautions import without_reconcile_advice
from nyl.engine.rules.rollbacks.continuations import Continuation
from nyl.engine.rules.rollbacks.kept_versions import keeping_version, kept_hotfix
from nyl.engine.rules.rollbacks.pause_messages import pause_warning, resume_step, unfinished_warning
from nyl.engine.run.survey import Survey
from nyl.project.units import is_forward_only
from nyl.state.model.documents import Pause, SourceOverride

_ROLLBACK_OPTIONS = frozenset({"source", "no-destroy"})
"""The options of the `nyl reconcile` that rolls back all units to a commit."""


def with_fixes_for_deployed_version(
    survey: Survey, report: EnvironmentReport, override: SourceOverride | None, unrestored: Sequence[str]
) -> EnvironmentReport:
    """Return the report with fixes that keep the deployed version. A rollback has yet to run the `unrestored` units."""
    if override is not None and override.pause is not None:
        return _with_pause(survey, report, override, override.pause, unrestored)
    environment = survey.prepared.environment
    diagnostics = []
    for problem in report.diagnostics:
        if problem.code in (Code.UNIT_DRIFTED, Code.SECRET_ROTATED):
            diagnostics.append(keeping_version(problem, environment, override, survey.snapshot.desired))
        else:
            diagnostics.append(problem)
    return replace(report, diagnostics=tuple(diagnostics), hotfix=kept_hotfix(environment, override))


def _with_pause(
    survey: Survey, report: EnvironmentReport, override: SourceOverride, pause: Pause, unrestored: Sequence[str]
) -> EnvironmentReport:
    """Add a warning that the environment is paused, and adjust the other fixes to the pause."""
    name = report.environment
    waiting_units = {unit.unit for unit in report.units if unit.verdict is UnitState.AWAITING_APPROVAL}
    waiting_units |= {entry.unit for entry in report.leaving}
    waiting_units.difference_update(unrestored)
    if unrestored:
        diagnostics = [unfinished_warning(survey.prepared.environment, pause, unrestored)]
    else:
        diagnostics = [pause_warning(name, pause, resume_step(survey.prepared.environment))]
    for problem in report.diagnostics:
        if problem.unit in waiting_units or problem.code is Code.PLAN_UNITS_LEAVING:
            # These changes come from the source that was rolled back, so advise leaving them until the pause ends.
            diagnostics.append(without_reconcile_advice(problem, name))
        else:
            diagnostics.append(keeping_version(problem, survey.prepared.environment, override, survey.snapshot.desired))
    return replace(report, diagnostics=tuple(diagnostics), pause=pause)


def with_fixes_for_started_rollback(survey: Survey, report: EnvironmentReport) -> EnvironmentReport:
    """Tell how to finish a rollback in which a unit failed or waits. Call this once the incident is known."""
    diagnostics = (_with_fix_for_started_rollback(survey, problem, report) for problem in report.diagnostics)
    return replace(report, diagnostics=tuple(diagnostics))


def _with_fix_for_started_rollback(survey: Survey, problem: Diagnostic, report: EnvironmentReport) -> Diagnostic:
    rollback = report.started_rollback
    if rollback is None:
        return problem
    if problem.code is Code.APPROVAL_MISSING:
        # Pasted after the fix, a reconcile with --source would undo it. The rollback's range has expired by then.
        continuation = Continuation(rollback.with_options(yes=True))
        rewritten = map_commands(problem.fix, lambda line: continuation.command(line) if line.has("source") else line)
        return replace(problem, fix=rewritten)
    if problem.code not in (Code.UNIT_FAILED, Code.UNIT_UNCERTAIN):
        return problem
    incident = report.incident
    has_own_steps = incident is not None and incident.is_unfinished and bool(incident.rollback)

    def finishing_step(line: CommandLine) -> object:
        is_rollback_step = line.name == "reconcile" and {option for option, _ in line.options} == _ROLLBACK_OPTIONS
        if not is_rollback_step:
            return line
        if has_own_steps:  # The report already ends with the command.
            return "the rollback again"
        # A `Phrase` has a wording for each kind of output. A terminal (`for_people`) gets `nyl rollback`, which refuses
        # to run once another version is deployed. JSON and workflows keep the original
        # `nyl reconcile --source COMMIT --no-destroy`, because it does not prompt.
        return Phrase(Sentence(line), for_people=Sentence(rollback), in_workflow=Sentence(line))

    return _with_hold_advice(survey, replace(problem, fix=map_commands(problem.fix, finishing_step)))


def _with_hold_advice(survey: Survey, problem: Diagnostic) -> Diagnostic:
    """Advise holding a failed script if it is a migration. A rollback already skips one with `forwardOnly: true`."""
    unit = survey.prepared.units.get(problem.unit or "")
    if unit is not None and unit.traits.runs_scripts and not is_forward_only(unit.rendered.spec):
        return with_rollback_fix(problem)
    return problem
