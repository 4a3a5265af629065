"""Keep a tool running and supervised if nyl is killed.

A tool whose output pipes lose their last reader dies of SIGPIPE. Terraform then saves no state and keeps its lock.
So each tool has a watchdog: a shell that holds the pipes open and waits for nyl to exit. Only then does it start
Python, which runs this module to discard the tool's output and enforce its timeout. Unmasked output never reaches disk.
"""

import io
import os
import select
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from nyl.core.process.cancellation import CancellationToken
from nyl.core.process.groups import start_detached
from nyl.core.process.scratch import duplicated_locks
from nyl.core.process.supervision import Supervision, ToolCall

_SCRIPT = 'read -r tool; read -r _; exec "$@" "$tool"'
"""nyl writes only the tool's process ID, so the second `read` returns when nyl has exited."""

_DEFAULT_TIMEOUT_SECONDS = 3600
"""The time that a tool without a timeout may outlive nyl."""

_POLL_MILLISECONDS = 1000


@contextmanager
def watchdog(call: ToolCall, streams: Sequence[int]) -> Iterator[Callable[[int], None]]:
    """Watch the read ends of a tool's output pipes during the block. Raises OSError.

    Start the tool inside the block and pass its process ID to the yielded function. The watchdog also locks nyl's
    temporary directories, so that the next run does not remove them while the tool runs.
    """
    deadline = "" if call.deadline is None else str(call.deadline)
    sigint = "sigint" if call.stops_with_sigint else ""
    command = [sys.executable, "-P", "-m", __name__, deadline, str(call.grace), sigint, *map(str, streams)]
    with ExitStack() as stack:
        # The read end stays open here too, so that writing cannot fail if the watchdog was killed.
        read, write = open_pipe(stack)
        # A system without a shell can still run tools.
        with suppress(FileNotFoundError), duplicated_locks() as locks:
            process = start_detached(
                lambda: subprocess.Popen(  # noqa: TID251
                    ["/bin/sh", "-c", _SCRIPT, "nyl-watchdog", *command],
                    stdin=read,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    start_new_session=True,
                    pass_fds=(*streams, *locks),
                )
            )
            stack.callback(process.wait)
            stack.callback(process.kill)

        def watch(pid: int) -> None:
            os.write(write, b"%d\n" % pid)

        yield watch


def open_pipe(reading: ExitStack, writing: ExitStack | None = None) -> tuple[int, int]:
    """Open a pipe whose ends close with their stacks. Both close with `reading` by default."""
    read, write = os.pipe()
    reading.callback(os.close, read)
    (writing or reading).callback(os.close, write)
    return read, write


def _take_over(deadline: str, grace: str, sigint: str, *arguments: str) -> None:
    """Supervise the tool of a killed nyl. `arguments` are the descriptors of its output, then its process ID."""
    streams = [int(stream) for stream in arguments[:-1]]
    pid = arguments[-1]
    end = float(deadline) if deadline else time.monotonic() + _DEFAULT_TIMEOUT_SECONDS
    if not pid:  # nyl was killed while it started the tool
        _discard(streams, end + float(grace))
        return
    call = ToolCall(
        (), Path(), {}, lambda _: None, CancellationToken(), end, float(grace), stops_with_sigint=bool(sigint)
    )
    Supervision(int(pid), streams[0], streams[1] if streams[1:] else None, call).result()


def _discard(streams: list[int], until: float) -> None:
    poller = select.poll()
    for stream in streams:
        poller.register(stream, select.POLLIN)
    while streams and time.monotonic() < until:
        for stream, _ in poller.poll(_POLL_MILLISECONDS):
            if not os.read(stream, io.DEFAULT_BUFFER_SIZE):
                poller.unregister(stream)
                streams.remove(stream)


if __name__ == "__main__":
    _take_over(*sys.argv[1:])
