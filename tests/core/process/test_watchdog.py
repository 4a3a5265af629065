"""A tool outlives a killed nyl, but not its timeout."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from nyl.core.process.groups import group_is_alive
from nyl.core.process.scratch import sweep
from tests.support.faults.gates import wait_until

_NYL = """
import os, sys, time
from pathlib import Path
from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.scratch import make_folder
from nyl.core.process.supervision import ToolCall
from nyl.core.process.tools import run_tool
from nyl.core.structs import replace
script, seconds, separate, stop = sys.argv[1:]
variables = dict(os.environ, UNIT=str(make_folder("unit")))
deadline = time.monotonic() + float(seconds)
def die(_):
    os.kill(os.getpid(), 9)
call = ToolCall(["sh", "-c", script], Path.cwd(), variables, die, CancellationToken(), deadline, 1, bool(separate))
run_tool(replace(call, stops_with_sigint=stop == "INT"))
"""


def orphan(directory: Path, script: str, seconds: str, separate: str = "", stop: str = "TERM") -> int:
    """Run a script under a process that is killed at the first output, and return the script's process ID."""
    environ = {**os.environ, "TMPDIR": str(directory)}
    command = [
        sys.executable,
        "-c",
        _NYL,
        script.replace("KILL_NYL", "echo $$ > pid; echo >&2"),
        seconds,
        separate,
        stop,
    ]
    assert subprocess.run(command, cwd=directory, env=environ, check=False).returncode == -9
    return int((directory / "pid").read_text())


def is_cleaned_up(directory: Path) -> bool:
    sweep(directory)
    return not list(directory.glob("nyl-*"))


@pytest.mark.parametrize("separate", ["", "stdout"])
def test_the_tool_finishes_and_keeps_its_directories(tmp_path: Path, separate: str) -> None:
    script = 'KILL_NYL; until [ -e go ]; do sleep 0.02; done; seq 99999 && seq 99999 >&2 && ls "$UNIT" && touch done'
    orphan(tmp_path, script, "60", separate)
    assert not is_cleaned_up(tmp_path)
    (tmp_path / "go").touch()
    wait_until(lambda: is_cleaned_up(tmp_path))
    assert sorted(path.name for path in tmp_path.iterdir()) == ["done", "go", "pid"]


@pytest.mark.parametrize("stop", ["TERM", "INT"])
def test_after_its_timeout_the_tool_is_terminated_and_then_killed(tmp_path: Path, stop: str) -> None:
    script = f"trap 'echo stopping; : > terminated' {stop}; KILL_NYL; while :; do sleep 0.05; done"
    tool = orphan(tmp_path, script, "2", stop=stop)
    wait_until(lambda: not group_is_alive(tool) and is_cleaned_up(tmp_path))
    assert (tmp_path / "terminated").exists()
