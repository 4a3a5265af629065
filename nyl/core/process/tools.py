"""Run tools in their own process group, without a terminal, with streamed output and a deadline."""

import errno
import os
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import IO

from nyl.core.process.groups import signal_group, start_detached
from nyl.core.process.scratch import inherited_locks
from nyl.core.process.supervision import Supervision, ToolCall
from nyl.core.process.watchdog import open_pipe, watchdog
from nyl.core.tool_result import NOT_ON_PATH, ToolResult
from nyl.core.tracing import trace_command

NOEXEC_FIX = "set TMPDIR to a directory that allows running programs"
_REASONS = {
    errno.ENOENT: "the program or its shebang interpreter was not found",
    errno.EACCES: "it is not an executable file",
    errno.ENOEXEC: "it is neither a binary for this machine nor a script that starts with #!",
    errno.E2BIG: "its arguments and environment variables exceed the system's size limit",
    errno.EISDIR: "it is a directory",
    errno.ENOTDIR: "a part of its path is not a directory",
}


def run_tool(call: ToolCall) -> ToolResult:
    """Run a tool and clean up its process group. Failures, including failure to start, are in the result."""
    if call.cancellation.cancelled:
        return ToolResult(None, cancelled=True, start_error="the run was cancelled before it started")
    trace_command(call.argv, call.variables)
    with ExitStack() as stack:
        try:
            process, stdout, stderr = _start(call, stack)
        except (OSError, ValueError) as error:
            is_program_missing = isinstance(error, FileNotFoundError) and call.cwd.is_dir()
            return ToolResult(None, start_error=_start_error(call, error), missing=is_program_missing)
        try:
            result = Supervision(process.pid, stdout, stderr, call).result()
        except BaseException:
            signal_group(process.pid, signal.SIGKILL)
            process.wait()
            raise
        process.returncode = result.exit_code or 0  # Popen cannot know that the process is reaped
        return result


def is_noexec(path: Path) -> bool:
    """Return whether a path is on a file system that is mounted with `noexec`. Only Linux reports this."""
    try:
        return bool(os.statvfs(path).f_flag & getattr(os, "ST_NOEXEC", 0))
    except OSError:
        return False


def _start(call: ToolCall, stack: ExitStack) -> tuple[subprocess.Popen[bytes], int, int | None]:  # noqa: TID251
    """Return the started tool and the read ends of its stdout and stderr. Stderr is None if it goes to stdout.

    The read ends stay open until `stack` closes. So does the watchdog, which supervises the tool if nyl is killed.
    nyl's copies of stdin and the write ends are closed as soon as the tool has started.
    """
    with ExitStack() as until_started:
        stdout_read, stdout_write = open_pipe(reading=stack, writing=until_started)
        stderr_read: int | None = None
        stderr_write = stdout_write
        if call.capture_stdout or call.stdout:
            stderr_read, stderr_write = open_pipe(reading=stack, writing=until_started)
        read_ends = [end for end in (stdout_read, stderr_read) if end is not None]
        watch = stack.enter_context(watchdog(call, read_ends))
        stdin = until_started.enter_context(_stdin(call))
        # `start_detached` retries if a Ctrl-C that was meant for nyl kills the child before it executes the tool.
        process = start_detached(
            lambda: subprocess.Popen(  # noqa: TID251
                [_encode(word) for word in call.argv],
                cwd=call.cwd,
                env={_encode(name): _encode(value) for name, value in call.variables.items()},
                stdin=stdin,
                stdout=stdout_write,
                stderr=stderr_write,
                start_new_session=True,
                # The locks on nyl's temporary directories keep a later run from removing them while the tool runs.
                pass_fds=inherited_locks(call.cwd, Path(call.variables.get("TMPDIR", ""))),
            )
        )
        watch(process.pid)
    return process, stdout_read, stderr_read


def _encode(text: str) -> bytes:
    """Encode text for the operating system, as UTF-8 if the locale cannot represent it."""
    try:
        return os.fsencode(text)
    except UnicodeEncodeError:
        return text.encode(errors="surrogateescape")


@contextmanager
def _stdin(call: ToolCall) -> Iterator[IO[bytes] | int]:
    """Provide stdin as an anonymous file, because a pipe could deadlock on large input."""
    if not call.stdin:
        yield subprocess.DEVNULL
        return
    with tempfile.TemporaryFile() as file:
        file.write(call.stdin)
        file.seek(0)
        yield file


def _start_error(call: ToolCall, error: OSError | ValueError) -> str:
    if not isinstance(error, OSError):
        return f"its arguments or environment variables are invalid: {error}"
    if not call.cwd.is_dir():
        return f"its working directory {call.cwd} does not exist"
    program = call.argv[0]
    file = call.cwd / program
    with suppress(OSError):
        if "/" in program and file.is_file():
            if error.errno == errno.EACCES and not file.stat().st_mode & 0o111:
                return f"the file is not executable; run `chmod +x {shlex.quote(program)}` and commit the change"
            if error.errno == errno.EACCES and is_noexec(file):
                return _noexec_reason(file)
            with file.open("rb") as script:
                if error.errno == errno.ENOENT and script.readline(256).endswith(b"\r\n"):
                    return "the script has CRLF line endings; convert them to LF and commit the change"
    if error.errno == errno.ENOENT and "/" in program and os.path.lexists(file):
        return "its shebang interpreter was not found"
    if error.errno == errno.ENOENT and " " in program:
        return "the program was not found; write each argument as a separate list item"
    if error.errno == errno.ENOENT and "/" not in program:
        return f"the program {NOT_ON_PATH}"
    return _REASONS.get(error.errno or 0, error.strerror or "unknown operating system error")


def _noexec_reason(file: Path) -> str:
    if file.resolve().is_relative_to(Path(tempfile.gettempdir()).resolve()):
        return f"the temporary directory is mounted with `noexec`; {NOEXEC_FIX}"
    return "its file system is mounted with `noexec`; move the program to another one"
