"""Retry a run's pushes and fetches through an outage of the remote or a full disk.

Suppose that a run has deployed `db`, but cannot push the checkpoint. `Outage.retry` repeats the push, with growing
pauses, until it succeeds, its timeout ends or the run is cancelled. It retries these failures:

    the remote is unreachable, or the disk is full    always
    a push gets no response (`PushUnanswered`)        always
    the remote rejects a push                         only with `retry_rejections`
"""

import errno
from collections.abc import Callable
from datetime import timedelta
from functools import partial

from nyl.core.clock import Backoff, attempts, pause
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.git.remote.network import write_problem
from nyl.git.updates import PushResult
from nyl.state.storage.access import StateAccess

RETRY_TIMEOUT = timedelta(minutes=10)
"""How long a run that executes units retries its pushes."""

_BACKOFF = Backoff(first=2.0, longest=60.0, jitter=(0.75, 1.0))
_TRANSIENT_CODES = frozenset({Code.REMOTE_UNAVAILABLE, Code.FILE_INACCESSIBLE})
"""The errors of an unreachable remote and of a full disk."""
_DISK_FULL = frozenset({errno.ENOSPC, errno.EDQUOT})


class PushUnanswered(NylError):
    """NYL-PUSH-REFUSED for a push that got no status, for example because the token expired."""


class Outage:
    """Retries the steps of one run, such as its pushes and fetches, during an outage.

    The timeout starts at the first failure, and all later calls of `retry` share it. After `end`, the next failure
    starts a new one.
    """

    def __init__(self, access: StateAccess, timeout: timedelta, cancelled: Callable[[], bool]) -> None:
        self._access = access
        self._timeout = timeout.total_seconds()
        self._cancelled = cancelled
        self._deadline = 0.0
        self.error: NylError | None = None
        """The latest failure, or None if there is no outage."""

    def end(self) -> None:
        """Record that a push succeeded."""
        self.error = None

    def retry[T](
        self, step: Callable[[], T], *, retry_rejections: bool = False, while_waiting: Callable[[], None] | None = None
    ) -> T:
        """Return the result of `step`, and retry it after transient errors.

        Raises the last error after the timeout or a cancellation. Calls `while_waiting` repeatedly between attempts.

        Git hosts report some internal errors as a rejected push, which Git does not distinguish from a rejection by a
        rule, such as branch protection. Pass `retry_rejections` to retry both.
        """
        clock = self._access.clock
        for attempt in attempts(partial(self._pause, while_waiting), limit=None, backoff=_BACKOFF):
            if attempt > 1 and self._cancelled():
                break
            try:
                return raising_disk_errors(step)
            except NylError as error:
                if not self._is_transient(error, retry_rejections=retry_rejections):
                    raise
                if self.error is None:
                    self._deadline = clock.monotonic() + self._timeout
                self.error = error
            if clock.monotonic() >= self._deadline or self._cancelled():
                break
        assert self.error is not None
        raise self.error

    def _is_transient(self, error: NylError, *, retry_rejections: bool) -> bool:
        code = error.diagnostic.code
        # Git may have failed because the disk is full. `write_problem` finds out by writing a file in the repository.
        if code is Code.GIT_FAILED:
            return "No space left" in error.diagnostic.message or write_problem(self._access.repository) is not None
        if code in _TRANSIENT_CODES or isinstance(error, PushUnanswered):
            return True
        return retry_rejections and code is Code.PUSH_REFUSED

    def _pause(self, while_waiting: Callable[[], None] | None, seconds: float) -> None:
        assert self.error is not None
        seconds_left = self._deadline - self._access.clock.monotonic()
        reason = self.error.diagnostic.message.partition("\n")[0]
        self._access.on_wait(f"could not record the run; retrying for another {max(seconds_left, 0):.0f} s: {reason}")

        def work_and_check_cancelled() -> bool:
            if while_waiting is not None:
                while_waiting()
            return self._cancelled()

        pause(self._access.clock, min(seconds, seconds_left), work_and_check_cancelled)


def check_refusals(access: StateAccess, refusals: int, result: PushResult) -> None:
    """Raise NYL-PUSH-REFUSED if a push keeps failing, although it does not conflict with another push.

    A push also fails when another run pushes first, but the remote's refs have then moved. `refusals` counts the
    consecutive failures in which they had not, and `result` is the last one. If the remote did not respond, the error
    is a `PushUnanswered`, which `Outage` retries.
    """
    try:
        access.check_refusals(refusals, result)
    except NylError as error:
        if result.answered:
            raise
        cause = error.diagnostic
        raise PushUnanswered(cause.code, cause.message, cause.fix, environment=cause.environment) from error


def raising_disk_errors[T](step: Callable[[], T]) -> T:
    """Call `step`, converting the OSError of a full disk to NYL-FILE-INACCESSIBLE."""
    try:
        return step()
    except OSError as error:
        if error.errno not in _DISK_FULL:
            raise
        raise NylError(
            Code.FILE_INACCESSIBLE,
            f"Cannot write {error.filename or 'a file'}: {error.strerror}.",
            "free some disk space, then run the command again",
        ) from error
