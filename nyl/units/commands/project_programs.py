"""Run a program that belongs to the project instead of a unit, such as the secrets command in nyl.toml.

    run = ProjectPrograms(folder, os.environ, cancellation)
    stdout = run(["./print-secrets.sh"], seconds=60)

Unlike a unit, such a program receives all of the runner's variables, except the GIT_* ones that Git sets for a hook.
"""

import errno
import os
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import Struct

from nyl.core.process.cancellation import GRACE_SECONDS, CancellationToken
from nyl.core.process.supervision import MAX_CAPTURED_BYTES, ToolCall
from nyl.core.process.tools import run_tool
from nyl.core.tool_result import ExitCodeError, ToolResult
lazy from nyl.git.variables import git_environment


class ProjectPrograms(Struct, frozen=True):
    """Runs programs in `folder`, the project's directory."""

    folder: Path
    environ: Mapping[str, str]
    cancellation: CancellationToken
    grace: float = GRACE_SECONDS
    """Seconds between asking a program to stop and killing it."""

    def __call__(self, argv: Sequence[str], seconds: float) -> bytes:
        """Return a program's stdout. Its stderr is discarded because it may contain secrets.

        Raises TimeoutError, FileNotFoundError for a missing program, ChildProcessError for an unsuccessful exit, and
        OSError otherwise. Error messages never include the program's output.
        """
        call = ToolCall(
            argv=tuple(argv),
            cwd=self.folder,
            variables=_without_hook_variables(self.environ),
            public=lambda _stderr: None,  # Discard it.
            cancellation=self.cancellation,
            deadline=time.monotonic() + seconds,
            grace=self.grace,
            capture_stdout=True,
        )
        result = run_tool(call)
        error = _error_of(argv[0], result)
        if error is not None:
            raise error
        return result.stdout


def _without_hook_variables(environ: Mapping[str, str]) -> dict[str, str]:
    """Remove the GIT_* variables that nyl also hides from Git, such as the GIT_DIR that Git sets for a hook."""
    kept = git_environment(environ)
    return {name: value for name, value in environ.items() if not name.startswith("GIT_") or name in kept}


def _error_of(program: str, result: ToolResult) -> OSError | None:
    """Return the error that `ProjectPrograms` raises for a result, or None if the program succeeded."""
    if result.timed_out:
        return TimeoutError(errno.ETIMEDOUT, os.strerror(errno.ETIMEDOUT), program)
    if result.cancelled:
        return ChildProcessError(f"the run was cancelled while {program} ran")
    if result.start_error is not None:
        kind = FileNotFoundError if result.missing else OSError
        return kind(f"{program} could not be started: {result.start_error}")
    if result.exit_code is None:
        return ChildProcessError(f"{program} was killed")
    if result.exit_code != 0:
        return ExitCodeError(program, result.exit_code)
    if result.truncated:
        return OSError(f"{program} printed more than {MAX_CAPTURED_BYTES // 1024**2} MiB")
    return None
