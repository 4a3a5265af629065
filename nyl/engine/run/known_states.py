"""Find the versions of a unit's Terraform state that a --local run expects.

Suppose that this clone has recorded `db` with the Terraform state "lineage 4f2a, serial 5". If the run's plan finds
serial 6, a colleague may have deployed since the clone's last pull, and the plan could undo that deployment.
"""

from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.rules.resources.attempts import applied_states
from nyl.engine.rules.runs.ledger import Ledger
from nyl.git.history import is_known_ancestor
from nyl.git.worktree.snapshots import base_or_commit


def known_states(workspace: Workspace, ledger: Ledger, source_commit: str, unit: str) -> frozenset[str]:
    """Return a unit's Terraform states after its last success, for a run that deploys `source_commit`."""
    desired = ledger.desired_of(unit)
    if desired is None:
        return frozenset()
    # `nyl status` fetches nyl's state without updating the checkout, which may therefore lack the deployed commit.
    # In that case, no Terraform state counts as known.
    if not _clone_contains(workspace, deployed=desired.source_commit, source=source_commit):
        return frozenset()
    return applied_states(desired, ledger.observed_of(unit))


def _clone_contains(workspace: Workspace, deployed: str, source: str) -> bool:
    """Return whether the local history shows that the source commit or the checkout contains a deployed commit."""
    repository = workspace.repository
    # A commit that --worktree made is on no branch, so use the commit that it is based on.
    deployed = base_or_commit(repository, deployed)
    return any(is_known_ancestor(repository, deployed, tip) for tip in (source, workspace.head) if tip)
