"""Why a unit runs, as nyl's state stores it for `nyl history`. The reasons for which it stops are in `stops.py`."""

from collections.abc import Iterable
from enum import StrEnum
from typing import Self

from msgspec import Struct


class RunCause(StrEnum):
    """The `cause` in a unit's entry of a transition commit. The docstrings become docs/reference/causes.md."""

    FIRST_DEPLOYMENT = "first-deployment"
    """The unit had no receipt."""
    INPUTS = "inputs"
    """Its spec or files changed. `changed` has the fields and files."""
    FINGERPRINT = "fingerprint"
    """Only its fingerprint changed."""
    MANIFESTS = "manifests"
    """Only the source files of its Kubernetes target changed."""
    DRIVER_VERSION = "driver-version"
    """Its driver's behavior version changed."""
    DEPENDENCY = "dependency"
    """A unit that it follows has run. `changed` has those units."""
    VARIABLE = "variable"
    """A variable of the runner changed. `changed` has the variables."""
    SECRET = "secret"
    """A secret was rotated. `changed` has the secrets' keys."""
    DRIFT = "drift"
    """It had drifted."""
    REAPPLY = "reapply"
    """`--reapply` selected it."""
    EXEC = "exec"
    """`nyl exec` had changed it."""
    RETEST = "retest"
    """It repeated a test."""
    RETRY = "retry"
    """Its last execution failed. `changed` has the fields and files that changed since its last success."""
    UNCERTAIN = "uncertain"
    """Its last outcome was unknown. `changed` is the same as for `retry`."""
    TEARDOWN = "teardown"
    """The result is that of its teardown."""


class Trigger(Struct, frozen=True):
    """The cause of an execution or teardown, and the fields, files, dependencies, variables or secrets behind it."""

    cause: RunCause
    changed: tuple[str, ...] = ()
    """Names, never values. Each starts with `+`, `-` or `~`, for added, removed or changed."""

    @classmethod
    def of(cls, cause: RunCause, names: Iterable[str]) -> Self:
        """Return the trigger for things that have changed, and were neither added nor removed."""
        return cls(cause, tuple(f"~{name}" for name in names))
