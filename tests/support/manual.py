"""Follow a page of the manual as a reader would, in one shell and a terminal of 80 columns.

* An `sh` block runs. Each command must succeed, unless its line ends with `# exits N`.
* In a `console` block, the commands after `$ ` run, and must print the lines below them. `...` stands for omitted
  output. Hashes, times, temporary paths and line breaks may differ.
* A block whose first line is a comment with only a path, such as `# units/web.yaml`, is saved to that file.
* Other blocks do not run. Use `shell` for commands that need a reader's account or cluster.

A page's Commands must list or exclude every tracked file that they read.
"""

import os
import re
import shlex
import signal
import subprocess
import termios
import textwrap
import threading
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from tests.support.environment import clean_environment

ROOT = Path(__file__).parents[2]

_BLOCK = re.compile(r"^( *)```(\w+)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)
_FILE = re.compile(r"# ([\w./-]+\.\w+|[\w./-]*(?:Dockerfile|Makefile))\n")
_PROMPT = re.compile(r"^\$ ((?:.*\\\n)*.*)\n", re.MULTILINE)
_EXIT = re.compile(r"^(.*)# exits (\d)$", re.MULTILINE)
_NEXT_STEP = "\x1e"
_TERMINAL = {"TERM": "dumb", "COLUMNS": "80", "PAGER": "cat"}
_STYLE = re.compile(r"\x1b\[[\d;]*[mK]")
_HEARTBEAT = re.compile(r"^(?:\S.* \(\d[\d.m ]*s\)|still running: .*)\n", re.MULTILINE)
_VARYING = re.compile(
    r"(?:/tmp|/dev/shm)/[\w./-]+"
    r"|\b[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b"
    r"|\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?::[\d.]+)?(?:Z| UTC|[+-]\d\d:?\d\d)?"
    r"|\b[0-9a-f]{7,}\b"
    r"|just now|\d+ \w+ ago"
    r"|\b\d+(?:\.\d+)? ?(?:ms|s|m|min|h|seconds?|minutes?)\b"
)


class Block(NamedTuple):
    language: str
    text: str


class Step(NamedTuple):
    """A shell script, and the output that the page shows for it."""

    script: str
    shown: str = ""


def blocks(page: str) -> list[Block]:
    """Return the code blocks of a page, whose path is relative to the repository."""
    found = _BLOCK.findall((ROOT / page).read_text("utf-8"))
    return [Block(language, textwrap.dedent(text) if indent else text) for indent, language, text in found]


def code_block(page: str, start: str) -> str:
    """Return the only block of a page that starts with the given text."""
    [text] = (block.text for block in blocks(page) if block.text.startswith(start))
    return text


def steps(page: str) -> Iterator[Step]:
    for language, text in blocks(page):
        if language == "sh":
            yield Step(text)
        elif language == "console":
            yield from transcript_steps(text)
        elif file := _FILE.match(text):
            yield Step(f'mkdir -p "$(dirname {file[1]})" && printf %s {shlex.quote(text)} > {file[1]}')


def transcript_steps(text: str) -> Iterator[Step]:
    parts = _PROMPT.split(text)
    return map(Step, parts[1::2], parts[2::2], strict=False)


def follow(tmp_path: Path, *parts: str | Step, environ: Mapping[str, str] | None = None) -> str:
    """Run pages and further steps in order, starting in an empty directory. Return their output."""
    sequence = [step for part in parts for step in ([part] if isinstance(part, Step) else steps(part))]
    script = "".join(f"printf '{_NEXT_STEP}'\n{_checking_exits(step.script)}\n" for step in sequence)
    directory = tmp_path / "project"
    directory.mkdir()
    variables = {**clean_environment(tmp_path / "home"), **_TERMINAL, "TMPDIR": str(tmp_path), **(environ or {})}
    code, transcript = run_in_terminal(script, directory, variables)
    _, *printed = transcript.split(_NEXT_STEP)
    assert code == 0, f"This step failed:\n{sequence[len(printed) - 1].script}\n{printed[-1]}"
    outdated = [
        f"$ {step.script}\n{output}" for step, output in zip(sequence, printed, strict=True) if not shows(step, output)
    ]
    assert not outdated, "The page shows other output than this:\n" + "\n".join(outdated)
    check_listed_files(transcript)
    return "".join(printed)


def run_script(script: str, directory: Path, environ: Mapping[str, str]) -> str:
    """Run one script in its own shell and return its output, for a test that acts between a page's steps."""
    code, output = run_in_terminal(_checking_exits(script), directory, {**environ, **_TERMINAL})
    assert code == 0, f"This step failed:\n{script}\n{output}"
    check_listed_files(output)
    return output


def check_listed_files(output: str) -> None:
    """Fail if a Command of the manual or of an example read a file that its `files` omits."""
    assert "NYL-INPUT-UNLISTED" not in output, f"A unit's `files` is incomplete:\n{output}"


def shows(step: Step, output: str) -> bool:
    """Return whether the page shows this output for a step, or none at all."""
    excerpts = re.split(r"(?m)^ *\.\.\.$", step.shown)
    pattern = ".*".join(re.escape(_stable(excerpt)) for excerpt in excerpts)
    if _HEARTBEAT.search(output):  # on a slow machine, nyl prints its progress before the report
        pattern = f".*{pattern}"
    return not step.shown.strip() or re.fullmatch(pattern, _stable(_HEARTBEAT.sub("", output))) is not None


def run_in_terminal(script: str, directory: Path, environ: Mapping[str, str]) -> tuple[int, str]:
    """Return the exit code and the output. nyl formats its reports differently for a terminal than for a pipe."""
    reader, terminal = os.openpty()
    termios.tcsetwinsize(terminal, (24, 80))
    streams = {"stdin": subprocess.DEVNULL, "stdout": terminal, "stderr": terminal}
    output = b""
    with subprocess.Popen(["sh", "-ec", script], cwd=directory, env=environ, process_group=0, **streams) as shell:
        timeout = threading.Timer(300, os.killpg, (shell.pid, signal.SIGTERM))
        timeout.daemon = True
        timeout.start()
        os.close(terminal)
        with os.fdopen(reader, "rb", buffering=0) as screen, suppress(OSError):  # EIO, once the last writer has exited
            while chunk := screen.read(1 << 16):
                output += chunk
    timeout.cancel()
    return shell.returncode, _STYLE.sub("", output.decode().replace("\r\n", "\n"))


def _stable(text: str) -> str:
    return "".join(_VARYING.sub("?", " ".join(text.split())).split())


def _checking_exits(script: str) -> str:
    return _EXIT.sub(r"code=0; \1|| code=$?; test $code = \2", script)
