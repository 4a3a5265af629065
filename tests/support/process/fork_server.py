"""Import nyl once and fork a child for each call: `python -m tests.support.process.fork_server`.

It is the one entry point that installs fault hooks: they come with a request, so an installed nyl has no way to be
notified of any. Requests are lines of JSON on stdin, responses lines of JSON on stdout. Tools of a nyl that was killed
become children of this process, which therefore knows when the last of them has ended.

It imports the package `nyl` of the current directory. If that is another release, faults and clocks may not work.
"""

import ctypes
import gc
import importlib
import json
import os
import pkgutil
import random
import select
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta
from pathlib import Path
from typing import Any

import nyl

_PR_SET_CHILD_SUBREAPER = 36

_IMPORTED_LATER = (
    *("git", "jsonschema", "yaml", "jinja2", "rich.console", "rfc8785", "pathspec", "uuid"),
    *("difflib", "encodings.utf_8_sig", "sqlite3", "importlib.metadata"),
    *("github", "github.Repository", "requests", "tenacity"),
)
"""What modules of nyl import when it is needed."""


class RemoteOutage:
    """Moves a bare repository away, and back once nyl has paused for long enough."""

    def __init__(self, repository: str, seconds: float, loses_response: bool) -> None:
        self._repository = Path(repository)
        self._offline = self._repository.with_suffix(".offline")
        self._left = seconds
        self._loses_response = loses_response

    def start(self) -> None:
        """Start now, or as soon as the next push is accepted."""
        from nyl.git.remote.remotes import Remote
        from nyl.git.updates import PushResult, RefStatus

        push = Remote.push

        def push_without_response(*arguments: Any) -> PushResult:
            Remote.push = push
            result = push(*arguments)
            self._repository.rename(self._offline)
            return PushResult(dict.fromkeys(result.statuses, RefStatus.UNKNOWN), answered=False, tries=3)

        if self._loses_response:
            Remote.push = push_without_response
        else:
            self._repository.rename(self._offline)

    def elapse(self, seconds: float) -> None:
        """Count a pause."""
        if self._offline.exists():
            self._left -= seconds
            if self._left <= 0:
                self._offline.rename(self._repository)


class FaultPlan:
    """What one child does at its fault points: writes them down, pauses, or gets a signal at one of them."""

    def __init__(self, request: dict[str, Any], outage: RemoteOutage | None = None) -> None:
        self._outage = outage
        self._die_at = request.get("die_at")
        self._die_index = request.get("die_index")
        self._signal = request.get("signal", signal.SIGKILL)
        self._trace = open(request["trace"], "a") if request.get("trace") else None  # noqa: PTH123, SIM115
        delays = request.get("delays")
        self._random = random.Random(delays["seed"]) if delays else None
        self._longest = delays["longest"] if delays else 0.0
        self._counts: dict[str, int] = {}
        self._hits = 0

    def __call__(self, name: str) -> None:
        count = self._counts[name] = self._counts.get(name, 0) + 1
        index, self._hits = self._hits, self._hits + 1
        label = f"{name} #{count}"
        if self._trace:
            self._trace.write(label + "\n")
            self._trace.flush()
        is_hit = label == self._die_at or index == self._die_index
        if is_hit and self._outage:
            self._outage.start()
        elif is_hit:
            os.kill(os.getpid(), self._signal)
            time.sleep(60 if self._signal == signal.SIGKILL else 0)
        if self._random and self._random.random() < 0.5:
            time.sleep(self._random.uniform(0, self._longest))


class Server:
    """Forks children on request and reports how they ended."""

    def __init__(self) -> None:
        self._running: dict[int, int] = {}
        self._settling: list[int] = []

    def serve(self) -> None:
        """Answers until stdin closes."""
        wakeup, alarm = os.pipe()
        os.set_blocking(alarm, False)
        os.set_blocking(wakeup, False)
        signal.set_wakeup_fd(alarm)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        buffer = b""
        while True:
            ready, _, _ = select.select([0, wakeup], [], [])
            if wakeup in ready:
                os.read(wakeup, 4096)
            self._reap()
            if 0 in ready:
                data = os.read(0, 1 << 16)
                if not data:
                    return
                *lines, buffer = (buffer + data).split(b"\n")
                for line in lines:
                    self._handle(json.loads(line), (wakeup, alarm))

    def _handle(self, request: dict[str, Any], descriptors: tuple[int, int]) -> None:
        if "settle" in request:
            self._settling.append(request["settle"])
            self._reap()
            return
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_APPEND  # both streams may go to one file
        outputs = [os.open(request[each], flags, 0o600) for each in ("stdout", "stderr")]
        pid = os.fork()
        if pid == 0:
            _become_nyl(request, outputs, descriptors)
        for each in outputs:
            os.close(each)
        self._running[pid] = request["id"]
        _respond({"id": request["id"], "pid": pid})

    def _reap(self) -> None:
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                for each in self._settling:
                    _respond({"settled": each})
                self._settling.clear()
                return
            if pid == 0:
                return
            if pid in self._running:
                _respond({"id": self._running.pop(pid), "code": os.waitstatus_to_exitcode(status)})


def _become_nyl(request: dict[str, Any], outputs: list[int], descriptors: tuple[int, int]) -> None:
    """Runs one command line in a forked child, which ends with its exit code."""
    code = 70
    try:
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        os.setsid()
        for each in descriptors:
            os.close(each)
        _redirect(outputs)
        os.chdir(request["cwd"])
        os.environ.clear()
        os.environ.update(request["environ"])
        sys.argv = ["nyl", *request["argv"]]
        sys.path[1:1] = filter(None, request["environ"].get("PYTHONPATH", "").split(os.pathsep))
        outage = RemoteOutage(*request["outage"]) if request.get("outage") else None
        _replace_clock(request.get("later", 0.0), outage, hurries=request.get("hurries", False))
        if any(request.get(each) is not None for each in ("die_at", "die_index", "trace", "delays")):
            from nyl.core import faults

            faults.install(FaultPlan(request, outage))
        from nyl.cli.main import main

        code = main(request["argv"])
    except BaseException:
        import traceback

        traceback.print_exc()
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)


def _redirect(outputs: list[int]) -> None:
    null = os.open(os.devnull, os.O_RDWR)
    os.dup2(null, 0)
    os.close(null)
    for descriptor, file in enumerate(outputs, start=1):
        os.dup2(file, descriptor)
        os.close(file)
    sys.stdout = open(1, "w", closefd=False, encoding="utf-8")  # noqa: SIM115
    sys.stderr = open(2, "w", closefd=False, encoding="utf-8")  # noqa: SIM115


def _replace_clock(later: float, outage: RemoteOutage | None, *, hurries: bool) -> None:
    """Advances the clock, so that a lease expires or a pause ends without waiting."""
    if not (later or hurries):
        return
    from nyl.core import system
    from nyl.core.clock import Instant, SystemClock

    class AheadClock(SystemClock):
        ahead = later

        def now(self) -> Instant:
            return super().now() + timedelta(seconds=self.ahead)

        def monotonic(self) -> float:
            return super().monotonic() + self.ahead

        def sleep(self, seconds: float) -> None:
            if hurries:
                self.ahead += seconds
                if outage:
                    outage.elapse(seconds)
            else:
                super().sleep(seconds)

    clock: Callable[[], SystemClock] = AheadClock
    assert system.__dict__["SystemClock"] is SystemClock
    system.__dict__["SystemClock"] = clock


def _import_everything() -> None:
    for module in pkgutil.walk_packages(nyl.__path__, "nyl."):
        importlib.import_module(module.name)
    for name in _IMPORTED_LATER:
        with suppress(ModuleNotFoundError):  # An earlier release may have fewer dependencies.
            importlib.import_module(name)


def _fill_caches() -> None:
    """Compute once what every child would derive from nyl's types, and which depends on nothing else."""
    import jinja2
    import msgspec

    from nyl.state.model import documents
    from nyl.state.storage import cached_state, fields

    msgspec.json.Decoder(cached_state.CachedState)
    for kind in vars(documents).values():
        if isinstance(kind, type) and issubclass(kind, msgspec.Struct) and kind.__module__ == documents.__name__:
            fields._layout(kind)
    jinja2.Environment().from_string("{{ a }}")


def _respond(response: dict[str, Any]) -> None:
    os.write(1, json.dumps(response).encode() + b"\n")


def main() -> None:
    """Serves until the test process goes away."""
    with suppress(AttributeError):  # Only Linux has prctl. Elsewhere, `Forks.settle` does not wait for orphans.
        ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    gc.disable()
    if hook := os.environ.get("NYL_TEST_IMPORT_HOOK"):  # MODULE:FUNCTION, which installs the hook
        pkgutil.resolve_name(hook)()
    _import_everything()
    if Path(nyl.__file__).resolve().parents[1] == Path(__file__).resolve().parents[3]:
        # These shortcuts use internals of the working tree's nyl.
        from tests.support.process.go_tools import speed_up_go_tools

        _fill_caches()
        speed_up_go_tools()
    gc.enable()
    gc.collect()
    gc.freeze()
    _respond({"ready": True})
    Server().serve()


if __name__ == "__main__":
    main()
