"""The history and context that the status page adds to a status report."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from msgspec import Struct

from nyl.core.clock import Instant

if TYPE_CHECKING:
    from nyl.state.model.documents import Hold


class Approvers(Struct, frozen=True):
    """The people who approved `units`, or who requested an operation if `units` is empty."""

    by: tuple[str, ...]
    identity: str
    source: str
    units: tuple[str, ...] = ()


class RecentRun(Struct, frozen=True):
    """One transition of an environment. `results` counts its units by result."""

    environment: str
    at: Instant
    operation: str
    author: str
    source: str = ""
    runner: str = ""
    reason: str = ""
    results: Mapping[str, int] = {}
    approvers: tuple[Approvers, ...] = ()


class Activity(Struct, frozen=True):
    """A project's recent runs, newest first, and its holds by environment and unit."""

    project: str
    at: Instant
    runs: tuple[RecentRun, ...] = ()
    holds: Mapping[tuple[str, str], "Hold"] = {}
    unavailable: tuple[str, ...] = ()
    """The environments whose history could not be read."""
    local: bool = False
    revision: str | None = None
