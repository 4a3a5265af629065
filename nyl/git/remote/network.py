"""Run Git's network commands, such as fetch and push, with retries and progress messages.

A caller passes a `NetworkCommand` to `run_network_command`, and turns a failed result into an error with `unavailable`
or `fetch_error`. A large download may take any time. Git is stopped in these cases:

* The transfer makes no progress for the command's `timeout`.
* nyl is cancelled, for example with Ctrl-C. A slow fetch then stops, but a push may use its whole `timeout`.
* The repository has a `gateway.deadline`, which is set for fetches that nyl can do without. These are not retried.
"""

import shlex
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from msgspec import Struct

from nyl.core.clock import NETWORK, attempts
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError, NylErrors
from nyl.core.structs import replace
from nyl.core.tracing import trace_error
from nyl.git.process import TIMED_OUT, GitResult
from nyl.git.remote.stalls import TOO_SLOW, StallDetector, without_progress
from nyl.git.repository import Repository
from nyl.git.updates import always
from nyl.git.variables import DEFAULT_TIMEOUT

CANCELLED = -1001
"""The exit code reported for a fetch that was stopped because the command was cancelled."""

_CANCEL_SECONDS = 5.0
"""A cancellation stops only a fetch that has run this long. nyl may need a quick one to record a run's results."""

_ATTEMPTS = 3

_PROBE_BYTES = 64 * 1024
"""The number of bytes written to test whether a repository is writable."""


class NetworkCommand(Struct, frozen=True):
    """The arguments and options of a Git network command."""

    command: Sequence[str]
    doing: str
    """The action as it appears in messages, such as `push to <url>`."""
    timeout: float = DEFAULT_TIMEOUT
    """The seconds allowed without progress.

    Once nyl is cancelled or `should_continue` returns False, it is the total time allowed.
    """
    settings: Sequence[tuple[str, str]] = ()
    """Additional Git configuration."""
    stdin: bytes = b""
    variables: Mapping[str, str] = {}
    should_continue: Callable[[], bool] = always
    """Returns whether the caller still wants the command to continue."""
    cwd: Path | None = None
    """The directory that a relative URL starts at, if it is not the repository's."""


class NetworkResult(Struct, frozen=True):
    """The result of the last attempt and the number of attempts."""

    result: GitResult
    tries: int


def succeeded(result: GitResult) -> bool:
    """Check whether Git exited with code 0."""
    return result.code == 0


def run_network_command(
    repository: Repository, step: NetworkCommand, is_final: Callable[[GitResult], bool] = succeeded
) -> NetworkResult:
    """Run a command up to three times, until `is_final` accepts its result."""
    results: list[GitResult] = []

    def pause(seconds: float) -> None:
        repository.on_wait(f"could not {step.doing}; trying again in {seconds:g} s: {_reason(results[-1])}")
        repository.clock.sleep(seconds)

    limit = _ATTEMPTS if repository.gateway.deadline is None else 1
    for _ in attempts(pause, limit, NETWORK):
        # Check the last result again, because the caller may have given up on a push during the pause.
        if results and is_final(results[-1]):
            break
        results.append(run_network_command_once(repository, step))
        if results[-1].code == CANCELLED or is_final(results[-1]):
            break
    return NetworkResult(results[-1], len(results))


def run_network_command_once(repository: Repository, step: NetworkCommand) -> GitResult:
    """Run a command without retries."""
    gateway = repository.gateway.with_config(step.settings)
    began = time.monotonic()
    # A cancelled run still pushes its results, and fetches to confirm them. A cancellation therefore spares pushes,
    # and commands that start after it.
    is_cancellable = step.command[0] != "push" and not gateway.is_cancelled()

    def is_cancelled_slow_fetch() -> bool:
        return is_cancellable and gateway.is_cancelled() and time.monotonic() - began > _CANCEL_SECONDS

    def is_overdue() -> bool:
        if gateway.deadline is not None:
            return time.monotonic() > gateway.deadline
        exceeds_timeout = time.monotonic() - began > step.timeout
        return exceeds_timeout and (gateway.is_cancelled() or not step.should_continue())

    with _trace_directory(repository) as directory:
        # Git writes traces to the directory, in which the detector looks for progress.
        detector = StallDetector(Path(directory), step.timeout)

        def must_stop(stderr: bytes) -> bool:
            return is_cancelled_slow_fetch() or is_overdue() or detector.is_stalled(stderr)

        result = gateway.run(
            repository.command(*step.command),
            step.cwd or repository.root or repository.git_dir,
            step.stdin,
            extra={**detector.variables, **step.variables},
            on_slow=lambda: repository.on_wait(f"waiting to {step.doing}"),
            watch=must_stop,
        )
        result = replace(result, stderr=without_progress(result.stderr), packets=detector.packets())
    # Log the error here, because many callers only test the exit code. This is done only for network commands, because
    # the error of a local command can quote the password of a Git filter.
    if result.code != 0 and result.stderr:
        trace_error(f"git {step.command[0]} failed: {result.stderr}")
    if result.code == TIMED_OUT and is_cancelled_slow_fetch():  # Every stop by `watch` is reported as a timeout.
        return replace(result, code=CANCELLED)
    if result.code != 0 and TOO_SLOW in result.stderr:  # curl's low-speed limit stopped the transfer.
        return replace(result, code=TIMED_OUT)
    return result


def _trace_directory(repository: Repository) -> tempfile.TemporaryDirectory[str]:
    create = partial(tempfile.TemporaryDirectory, prefix="nyl-transfer-", ignore_cleanup_errors=True)
    try:
        return create()
    except OSError:
        # A unit may have filled the temporary directory, and its result must still be pushed.
        return create(dir=repository.common_dir)


def unavailable(url: str, result: GitResult, fix: str | None = None) -> NylError:
    """Return the error for an unreachable remote. `url` must not contain credentials."""
    if result.code == CANCELLED:
        # REMOTE_UNAVAILABLE makes a run save its results, as it does in an outage. RUN_CANCELLED sets the exit code.
        stopped = NylError(Code.REMOTE_UNAVAILABLE, f"The fetch from {url} did not finish.", "run the command again")
        return NylErrors([stopped, NylError(Code.RUN_CANCELLED, "The command was cancelled.", "run it again")])
    return NylError(
        Code.REMOTE_UNAVAILABLE,
        f"Cannot access the repository {url}: {_failure_detail(result)}",
        fix
        or f"check the network, the URL and the credentials; `git ls-remote {shlex.quote(url)}` must succeed without a "
        "prompt",
    )


def fetch_error(repository: Repository, url: str, result: GitResult) -> NylError:
    """Return the error for a failed fetch, distinguishing an unwritable repository from a network failure."""
    problem = write_problem(repository)
    if problem is None:
        return unavailable(url, result)
    return NylError(
        Code.FILE_INACCESSIBLE,
        f"Cannot write objects from {url} to {repository.common_dir} ({problem}): {_failure_detail(result)}",
        "check the directory's permissions and free disk space, then run the command again",
    )


def _failure_detail(result: GitResult) -> str:
    if result.code == TIMED_OUT:
        return "the connection timed out"
    return result.stderr or f"exit code {result.code}"


def write_problem(repository: Repository) -> str | None:
    """Return why the repository cannot store new objects, such as a full disk, or None if it can."""
    try:
        with tempfile.TemporaryFile(dir=repository.common_dir) as probe:
            probe.write(bytes(_PROBE_BYTES))
    except OSError as error:
        return error.strerror or str(error)
    return None


def _reason(result: GitResult) -> str:
    """Return Git's first error line, skipping the advice that follows."""
    lines = [line for line in result.stderr.splitlines() if line.strip()]
    errors = (line for line in lines if line.startswith(("fatal:", "error:")))
    return next(errors, lines[-1] if lines else f"exit code {result.code}")
