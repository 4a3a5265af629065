"""Run nyl in a directory, without a world."""

import subprocess
from pathlib import Path

from tests.support.environment import clean_environment, nyl_executable
from tests.support.process.processes import Invocation
from tests.support.process.warm import run_warm

Ended = subprocess.CompletedProcess[str]


def warm(*arguments: str, cwd: Path, **variables: str) -> Invocation:
    return run_warm(arguments, cwd=cwd, environ=clean_environment(cwd / "home") | variables, exits=None, timeout=60)


def nyl(*arguments: str, cwd: Path, **variables: str) -> Ended:
    environ = clean_environment(cwd / "home") | variables
    return subprocess.run(
        [str(nyl_executable()), *arguments],
        cwd=cwd,
        env=environ,
        capture_output=True,
        text=True,
        stdin=subprocess.DEVNULL,
    )
