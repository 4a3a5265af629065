"""Write deterministic YAML through the libyaml emitter. The entry point is `write`.

A multi-line string is most readable as a literal block (`|`). libyaml falls back to double quotes if the string has
trailing spaces, tabs or characters above U+FFFF, although parsers accept these in a block. So `escape_block` replaces
them with private-use characters before emitting, and `restore_placeholders` reverses that in the output:

    a space at the end of a line     U+E000
    a tab                            U+E002
    an emoji or other above U+FFFF   its two UTF-16 surrogates, each shifted into U+E800..U+EFFF
    U+E000..U+EFFF in the input      U+E001, followed by that character
"""

import io
import math
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

import yaml
from yaml.events import (
    DocumentEndEvent,
    DocumentStartEvent,
    MappingEndEvent,
    MappingStartEvent,
    ScalarEvent,
    SequenceEndEvent,
    SequenceStartEvent,
    StreamEndEvent,
    StreamStartEvent,
)

from nyl.core.yaml.scalars import STORED_DEPTH_LIMIT, WrittenFloat, float_text

_PLACEHOLDERS = {" ": "\ue000", "\t": "\ue002"}
_ORIGINALS = {placeholder: character for character, placeholder in _PLACEHOLDERS.items()}
_ESCAPE_PREFIX = "\ue001"
_SURROGATE_SHIFT = 0xE800 - 0xD800
_PRIVATE_USE = re.compile("[\ue000-\uefff]")
_PRIVATE_USE_RUN = re.compile("[\ue000-\uefff][\ue000-\uefff]*")  # searched much faster than with `+`
_NEEDS_PLACEHOLDER = re.compile("[\t\ue000-\uefff\U00010000-\U0010ffff]")
# The groups are: an escaped input character, a space or tab, and the high and low surrogate.
_ANY_PLACEHOLDER = re.compile("\ue001([\ue000-\uefff])|([\ue000\ue002])|([\ue800-\uebff])([\uec00-\uefff])")

# Text that needs no quotes, such as `nginx:1.25`. It is not a number or date in YAML 1.1 or 1.2, and has no `: ` or
# ` #`, which would end the scalar.
_PLAIN = re.compile(r"(?:[A-Za-z_/]|\./)(?:[A-Za-z0-9_./@+=,*%~^(){}\[\]<>$;&|-]++|:(?=[^ ])|[ ](?=[^ #]))*", re.ASCII)
_RESERVED_WORDS = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null", "nan", "inf"})
# A literal block may start with spaces or blank lines; the emitter adds an indentation indicator.
_BLOCK_START = re.compile(r"\n* *\S")
# Control characters and others that only double quotes can escape.
_NEEDS_DOUBLE_QUOTES = re.compile(
    "[\\x00-\\x09\\x0b-\\x1f\\x7f-\\xa0\\u2028\\u2029\\ufeff\\ud800-\\udfff\\ufffe\\uffff\\U00010000-\\U0010ffff]"
)
# The same, except for tabs and characters above U+FFFF, which have placeholders.
_FORBIDDEN_IN_BLOCK = re.compile(
    "[\\x00-\\x08\\x0b-\\x1f\\x7f-\\xa0\\u2028\\u2029\\ufeff\\ud800-\\udfff\\ufffe\\uffff]"
)
_SURROGATE = re.compile("[\\ud800-\\udfff]")
_UNLIMITED_WIDTH = 1 << 30
_MAX_CACHED_LENGTH = 4096
# An event's first arguments are its anchor, its tag, and whether the tag may be omitted. For a scalar, the third is a
# pair: one flag for the plain style, and one for the other styles.
_BLOCK_MAPPING = MappingStartEvent(None, None, True, flow_style=False)
_FLOW_MAPPING = MappingStartEvent(None, None, True, flow_style=True)
_MAPPING_END = MappingEndEvent()


def write(value: Any, literal_blocks: bool = True) -> str:
    """Serialise one document. Raises ValueError or TypeError for unsupported values.

    With `literal_blocks=False`, a multi-line string is written on one line, in double quotes.
    """
    stream = io.StringIO()
    emitter = yaml.CBaseDumper(stream, allow_unicode=True, width=_UNLIMITED_WIDTH)
    emitter.emit(StreamStartEvent())
    emitter.emit(DocumentStartEvent(explicit=False))
    _emit(emitter.emit, value, literal_blocks)
    emitter.emit(DocumentEndEvent(explicit=False))
    emitter.emit(StreamEndEvent())
    text = restore_placeholders(stream.getvalue())
    # Drop the end marker that follows a top-level scalar, but not dots that end a value.
    return text.removesuffix("...\n") if text.endswith("\n...\n") else text


def _emit(emit: Any, value: Any, literal_blocks: bool, depth: int = 0) -> None:
    kind = type(value)
    if depth >= STORED_DEPTH_LIMIT:
        raise ValueError(f"data nested more than {STORED_DEPTH_LIMIT} levels deep cannot be written")
    # The `kind is` tests are only a fast path for the exact types.
    if kind is str or isinstance(value, str):
        emit(_block_or_inline_event(str(value)) if literal_blocks else _inline_event(str(value)))
    elif kind is dict or isinstance(value, Mapping):
        emit(_BLOCK_MAPPING if value else _FLOW_MAPPING)  # an empty mapping is written as `{}`
        for key, item in value.items():
            if not isinstance(key, str):
                raise TypeError(f"a key must be a string, not {key!r}")
            emit(_cached_inline_event(str(key)))
            if literal_blocks and type(item) is str and len(item) <= _MAX_CACHED_LENGTH:
                emit(_cached_block_or_inline_event(item))
            else:
                _emit(emit, item, literal_blocks, depth + 1)
        emit(_MAPPING_END)
    elif kind is list or isinstance(value, list | tuple):
        emit(SequenceStartEvent(None, None, True, flow_style=not value))
        for item in value:
            _emit(emit, item, literal_blocks, depth + 1)
        emit(SequenceEndEvent())
    else:
        emit(ScalarEvent(None, None, (True, False), _non_string_text(value)))


def _non_string_text(value: Any) -> str:
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, int):
        return str(int(value))
    if isinstance(value, float):
        if not math.isfinite(value):
            raise ValueError(f"{value} cannot be written")
        return value.text if isinstance(value, WrittenFloat) else float_text(float(value))
    raise TypeError(f"{type(value).__name__} cannot be serialised as YAML")


def _inline_event(text: str) -> ScalarEvent:
    if _PLAIN.fullmatch(text) and text.lower() not in _RESERVED_WORDS:
        return ScalarEvent(None, None, (True, True), text)
    return _quoted_event(text)


@lru_cache(maxsize=4096)
def _cached_inline_event(text: str) -> ScalarEvent:
    return _inline_event(text)


def _block_or_inline_event(text: str) -> ScalarEvent:
    if "\n" in text and _BLOCK_START.match(text) and not _FORBIDDEN_IN_BLOCK.search(text):
        return ScalarEvent(None, None, (True, True), escape_block(text), style="|")
    return _inline_event(text)


_cached_block_or_inline_event = lru_cache(maxsize=4096)(_block_or_inline_event)
"""Values are cached too, because the schemas in Kubernetes CRDs repeat most of their descriptions."""


def _quoted_event(text: str) -> ScalarEvent:
    if _SURROGATE.search(text):
        raise ValueError("a string with a lone surrogate cannot be written")
    style = '"' if "\n" in text or _NEEDS_DOUBLE_QUOTES.search(text) else "'"
    return ScalarEvent(None, None, (True, True), escape_private_use(text), style=style)


def escape_private_use(text: str) -> str:
    """Escape private-use characters to distinguish them from placeholders."""
    return text if text.isascii() else _PRIVATE_USE.sub(_escape, text)


def escape_block(text: str) -> str:
    """Replace the characters that would prevent a literal block with placeholders."""
    # The temporary newline makes a space at the very end count as trailing too.
    escaped = _NEEDS_PLACEHOLDER.sub(_escape, text) + "\n"
    return escaped.replace(" \n", _PLACEHOLDERS[" "] + "\n")[:-1]


def restore_placeholders(written: str) -> str:
    """Restore the original characters in the emitter's output."""
    if written.isascii():
        return written
    return _PRIVATE_USE_RUN.sub(lambda run: _ANY_PLACEHOLDER.sub(_unescape, run[0]), written)


def _escape(match: re.Match[str]) -> str:
    character = match.group()
    if character in _PLACEHOLDERS:
        return _PLACEHOLDERS[character]
    code = ord(character)
    if code < 0x10000:
        return _ESCAPE_PREFIX + character
    high, low = divmod(code - 0x10000, 0x400)
    return chr(0xD800 + _SURROGATE_SHIFT + high) + chr(0xDC00 + _SURROGATE_SHIFT + low)


def _unescape(match: re.Match[str]) -> str:
    escaped, placeholder, high, low = match.groups()
    if high is None:
        return str(escaped or _ORIGINALS[placeholder])
    return chr(0x10000 + (ord(high) - 0xD800 - _SURROGATE_SHIFT) * 0x400 + ord(low) - 0xDC00 - _SURROGATE_SHIFT)
