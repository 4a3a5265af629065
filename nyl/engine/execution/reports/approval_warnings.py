"""Warn about the units that still await approval, each with the command that approves it."""

from collections.abc import Sequence

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.sentences import Clauses, Sentence
from nyl.engine.model.results import Result, UnitReport, UnitState
from nyl.engine.model.stops import Cause, Stop
from nyl.engine.rules.commits.ancestry import tip_warning
from nyl.engine.rules.executions.older_scripts import waiting_warning
lazy from nyl.engine.rules.advice.next_steps import (
    also_approving,
    approval_argument,
    execution_step,
    routine_advice,
    varying_plan_advice,
)


def approval_warnings(environment: str, units: Sequence[UnitReport]) -> tuple[Diagnostic, ...]:
    """Warn about the units that await approval, or that wait because their branch has a newer commit."""
    # The report of a reconcile uses the first value, and `nyl status` the second.
    waiting = (Result.AWAITING_APPROVAL, UnitState.AWAITING_APPROVAL)
    # Each fix approves all of these units, so that one command continues a --local run.
    offline_units = [unit.unit for unit in units if _needs_offline_approval_by_name(unit)]
    warnings: list[Diagnostic] = []
    for unit in units:
        if unit.stop and unit.verdict in waiting and unit.cause is not Cause.OLDER_SCRIPT:
            other_units = [name for name in offline_units if name != unit.unit]
            warnings.append(_approval_warning(environment, unit, unit.stop, other_units))
    if about_scripts := waiting_warning(environment, units):
        warnings.append(about_scripts)
    return tuple(warnings)


def _needs_offline_approval_by_name(unit: UnitReport) -> bool:
    """Return whether a unit waits, now or after its producers, only for `--approve UNIT` in a --local run."""
    # A unit that needs a digest is left to its own fix, which has the person review the plan first.
    waits_now = unit.cause is Cause.LOCAL_RUN and approval_argument(unit) == unit.unit
    return waits_now or unit.is_approvable_early


def _approval_warning(environment: str, unit: UnitReport, stop: Stop, other_units: Sequence[str]) -> Diagnostic:
    # The unit would destroy something that a newer commit may still need. It waits like an unapproved unit, but only a
    # run of that commit can continue it.
    if stop.cause is Cause.NEWER_COMMIT:
        return tip_warning(environment, Sentence(f"unit {unit.unit} was not run: ", unit.detail), unit.unit)
    state = "was not run" if stop.awaits_edit else "waits for an approval"
    message = Sentence(f"unit {unit.unit} {state}: ", unit.detail)
    step = execution_step(environment, unit.unit, stop, unit.shown_digest, unit.resources or ())
    fix = Clauses(also_approving(step, other_units), routine_advice(unit), varying_plan_advice(stop))
    return Diagnostic(Code.APPROVAL_MISSING, message, fix, Severity.WARNING, environment, unit.unit)
