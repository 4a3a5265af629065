"""Create temporary directories, and remove those that a killed nyl process left behind.

Use `scratch_folder`, or `make_folder` followed by `drop_folder`. A directory's name looks like
`nyl-<purpose>-<machine ID>-<random>`.

A file lock on the directory shows that it is in use. nyl holds the lock, and the tools that work there inherit it. So
does their watchdog, the process that supervises a tool if nyl is killed. The kernel releases the lock when all of them
have exited, and the `sweep` of a later nyl process then removes the directory.

Machines may share a temporary directory, so `sweep` removes only the directories with this machine's ID.
"""

import os
import re
import shutil
import tempfile
import threading
import zlib
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import Any

from nyl.core.process.workers import Background
from nyl.core.system import try_lock

_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
_CREATE_ATTEMPTS = 3
"""Another process's `sweep` can remove a new directory before it is locked, so creating one may need a retry."""
_MAX_TMPDIR_BYTES = 71
"""A socket's path is limited to 103 bytes on macOS, and Python's multiprocessing adds 32 to TMPDIR."""
_SHORT_PLACE = Path("/tmp")

_descriptors_mutex = threading.Lock()
_lock_descriptors: dict[Path, int] = {}
"""The open descriptor that holds the lock, for each of this process's directories."""
_links: dict[Path, Path] = {}
"""The symlink that `short_path` created for a directory. Each link is in a separate temporary directory."""


def make_folder(purpose: str) -> Path:
    """Create a private directory, named after its purpose, and return its real path. Raises OSError.

    The first call also starts `sweep` in the background.
    """
    return _make_folder(purpose, Path(tempfile.gettempdir()))


def short_path(path: Path) -> Path:
    """Shorten the path of an entry in one of this process's directories, so that a tool can use it as TMPDIR.

    Tools create sockets in TMPDIR, and a socket's path must be short. So `/very/long/nyl-…/tmp` becomes
    `/tmp/nyl-link-…/to/tmp`, where `to` is a symlink, and the files stay on the disk that the user chose. `drop_folder`
    removes the link too. Returns `path` itself if it is short enough or the link cannot be created.
    """
    folder = path.parent
    if len(os.fsencode(path)) <= _MAX_TMPDIR_BYTES or folder not in _lock_descriptors:
        return path
    with suppress(OSError):
        if folder not in _links:
            _links[folder] = _make_folder("link", _SHORT_PLACE) / "to"
            _links[folder].symlink_to(folder)
        return _links[folder] / path.name
    return path


def _make_folder(purpose: str, parent: Path) -> Path:
    real_parent = _real_path(parent)
    start_sweep(real_parent)
    for _ in range(_CREATE_ATTEMPTS):
        folder = Path(tempfile.mkdtemp(prefix=f"nyl-{purpose}-{_machine_id()}-", dir=real_parent))
        descriptor = _lock_directory(folder)
        if descriptor is not None:
            with _descriptors_mutex:
                _lock_descriptors[folder] = descriptor
            return folder
        shutil.rmtree(folder, ignore_errors=True)
    # Locking failed each time. Omit the machine ID, so that `sweep` does not treat the directory as abandoned.
    return Path(tempfile.mkdtemp(prefix=f"nyl-{purpose}-", dir=real_parent))


def drop_folder(folder: Path) -> None:
    """Remove a temporary directory as far as possible and release its lock."""
    if link := _links.pop(folder, None):
        drop_folder(link.parent)
    try:
        remove_tree(folder)
    finally:
        with _descriptors_mutex:
            descriptor = _lock_descriptors.pop(folder, None)
        if descriptor is not None:
            os.close(descriptor)


def remove_tree(folder: Path) -> None:
    """Remove a directory, including read-only contents. Skip entries that cannot be deleted."""
    shutil.rmtree(folder, onerror=partial(_make_writable_and_retry, folder))


@contextmanager
def scratch_folder(purpose: str) -> Iterator[Path]:
    """Provide a temporary directory for the duration of the block."""
    folder = make_folder(purpose)
    try:
        yield folder
    finally:
        drop_folder(folder)


def inherited_locks(*paths: Path) -> tuple[int, ...]:
    """Return the lock descriptors of the directories that contain the paths, for a tool to inherit."""
    real_paths = [_real_path(path) for path in paths]
    descriptors = []
    with _descriptors_mutex:
        for folder, descriptor in _lock_descriptors.items():
            if any(path.is_relative_to(folder) for path in real_paths):
                descriptors.append(descriptor)
    return tuple(descriptors)


@contextmanager
def duplicated_locks() -> Iterator[tuple[int, ...]]:
    """Provide copies of all lock descriptors for a watchdog. They stay open if another thread calls `drop_folder`."""
    with ExitStack() as stack:
        copies = []
        with _descriptors_mutex:
            for descriptor in _lock_descriptors.values():
                copies.append(os.dup(descriptor))
                stack.callback(os.close, copies[-1])
        yield tuple(copies)


def sweep(place: Path) -> None:
    """Remove this user's temporary directories in the directory `place`, except those that are still locked."""
    # The ID in a name may be longer than the six digits of `_machine_id`, provided that it starts with them.
    pattern = re.compile(rf"nyl-[a-z]+-{_machine_id()}[0-9a-f]*-[a-z0-9_]+")
    with suppress(OSError), os.scandir(place) as entries:
        for entry in entries:
            if pattern.fullmatch(entry.name):
                _remove_if_abandoned(Path(entry.path))


@cache
def start_sweep(place: Path) -> Background[None]:
    """Start `sweep(place)` in a thread, once per process."""
    return Background(lambda: sweep(place))


def _remove_if_abandoned(folder: Path) -> None:
    with suppress(OSError):
        if folder.lstat().st_uid != os.getuid():
            return
        descriptor = _lock_directory(folder)
        if descriptor is not None:
            try:
                remove_tree(folder)
            finally:
                os.close(descriptor)


def _lock_directory(folder: Path) -> int | None:
    """Lock a directory and return the descriptor, or None if it is busy, missing or does not support locks."""
    try:
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    except OSError:
        return None
    with suppress(OSError):
        # Once locked, check that the path still leads to the directory that was opened. A sweep may have removed it.
        if try_lock(descriptor) and os.path.samestat(os.fstat(descriptor), folder.lstat()):
            return descriptor
    os.close(descriptor)
    return None


def _real_path(path: Path) -> Path:
    return Path(os.path.realpath(path))


@cache
def _machine_id() -> str:
    """Return six hexadecimal digits from the boot ID, or from the host name on systems without one."""
    try:
        return _BOOT_ID.read_text()[:6]
    except OSError:
        return f"{zlib.crc32(os.fsencode(os.uname().nodename)):08x}"[:6]


def _make_writable_and_retry(top: Path, remove: Callable[[str], Any], path: str, _error: object) -> None:
    """Retry a removal in a read-only directory, such as Go's module cache. Never modify the parent of `top`."""
    with suppress(OSError):
        if Path(path) != top:
            Path(path).parent.chmod(0o700)
        if remove in (os.unlink, os.rmdir):
            remove(path)
        else:  # `path` is a directory that could not be opened or listed
            Path(path).chmod(0o700)
            shutil.rmtree(path, ignore_errors=True)
