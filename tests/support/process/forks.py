"""Calls of nyl in forked children of one warm process: cheap enough for thousands, and each can die at a point."""

import itertools
import json
import os
import select
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.support.process.processes import Invocation

SECONDS = 180.0
KILLED = -signal.SIGKILL
CRASH = "Traceback (most recent call last)"
"""The output that fails any call."""


@dataclass(frozen=True)
class Delays:
    """Pauses at fault points, decided by a seed."""

    seed: str
    longest: float


@dataclass(frozen=True)
class Outage:
    """A bare repository that is unreachable for `seconds` of nyl's pauses. It needs `hurries`."""

    repository: Path
    seconds: float
    loses_response: bool = False
    """Whether it starts only after the remote has accepted the next push."""

    def end(self) -> None:
        """Make the repository reachable again, if the outage has outlasted nyl."""
        offline = self.repository.with_suffix(".offline")
        if offline.exists():
            offline.rename(self.repository)


@dataclass(frozen=True)
class Faults:
    """What happens at the fault points of one call. A point is `<name> #<occurrence>`, counted from 1.

    `die_index` names it by its position among all points that are passed, counted from 0. `trace` is a file that takes
    every point that is passed.
    """

    die_at: str | None = None
    die_index: int | None = None
    signal: int = signal.SIGKILL
    """The signal that it receives there."""
    trace: Path | None = None
    delays: Delays | None = None
    outage: Outage | None = None
    """Starts at the point, instead of the signal."""


NO_FAULTS = Faults()


@dataclass
class Call:
    """One call under way."""

    number: int
    argv: tuple[str, ...]
    stdout: Path
    stderr: Path
    pid: int = 0
    code: int | None = None

    def ended(self) -> Invocation:
        """How it ended."""
        assert self.code is not None
        read = (each.read_text(errors="replace") for each in (self.stdout, self.stderr))
        return Invocation(("nyl", *self.argv), self.code, *read)

    def signal(self, number: int) -> None:
        """Sends a signal to nyl alone."""
        os.kill(self.pid, number)


@dataclass
class Forks:
    """The warm process and its calls. Their output is written to `folder`."""

    folder: Path
    release: Path | None = None
    """The directory of an exported nyl with its own `.venv`, to run instead of the working tree."""
    _calls: dict[int, Call] = field(default_factory=dict)
    _settled: set[int] = field(default_factory=set)

    def __post_init__(self) -> None:
        root = Path(__file__).resolve().parents[3]
        self.folder.mkdir(parents=True, exist_ok=True)
        self._numbers = itertools.count(1)
        self._buffer = b""
        self._ready = False
        python = self.release / ".venv/bin/python" if self.release else sys.executable
        self._server = subprocess.Popen(
            [python, "-m", "tests.support.process.fork_server"],
            cwd=self.release or root,
            env=os.environ | {"PYTHONPATH": str(root)} if self.release else None,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        while not self._ready:
            self._listen(SECONDS)

    @property
    def pid(self) -> int:
        """The warm process, which gets the children of every nyl that is killed."""
        return self._server.pid

    def close(self) -> None:
        """Lets the warm process end."""
        assert self._server.stdin is not None
        self._server.stdin.close()
        self._server.wait(timeout=SECONDS)

    def start(
        self,
        argv: Sequence[str | Path],
        *,
        cwd: Path,
        environ: Mapping[str, str],
        faults: Faults = NO_FAULTS,
        later: float = 0.0,
        hurries: bool = False,
        outputs: tuple[Path, Path] | None = None,
    ) -> Call:
        """Starts nyl in the background. `later` is how many seconds its clock runs ahead; `hurries` skips its pauses.

        `outputs` are what stdout and stderr go to, files of the directory where nothing is given.
        """
        number = next(self._numbers)
        words = tuple(map(str, argv))
        call = Call(number, words, *(outputs or (self.folder / f"{number}.out", self.folder / f"{number}.err")))
        self._calls[number] = call
        delays, outage = faults.delays, faults.outage
        self._send(
            {
                "id": number,
                "argv": words,
                "cwd": str(cwd),
                "environ": dict(environ),
                "stdout": str(call.stdout),
                "stderr": str(call.stderr),
                "die_at": faults.die_at,
                "die_index": faults.die_index,
                "signal": faults.signal,
                "trace": str(faults.trace) if faults.trace else None,
                "delays": {"seed": delays.seed, "longest": delays.longest} if delays else None,
                "outage": (str(outage.repository), outage.seconds, outage.loses_response) if outage else None,
                "later": later,
                "hurries": hurries,
            }
        )
        while not call.pid:
            self._listen(SECONDS)
        return call

    def wait(self, call: Call, timeout: float = SECONDS) -> Invocation:
        """How a call ended. One that does not end in time is killed, which fails the test."""
        while call.code is None:
            try:
                self._listen(timeout)
            except TimeoutError:
                call.signal(signal.SIGKILL)
                raise AssertionError(f"nyl {' '.join(call.argv)} did not end in {timeout} s") from None
        self._calls.pop(call.number, None)
        result = call.ended()
        call.stdout.unlink()
        call.stderr.unlink(missing_ok=True)
        assert CRASH not in result.stdout + result.stderr, result
        return result

    def looked_at(self, call: Call) -> int | None:
        """How a call ended, None while it runs."""
        while call.code is None:
            try:
                self._listen(0.0)
            except TimeoutError:
                break
        return call.code

    def any_ended(self, calls: Sequence[Call], timeout: float = SECONDS) -> Call:
        """The first of some calls that has ended."""
        while True:
            for call in calls:
                if call.code is not None:
                    return call
            self._listen(timeout)

    def settle(self, timeout: float = SECONDS) -> None:
        """Waits until the tools of calls that were killed have ended, too."""
        number = next(self._numbers)
        self._send({"settle": number})
        while number not in self._settled:
            self._listen(timeout)
        self._settled.discard(number)

    def _send(self, request: Mapping[str, Any]) -> None:
        assert self._server.stdin is not None
        self._server.stdin.write(json.dumps(request).encode() + b"\n")
        self._server.stdin.flush()

    def _listen(self, timeout: float) -> None:
        """Reads the warm process's next message."""
        assert self._server.stdout is not None
        poller = select.poll()  # a process of many tests has more open files than `select` takes
        poller.register(self._server.stdout, select.POLLIN)
        if not poller.poll(timeout * 1000):
            raise TimeoutError
        data = os.read(self._server.stdout.fileno(), 1 << 16)
        assert data, "the process that forks nyl is gone"
        *lines, self._buffer = (self._buffer + data).split(b"\n")
        for line in lines:
            self._take(json.loads(line))

    def _take(self, answer: Mapping[str, Any]) -> None:
        if "ready" in answer:
            self._ready = True
        elif "settled" in answer:
            self._settled.add(answer["settled"])
        elif "pid" in answer:
            self._calls[answer["id"]].pid = answer["pid"]
        else:
            self._calls[answer["id"]].code = answer["code"]
