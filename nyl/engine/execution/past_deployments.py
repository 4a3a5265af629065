"""Find out whether a unit was deployed from a commit before, as it was if a rollback returns to that commit."""

from threading import Lock

from nyl.core.diagnostics import NylError
from nyl.engine.model.results import Result
from nyl.engine.prepare.states import States
from nyl.state.model.commit_message import SOURCE_COMMIT

_SEARCHED_COMMITS = 500
_DEPLOYED = (Result.CURRENT, Result.EXECUTED, Result.RECOVERED)
_READING = Lock()
"""Units run in parallel, but Git can deepen a shallow clone for only one of them at a time."""


def was_deployed(states: States, environment: str, unit: str, commit: str) -> bool:
    """Return whether a recent run of a source commit left a unit deployed. False if the history cannot be read."""
    from nyl.state.storage.history import history

    declared = states.workspace.worktree.environments.get(environment)
    if declared is None:
        return False
    try:
        with _READING:
            store, snapshot = states.read(declared)
            transitions = history(store.access, snapshot, limit=_SEARCHED_COMMITS)
    except NylError:
        return False
    rows = (each.record.units.get(unit) for each in transitions if each.record.trailers.get(SOURCE_COMMIT) == commit)
    return any(isinstance(row, dict) and row.get("result") in _DEPLOYED for row in rows)
