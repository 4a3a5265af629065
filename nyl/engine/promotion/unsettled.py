"""Explain why an environment is not settled, using only its state."""

from nyl.core.wording import enumerated
from nyl.engine.model.results import Result
from nyl.engine.promotion.states import SettledStates
from nyl.state.model.commit_message import ENVIRONMENT, OPERATION, parse_transition
from nyl.state.model.snapshot import StateSnapshot


def unsettled_reason(states: SettledStates) -> str:
    """Return a sentence that lists the units that are not current."""
    snapshot, record = states.snapshot, states.snapshot.environment_record
    if record is None:
        return f"Environment {snapshot.environment} has never been reconciled."
    waiting = _waiting_units(states)
    problems = {unit: _stored_problem(snapshot, unit) or waiting.get(unit) for unit in record.ownership}
    units = enumerated(f"{unit} ({problem})" for unit, problem in problems.items() if problem)
    if units:
        return f"These units of {snapshot.environment} are not current: {units}."
    return f"Environment {snapshot.environment} needs a complete reconcile of a commit that declares the path."


def _stored_problem(snapshot: StateSnapshot, unit: str) -> str | None:
    desired, observed = snapshot.desired.get(unit), snapshot.observed.get(unit)
    if observed and observed.condition:
        return observed.condition.state.value
    if desired and desired.hold:
        return "held"
    if not (desired and observed and observed.receipt):
        return "no receipt"
    return "outdated receipt" if observed.receipt.execution_key != desired.execution_key else None


def _waiting_units(states: SettledStates) -> dict[str, str]:
    """Read the last reconcile's summary, because waiting units keep their old documents."""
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
