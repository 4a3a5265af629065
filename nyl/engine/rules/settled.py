"""Decide whether a reconcile leaves its environment settled."""

from collections.abc import Mapping

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.state.model.attestations import receipts_digest
from nyl.state.model.documents import EnvironmentRecord, ObservedUnit, Settled


def settle(
    record: EnvironmentRecord, observed: Mapping[str, ObservedUnit], previous: Settled | None, now: Instant
) -> Settled | None:
    """Return `settled` for an environment whose units are all current. Unchanged receipts keep their `since`."""
    receipts = receipts_digest(observed, record.ownership)
    if receipts is None:
        return None
    if previous is not None and previous.receipts == receipts:
        return replace(previous, source_commit=record.source_commit)
    return Settled(record.source_commit, receipts, now)


def needs_write(stored: EnvironmentRecord | None, record: EnvironmentRecord, *, settles: bool, writes: bool) -> bool:
    """Return whether a reconcile that changes no desired unit must still write the environment's record.

    `settles` is whether the run maintains `settled`, and `writes` whether it changes anything else.
    """
    if stored is None:
        return settles or record.applied_promotion_sequence is not None
    return (
        (settles and record.source_commit != stored.source_commit)
        or (record.settled != stored.settled and (writes or record.settled is not None))
        or record.applied_promotion_sequence != stored.applied_promotion_sequence
    )
