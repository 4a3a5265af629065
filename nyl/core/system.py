"""Access the operating system: the process context, atomic writes, file locks and memory.

A lock excludes other processes and threads. The kernel releases it when its holder exits.

A `Spool` limits the memory that texts such as Terraform plans use, by moving them to a temporary file.
"""

import fcntl
import gc
import os
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
lazy import tempfile

from msgspec import Struct

from nyl.core.clock import Clock, SystemClock
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError

_POLL_SECONDS = 0.02

MEMORY_LIMIT = 4 * 1024 * 1024
"""The total size in bytes of the texts that a spool leaves in memory."""


class Surroundings(Struct, frozen=True):
    """The process context."""

    environ: Mapping[str, str]
    cwd: Path
    clock: Clock


class SpooledText(Struct, frozen=True):
    """A text in a spool's file. `str()` reads it, and `len()` is its size in bytes."""

    spool: Spool
    offset: int
    size: int

    def __str__(self) -> str:
        return os.pread(self.spool.descriptor, self.size, self.offset).decode()

    def __len__(self) -> int:
        return self.size


def surroundings() -> Surroundings:
    """Return the process context. Raises NYL-PROJECT-MISSING if the working directory was deleted."""
    try:
        cwd = Path.cwd()
    except OSError as error:
        raise NylError(
            Code.PROJECT_MISSING,
            f"The working directory does not exist any more or cannot be read: {error.strerror}.",
            "change to the project directory",
        ) from error
    return Surroundings(environment_variables(), cwd, SystemClock())


def environment_variables() -> Mapping[str, str]:
    """Return a copy of the process's environment variables."""
    return dict(os.environ)  # noqa: TID251


def write_atomically(path: Path, content: bytes | Iterable[bytes]) -> None:
    """Replace a file atomically, preserving its mode. Raises OSError."""
    mode = path.stat().st_mode & 0o777 if path.exists() else None
    draft = path.with_name(f".{path.name}.{os.getpid()}.tmp")
    try:
        with draft.open("wb") as file:
            file.writelines([content] if isinstance(content, bytes) else content)
        if mode is not None:
            draft.chmod(mode)
        draft.replace(path)
    finally:
        draft.unlink(missing_ok=True)


@contextmanager
def file_lock(
    path: Path, *, on_wait: Callable[[], None] | None = None, check: Callable[[], None] | None = None
) -> Iterator[None]:
    """Lock an existing directory, or a file that is created if necessary. Raises OSError.

    If the lock is busy, `on_wait` is called once and `check` repeatedly. Either may raise to stop waiting.
    """
    descriptor = os.open(path, os.O_RDONLY if path.is_dir() else os.O_RDWR | os.O_CREAT, 0o600)
    try:
        if not try_lock(descriptor):
            if on_wait:
                on_wait()
            while check and not try_lock(descriptor):
                check()
                time.sleep(_POLL_SECONDS)
            # Without `check`, this call does the waiting. With it, the loop has taken the lock already.
            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def try_lock(descriptor: int) -> bool:
    """Lock an open file until every copy of the descriptor is closed. Return False if the lock is busy."""
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


@contextmanager
def collector_paused() -> Iterator[None]:
    """Pause garbage collection to avoid repeated scans while many long-lived objects are allocated."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


class Spool:
    """Moves the texts that exceed a memory limit to a temporary file. Thread-safe.

    The file has no name, so the operating system removes it even if nyl is killed.
    """

    def __init__(self) -> None:
        self._free_memory = MEMORY_LIMIT
        self._file_size = 0
        self._lock = threading.Lock()

    @cached_property
    def descriptor(self) -> int:
        """The file, which is created on first use and closed when no text refers to it. Raises OSError."""
        with tempfile.TemporaryFile(prefix="nyl-spool-") as file:
            descriptor = os.dup(file.fileno())
        weakref.finalize(self, os.close, descriptor)
        return descriptor

    def store(self, text: str) -> str | SpooledText:
        """Move a text to the file, or return it unchanged if it fits in memory or the file cannot be written.

        The caller must have masked the text's secrets.
        """
        data = text.encode()
        with self._lock:
            if len(data) <= self._free_memory:
                self._free_memory -= len(data)
                return text
            offset = self._file_size
            try:
                self._file_size += os.pwrite(self.descriptor, data, offset)
            except OSError:
                return text
            is_fully_written = self._file_size == offset + len(data)
            return SpooledText(self, offset, len(data)) if is_fully_written else text
