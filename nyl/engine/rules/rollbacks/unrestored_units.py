"""Decide whether a rollback has yet to restore a unit."""

from nyl.engine.rules.rollbacks.pauses import Ancestry
from nyl.engine.rules.runs.ledger import Ledger


def is_unrestored(unit: str, key: str | None, ledger: Ledger, restored_commit: str, ancestry: Ancestry) -> bool:
    """Return whether a unit has yet to run `restored_commit`. `key` is its execution key there, if that is known."""
    if ledger.is_held(unit):
        return False
    desired = ledger.desired_of(unit)
    observed = ledger.observed_of(unit)
    if desired is None or observed is None or observed.receipt is None or ledger.has_attempt(unit):
        return True
    if observed.receipt.execution_key == key:
        return False
    if observed.condition is not None or observed.receipt.execution_key != desired.execution_key:
        return True
    # The key of a restored unit can change again, for example with another environment's output.
    return desired.source_commit != restored_commit and not ancestry.is_older(desired.source_commit, restored_commit)
