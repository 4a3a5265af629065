"""A signal sent to nyl's process group does not fail a child that is being started."""

import os
import signal
import subprocess
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from nyl.core.process.cancellation import CANCELLING_SIGNALS, CancellationToken
from nyl.core.process.groups import start_detached
from nyl.core.process.supervision import ToolCall
from nyl.core.process.tools import run_tool
from nyl.core.tool_result import ToolResult
from nyl.git.process import Gateway

pytestmark = pytest.mark.linux  # Python uses vfork only there


def kill_next_children(monkeypatch: pytest.MonkeyPatch, *numbers: int) -> list[int]:
    """Kill one detached child per signal between fork and exec. The returned list has the signals not yet sent."""
    pending, original = list(numbers), subprocess.Popen.__init__

    def die(number: int) -> None:
        signal.signal(number, signal.SIG_DFL)
        os.kill(os.getpid(), number)

    def start(*arguments: Any, **options: Any) -> None:
        if pending and options.get("start_new_session") and "nyl-watchdog" not in arguments[1]:
            number = pending.pop()
            options["preexec_fn"] = lambda: die(number)
        original(*arguments, **options)

    monkeypatch.setattr(subprocess.Popen, "__init__", start)
    return pending


def run_shell(script: str, cwd: Path) -> ToolResult:
    return run_tool(ToolCall(["sh", "-c", script], cwd, os.environ, print, CancellationToken(), stdin=b"input\n"))


def test_git_killed_before_exec_is_restarted(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    gateway = Gateway.from_environ(os.environ)
    pending = kill_next_children(monkeypatch, *CANCELLING_SIGNALS)

    result = gateway.run(["stripspace"], tmp_path, b"input")

    assert (result.code, result.stdout, pending) == (0, b"input\n", [])


def test_a_tool_killed_before_exec_runs_once(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    pending = kill_next_children(monkeypatch, *CANCELLING_SIGNALS)

    assert run_shell("cat >> log", tmp_path).exit_code == 0
    assert ((tmp_path / "log").read_text(), pending) == ("input\n", [])


def test_a_tool_killed_after_exec_is_not_restarted(tmp_path: Path) -> None:
    assert run_shell("echo ran >> log; kill -INT $$", tmp_path).signal == signal.SIGINT
    assert (tmp_path / "log").read_text() == "ran\n"


def test_a_child_that_has_not_finished_its_exec_is_not_awaited() -> None:
    pid = os.fork()
    if pid == 0:
        signal.pause()
        os._exit(0)
    child = SimpleNamespace(pid=pid, wait=lambda: pytest.fail("This would block, because the child awaits its input."))
    try:
        assert start_detached(lambda: child) is child
    finally:
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
