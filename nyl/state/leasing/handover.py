"""Take the next environment's lease in the push that releases the current one, which saves a round trip.

The next run still confirms its lease with a fetch. If the combined push fails, each run repeats its own part.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from nyl.core.structs import replace
from nyl.git.updates import PushResult, RefUpdate
from nyl.state.leasing.positions import LeasePush, withdraw_quietly
from nyl.state.storage.access import StateAccess


@dataclass
class Handover:
    """Connects the consecutive runs of one command. Call `withdraw` after the last run."""

    prepare_next: Callable[[], LeasePush | None] | None = None
    """Returns the lease push of the next run, which must use the same remote. Called at most once."""
    _sent: LeasePush | None = None

    def release(self, access: StateAccess, updates: Sequence[RefUpdate]) -> PushResult:
        """Push the updates that release a lease, together with the next lease if there is one."""
        prepare, self.prepare_next = self.prepare_next, None
        following = prepare() if prepare else None
        if following is None:
            return access.push(updates, "release")
        self._sent = following
        result = access.push([*updates, *following.updates], "release")
        if result.accepted:
            self._sent = replace(following, result=result)
        elif result.answered and result.tries == 1:
            self._sent = None
            return access.push(updates, "release")
        return result

    def claim(self, run: str) -> LeasePush | None:
        """Return the push that was sent for a run, if any. The caller becomes responsible for its refs."""
        if self._sent is None or self._sent.position.run.run != run:
            self.withdraw()
        sent, self._sent = self._sent, None
        return sent

    def withdraw(self) -> None:
        """Release a lease that was taken for a run that did not start."""
        sent, self._sent = self._sent, None
        if sent is not None:
            withdraw_quietly(sent.access, sent.committer, sent.position, {})
