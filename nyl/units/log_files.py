"""Write each unit's masked output to its own file, for `--unit-log-dir`.

    logs = UnitLogs(Path("logs"))
    with logs.sink("dev", "db") as log:
        log("Apply complete!")      # appends the line to logs/dev/db.log

Logging never affects a unit's outcome. A file that cannot be opened or written adds one warning to `logs.warnings`.
"""

import os
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from types import TracebackType

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity


class UnitLogs:
    """A directory of `<environment>/<unit>.log` files. `warnings` has a NYL-UNIT-LOG for each file that failed."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.warnings: list[Diagnostic] = []

    def sink(self, environment: str, unit: str) -> UnitLog:
        """Open a unit's log for appending. Call the result with each line, then close it."""
        return UnitLog(self._directory / environment / f"{unit}.log", environment, unit, self.warnings.append)


class UnitLog:
    """One unit's log file. New files are readable only by this user."""

    def __init__(self, path: Path, environment: str, unit: str, warn: Callable[[Diagnostic], None]) -> None:
        self._path = path
        self._environment = environment
        self._unit = unit
        self._warn = warn
        self._descriptor: int | None = None
        try:
            self._descriptor = _open_for_appending(path)
        except OSError as error:
            self._close_and_warn("opened", error)

    def __call__(self, line: str) -> None:
        """Append a line. The first error produces a warning and closes the log."""
        if self._descriptor is None:
            return
        try:
            remaining = memoryview(f"{line}\n".encode("utf-8", "replace"))
            while remaining:
                remaining = remaining[os.write(self._descriptor, remaining) :]
        except OSError as error:
            self._close_and_warn("written", error)

    def close(self) -> None:
        """Close the file. May be called twice."""
        if self._descriptor is not None:
            with suppress(OSError):
                os.close(self._descriptor)
            self._descriptor = None

    def __enter__(self) -> UnitLog:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self.close()

    def _close_and_warn(self, action: str, error: OSError) -> None:
        self.close()
        environment, unit = self._environment, self._unit
        self._warn(
            Diagnostic(
                Code.UNIT_LOG,
                f"The log {self._path} of unit {environment}/{unit} could not be {action}: {error.strerror or error}.",
                "make the --unit-log-dir directory writable; the unit's result is not affected",
                Severity.WARNING,
                environment,
                unit,
            )
        )


def _open_for_appending(path: Path) -> int:
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    # Without O_NONBLOCK, opening a named pipe would wait for a reader.
    flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    descriptor = os.open(path, flags, 0o600)
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise OSError("it is not a regular file")
    return descriptor
