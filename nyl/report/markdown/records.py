"""Encode the records that comments keep in hidden lines."""

import base64
import zlib

import msgspec

_MAX_DECOMPRESSED = 10_000_000


def encode_record(record: object) -> str:
    """Return a record as text that cannot end an HTML comment."""
    return base64.b64encode(zlib.compress(msgspec.json.encode(record))).decode()


def decode_record[Record](text: str, kind: type[Record]) -> Record | None:
    """Return the record that `encode_record` wrote, or None if it is corrupt."""
    try:
        data = zlib.decompressobj().decompress(base64.b64decode(text), _MAX_DECOMPRESSED)
        return msgspec.json.decode(data, type=kind)
    except ValueError, zlib.error, msgspec.DecodeError:
        return None


def last_line(comment: str) -> str:
    """Return the only line in which a record counts. The tools' output above it could imitate one."""
    return comment.rstrip().rpartition("\n")[2]
