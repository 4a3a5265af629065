"""Keep a unit from using encrypted files that are not among its inputs and could not be decrypted.

The checkout has them as a locked clone does, because a missing file changes the result of `fileexists` or
`rsync --delete`. While a unit only plans, the files are readable and opening one fails the unit, because `try` would
hide an error. Before its first effect they become unreadable.

Permissions do not stop root, so a script that runs as root lacks the files instead. Terraform keeps them, because an
apply evaluates `fileexists` again, and the watch reports a provisioner's read afterwards.
"""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TypeVar

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.checkouts import removes_encrypted_files
from nyl.git.worktree.inotify import Watch, watch_opens
from nyl.units.context import UnitContext
from nyl.units.driver import Driver
from nyl.units.outcomes import Failed, FailureCategory, Uncertain
from nyl.units.withheld import UnitOperation

_Outcome = TypeVar("_Outcome")


def guarded(
    act: Callable[[UnitContext], _Outcome],
    context: UnitContext,
    errors: Mapping[Path, NylError],
    driver: Driver,
    operation: UnitOperation,
) -> _Outcome | Failed:
    """Call `act`, and fail with a file's error if the unit opens it."""
    may_have_effects = not _starts_read_only(driver, operation)
    guard = _Guard(errors, context.restore, may_have_effects=may_have_effects, removes=removes_encrypted_files(driver))
    context.restore = guard.restore
    context.before_effects = guard.before_effects
    try:
        guard.start()
        outcome = act(context)
    finally:
        guard.stop()
    failure = guard.failure()
    if failure is None:
        return outcome
    if operation is UnitOperation.NATIVE:
        # A manual command's exit code and state changes must be reported as they are.
        return outcome
    if isinstance(outcome, Uncertain):
        # Reporting a failure instead would hide that the unit's effects are unknown.
        return outcome
    if isinstance(outcome, Failed):
        return replace(outcome, message=failure.message)
    return failure


def _starts_read_only(driver: Driver, operation: UnitOperation) -> bool:
    """Return whether the driver has no effect at all, or none before it has confirmed its plan."""
    if operation is UnitOperation.PLAN:
        return True
    if operation is UnitOperation.NATIVE:
        return False
    if operation is UnitOperation.TEARDOWN:
        return hasattr(getattr(driver, "teardown", None), "confirms")
    return hasattr(driver.execute, "confirms")


class _Guard:
    """Watches the encrypted files, and locks or removes them once the unit may have effects."""

    def __init__(
        self, errors: Mapping[Path, NylError], restore: Callable[[], object], *, may_have_effects: bool, removes: bool
    ) -> None:
        self._removes = removes
        self._errors = errors
        self._reset_checkout = restore
        self._may_have_effects = may_have_effects
        self._watch: Watch | None = None
        self._opened: set[Path] = set()

    def start(self) -> None:
        # A plan step may have replaced a file with a link, whose target must keep its permissions.
        files = [file for file in self._errors if file.is_file() and not file.is_symlink()]
        self._watch = watch_opens(files)
        if self._watch is not None and not self._may_have_effects:
            return  # While the unit only plans, the watch is enough.
        for file in files:
            if self._removes:
                file.unlink()
            else:
                file.chmod(0)

    def stop(self) -> None:
        if self._watch is not None:
            self._opened |= self._watch.opened()
            self._watch.close()
            self._watch = None

    def restore(self) -> None:
        self.stop()
        self._reset_checkout()
        self.start()

    def before_effects(self) -> Failed | None:
        self.stop()
        if failure := self.failure():
            return failure
        self._may_have_effects = True
        self.start()
        return None

    def failure(self) -> Failed | None:
        if not self._opened:
            return None
        error = self._errors[min(self._opened)]
        message = error.diagnostic.message.rstrip(".")
        if self._may_have_effects:
            return Failed(FailureCategory.EXECUTION, retryable=False, message=message)
        return Failed(FailureCategory.START, retryable=True, message=message, started=False)
