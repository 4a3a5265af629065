"""Escape terminal control characters and CI log commands in untrusted text.

GitHub Actions and Azure Pipelines interpret `##[name]` and `##vso[name]` anywhere in a line. GitHub Actions also
interprets `::name::` at the start of a line.
"""

import re

_UNSAFE = re.compile(
    "[\x00-\x1f\x7f-\x9f"  # C0 and C1 controls: escape sequences, carriage returns, line ends
    "\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069"  # bidirectional overrides, which reorder what is read
    "\u2028\u2029\ufeff\ud800-\udfff]"  # Unicode line ends, invisible marks, lone surrogates
    r"|(?<=#)#(?=\[|vso\[)"  # commands of CI systems
)
_COMMAND = re.compile(r"^(\s*):(?=:)")
_PRINTABLE_LINES = b"\n" + bytes(range(0x20, 0x7F))
_NAMED = {"\n": "\\n", "\r": "\\r", "\t": "\\t"}


def one_line(text: str) -> str:
    """Replace newlines and other control characters with escapes such as `\\x1b`."""
    if text.isascii() and text.isprintable() and "##" not in text:
        return text
    return _UNSAFE.sub(_escape, text)


def lines(text: str) -> list[str]:
    """Split text into escaped lines, replacing tabs with spaces."""
    if text.isascii() and "##" not in text and not text.encode().translate(None, _PRINTABLE_LINES):
        return text.splitlines()
    return [one_line(line.replace("\t", " ")) for line in text.splitlines()]


def inert_lines(text: str) -> list[str]:
    """Split like `lines` and also escape a leading `::`, for lines printed without a prefix."""
    return [_COMMAND.sub(r"\1\\x3a", line) if "::" in line else line for line in lines(text)]


def _escape(match: re.Match[str]) -> str:
    char = match.group()
    if char in _NAMED:
        return _NAMED[char]
    return f"\\x{ord(char):02x}" if ord(char) < 0x100 else f"\\u{ord(char):04x}"
