"""Keep a unit from using encrypted files that are not among its inputs and could not be decrypted.

Suppose that a Git filter such as git-crypt encrypts `other/secrets.tfvars`, and the runner lacks the key. The unit's
checkout still has the file, as ciphertext, because a missing file would change the result of Terraform's `fileexists`
or of `rsync --delete`. `guarded` watches whether any process opens such a file, and fails the unit if one does.

* While the unit only plans, the files are readable, because Terraform's `try()` would hide a permission error.
* Before the unit's first effect, they are *locked*: they lose all permissions.

Root can read a locked file, so a Command that runs as root has the files deleted instead. A Terraform unit always keeps
them, because an apply evaluates `fileexists` again. If a provisioner reads one as root, the unit fails after the apply.
"""

from collections.abc import Callable, Mapping
from pathlib import Path

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.units.checkouts import removes_encrypted_files
from nyl.git.worktree.inotify import Watch, watch_opens
from nyl.units.context import UnitContext
from nyl.units.driver import Driver
from nyl.units.outcomes import Failed, FailureCategory, Uncertain
from nyl.units.withheld import UnitOperation


def guarded[OutcomeT](
    act: Callable[[UnitContext], OutcomeT],
    context: UnitContext,
    errors: Mapping[Path, NylError],
    driver: Driver,
    operation: UnitOperation,
) -> OutcomeT | Failed:
    """Call `act`, which runs the unit's driver, and return its outcome.

    `errors` maps each encrypted file to an error. If the unit opens a file, it fails with that file's error. The
    outcome of an uncertain unit or of a manual command (`UnitOperation.NATIVE`) is not replaced.
    """
    may_have_effects = not _starts_read_only(driver, operation)
    guard = _Guard(errors, context.restore, may_have_effects=may_have_effects, deletes=removes_encrypted_files(driver))
    # The context calls these when it resets the checkout, and when the driver submits its plan with `context.confirm`.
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
        # The exit code and state changes of a manual command, such as `nyl exec`, must be reported as they are.
        return outcome
    if isinstance(outcome, Uncertain):
        # Reporting a failure instead would hide that the unit's effects are unknown.
        return outcome
    if isinstance(outcome, Failed):
        return replace(outcome, message=failure.message)
    return failure


def _starts_read_only(driver: Driver, operation: UnitOperation) -> bool:
    """Return whether the operation has no effects at all, or none before `_Guard.before_effects` is called."""
    if operation is UnitOperation.PLAN:
        return True
    if operation is UnitOperation.NATIVE:
        return False
    # The decorator `@confirms` sets this attribute on a method that calls `context.confirm` before its first effect.
    if operation is UnitOperation.TEARDOWN:
        return hasattr(getattr(driver, "teardown", None), "confirms")
    return hasattr(driver.execute, "confirms")


class _Guard:
    """Watches the encrypted files, and locks or removes them once the unit may have effects."""

    def __init__(
        self, errors: Mapping[Path, NylError], reset: Callable[[], object], *, may_have_effects: bool, deletes: bool
    ) -> None:
        self._deletes_files = deletes
        self._errors = errors
        self._reset_checkout = reset
        self._may_have_effects = may_have_effects
        self._watch: Watch | None = None
        self._opened: set[Path] = set()

    def start(self) -> None:
        """Watch the files. Also lock or delete them if the unit may have effects, or if they cannot be watched."""
        # Skip a file that a plan step has replaced with a link, because `chmod` would lock the link's target.
        files = [file for file in self._errors if file.is_file() and not file.is_symlink()]
        self._watch = watch_opens(files)
        if self._watch is not None and not self._may_have_effects:
            return  # While the unit only plans, the watch is enough.
        for file in files:
            if self._deletes_files:
                file.unlink()
            else:
                file.chmod(0)

    def stop(self) -> None:
        """End the watch and remember the opened files. Locked or deleted files stay so."""
        if self._watch is not None:
            self._opened |= self._watch.opened()
            self._watch.close()
            self._watch = None

    def restore(self) -> None:
        """Reset the checkout, and guard its files again."""
        self.stop()
        self._reset_checkout()
        self.start()

    def before_effects(self) -> Failed | None:
        """Fail the unit if its plan has opened a file. Otherwise, lock or delete the files."""
        self.stop()
        if failure := self.failure():
            return failure
        self._may_have_effects = True
        self.start()
        return None

    def failure(self) -> Failed | None:
        """Return the failure for an opened file. It is retryable only if the unit cannot have had effects."""
        if not self._opened:
            return None
        error = self._errors[min(self._opened)]
        message = error.diagnostic.message.rstrip(".")
        if self._may_have_effects:
            return Failed(FailureCategory.EXECUTION, retryable=False, message=message)
        return Failed(FailureCategory.START, retryable=True, message=message, started=False)
