"""Write to stdout and stderr, handling closed pipes, full disks and limited encodings."""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout, suppress
from typing import TextIO

lazy from nyl.core.codes import Code
lazy from nyl.core.diagnostics import NylError

_kept: list[TextIO] = []
"""The real stdout while `kept_stdout` redirects it."""


def prepare_streams() -> None:
    """Escape unencodable characters and reopen closed standard descriptors.

    A file opened later must not become descriptor 0, 1 or 2, which child processes use.
    """
    for descriptor in (0, 1, 2):
        try:
            os.fstat(descriptor)
        except OSError:
            os.open(os.devnull, os.O_RDWR)  # This takes the lowest free descriptor, which is the closed one.
    for stream in (sys.stdout, sys.stderr):
        reconfigure = getattr(stream, "reconfigure", None)
        if reconfigure is not None:
            reconfigure(errors="backslashreplace")


def print_utf8() -> None:
    """Use UTF-8 for piped stdout, so that manifests do not depend on the locale."""
    reconfigure = getattr(sys.stdout, "reconfigure", None)
    if reconfigure is not None and not stdout_is_a_terminal():
        reconfigure(encoding="utf-8", newline="\n")


@contextmanager
def kept_stdout() -> Iterator[None]:
    """Reserve stdout for `write_out`. Redirect output from drivers and their subprocesses to stderr."""
    original = sys.stdout
    duplicate = _duplicate_stdout(original)
    _kept.append(duplicate or _stdout())
    try:
        # Subprocesses write to descriptor 1 and Python code to `sys.stdout`, so redirect both.
        if duplicate is not None:
            os.dup2(2, 1)
        with redirect_stdout(sys.stderr):
            yield
    finally:
        _kept.pop()
        if duplicate is not None:
            with suppress(OSError):
                original.flush()
            os.dup2(duplicate.fileno(), 1)
            duplicate.close()


@contextmanager
def output_on_terminal() -> Iterator[None]:
    """If stdout is a pipe or a file, send stdout and stderr to the controlling terminal during the block.

    Raises NYL-FILE-INACCESSIBLE if that terminal cannot be opened.
    """
    if stdout_is_a_terminal():
        yield
        return
    # Stderr moves too, because `2>&1 | tee` could print a warning after the text that should follow it.
    with _open_terminal() as terminal, redirect_stdout(terminal), redirect_stderr(terminal):
        yield


def _open_terminal() -> TextIO:
    # Stdin is the same terminal, but `< /dev/tty` and `xargs -o` open it only for reading.
    try:
        descriptor = os.open("/dev/tty", os.O_WRONLY)
    except OSError as error:
        raise NylError(
            Code.FILE_INACCESSIBLE,
            f"Cannot ask for confirmation, because /dev/tty could not be opened: {error.strerror}.",
            "run the command again without a pipe or a redirection",
        ) from error
    return os.fdopen(descriptor, "w", errors="backslashreplace")


def _duplicate_stdout(stream: TextIO | None) -> TextIO | None:
    """Open another stream to the target of descriptor 1. Return None if `stream` does not use that descriptor."""
    try:
        if stream is None or stream.fileno() != 1:
            return None
    except OSError, ValueError:
        return None
    return os.fdopen(os.dup(1), "w", encoding=stream.encoding, errors=stream.errors, newline="\n")


def _stdout() -> TextIO:
    return _kept[-1] if _kept else sys.stdout


def write_out(text: str) -> None:
    """Write to stdout. Ignore a broken pipe, and raise NYL-REPORT-UNWRITABLE for other errors."""
    stream = _stdout()
    try:
        _write(stream, text)
    except BrokenPipeError:
        _discard(stream)
    except OSError as error:
        _discard(stream)
        raise NylError(
            Code.REPORT_UNWRITABLE,
            f"Standard output could not be written: {error.strerror}.",
            "free disk space, or redirect the output elsewhere",
        ) from error


def write_err(text: str) -> None:
    """Write to stderr, ignoring errors."""
    try:
        _write(sys.stderr, text)
    except OSError:
        _discard(sys.stderr)


def stdout_is_a_terminal() -> bool:
    """Return whether stdout is a terminal."""
    stream = _stdout()
    return stream is not None and not stream.closed and stream.isatty()


def _write(stream: TextIO | None, text: str) -> None:
    if stream is not None and not stream.closed:
        stream.write(text)
        stream.flush()


def _discard(stream: TextIO) -> None:
    """Redirect a stream to the null device, so that the flush at exit succeeds."""
    null = os.open(os.devnull, os.O_WRONLY)
    os.dup2(null, stream.fileno())
    os.close(null)
