"""Capture an excerpt of a tool's output in bounded memory."""

import re

from nyl.units.streams.transcript import LONGEST_LINE


class Excerpt:
    """A `capture_filter` that keeps the first `limit` bytes, and then up to `limit` bytes of heading lines.

    It keeps only whole lines, because part of a secret could not be masked. `rest` is the unterminated last line.
    """

    def __init__(self, limit: int, heading: bytes) -> None:
        self.truncated = False
        self.rest = b""
        self._limit = self._room = limit
        self._heading = re.compile(rb"\n(%b.*)(?=\n)" % re.escape(heading))
        self._pending = b"\n"

    def __call__(self, chunk: bytes) -> bytes:
        """Return the part of the next chunk to keep."""
        if self.truncated:
            return self._headings(chunk)
        data = self.rest + chunk
        end = data.rfind(b"\n", 0, self._room) + 1
        if len(data) <= self._room:
            self._room, self.rest = self._room - end, data[end:]
            return data[:end]
        self.truncated, self._room, self.rest = True, self._limit, b""
        return data[:end] + self._headings(data[end:])

    def _headings(self, chunk: bytes) -> bytes:
        data = self._pending + chunk
        _, newline, last = data.rpartition(b"\n")
        self._pending = newline + last if len(last) <= LONGEST_LINE else b""
        headings = b"".join(line + b"\n" for line in self._heading.findall(data))
        self._room -= len(headings)
        return headings if self._room >= 0 else b""
