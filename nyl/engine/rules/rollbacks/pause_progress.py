"""Find out from nyl's state how far the rollback that paused an environment has come.

Suppose that a rollback from v2 to v1 has run `app`, while `db` waits at a deletion. `app` is then *restored*, and `db`
still runs the *undone* release.
"""

from nyl.engine.rules.resources.attempts import last_success
from nyl.engine.rules.rollbacks.pauses import Ancestry, is_rolled_back
from nyl.project.units import is_forward_only
from nyl.state.model.documents import Pause
from nyl.state.model.snapshot import StateSnapshot


def deployed_commits(snapshot: StateSnapshot) -> dict[str, str]:
    """Return the commit of each unit's last successful execution."""
    successes = {name: last_success(each, snapshot.observed.get(name)) for name, each in snapshot.desired.items()}
    return {name: success.source_commit for name, success in successes.items() if success}


def restored_units(pause: Pause, snapshot: StateSnapshot) -> set[str]:
    """Return the units that have succeeded since the pause began."""
    receipts = {name: each.receipt for name, each in snapshot.observed.items() if each.receipt}
    return {name for name, receipt in receipts.items() if receipt.finished_at >= pause.at}


def units_with_undone_release(pause: Pause, snapshot: StateSnapshot, ancestry: Ancestry) -> set[str]:
    """Return the units that still run a commit which the rollback removes."""
    deployed = deployed_commits(snapshot)
    undone = {commit for commit in set(deployed.values()) if is_rolled_back(commit, pause, ancestry)}
    return {name for name, commit in deployed.items() if commit in undone}


def is_waiting_to_start(pause: Pause, snapshot: StateSnapshot, ancestry: Ancestry) -> bool:
    """Return whether a rollback has restored no unit yet. A commit without changes then still has the bug."""
    if restored_units(pause, snapshot):
        return False
    # A rollback skips a forward-only unit on purpose.
    undone = units_with_undone_release(pause, snapshot, ancestry)
    return any(not is_forward_only(snapshot.desired[name].spec) for name in undone)
