"""Run nyl in a pseudo-terminal of 80 columns, and answer its questions."""

import os
import select
import subprocess
import sys
import termios
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.support.environment import nyl_executable
from tests.support.worlds.world import World

PROMPT = "[y/N] "
Answer = str | Callable[["subprocess.Popen[bytes]"], str]
"""The keys to type, or a function that acts while nyl waits and then returns them."""


@dataclass(frozen=True)
class Screen:
    """Everything that a command printed."""

    text: str

    @property
    def parts(self) -> list[str]:
        """The text before each prompt, and the rest."""
        return self.text.split(PROMPT)

    @property
    def words(self) -> str:
        """The text without its line breaks and indentation."""
        return " ".join(self.text.split())


def in_terminal(
    world: World, line: str, *answers: Answer, exits: int = 0, environ: Mapping[str, str] | None = None
) -> Screen:
    """Run `nyl LINE`, which must ask exactly one question per answer. A `y` is typed ahead, which is no answer."""
    return _run(world, [nyl_executable(), *line.split()], answers, exits, environ or {})


def in_shell(world: World, script: str, *answers: Answer, exits: int = 0) -> Screen:
    """Like `in_terminal`, but run a shell script in a new session, whose controlling terminal is the pseudo-terminal.

    The script has job control, as an interactive shell does. `$NYL` is the program.
    """
    login = "import os, sys; os.login_tty(0); os.execvp('bash', ['bash', '-m', '-o', 'pipefail', '-c', sys.argv[1]])"
    return _run(world, [sys.executable, "-c", login, script], answers, exits, {"NYL": str(nyl_executable())})


def _run(
    world: World, arguments: Sequence[str | Path], answers: Sequence[Answer], exits: int, environ: Mapping[str, str]
) -> Screen:
    keyboard, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (24, 80))
    os.write(keyboard, b"y\n")
    variables = world.environ | {"TERM": "dumb"} | dict(environ)
    with os.fdopen(keyboard, "rb", 0), _start(arguments, world.project, variables, terminal) as process:
        try:
            screen = Screen(_converse(keyboard, process, list(answers)).decode().replace("\r\n", "\n"))
        except BaseException:
            process.kill()
            raise
    assert (process.returncode, len(screen.parts) - 1) == (exits, len(answers)), screen.text
    return screen


def _start(
    arguments: Sequence[str | Path], directory: Path, environ: Mapping[str, str], terminal: int
) -> subprocess.Popen[bytes]:
    process = subprocess.Popen(arguments, cwd=directory, env=environ, stdin=terminal, stdout=terminal, stderr=terminal)
    os.close(terminal)
    return process


def _converse(keyboard: int, process: subprocess.Popen[bytes], answers: list[Answer]) -> bytes:
    printed = b""
    while True:
        assert select.select([keyboard], [], [], 120)[0], printed
        try:
            chunk = os.read(keyboard, 1 << 16)
        except OSError:  # EIO, once nyl has exited
            return printed
        if not chunk:
            return printed
        printed += chunk
        if printed.endswith(PROMPT.encode()):
            assert answers, printed.decode()
            answer = answers.pop(0)
            os.write(keyboard, (answer if isinstance(answer, str) else answer(process)).encode())
