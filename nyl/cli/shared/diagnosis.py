"""Turn any exception that ends a command into diagnostics, so that users never see a traceback.

For example, a full disk is reported with the file's name. A bug is reported with the path of its saved traceback.
"""

import errno
import os
from collections.abc import Sequence
from pathlib import Path
lazy import tempfile
lazy import traceback

import click

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.sentences import Sentence, command
lazy from nyl.cli.shared.usage import usage_diagnostic

_USER_FIXABLE_ERRNOS = frozenset(
    {
        errno.EACCES,
        errno.EDQUOT,
        errno.EIO,
        errno.EMFILE,
        errno.ENAMETOOLONG,
        errno.ENOSPC,
        errno.ENOTDIR,
        errno.EPERM,
        errno.EROFS,
    }
)


def diagnose(error: BaseException, arguments: Sequence[str] = ()) -> tuple[Diagnostic, ...]:
    """Return the diagnostics for an exception that ended a command. `arguments` is its command line."""
    if isinstance(error, NylError):
        return error.diagnostics
    if isinstance(error, click.ClickException):
        return (usage_diagnostic(error, arguments),)
    if isinstance(error, click.Abort) and isinstance(error.__cause__, EOFError):
        return (_internal_error(error.__cause__),)  # click treats any EOFError as a closed prompt
    if isinstance(error, KeyboardInterrupt | click.Abort):
        return (Diagnostic(Code.RUN_CANCELLED, "The command was interrupted.", "run it again"),)
    if isinstance(error, OSError) and error.errno in _USER_FIXABLE_ERRNOS and error.filename is not None:
        return (_inaccessible(error),)
    return (_internal_error(error),)


def _internal_error(error: BaseException) -> Diagnostic:
    text = "".join(traceback.format_exception(error))
    try:
        where = f"the traceback is in {_save_traceback(text)}"
    except OSError as problem:
        frame = traceback.extract_tb(error.__traceback__)[-1]
        where = f"it came from {frame.filename}:{frame.lineno}, and its traceback could not be saved ({problem})"
    summary = traceback.format_exception_only(error)[-1].strip()
    return Diagnostic(
        Code.INTERNAL,
        f"Unexpected internal error: {summary}; {where}.",
        Sentence(
            "report this bug with the traceback and the command; ",
            command("status"),
            " shows the recorded results, and it is safe to run the command again",
        ),
    )


def _save_traceback(text: str) -> Path:
    descriptor, path = tempfile.mkstemp(prefix="nyl-traceback-", suffix=".txt")  # mode 0600
    with os.fdopen(descriptor, "w", encoding="utf-8", errors="backslashreplace") as file:
        file.write(text)
    return Path(path)


def _inaccessible(error: OSError) -> Diagnostic:
    return Diagnostic(
        Code.FILE_INACCESSIBLE,
        f"{error.filename} could not be read or written: {error.strerror}.",
        "check the file's permissions and the free disk space, then run the command again",
    )
