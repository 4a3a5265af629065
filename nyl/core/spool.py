"""Keep many large texts in bounded memory."""

import os
import threading
import weakref
from functools import cached_property

from msgspec import Struct

MEMORY_LIMIT = 4 * 1024 * 1024
"""The total size in bytes of the texts that a spool leaves in memory."""


class SpooledText(Struct, frozen=True):
    """A text in a spool's file. `str()` reads it, and `len()` is its size in bytes."""

    spool: "Spool"
    offset: int
    size: int

    def __str__(self) -> str:
        return os.pread(self.spool.descriptor, self.size, self.offset).decode()

    def __len__(self) -> int:
        return self.size


class Spool:
    """Moves the texts that exceed a memory limit to a temporary file. Thread-safe.

    The file has no name, so the operating system removes it even if nyl is killed.
    """

    def __init__(self) -> None:
        self._room = MEMORY_LIMIT
        self._end = 0
        self._lock = threading.Lock()

    @cached_property
    def descriptor(self) -> int:
        """The file, which is created on first use and closed when no text refers to it. Raises OSError."""
        import tempfile

        with tempfile.TemporaryFile(prefix="nyl-spool-") as file:
            descriptor = os.dup(file.fileno())
        weakref.finalize(self, os.close, descriptor)
        return descriptor

    def store(self, text: str) -> str | SpooledText:
        """Store a text that is already masked. It stays in memory if it fits or the file cannot be written."""
        data = text.encode()
        with self._lock:
            if len(data) <= self._room:
                self._room -= len(data)
                return text
            offset = self._end
            try:
                self._end += os.pwrite(self.descriptor, data, offset)
            except OSError:
                return text
            return SpooledText(self, offset, len(data)) if self._end == offset + len(data) else text
