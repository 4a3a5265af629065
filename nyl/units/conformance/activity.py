"""Detect a driver that calls `subprocess.run` or `print`, because nyl cannot stop that process or mask that text."""

import contextlib
import io
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

_SPAWN_EVENTS = frozenset({"subprocess.Popen", "os.system", "os.posix_spawn", "os.exec"})
_PROCESS_RUNNER_PACKAGES = ("nyl.core.", "nyl.git.")
_HOOK_INSTALLED = "_nyl_conformance_listens"


class ActivityMonitor:
    """Records unsupervised activity: processes and output that bypass `context.run`."""

    def __init__(self) -> None:
        self.started: list[str] = []
        self.printed = io.StringIO()

    def problems(self) -> list[str]:
        """Describe the activity that nyl cannot supervise or mask."""
        problems = [f"starts {program} without context.run" for program in dict.fromkeys(self.started)]
        if self.printed.getvalue():
            problems.append("prints directly to stdout or stderr, which bypasses masking")
        return problems


_monitors: list[ActivityMonitor] = []
"""The active monitors, innermost last."""


@contextmanager
def monitor_activity() -> Iterator[ActivityMonitor]:
    """Record the processes that any thread starts and the text that it prints, until the block ends."""
    _install_audit_hook()
    monitor = ActivityMonitor()
    _monitors.append(monitor)
    try:
        with contextlib.redirect_stdout(monitor.printed), contextlib.redirect_stderr(monitor.printed):
            yield monitor
    finally:
        _monitors.remove(monitor)


def _install_audit_hook() -> None:
    # Audit hooks cannot be removed, so install only one. It is inactive between trials.
    if not hasattr(sys, _HOOK_INSTALLED):
        setattr(sys, _HOOK_INSTALLED, True)
        sys.addaudithook(_audit)


def _audit(event: str, arguments: tuple[Any, ...]) -> None:
    if _monitors and event in _SPAWN_EVENTS and not _is_supervised():
        program = arguments[0]
        if event == "subprocess.Popen":
            executable, argv = arguments[:2]
            program = executable or argv
        _monitors[-1].started.append(str(program))


def _is_supervised() -> bool:
    """Return whether one of nyl's process runners is on the call stack."""
    frame = sys._getframe()
    while frame is not None:
        if str(frame.f_globals.get("__name__", "")).startswith(_PROCESS_RUNNER_PACKAGES):
            return True
        frame = frame.f_back  # type: ignore[assignment]
    return False
