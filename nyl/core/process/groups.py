"""Start, signal and inspect the process group of a tool.

A script may start children, such as `terraform` and its providers. The tool starts in a new session, so they all share
a group whose ID is the tool's process ID. Start it with `start_detached`, stop the whole group with `signal_group`, and
poll `group_is_alive` until it has exited.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from subprocess import Popen  # noqa: TID251 -- only used as a type

from nyl.core.process.cancellation import CANCELLING_SIGNALS

_PROC = Path("/proc")
# Indexes into the fields of /proc/PID/stat that follow the program name.
_STAT_STATE = 0
_STAT_PARENT = 1
_STAT_GROUP = 2
_STAT_FLAGS = 6
_EXITED_STATES = ("Z", "X")  # zombie and dead
# Linux's process flags: the process is exiting, and it has forked but not called exec.
_PF_EXITING = 0x4
_PF_FORKNOEXEC = 0x40


def start_detached(start: Callable[[], Popen[bytes]]) -> Popen[bytes]:
    """Call `start`, which starts a child in a new session, and retry if a signal meant for nyl killed the child.

    On Linux, Python resets the child's signal handlers while it is still in nyl's process group, so Ctrl-C can kill it.
    Blocking the signal would only postpone that. Retrying is safe because the program was never executed. On other
    systems the child keeps nyl's handlers until exec and survives.
    """
    while True:
        process = start()
        if not _died_before_exec(process.pid):
            return process
        killed_by = -process.wait()  # Popen reports a signal as a negative exit code
        if killed_by not in CANCELLING_SIGNALS:
            return process
        process.communicate()  # closes the pipes


def signal_group(group: int, number: int) -> None:
    """Signal a process group, unless it has exited or now belongs to another user."""
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(group, number)


def group_is_alive(group: int) -> bool:
    """Check whether a group has a running process, ignoring zombies."""
    try:
        os.killpg(group, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    try:
        return any(member_of == group and state not in _EXITED_STATES for state, member_of in _states_and_groups())
    except OSError:  # Without /proc, a zombie counts until it is reaped.
        return True


def has_running_group(pid: int) -> bool:
    """Check whether a process exists, and its group has a running process."""
    try:
        return group_is_alive(os.getpgid(pid))
    except ProcessLookupError:
        return False


def _states_and_groups() -> list[tuple[str, int]]:
    """Return the state and group of every process. Raises OSError without /proc."""
    processes = []
    for process in _PROC.iterdir():
        if process.name.isdigit() and (fields := _stat_fields(process.name)):
            processes.append((fields[_STAT_STATE].decode(), int(fields[_STAT_GROUP])))
    return processes


def _died_before_exec(pid: int) -> bool:
    fields = _stat_fields(str(pid))
    if not fields or int(fields[_STAT_PARENT]) != os.getpid():
        return False
    # PF_FORKNOEXEC is not enough: Popen can return during a successful exec, before the kernel has cleared that flag.
    flags = int(fields[_STAT_FLAGS])
    return bool(flags & _PF_FORKNOEXEC and flags & _PF_EXITING)


def _stat_fields(pid: str) -> list[bytes]:
    """Return the fields of /proc/PID/stat after the program name, or none if the file cannot be read."""
    try:
        return (_PROC / pid / "stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return []
