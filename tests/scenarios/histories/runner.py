"""Run histories, and share the steps that they have in common."""

import copy
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Generic, TypeVar

from tests.scenarios.histories.changes import STYLES
from tests.scenarios.histories.enumeration import History
from tests.scenarios.histories.system import System
from tests.scenarios.histories.team import Team

T = TypeVar("T")


@dataclass(frozen=True)
class Result:
    """`violation` is empty if the history holds."""

    violation: str
    transcript: tuple[str, ...]

    def __str__(self) -> str:
        return "\n  ".join([self.violation or "holds", *self.transcript])


class _Snapshot(Generic[T]):
    """A copy of a directory, and of the object that describes it. Backends have absolute paths, so it never moves."""

    def __init__(self, value: T, directory: Path, backup: Path) -> None:
        self._value = copy.deepcopy(value)
        self._directory = directory
        self._backup = backup
        _replace(backup, directory)

    def restore(self) -> T:
        _replace(self._directory, self._backup)
        return copy.deepcopy(self._value)


def _replace(directory: Path, original: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    shutil.copytree(original, directory, symlinks=True)


class Runner:
    """Deploys each style once. Adjacent histories that differ only in their follow-up also share the fault."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._deployed: dict[str, _Snapshot[System]] = {}
        self._after_fault: dict[History, _Snapshot[Team]] = {}

    def run(self, history: History) -> Result:
        beginning = history._replace(follow_up="")
        is_begun = beginning in self._after_fault
        team = self._after_fault[beginning].restore() if is_begun else Team(self._system(history.style), beginning)
        try:
            if not is_begun:
                team.deploy_change()
                snapshot = _Snapshot(team, team.system.world.tmp, self._directory / "after-fault")
                self._after_fault = {beginning: snapshot}
            team.follow_up(history.follow_up)
        except AssertionError as error:  # Also a traceback or timeout of nyl.
            return Result(str(error), tuple(team.system.transcript))
        return Result("", tuple(team.system.transcript))

    def _system(self, style: str) -> System:
        if style not in self._deployed:
            directory = self._directory / style
            system = System.deployed(directory, STYLES[style])
            self._deployed[style] = _Snapshot(system, directory, directory.with_suffix(".deployed"))
        return self._deployed[style].restore()
