"""Decide which signals stop a tool, and when.

Most tools get the signal that nyl received, and are killed at the end of the grace period.

Terraform and OpenTofu get SIGINT, as from Ctrl-C, because any other signal to their process group kills the providers.
After one interrupt they wait for the running operations and record the results. After a second they abandon those
operations, but still unlock the state. So they get the second as late as possible, and always before they are killed.
"""

from signal import SIGINT, SIGKILL

_UNLOCK_SECONDS = 3.0
"""The time between Terraform's second interrupt and SIGKILL."""

_EXIT_SECONDS = 1.0
"""The time that other tools have after a second signal. GitHub kills nyl itself after 2.5 seconds."""

_PAUSE_SECONDS = 0.2
"""The least time between the first two signals. A process receives simultaneous signals as one."""


class Shutdown:
    """The schedule of signals for one tool. Times are `time.monotonic()` values."""

    def __init__(self, grace: float, *, stops_with_sigint: bool) -> None:
        self._grace = grace
        self._stops_with_sigint = stops_with_sigint
        self._started_at: float | None = None
        self._pending: list[tuple[float, int]] = []

    @property
    def next_at(self) -> float | None:
        """When the next signal is due. None before the shutdown starts and after SIGKILL."""
        return min((at for at, _ in self._pending), default=None)

    def request(self, now: float, number: int) -> None:
        """Ask the tool to stop, because of a timeout or a cancellation. One may follow the other."""
        if not self._stops_with_sigint:
            self._pending += [(now, number), (now + self._grace, SIGKILL)]
        elif self._started_at is None:
            kill_at = now + self._grace
            abort_at = kill_at - min(_UNLOCK_SECONDS, self._grace / 2)
            self._pending += [(now, SIGINT), (abort_at, SIGINT), (kill_at, SIGKILL)]
        if self._started_at is None:
            self._started_at = now

    def hurry(self, now: float, number: int) -> None:
        """Cut the grace period short, because nyl received a second signal. Call `request` first."""
        assert self._started_at is not None
        at = max(now, self._started_at + _PAUSE_SECONDS)
        if self._stops_with_sigint:
            self._pending += [(at, SIGINT), (at + _UNLOCK_SECONDS, SIGKILL)]
        else:
            self._pending += [(at, number), (at + _EXIT_SECONDS, SIGKILL)]

    def take_due(self, now: float) -> list[int]:
        """Remove and return the signals to send now, in order."""
        due = [number for at, number in sorted(self._pending) if at <= now]
        later = [(at, number) for at, number in self._pending if at > now]
        self._pending = [] if SIGKILL in due else later
        return due
