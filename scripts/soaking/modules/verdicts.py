"""Judge the merges by the live values and the text that GitHub displays. This shares no code with nyl."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from scripts.soaking.modules.catalog import Change

_OFFER = re.compile(r"set `digests` to[\w ]*:\s+```\w*\n(.+)")
_FINDING = re.compile(r"(?m)^([\w-]+) +OpenTofu +(\w+)")

Values = Mapping[str, Sequence[str]]
"""The live value of each module, from `Account.read`."""


@dataclass(frozen=True)
class Attempt:
    """The run of a merge, or of a further approval."""

    has_passed: bool
    values: Values


@dataclass(frozen=True)
class Merge:
    change: Change
    before: Values
    attempts: Sequence[Attempt]

    @property
    def approvals_to_pass(self) -> int | None:
        """The further approvals until a run passed, or None if none did."""
        return len(self.attempts) - 1 if self.attempts[-1].has_passed else None

    def approvals_to_deploy(self, module: str) -> int | None:
        """Return the further approvals until a module's change arrived, or None if it did not."""
        for approvals, attempt in enumerate(self.attempts):
            if _has_arrived(self.change, self.before[module], attempt.values[module]):
                return approvals
        return None

    def violations(self, *, has_reviewer: bool) -> Iterator[str]:
        allowed = 1 if has_reviewer and self.change is not Change.README else 0
        counts = {module: self.approvals_to_deploy(module) for module in self.before}
        for subject, approvals in (*counts.items(), ("the workflow", self.approvals_to_pass)):
            if approvals is None:
                yield f"{self.change}: {subject} never succeeded"
            elif approvals > allowed:
                yield f"{self.change}: {subject} needed further approvals: {approvals}, but the limit is {allowed}"


def offered_digests(report: str) -> str | None:
    """Return the last value that a report offers for `nyl-approve`. The outlines' digests follow the exact ones."""
    offers: list[str] = _OFFER.findall(report)
    return offers[-1] if offers else None


def drift_findings(log: str) -> dict[str, str]:
    """Return each unit's finding in the table of `nyl verify`."""
    return dict(_FINDING.findall(log))


def _has_arrived(change: Change, before: Sequence[str], after: Sequence[str]) -> bool:
    if change is Change.README:
        return after == before
    if change is Change.REMOVE:
        return bool(before) and not after
    return bool(after) and set(after).isdisjoint(before)
