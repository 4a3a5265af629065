"""Time: the injectable clock, timestamps, durations such as `1h30m`, and retry loops that pause on the clock."""

import random
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Protocol

from msgspec import Struct
lazy import tenacity

_NANOS = 1_000_000_000

_UNITS = {"d": 86_400, "h": 3_600, "m": 60, "s": 1}
_SHAPE = re.compile(r"(?:(\d+)d)?(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?", re.ASCII)

_CANCELLATION_CHECK_SECONDS = 0.2

NO_JITTER = (1.0, 1.0)


class Backoff(Struct, frozen=True):
    """Pauses in seconds that grow by `factor`, from `first` up to `longest`."""

    first: float = 0.1
    longest: float = 2.0
    factor: float = 2.0
    jitter: tuple[float, float] = (0.25, 1.0)
    """The range of a random multiplier for each pause, so that competing writers do not retry in step."""


_CONTENTION = Backoff()  # the default of `attempts`
NETWORK = Backoff(first=1.0, longest=3.0, factor=3.0, jitter=NO_JITTER)  # pauses of 1, 3, 3, ... seconds


@dataclass(frozen=True, order=True)
class Instant:
    """A point in time, in nanoseconds since the Unix epoch."""

    ns: int

    def __add__(self, duration: timedelta) -> Instant:
        return Instant(self.ns + round(duration.total_seconds() * _NANOS))

    def __sub__(self, earlier: Instant) -> timedelta:
        return timedelta(microseconds=(self.ns - earlier.ns) / 1000)

    def iso(self) -> str:
        """Format as RFC 3339 with nanoseconds and `Z`, for documents."""
        return f"{self._seconds():%Y-%m-%dT%H:%M:%S}.{self.ns % _NANOS:09d}Z"

    def iso_offset(self) -> str:
        """Format as RFC 3339 with nanoseconds and `+00:00`, for messages."""
        return self.iso()[:-1] + "+00:00"

    def iso_seconds(self) -> str:
        """Format as RFC 3339 in whole seconds, for commit trailers."""
        return f"{self._seconds():%Y-%m-%dT%H:%M:%SZ}"

    @property
    def epoch_seconds(self) -> int:
        """Whole seconds since the Unix epoch, as Git dates are written."""
        return self.ns // _NANOS

    def _seconds(self) -> datetime:
        return datetime.fromtimestamp(self.epoch_seconds, UTC)

    @classmethod
    def parse(cls, text: str) -> Instant:
        """Parse an RFC 3339 timestamp in UTC. Raises ValueError."""
        body, _, fraction = text.removesuffix("Z").removesuffix("+00:00").partition(".")
        # fromisoformat is much faster than strptime but accepts more formats, so check the shape first.
        if len(body) != 19 or body[10] != "T" or (fraction and not fraction.isdigit()):
            raise ValueError(f"invalid timestamp: {text!r}")
        moment = datetime.fromisoformat(body).replace(tzinfo=UTC)
        return cls(int(moment.timestamp()) * _NANOS + int(fraction.ljust(9, "0")[:9] or 0))


class Clock(Protocol):
    """A source of time."""

    def now(self) -> Instant:
        """Return the wall-clock time."""

    def monotonic(self) -> float:
        """Return monotonic seconds, for measuring durations."""

    def sleep(self, seconds: float) -> None:
        """Block for the given duration."""


class SystemClock:
    """The machine's clock."""

    def now(self) -> Instant:
        """Return the wall-clock time."""
        return Instant(time.time_ns())

    def monotonic(self) -> float:
        """Return monotonic seconds, for measuring durations."""
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        """Block for the given duration."""
        time.sleep(seconds)


def attempts(sleep: Callable[[float], None], limit: int | None, backoff: Backoff = _CONTENTION) -> Iterator[int]:
    """Yield the attempt numbers 1 to `limit` (None: no limit), pausing between them. Leave the loop on success.

    `sleep` is `Clock.sleep`, or a wrapper that reports or shortens the pause. No pause follows the last attempt.
    """
    yield 1
    exponential = tenacity.wait_exponential(backoff.first, backoff.longest, backoff.factor)
    # Tenacity only paces the loop. Each attempt gets the result None, which `retry_always` retries. At the limit, the
    # callback ends the loop in place of a RetryError.
    for attempt in tenacity.Retrying(
        sleep=lambda seconds: sleep(float(seconds)),
        stop=tenacity.stop_never if limit is None else tenacity.stop_after_attempt(limit),
        wait=lambda state: exponential(state) * random.uniform(*backoff.jitter),
        retry=tenacity.retry_always,
        retry_error_callback=lambda _: None,
    ):
        state = attempt.retry_state
        if state.attempt_number > 1:  # attempt 1 was yielded before the import
            yield state.attempt_number
        state.set_result(None)


def pause(clock: Clock, seconds: float, cancelled: Callable[[], bool]) -> bool:
    """Sleep for `seconds`. Return False as soon as `cancelled` returns True."""
    until = clock.monotonic() + seconds
    while (left := until - clock.monotonic()) > 0:
        if cancelled():
            return False
        clock.sleep(min(left, _CANCELLATION_CHECK_SECONDS))
    return True


def parse_duration(text: str) -> timedelta:
    """Parse a positive, unsigned duration. Raises ValueError."""
    match = _SHAPE.fullmatch(text)
    amounts = match.groups(default="0") if match and text else ()
    if any(len(amount) > 9 for amount in amounts):
        raise ValueError(f"{text!r} exceeds the maximum duration")
    seconds = sum(int(amount) * size for amount, size in zip(amounts, _UNITS.values(), strict=False))
    if seconds <= 0:
        raise ValueError(f"{text!r} is not a duration such as 90s, 10m, 1h30m or 7d")
    return timedelta(seconds=seconds)


def format_duration(duration: timedelta) -> str:
    """Format a duration in whole seconds, or as `0s` if it is under one second."""
    left = int(duration.total_seconds())
    parts = []
    for unit, size in _UNITS.items():
        amount, left = divmod(left, size)
        if amount:
            parts.append(f"{amount}{unit}")
    return "".join(parts) or "0s"
