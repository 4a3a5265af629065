"""Warn about a change to a script's `spec.claims`, which does not run the script.

Suppose that a commit changes the claims of a script from `db-a` to `db-b`. nyl warns that `db-a` was dropped. If
another unit owns `db-b`, it warns about that conflict instead, unless the script's execution or plan will report it.
"""

from collections.abc import Set

from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.structs import replace
from nyl.engine.execution.claims.guard import ClaimGuard, is_requested_teardown
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.history.recorded_units import RecordedUnits
from nyl.engine.prepare.states.states import States
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.resources import claims as rules
from nyl.engine.rules.runs.ledger import Ledger
lazy from nyl.engine.resolution.resolutions import Resolution
lazy from nyl.engine.resolution.resolver import Resolver

_PLANNED = (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL)


def claim_warnings(
    states: States, prepared: PreparedEnvironment, resolver: Resolver, only: Set[str] | None, *, planning: bool
) -> list[Diagnostic]:
    """Return the warnings for the units in `only`, or for all. `planning` is true for `nyl plan`."""
    ledger = resolver.ledger
    warnings = []
    repository = states.store(prepared.environment).access.repository
    # Use a separate guard. Dead runs are not imported yet, so the run's guard would cache outdated claims.
    guard = ClaimGuard(states, RecordedUnits(states.workspace, prepared.name, repository))
    for name, unit in prepared.units.items():
        resolution = resolver.resolutions[name]
        is_selected = only is None or name in only
        if not is_selected or not _needs_claim_check(unit, resolution, ledger, planning=planning):
            continue
        is_checked_later = _is_checked_later(unit, resolution, planning=planning)
        problem = guard.script_problem(unit.rendered, ledger, prepared.source.commit)
        if isinstance(problem, Diagnostic):  # a dropped claim, whereas a conflict is a NylError
            warnings.append(problem)
        elif problem is not None and not is_checked_later:
            warnings.append(replace(problem.diagnostic, severity=Severity.WARNING))
    return warnings


def _needs_claim_check(unit: CheckedUnit, resolution: Resolution, ledger: Ledger, *, planning: bool) -> bool:
    """Return whether a unit is a script whose claims have changed, or that a plan expects to run with claims."""
    spec = unit.rendered.spec
    has_named_claims = unit.traits.declares_claims and "claims" in spec
    if resolution.is_skipped or not has_named_claims:
        return False
    document = ledger.desired_of(unit.name)
    if document is not None and is_requested_teardown(document):
        # The pending teardown deletes the resources of the recorded claims, so none is left behind.
        return False
    recorded = rules.script_claims(document, ledger.observed_of(unit.name)) if document else {}
    if recorded.keys() != set(spec["claims"]):
        return True
    return planning and resolution.status is not DecisionStatus.CURRENT


def _is_checked_later(unit: CheckedUnit, resolution: Resolution, *, planning: bool) -> bool:
    """Return whether a unit's plan step or execution reports a conflict, which a warning would only repeat."""
    if planning:
        return resolution.status in _PLANNED and unit.has_plan
    return resolution.status is not DecisionStatus.CURRENT
