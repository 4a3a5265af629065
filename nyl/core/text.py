"""Format words and lists for messages, and check the names, files and tool output that nyl reads as text."""

import re
from collections.abc import Iterable, Iterator, Sequence
lazy from difflib import get_close_matches

from msgspec import Struct

CHANGE_VERBS = {"~": "changed", "+": "added", "-": "removed"}
_SHOWN = 12
_MAX_QUOTED = 3
_VOWELS = tuple("AEIOUaeiou")

_MOVES = re.compile(r"\x1b(\[[0-9;:?<=>!]*[ -/]*[@-ln-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[()][A-Z0-9]|[=>78A-Z])")
"""Matches terminal escape sequences other than colours, such as `ESC[2K`, which erases a line.

The alternatives are CSI sequences that do not end in `m`, OSC strings such as a window title, character set
selections, and two-character escapes.
"""
_COLOURS = re.compile(r"\x1b\[[0-9;:]*m")

NAME_RULE = "use lower-case letters, digits and inner dashes, at most 63 characters"
"""The fix for an invalid name."""

_NAME = re.compile(r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?")


class TextProblem(Struct, frozen=True):
    """An encoding error: its one-based line and a clause such as `it is not valid UTF-8 (byte 0xe9)`."""

    line: int
    reason: str


def with_article(name: str) -> str:
    """Add the indefinite article: `a Command`, `an OciImage`."""
    return f"{'an' if name.startswith(_VOWELS) else 'a'} {name}"


def counted(number: int, noun: str) -> str:
    """Format a count: `1 unit`, `2 units`."""
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


def abridged(text: str, most: int) -> str:
    """Shorten a long text in the middle, because a tool often quotes its input before it gives the reason."""
    if len(text) <= most:
        return text
    kept = most // 2
    return f"{text[:kept]} … {text[-kept:]}"


def enumerated(names: Iterable[object], most: int = 20) -> str:
    """Join up to `most` names with commas and count the rest: `a, b and 3 more`."""
    items = list(map(str, names))
    more = f" and {len(items) - most} more" if len(items) > most else ""
    return ", ".join(items[:most]) + more


def quoted_list(names: Iterable[str]) -> str:
    """Join names, as in "`a`, `b` and `c`" or "`a`, `b` and 2 more"."""
    quoted = [f"`{name}`" for name in dict.fromkeys(names)]
    if len(quoted) > _MAX_QUOTED:
        quoted[_MAX_QUOTED - 1 :] = [f"{len(quoted) - _MAX_QUOTED + 1} more"]
    return " and ".join(filter(None, (", ".join(quoted[:-1]), quoted[-1])))


def change_clauses(entries: Sequence[tuple[str, str]]) -> Iterator[str]:
    """Yield "`a` and `b` changed" and "`c` added" for pairs of a sign from `CHANGE_VERBS` and a name."""
    for sign, verb in CHANGE_VERBS.items():
        if names := [name for mark, name in entries if mark == sign]:
            yield f"{quoted_list(names)} {verb}"


def suggest(word: str, known: Iterable[str], what: str) -> str:
    """Suggest the closest match or list the choices. `what` is the noun for one choice."""
    words = sorted(known)
    if not words:
        return f"declare one first: no {what} is defined"
    shown = ", ".join(words[:_SHOWN]) + (", …" if len(words) > _SHOWN else "")
    return did_you_mean(word, words, f"choose from: {shown}")


def did_you_mean(word: str, known: Iterable[str], otherwise: str) -> str:
    """Suggest the closest match, or return `otherwise`."""
    close = nearest(word, known)
    return f"did you mean {close}?" if close is not None else otherwise


def nearest(word: str, known: Iterable[str]) -> str | None:
    """Return the closest match for a misspelt word, or None."""
    lowered = {candidate.lower(): candidate for candidate in sorted(known)}
    matches = get_close_matches(word.lower(), list(lowered), n=1, cutoff=0.6)
    return lowered[matches[0]] if matches else None


def text_problem(data: bytes) -> TextProblem | None:
    """Return why the data is not UTF-8 text, or None if it is. A byte-order mark is accepted."""
    if b"\0" in data:
        reason = "it contains a NUL character, so it may be UTF-16 or binary"
        return TextProblem(_line(data, data.index(b"\0")), reason)
    try:
        data.decode()
    except UnicodeDecodeError as error:
        return TextProblem(_line(data, error.start), f"it is not valid UTF-8 (byte {data[error.start]:#04x})")
    return None


def without_nuls(data: bytes) -> bytes:
    """Prepare a file for a keyword search, such as for `apiVersion`.

    UTF-16 pads each ASCII character with a NUL. The search would miss such a file, and nyl would skip it silently
    instead of reporting its encoding.
    """
    return data.replace(b"\0", b"")


def without_moves(text: str) -> str:
    """Remove cursor movement and erase sequences, keeping colours."""
    return _MOVES.sub("", text) if "\x1b" in text else text


def without_colours(text: str) -> str:
    """Remove colour sequences."""
    return _COLOURS.sub("", text) if "\x1b" in text else text


def is_name(text: str) -> bool:
    """Check whether the text is a valid resource or unit name."""
    return _NAME.fullmatch(text) is not None


def _line(text: bytes, position: int) -> int:
    return text.count(b"\n", 0, position) + 1
