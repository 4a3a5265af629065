"""Unambiguous JSON: the canonical form (RFC 8785), its SHA-256 digest, and strict hooks for `json.loads`."""

import hashlib
import json
import math
import re
from collections.abc import Mapping
from typing import Any, NoReturn

lazy import rfc8785

_EXACT = 2**53 - 1
"""The largest integer that RFC 8785, whose numbers are doubles, supports."""

_DIGEST = re.compile(r"sha256:[0-9a-f]{64}").fullmatch
_ENCODE = json.JSONEncoder(sort_keys=True, separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode


def canonical_json(value: Any) -> bytes:
    """Encode plain data as RFC 8785 JSON. Integers beyond ±(2^53-1) keep their exact digits.

    Raises ValueError for NaN, infinities, lone surrogates, non-string keys and unsupported types.
    """
    if _is_simple(value):
        # Without floats and non-ASCII keys, which RFC 8785 formats and sorts differently, `json` writes the same bytes.
        return _ENCODE(value).encode()
    return b"".join(_parts(value))


def digest(value: Any) -> str:
    """Return `sha256:<hex>` for a value's canonical JSON."""
    return digest_bytes(canonical_json(value))


def digest_bytes(data: bytes) -> str:
    """Return `sha256:<hex>` for the bytes."""
    return "sha256:" + hashlib.sha256(data).hexdigest()


def keyed_digest(original: str, key: str) -> str:
    """Return a digest that depends on another digest and on a key."""
    return digest([original, key])


def is_digest(value: object) -> bool:
    """Check for `sha256:` followed by 64 lowercase hexadecimal digits."""
    return isinstance(value, str) and _DIGEST(value) is not None


def unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build an object, raising ValueError for a duplicate key. Use as `object_pairs_hook`."""
    mapping = dict(pairs)
    if len(mapping) < len(pairs):
        names = [name for name, _ in pairs]
        duplicate = next(name for index, name in enumerate(names) if name in names[:index])
        raise ValueError(f"the key {duplicate!r} appears twice in one object")
    return mapping


def no_constant(text: str) -> NoReturn:
    """Raise ValueError for NaN and infinities. Use as `parse_constant`."""
    raise ValueError(f"{text} is not a valid JSON number")


def finite(text: str) -> float:
    """Parse a float, raising ValueError on overflow. Use as `parse_float`."""
    value = float(text)
    if not math.isfinite(value):
        raise ValueError(f"the number {text} is too large")
    return value


def is_deeper(value: Any, levels: int) -> bool:
    """Check whether objects and arrays are nested more than `levels` deep."""
    layer = [value]
    for _ in range(levels + 1):
        nested = [node for node in layer if isinstance(node, dict | list)]
        if not nested:
            return False
        layer = [inner for node in nested for inner in (node.values() if isinstance(node, dict) else node)]
    return True


def _is_simple(value: Any) -> bool:
    pending = [value]
    while pending:
        item = pending.pop()
        kind = type(item)
        if kind is dict:
            if not all(type(key) is str and key.isascii() for key in item):
                return False
            pending.extend(item.values())
        elif kind is list or kind is tuple:
            pending.extend(item)
        elif kind is not str and kind is not int and kind is not bool and item is not None:
            return False
    return True


def _parts(value: Any) -> list[bytes]:
    """Encode the containers here, because `rfc8785.dumps` rejects the integers in them that exceed `_EXACT`."""
    if isinstance(value, Mapping):
        fields = sorted(value.items(), key=_utf16_units)
        return _enclosed(b"{", [[rfc8785.dumps(key), b":", *_parts(item)] for key, item in fields], b"}")
    if isinstance(value, list | tuple):
        return _enclosed(b"[", [_parts(item) for item in value], b"]")
    if isinstance(value, int) and not -_EXACT <= value <= _EXACT:
        return [str(value).encode()]
    return [rfc8785.dumps(value)]


def _utf16_units(field: tuple[Any, Any]) -> bytes:
    if not isinstance(field[0], str):
        raise ValueError(f"an object's key must be a string, not {field[0]!r}")
    return field[0].encode("utf-16-be")


def _enclosed(opening: bytes, items: list[list[bytes]], closing: bytes) -> list[bytes]:
    parts = [opening]
    for index, item in enumerate(items):
        if index:
            parts.append(b",")
        parts.extend(item)
    parts.append(closing)
    return parts
