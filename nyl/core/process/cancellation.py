"""Cancel the tools, such as Terraform or a script, that a run has started.

`CancellationToken` passes Ctrl-C or SIGTERM on to the threads that supervise tools.
"""

import os
import signal
import weakref
from itertools import count

CANCELLING_SIGNALS = tuple(number for number in signal.Signals if number.name in ("SIGINT", "SIGTERM", "SIGHUP"))
"""The signals that cancel a run on this platform."""
GRACE_SECONDS = 30.0
"""The time a tool has to shut down before it is killed."""


class CancellationToken:
    """Cancels the tools of a run. `cancel` may be called from a signal handler and from any thread."""

    def __init__(self) -> None:
        self.requested = _Flag()
        """Set by the first cancellation: tools shut down gracefully."""

        self.hurried = _Flag()
        """Set by the second cancellation: tools are signalled again, and killed soon after."""

        self.signal = signal.SIGTERM
        """The signal forwarded to tools."""

        self.second_signal = signal.SIGTERM
        """The signal forwarded once `hurried` is set."""

        self._call_counter = count()

    @property
    def cancelled(self) -> bool:
        """Whether the run was cancelled."""
        return self.requested.up

    def cancel(self, number: int = signal.SIGTERM) -> None:
        """Forward a signal to running tools, sending SIGHUP as SIGTERM. A second call ends their grace period."""
        forwarded = signal.SIGINT if number == signal.SIGINT else signal.SIGTERM
        # Count the calls instead of testing `requested`: a second signal's handler can run before that flag is set.
        earlier_calls = next(self._call_counter)
        if earlier_calls:
            self.second_signal = forwarded
            self.hurried.raise_()
            return
        self.signal = forwarded
        self.requested.raise_()


class _Flag:
    """An event that is set once, by `raise_`. Test it with `up`, or wait for it with `poll()` on its `fileno`."""

    def __init__(self) -> None:
        self._read, self._write = os.pipe()
        os.set_blocking(self._write, False)
        self.up = False
        weakref.finalize(self, _close, self._read, self._write)

    def fileno(self) -> int:
        """Return a descriptor that stays readable once the flag is set."""
        return self._read

    def raise_(self) -> None:
        if not self.up:
            self.up = True
            os.write(self._write, b"!")


def _close(*descriptors: int) -> None:
    for descriptor in descriptors:
        os.close(descriptor)
