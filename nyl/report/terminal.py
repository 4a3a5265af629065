"""Prepare text and diagnostics for a terminal or CI log.

Text on a terminal has a width and color; piped text has neither. Control characters and CI log commands in untrusted
text are escaped. GitHub Actions and Azure Pipelines interpret `##[name]` and `##vso[name]` anywhere in a line. GitHub
Actions also interprets `::name::` at the start of a line.
"""

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TextIO

import click
lazy from rich.cells import cell_len

from nyl.core.diagnostics import Diagnostic, Severity, merged_environments

_UNSAFE = re.compile(
    "[\x00-\x1f\x7f-\x9f"  # C0 and C1 controls: escape sequences, carriage returns, line ends
    "\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069"  # bidirectional overrides, which reorder what is read
    "\u2028\u2029\ufeff\ud800-\udfff]"  # Unicode line ends, invisible marks, lone surrogates
    r"|(?<=#)#(?=\[|vso\[)"  # commands of CI systems
)
_LEADING_COLONS = re.compile(r"^(\s*):(?=:)")
_PRINTABLE_LINES = b"\n" + bytes(range(0x20, 0x7F))
_WORD = re.compile(r" *(?:`[^`]*`|[^ ])+")
_NAMED = {"\n": "\\n", "\r": "\\r", "\t": "\\t"}

_width: ContextVar[int | None] = ContextVar("width", default=None)
_color: ContextVar[bool] = ContextVar("color", default=False)


def one_line(text: str) -> str:
    """Replace newlines and other control characters with escapes such as `\\x1b`."""
    needs_no_escapes = text.isascii() and text.isprintable() and "##" not in text
    if needs_no_escapes:
        return text
    return _UNSAFE.sub(_escape, text)


def lines(text: str) -> list[str]:
    """Split text into escaped lines, replacing tabs with spaces."""
    needs_no_escapes = text.isascii() and "##" not in text and not text.encode().translate(None, _PRINTABLE_LINES)
    if needs_no_escapes:
        return text.splitlines()
    return [one_line(line.replace("\t", " ")) for line in text.splitlines()]


def inert_lines(text: str) -> list[str]:
    """Split like `lines` and also escape a leading `::`, for lines printed without a prefix."""
    return [_LEADING_COLONS.sub(r"\1\\x3a", line) if "::" in line else line for line in lines(text)]


def joined_lines(rows: Iterable[str]) -> str:
    """Join lines into text. Each loses its trailing spaces and ends with a newline."""
    return "".join(f"{row.rstrip()}\n" for row in rows)


@contextmanager
def formatting_for(stream: TextIO | None, environ: Mapping[str, str]) -> Iterator[None]:
    """Format tables and diagnostics for `stream`, respecting COLUMNS, NO_COLOR and TERM."""
    if stream is None or stream.closed or not stream.isatty():
        yield
        return
    columns = environ.get("COLUMNS", "")
    width_token = _width.set((int(columns) if columns.isdecimal() else 0) or _columns(stream) or 80)
    color_token = _color.set(not environ.get("NO_COLOR") and environ.get("TERM", "") not in ("", "dumb"))
    try:
        yield
    finally:
        _width.reset(width_token)
        _color.reset(color_token)


def terminal_width() -> int | None:
    """Return the available columns, or None if the text is not for a terminal."""
    return _width.get()


def colored(text: str, color: str | None, *, bold: bool = False, dim: bool = False) -> str:
    """Color text that is already escaped, if color is enabled."""
    if not (color or bold or dim) or not _color.get():
        return text
    return click.style(text, fg=color, bold=bold or None, dim=dim or None)


def display_width(text: str) -> int:
    """Return the number of columns that escaped text takes."""
    if text.isascii():
        return len(text)
    return cell_len(text)


def wrapped(text: str, indent: str = "", hanging: str = "") -> list[str]:
    """Escape a line and wrap it on a terminal. Words and commands in backticks stay whole, so they can be copied."""
    text = one_line(text)
    limit = terminal_width()
    if limit is None or display_width(indent + text) <= limit:
        return inert_lines(indent + text) or [""]
    first, *words = _WORD.findall(text) or [""]
    rows = [indent + first]
    for word in words:
        if display_width(rows[-1] + word) <= limit:
            rows[-1] += word
        else:
            rows.append(hanging + word.lstrip())
    return inert_lines("\n".join(rows))


def clipped(text: str) -> str:
    """Escape a line and shorten it to the terminal's width."""
    text = "".join(inert_lines(one_line(text)))
    limit = terminal_width()
    if limit is None or display_width(text) <= limit:
        return text
    text = text[:limit]
    while text and display_width(text) >= limit:
        text = text[:-1]
    return f"{text}…"


def diagnostic_text(diagnostic: Diagnostic, *, qualified: bool = False) -> str:
    """Format a heading, message and fix. `qualified` adds the environment to the heading."""
    subject = _qualified_subject(diagnostic) if qualified else diagnostic.subject
    color = "red" if diagnostic.severity is Severity.ERROR else "yellow"
    head = colored(f"{diagnostic.severity} {diagnostic.code.value}", color)
    fix = inert_lines(f"fix: {diagnostic.fix}" if diagnostic.fix else "")
    body = [row for line in (*inert_lines(_located_message(diagnostic, subject)), *fix) for row in _body_rows(line)]
    return "\n".join([f"{head} ({one_line(subject)})" if subject else head, *body, ""])


def diagnostics_text(diagnostics: Iterable[Diagnostic], *, qualified: bool = False) -> str:
    """Format diagnostics, separated by blank lines. If several environments have the same one, it is shown once."""
    return "\n".join(diagnostic_text(each, qualified=qualified) for each in merged_environments(diagnostics))


def _body_rows(line: str) -> list[str]:
    """Wrap a diagnostic's sentences, but not its indented examples."""
    return [f"  {line}"] if line.startswith(" ") or not line else wrapped(line, "  ", "    ")


def _escape(match: re.Match[str]) -> str:
    char = match.group()
    if char in _NAMED:
        return _NAMED[char]
    return f"\\x{ord(char):02x}" if ord(char) < 0x100 else f"\\u{ord(char):04x}"


def _columns(stream: TextIO) -> int:
    try:
        return os.get_terminal_size(stream.fileno()).columns
    except OSError:
        return 0


def _qualified_subject(diagnostic: Diagnostic) -> str | None:
    if diagnostic.environment is None:
        return diagnostic.subject
    return f"{diagnostic.environment}/{diagnostic.unit}" if diagnostic.unit else diagnostic.environment


def _located_message(diagnostic: Diagnostic, subject: str | None) -> str:
    """Prefix the message with its location unless that is already shown.

    Newlines in the file name are escaped so that it cannot imitate nyl's output.
    """
    location = diagnostic.location
    if location is None:
        return diagnostic.message
    message = diagnostic.message.replace(location.file, one_line(location.file))
    if subject == str(location) or location.file in diagnostic.message:
        return message
    return f"{one_line(str(location))}: {message}"
