"""An on-disk cache shared between processes. A corrupt, locked, full or missing file is never an error."""

import os
import threading
import zlib
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any
lazy import sqlite3

from msgspec import MsgspecError, msgpack

_SCHEMA = """
create table if not exists entries (
  namespace text not null, key text not null, value blob not null, checksum integer not null, used integer not null,
  primary key (namespace, key));
"""
"""In a table `without rowid`, each search would read every large value that it passes, such as a whole state."""
_BATCH_SIZE = 500
_CODEC_ERRORS = (MsgspecError, ValueError, TypeError, OverflowError, RecursionError)


class Cache:
    """Stores bytes by namespace and key. Use it through a CacheTable.

    `path` is a private SQLite file, created on the first write; None disables caching. Above `limit` bytes, the least
    recently used half of the rows is evicted. `today` is the day number recorded as the time of use.
    """

    def __init__(self, path: Path | None, limit: int = 256 * 1024 * 1024, today: int = 0) -> None:
        self._path = path
        self._limit = limit
        self._today = today
        self._lock = threading.Lock()
        self._connection: sqlite3.Connection | None = None
        self._disabled = path is None

    def get_many(self, namespace: str, keys: Iterable[str]) -> dict[str, bytes]:
        """Return the stored values whose checksums are valid."""
        wanted = list(dict.fromkeys(keys))
        if self._disabled or not wanted or self._path is None:
            return {}
        with self._lock:
            try:
                return self._read(self._path, namespace, wanted)
            except Exception:  # any failure of the database, the disk or a row is a miss
                self._close()
                return {}

    def put_many(self, namespace: str, values: Mapping[str, bytes]) -> None:
        """Store values, ignoring write failures."""
        if self._disabled or not values or self._path is None:
            return
        with self._lock:
            try:
                self._write(self._path, namespace, values)
            except Exception:
                self._close()

    def close(self) -> None:
        """Close the file. A later call reopens it."""
        with self._lock:
            self._close()

    def _read(self, path: Path, namespace: str, keys: Sequence[str]) -> dict[str, bytes]:
        if self._connection is None and not path.exists():
            return {}
        connection = self._open(path)
        values: dict[str, bytes] = {}
        keys_to_touch = []
        for start in range(0, len(keys), _BATCH_SIZE):
            batch = keys[start : start + _BATCH_SIZE]
            marks = ",".join("?" * len(batch))
            rows = connection.execute(
                f"select key, value, checksum, used from entries where namespace = ? and key in ({marks})",
                (namespace, *batch),
            )
            for key, value, checksum, last_used_day in rows:
                if isinstance(value, bytes) and _checksum(namespace, key, value) == checksum:
                    values[key] = value
                    if last_used_day < self._today:
                        keys_to_touch.append(key)
        self._touch(namespace, keys_to_touch)
        return values

    def _touch(self, namespace: str, keys: Sequence[str]) -> None:
        if keys and self._connection is not None:
            rows = [(self._today, namespace, key) for key in keys]
            with self._connection as connection:
                connection.executemany("update entries set used = ? where namespace = ? and key = ?", rows)

    def _write(self, path: Path, namespace: str, values: Mapping[str, bytes]) -> None:
        rows = [(namespace, key, data, _checksum(namespace, key, data), self._today) for key, data in values.items()]
        with self._open(path) as connection:
            connection.executemany("insert or replace into entries values (?, ?, ?, ?, ?)", rows)
        self._shrink()

    def _shrink(self) -> None:
        connection = self._connection
        if connection is None:
            return
        pages, size, free = (
            connection.execute(f"pragma {name}").fetchone()[0] for name in ("page_count", "page_size", "freelist_count")
        )
        if (pages - free) * size <= self._limit:
            return
        with connection:
            total = connection.execute("select count(*) from entries").fetchone()[0]
            connection.execute(
                "delete from entries where (namespace, key) in "
                "(select namespace, key from entries order by used, key limit ?)",
                (total // 2 + 1,),
            )

    def _open(self, path: Path) -> sqlite3.Connection:
        if self._connection is None:
            self._connection = _connect(path)
        return self._connection

    def _close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None


class CacheTable[ValueT]:
    """Cached values of one type, by key. A row that does not decode as `value_type` is a miss.

    Change `version` when the shape or meaning of the values changes. A value is stored only if it decodes to an equal
    value, which excludes NaN, integers over 64 bits, surrogate escapes, and a tuple where the type says `Any`.
    """

    def __init__(self, cache: Cache, namespace: str, version: int | str, value_type: type[ValueT] | Any) -> None:
        self._cache = cache
        # The name includes the encoding, because a row in another one may decode too: JSON's `1` is MessagePack's 49.
        self._namespace = f"{namespace}/{version}.msgpack"
        self._decode = msgpack.Decoder(value_type).decode

    def get(self, key: str) -> ValueT | None:
        """Return a value, or None on a miss. Use `get_many` if None is a valid value."""
        return self.get_many([key]).get(key)

    def get_many(self, keys: Iterable[str]) -> dict[str, ValueT]:
        """Return the cached values, omitting misses."""
        values = {}
        for key, row in self._cache.get_many(self._namespace, keys).items():
            try:
                values[key] = self._decode(row)
            except _CODEC_ERRORS:
                continue
        return values

    def put(self, key: str, value: ValueT) -> None:
        """Store one value."""
        self.put_many({key: value})

    def put_many(self, values: Mapping[str, ValueT]) -> None:
        """Store values in one transaction."""
        self._cache.put_many(self._namespace, {key: self._encode(value) for key, value in values.items()})

    def _encode(self, value: ValueT) -> bytes:
        with suppress(*_CODEC_ERRORS):
            row = msgpack.encode(value)
            if self._decode(row) == value:
                return row
        return b""  # Never decodes, so it also invalidates the key's previous value.


def _connect(path: Path) -> sqlite3.Connection:
    _make_folder(path.parent)
    try:
        return _open_database(path)
    except sqlite3.DatabaseError as error:
        if isinstance(error, sqlite3.OperationalError):  # locked, read-only or full: the file itself may be fine
            raise
        path.unlink(missing_ok=True)  # The file is corrupt, so start with an empty one.
        return _open_database(path)


def _make_folder(folder: Path) -> None:
    """Create the directory with a .gitignore, so that it is not committed. Leave an existing one unchanged."""
    if folder.is_dir():
        return
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    (folder / ".gitignore").write_text("*\n", encoding="utf-8")


def _open_database(path: Path) -> sqlite3.Connection:
    if not path.exists():
        os.close(os.open(path, os.O_CREAT | os.O_WRONLY, 0o600))
    connection = sqlite3.connect(path, timeout=0.5, check_same_thread=False)
    try:
        # Writes lost in a crash are cheap to recompute, while syncing would slow down every run.
        connection.execute("pragma synchronous = off")
        if not connection.execute("select 1 from sqlite_master where name = 'entries'").fetchone():
            connection.execute("pragma journal_mode = wal")
            connection.executescript(_SCHEMA)
    except Exception:
        connection.close()
        raise
    return connection


def _checksum(namespace: str, key: str, value: bytes) -> int:
    return zlib.crc32(value, zlib.crc32(f"{namespace}\0{key}".encode()))
