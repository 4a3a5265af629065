"""Run units on worker threads, and hand their results to the run's thread in batches.

Suppose that the scheduler calls `Dispatcher.start` for `db` and `cache`, and that `cache` finishes just after `db`.
`Dispatcher.ended` waits for `db`, and then *lingers* briefly. It returns both results, which thus share one push.

A *slot* is one thread. Besides units, it runs *evaluations*: the slow work that decides whether a unit must run, such
as its `fingerprint` program.
"""

import math
import queue
from collections.abc import Callable, Collection
from contextlib import suppress
from datetime import timedelta
lazy from concurrent.futures import Future, ThreadPoolExecutor

from msgspec import Struct

from nyl.core import faults
from nyl.core.clock import Clock, Instant
from nyl.core.process.cancellation import CancellationToken
from nyl.engine.execution.scheduling.agenda import AnyOutcome, Ended, Started
from nyl.engine.model.events import Listener, UnitEnded, UnitStarted
from nyl.units.outcomes import AwaitingApproval, Failed, Succeeded, Uncertain, Unknown

_CANCEL_POLL_SECONDS = 0.2
# The wait for more results is this share of the last push's duration, up to this many seconds.
_LINGER_SHARE = 0.5
_MAX_LINGER = 0.1


class Evaluated(Struct, frozen=True):
    """The end of a unit's evaluation."""

    unit: str
    error: Exception | None = None


class ResultBatching:
    """Decides how long to wait for more results, so that units that finish together share a push."""

    def __init__(self) -> None:
        self.linger = 0.0
        """Seconds to wait for more results after the first."""

    def pushed(self, seconds: float) -> None:
        """Set `linger` from the duration of the last push."""
        self.linger = min(seconds * _LINGER_SHARE, _MAX_LINGER)


class Dispatcher:
    """Runs units on one thread per slot. Call its methods only from the run's thread.

    The scheduler submits a unit only if a slot is free, so it is *queued* here only until a thread picks it up.
    """

    def __init__(self, slots: int, clock: Clock, listener: Listener) -> None:
        self._clock = clock
        self._listener = listener
        self._pool = ThreadPoolExecutor(slots, thread_name_prefix="nyl-slot")
        self._pending_futures: dict[str, Future[None]] = {}
        self._results: queue.SimpleQueue[Ended | Evaluated] = queue.SimpleQueue()
        self._slots = slots
        self._timeouts: dict[str, timedelta] = {}
        self._began_at: dict[str, Instant] = {}
        self.unsuccessful: list[str] = []
        """The units that failed, are uncertain or await approval, including those that `ended` has not returned yet."""
        self.succeeded: dict[str, Ended] = {}
        """The successes that `ended` has not returned yet. Slot threads add entries.

        While the scheduler retries a push, it pops entries to save them locally. `ended` still returns those results.
        """

    def __enter__(self) -> Dispatcher:
        return self

    def __exit__(self, *_: object) -> None:
        self._pool.shutdown()

    @property
    def pending(self) -> int:
        """The number of queued or running units, and of results that `ended` has not returned yet."""
        return len(self._pending_futures)

    def start(self, started: Started) -> None:
        """Queue a unit for the next free slot."""
        self._timeouts[started.unit.name] = started.unit.rendered.timeout
        self._pending_futures[started.unit.name] = self._pool.submit(self._run_unit, started)

    def evaluate(self, name: str, evaluation: Callable[[], None], timeout: timedelta) -> None:
        """Run a unit's evaluation in a free slot. `timeout` is not enforced, but `latest_end` includes it."""
        self._timeouts[name] = timeout
        self._pending_futures[name] = self._pool.submit(self._evaluate, name, evaluation)

    def latest_end(self, starting: Collection[timedelta]) -> Instant | None:
        """Return the time by which all work will have finished or timed out, or None if there is no work.

        `starting` has the timeouts of the units that are about to be submitted.
        """
        # Slot threads add entries meanwhile, so iterate over a copy.
        running = dict(self._began_at)
        deadlines = [began_at + self._timeouts[name] for name, began_at in running.items()]
        queued_timeouts = list(starting)
        queued_timeouts += [self._timeouts[name] for name in self._pending_futures if name not in running]
        if queued_timeouts:
            # At worst, the queued units wait for all running ones, and then run in rounds of the longest timeout each.
            now = self._clock.now()
            has_free_slots = len(running) + len(queued_timeouts) <= self._slots
            free_at = now if has_free_slots else max([now, *deadlines])
            rounds = math.ceil(len(queued_timeouts) / self._slots)
            deadlines.append(free_at + max(queued_timeouts) * rounds)
        return max(deadlines, default=None)

    def withdraw(self) -> frozenset[str]:
        """Cancel and return the units that no thread has picked up yet."""
        withdrawn = frozenset(name for name, future in self._pending_futures.items() if future.cancel())
        for name in withdrawn:
            del self._pending_futures[name]
        return withdrawn

    def ended(self, cancellation: CancellationToken, *, wait: bool, linger: float) -> list[Ended | Evaluated]:
        """Return the units and evaluations that have finished.

        With `wait`, block until the first result, unless no unit is running or the run is cancelled. Then wait up to
        `linger` seconds for more results, so that they share a push.
        """
        results: list[Ended | Evaluated] = []
        if wait:
            self._wait_for_first(results, cancellation)
        self._wait_for_more(results, linger)
        while not self._results.empty():
            self._take_result(results, 0)
        return results

    def _wait_for_first(self, results: list[Ended | Evaluated], cancellation: CancellationToken) -> None:
        was_cancelled = cancellation.cancelled
        while self._pending_futures and not results:
            # Return when a cancellation arrives, so that the scheduler sees it. Later calls await the running units.
            if cancellation.cancelled != was_cancelled:
                return
            self._take_result(results, _CANCEL_POLL_SECONDS)

    def _wait_for_more(self, results: list[Ended | Evaluated], seconds: float) -> None:
        until = self._clock.monotonic() + seconds
        while results and self._pending_futures:
            left = until - self._clock.monotonic()
            if left <= 0:
                return
            self._take_result(results, left)

    def _take_result(self, results: list[Ended | Evaluated], seconds: float) -> None:
        with suppress(queue.Empty):
            result = self._results.get(timeout=seconds)
            del self._pending_futures[result.unit]
            del self._began_at[result.unit]
            self.succeeded.pop(result.unit, None)
            results.append(result)

    def _evaluate(self, name: str, evaluation: Callable[[], None]) -> None:
        self._began_at[name] = self._clock.now()
        try:
            evaluation()
        except Exception as error:
            self._results.put(Evaluated(name, error))
        else:
            self._results.put(Evaluated(name))

    def _run_unit(self, started: Started) -> None:
        self._listener(UnitStarted(started.environment, started.unit.name, started.decision.reason, started.changed))
        began_at = self._clock.now()
        began_monotonic = self._clock.monotonic()
        self._began_at[started.unit.name] = began_at
        outcome: AnyOutcome
        faults.point(f"before work on {started.unit.name}")
        try:
            outcome = started.run()
        except Exception as error:  # a unit that may have started must never be treated as not started
            outcome = Uncertain(f"nyl failed while the unit ran: {error}")
        if isinstance(outcome, Failed | Uncertain | Unknown | AwaitingApproval):
            self.unsuccessful.append(started.unit.name)
        faults.point(f"after work on {started.unit.name}")
        ended_at = self._clock.now()
        seconds = self._clock.monotonic() - began_monotonic
        ended = Ended(started, outcome, began_at, ended_at, seconds)
        self._listener(UnitEnded(started.environment, ended.unit, ended.result, ended.seconds, ended.error))
        if isinstance(outcome, Succeeded):
            self.succeeded[ended.unit] = ended
        self._results.put(ended)
