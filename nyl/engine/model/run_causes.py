"""Why a unit runs, as nyl's state stores it for `nyl history`. The reasons for which it stops are in `stops.py`."""

from collections.abc import Iterable
from enum import StrEnum
from typing import Self

from msgspec import Struct


class RunCause(StrEnum):
    """The `cause` in a unit's entry of a transition commit. See docs/reference/state-format.md."""

    FIRST_DEPLOYMENT = "first-deployment"
    INPUTS = "inputs"
    FINGERPRINT = "fingerprint"
    MANIFESTS = "manifests"
    DRIVER_VERSION = "driver-version"
    DEPENDENCY = "dependency"
    VARIABLE = "variable"
    SECRET = "secret"
    DRIFT = "drift"
    REAPPLY = "reapply"
    EXEC = "exec"
    RETEST = "retest"
    RETRY = "retry"
    UNCERTAIN = "uncertain"
    TEARDOWN = "teardown"


class Trigger(Struct, frozen=True):
    """The cause of an execution or teardown, and the fields, files, dependencies, variables or secrets behind it."""

    cause: RunCause
    changed: tuple[str, ...] = ()
    """Names, never values. Each starts with `+`, `-` or `~`, for added, removed or changed."""

    @classmethod
    def of(cls, cause: RunCause, names: Iterable[str]) -> Self:
        """Return the trigger for things that have changed, and were neither added nor removed."""
        return cls(cause, tuple(f"~{name}" for name in names))
