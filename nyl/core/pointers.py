"""JSON pointers (RFC 6901) into plain data."""

import json
import re
from functools import lru_cache
from typing import Any

lazy from jsonpointer import JsonPointer, JsonPointerException

_CACHED_POINTERS = 1024
"""Units and environments repeat the same few pointers."""


def join(parent: str, *keys: str | int) -> str:
    """Append escaped keys to a pointer."""
    return parent + "".join("/" + str(key).replace("~", "~0").replace("/", "~1") for key in keys)


@lru_cache(maxsize=_CACHED_POINTERS)
def field_path(pointer: str, root: str = "") -> str:
    """Format a pointer for messages: `/env/STAGE` below the root `spec` is `spec.env.STAGE`.

    List indexes appear as `args[0]`, and keys with special characters as `labels["example.com/team"]`.
    """
    path = root
    for token in pointer.split("/")[1:]:
        key = token.replace("~1", "/").replace("~0", "~")
        if _is_index(key):
            path += f"[{key}]"
        elif re.fullmatch(r"[\w$*-]+", key):
            path += f".{key}" if path else key
        else:
            path += f"[{json.dumps(key, ensure_ascii=False)}]"
    return path


def lies_in(pointer: str, parent: str) -> bool:
    """Check whether a pointer equals `parent` or is one of its descendants."""
    return pointer == parent or pointer.startswith(f"{parent}/")


def with_parents(pointer: str) -> list[str]:
    """Return a pointer and those of the values that contain it, starting at the root."""
    tokens = pointer.split("/")
    return ["/".join(tokens[:length]) for length in range(1, len(tokens) + 1)]


@lru_cache(maxsize=_CACHED_POINTERS)
def split(pointer: str) -> tuple[str, ...]:
    """Return a pointer's unescaped tokens. Raises ValueError if it is malformed."""
    try:
        return tuple(JsonPointer(pointer).parts)
    except JsonPointerException as error:
        raise ValueError(f"{pointer!r} is not a JSON pointer: {error}") from error


def get(value: Any, pointer: str) -> Any:
    """Return the value at a pointer. Raises KeyError if it is missing, or ValueError for a malformed pointer."""
    for token in split(pointer):
        value = _child(value, token, pointer)
    return value


def replace(value: Any, pointer: str, new: Any) -> Any:
    """Return a copy with `new` at the pointer, sharing the unchanged parts. Raises the same errors as `get`."""
    return _replaced(value, split(pointer), new, pointer)


def _replaced(value: Any, tokens: tuple[str, ...], new: Any, pointer: str) -> Any:
    if not tokens:
        return new
    inner = _replaced(_child(value, tokens[0], pointer), tokens[1:], new, pointer)
    if isinstance(value, dict):
        return {**value, tokens[0]: inner}
    index = int(tokens[0])
    return [*value[:index], inner, *value[index + 1 :]]


def _child(value: Any, token: str, pointer: str) -> Any:
    if isinstance(value, dict) and token in value:
        return value[token]
    if isinstance(value, list | tuple) and _is_index(token) and int(token) < len(value):
        return value[int(token)]
    raise KeyError(pointer)


def _is_index(token: str) -> bool:
    if token.startswith("0"):
        return token == "0"  # RFC 6901 forbids leading zeros
    return token.isascii() and token.isdigit() and len(token) < 10
