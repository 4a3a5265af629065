"""Kill commands that work in the clone, without pushing."""

import re
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.support.process.forks import KILLED, NO_FAULTS, Faults, Forks
from tests.support.process.processes import Invocation
from tests.support.worlds.world import World

_LEAVES = re.compile("after (push|work)")


@dataclass
class Local:
    """A world whose clone holds local work, and how nyl is called in it."""

    world: World
    forks: Forks

    def call(self, *argv: str, faults: Faults = NO_FAULTS, later: float = 0.0) -> Invocation:
        started = self.forks.start(argv, cwd=self.world.project, environ=self.world.environ, faults=faults, later=later)
        return self.forks.wait(started)

    def again_from(self, saved: Path) -> None:
        """Everything as it was when it was saved."""
        for directory in (self.world.root, self.world.origin):
            shutil.rmtree(directory)
            shutil.copytree(saved / directory.name, directory, symlinks=True)

    def deaths(self, saved: Path, *argv: str) -> Iterator[str]:
        """Dies at one fault point of a call after the other, each time from what was saved."""
        for point in self.points(saved, *argv):
            self.again_from(saved)
            assert self.call(*argv, faults=Faults(die_at=point)).code == KILLED, point
            yield point

    def points(self, saved: Path, *argv: str) -> list[str]:
        """The fault points of a call that differ in what is there then: its first, and those behind pushes and work."""
        self.again_from(saved)
        trace = self.world.tmp / "trace"
        trace.touch()
        self.call(*argv, faults=Faults(trace=trace))
        passed = trace.read_text().splitlines()
        return [point for location, point in enumerate(passed) if location == 0 or _LEAVES.match(point)]

    def local_refs(self) -> Sequence[str]:
        return self.world.git("for-each-ref", "--format=%(refname)", "refs/heads/nyl", "refs/nyl").splitlines()
