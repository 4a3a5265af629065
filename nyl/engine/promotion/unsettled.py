"""Explain why an environment is not settled, and so has no current version to promote."""

from nyl.core.sentences import REASON, Sentence, command
from nyl.core.text import enumerated
from nyl.engine.model.results import Result
from nyl.engine.promotion.states import SettledVersions
from nyl.engine.rules.promotions.overtaking import runs_held_version
from nyl.engine.rules.resources.attempts import has_attempt
from nyl.engine.rules.rollbacks.advice import run_steps
from nyl.state.model.commit_message import (
    ENVIRONMENT,
    OPERATION,
    parse_transition,
)
from nyl.state.model.snapshot import StateSnapshot


def unsettled_reason(states: SettledVersions) -> str:
    """Return a sentence that lists the units that are not current."""
    snapshot = states.snapshot
    record = states.snapshot.environment_record
    if record is None:
        return f"Environment {snapshot.environment} has never been reconciled."
    waiting = _waiting_units(states)
    problems = {unit: _stored_problem(snapshot, unit) or waiting.get(unit) for unit in record.ownership}
    units = enumerated(f"{unit} ({problem})" for unit, problem in problems.items() if problem)
    if units:
        return f"These units of {snapshot.environment} are not current: {units}."
    if held := [unit for unit in record.ownership if snapshot.desired[unit].hold]:
        return f"Environment {snapshot.environment} needs a complete reconcile, and holds {enumerated(held)}."
    # No unit has a problem, but `settled` is missing. A reconcile records it only if the Environment itself declares
    # attestations, or the commit declares a PromotionPath from it. The message calls that PromotionPath "the path".
    return f"Environment {snapshot.environment} needs a complete reconcile of a commit that declares the path."


def settling_step(states: SettledVersions) -> str:
    """Return the fix for a promotion from an environment that is not settled."""
    name = states.snapshot.environment
    reconcile = command("reconcile", name)
    drifted = [unit for unit, result in _waiting_units(states).items() if result == Result.DRIFTED]
    if not drifted:
        return Sentence("run ", reconcile, " until all units are current, then promote again")
    # A plain reconcile would never be enough with `driftRepair: manual`.
    reapply = reconcile.with_options(unit=drifted, reapply=True, reason=REASON)
    holds = run_steps([command("hold", name, unit=unit, reason=REASON) for unit in drifted])
    then = Sentence("; then run ", reconcile, " and promote again")
    return Sentence("to discard the manual change, run ", reapply, "; to keep it, ", holds, then)


def _waiting_units(states: SettledVersions) -> dict[str, str]:
    """Return the results of waiting units from the last reconcile's message, because their documents do not change."""
    for revision in states.desired:
        trailers = revision.trailers
        if trailers.get(OPERATION) == "reconcile" and trailers.get(ENVIRONMENT) == states.snapshot.environment:
            units = parse_transition(states.reader.access.message(revision.commit)).units
            waiting = (Result.BLOCKED, Result.AWAITING_APPROVAL, Result.DRIFTED)
            return {
                unit: entry["result"]
                for unit, entry in units.items()
                if isinstance(entry, dict) and entry.get("result") in waiting
            }
    return {}


def _stored_problem(snapshot: StateSnapshot, unit: str) -> str | None:
    desired = snapshot.desired.get(unit)
    observed = snapshot.observed.get(unit)
    if observed and observed.condition:
        return observed.condition.state.value
    if desired and desired.hold and not runs_held_version(desired, observed):
        return "held"
    if not (desired and observed and observed.receipt):
        return "not deployed"
    is_current = observed.receipt.execution_key == desired.execution_key and not has_attempt(desired, observed)
    return None if is_current else "outdated"
