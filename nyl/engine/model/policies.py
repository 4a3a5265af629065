"""The results of policy checks, as reports show them."""

from enum import StrEnum

from msgspec import Struct

from nyl.project.resources import Enforcement


class PolicyOutcome(StrEnum):
    """The result of one policy for one plan."""

    PASS = "pass"
    FAIL = "fail"
    WAIVED = "waived"
    """It failed, and the plan's digest was approved."""
    SKIPPED = "skipped"
    """`nyl plan` lacked one of its variables or secrets."""


class PolicyResult(Struct, frozen=True):
    """One policy's check of a unit's plan. `commit` provided the policy, and `output` is masked."""

    name: str
    enforcement: Enforcement
    result: PolicyOutcome
    commit: str
    output: str
    origin: str = "the checkout"
    """The role of `commit`, such as "the base branch". Used only for text."""

    @property
    def needs_waiver(self) -> bool:
        """Whether this is a failed `approval` policy, even if it has been waived."""
        return self.result is PolicyOutcome.WAIVED or self.fails(Enforcement.APPROVAL)

    def fails(self, enforcement: Enforcement) -> bool:
        """Return whether the policy has this enforcement and failed."""
        return self.result is PolicyOutcome.FAIL and self.enforcement is enforcement


class PolicyChanges(Struct, frozen=True):
    """The names of the policies that a pull request changes."""

    added: tuple[str, ...] = ()
    changed: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
