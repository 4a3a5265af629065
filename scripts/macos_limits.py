"""Remove from a Python process what Python lacks on macOS. `scripts/as-macos` loads this at start-up."""

import errno
import importlib
import os
import sys
import tempfile
from typing import Any

_PREFIXES = {
    "os": (
        "pidfd_ P_PIDFD pipe2 fdatasync memfd_ eventfd timerfd_ splice copy_file_range posix_fa getrandom "
        "sched_getaffinity sched_setaffinity getxattr setxattr listxattr removexattr getres setres unshare setns "
        "O_TMPFILE O_PATH O_NOATIME"
    ),
    "fcntl": "F_GETPIPE_SZ F_SETPIPE_SZ FICLONE",
    "resource": "prlimit",
    "select": "epoll",
    "signal": "pidfd_ sigwaitinfo sigtimedwait SIGRT SIGPWR",
    "time": "CLOCK_BOOTTIME",
}
"""The beginnings of the missing names, by module."""
_C_FUNCTIONS = ("inotify_", "prctl")
_PATHS = ("/proc/", "/sys/", "/dev/shm/", "/dev/full/")


def impose(tmpdir: str) -> None:
    """Apply the limits, unless that has been done. `tmpdir` is the default for TMPDIR."""
    if not hasattr(os, "sched_getaffinity"):
        return
    for module_name, prefixes in _PREFIXES.items():
        module = importlib.import_module(module_name)
        for name in dir(module):
            if name.startswith(tuple(prefixes.split())):
                delattr(module, name)
    sys.addaudithook(_refuse)
    os.environ.setdefault("TMPDIR", tmpdir)
    # These modules choose their implementation when they are imported.
    for name in sys.modules.keys() & {"shutil", "tempfile", "selectors"}:
        importlib.reload(sys.modules[name])
    # The tests' forks of nyl replace their environment after start-up.
    vars(tempfile)["_candidate_tempdir_list"] = lambda: [os.environ.get("TMPDIR", tmpdir), tmpdir]


def _refuse(event: str, arguments: tuple[Any, ...]) -> None:
    if event in ("open", "os.listdir", "os.scandir") and f"{arguments[0]}/".startswith(_PATHS):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])
    if event == "ctypes.dlsym" and str(arguments[1]).startswith(_C_FUNCTIONS):
        raise AttributeError(f"symbol not found: {arguments[1]}")
