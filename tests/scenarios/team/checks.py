"""The checks of a history, and their results."""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

from tests.scenarios.team.records import Commit, Snapshot


class Check(StrEnum):
    """README.md describes each check."""

    UNSEEN = "unseen"
    RETURNED = "returned"
    PASSED_ON = "passed-on"
    DROPPED = "dropped"
    REVOKED = "revoked"
    OVERRULED = "overruled"
    BACKWARDS = "backwards"
    MISDIRECTED = "misdirected"
    UNSTAGED = "unstaged"
    GREEN = "green"
    UNTRUE = "untrue"
    NAGGED = "nagged"
    REFUSED = "refused"
    DISTURBED = "disturbed"
    BLOCKED = "blocked"
    SILENT = "silent"
    STUCK = "stuck"


class Undo(StrEnum):
    """The situations of the operation `rollback` without a revision. A rerun does not count."""

    STARTED = "undo started"
    REFUSED = "undo refused"
    RAN = "undo ran"
    CHANGED = "undo changed a resource"


class Violation(NamedTuple):
    check: Check
    detail: str


class Checker(ABC):
    """The base of an oracle. `live` has each environment's resources."""

    def __init__(self, live: Mapping[str, Snapshot]) -> None:
        self.live = dict(live)
        self.violations: list[Violation] = []
        self.checked: Counter[Check] = Counter()
        self.exercised: Counter[str] = Counter()
        """How often each situation occurred, to show what the seeds cover."""
        self.rollbacks = 0
        """The number of jobs that changed a resource back."""
        self.hotfixes = 0
        """The number of jobs that deployed a new hotfix."""

    @abstractmethod
    def planned(self, commit: Commit, comment: str) -> None:
        """Check a pull request's comment."""

    @abstractmethod
    def merged(self, commit: Commit, comment: str = "", *, by_bot: bool = False) -> None:
        """Record a new commit of `main`. A direct push has no comment."""

    @abstractmethod
    def outdated(self, commit: Commit) -> list[str]:
        """Return the environments that differ from a commit."""

    def settled(self, tip: Commit, *, has_passed: bool) -> None:
        """Check the end of a history. `has_passed` is the result of its last run."""
        outdated = self.outdated(tip)
        detail = f"{outdated} differ from main" if outdated else "the last run failed"
        self._check(Check.STUCK, has_passed and not outdated, detail)

    def _check(self, check: Check, holds: bool, detail: str) -> None:
        self.checked[check] += 1
        if not holds:
            self.violations.append(Violation(check, detail))
