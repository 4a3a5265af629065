"""The error that aborts an operation of the Terraform driver. The driver catches it, and returns it as an outcome."""

from nyl.core.structs import replace
from nyl.core.tracing import TracedError
from nyl.units.outcomes import Failed, FailureCategory, Uncertain


class TerraformError(TracedError):
    """Aborts an operation. `interrupted` means that the tool did not finish, so its effects are unknown."""

    def __init__(
        self,
        why: str,
        category: FailureCategory = FailureCategory.EXECUTION,
        *,
        retryable: bool = True,
        interrupted: bool = False,
        detail: str = "",
        exit_code: int | None = None,
    ) -> None:
        super().__init__(why)
        self._failed = Failed(category, retryable, why, detail)
        self._interrupted = interrupted
        self.exit_code = exit_code
        """The exit code of the command that failed. None if nyl diagnosed the problem itself."""
        self.started = True
        """False if the operation failed before it changed any resource."""
        self.may_need_mocks = False
        """Whether `init` or `plan` failed after nyl had removed Terragrunt's `mock_outputs`."""

    @property
    def is_unusable_tool(self) -> bool:
        """Whether the executable is at fault, as opposed to a timeout or a cancellation."""
        return self._failed.category in (FailureCategory.START, FailureCategory.VERSION)

    def set_detail(self, detail: str) -> None:
        """Replace the tool's error output."""
        self._failed = replace(self._failed, detail=detail)

    @property
    def as_failure(self) -> Failed:
        """This error as the outcome of a read-only operation, such as a plan."""
        return replace(self._failed, started=False)

    @property
    def as_outcome(self) -> Failed | Uncertain:
        """This error as the outcome of an execution or a teardown, which may have changed resources."""
        if self._interrupted:
            return Uncertain(
                self._failed.message,
                has_rejected_state=self._failed.category is FailureCategory.BACKEND,
                has_unfinished_actions=self._failed.category is FailureCategory.ACTION,
            )
        return replace(self._failed, started=self.started)
