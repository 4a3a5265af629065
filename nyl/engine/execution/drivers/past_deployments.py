"""Find out whether a run returns a unit to a commit from which it was deployed earlier, as a rollback does."""

from collections.abc import Iterable
from threading import Lock

from nyl.core.diagnostics import NylError
from nyl.engine.model.results import Result
from nyl.engine.prepare.states.states import States
from nyl.state.model.commit_message import SOURCE_COMMIT, TransitionRecord
lazy from nyl.state.storage.history import history

_SEARCHED_COMMITS = 500
_DEPLOYED = (Result.CURRENT, Result.EXECUTED, Result.RECOVERED)
_READING = Lock()
"""Units run in parallel, but Git can deepen a shallow clone for only one of them at a time."""


def returns_to_commit(states: States, environment: str, unit: str, commit: str) -> bool:
    """Apply `was_replaced` to an environment's recent runs. False if the history cannot be read."""
    declared = states.workspace.worktree.environments.get(environment)
    if declared is None:
        return False
    try:
        with _READING:
            store, snapshot = states.read(declared)
            transitions = history(store.access, snapshot, limit=_SEARCHED_COMMITS)
    except NylError:
        return False
    return was_replaced((each.record for each in transitions), unit, commit)


def was_replaced(records: Iterable[TransitionRecord], unit: str, commit: str) -> bool:
    """Return whether a unit was deployed from a commit, and has since run from another. `records` are newest first."""
    has_run_from_another = False
    for record in records:
        row = record.units.get(unit)
        source = record.trailers.get(SOURCE_COMMIT)
        if not isinstance(row, dict) or source is None:
            continue
        if source != commit:
            has_run_from_another |= row.get("result") in (Result.EXECUTED, Result.FAILED, Result.UNCERTAIN)
        elif row.get("result") in _DEPLOYED:
            return has_run_from_another
    return False
