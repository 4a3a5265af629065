"""Judge a merge by production's resources and the text that GitHub displays. This shares no code with nyl."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from tests.scenarios.routine.cases import Change

_DESTRUCTION = re.compile(r"(?m)^> - .*?: (.+?) (?:will be|must be|was) (?:destroyed|deleted|removed|replaced)")
_WAITING = re.compile(r"(?m)^warning NYL-APPROVAL-MISSING \((?:\w+/)?([\w-]+)\)")
_WILL_WAIT = re.compile(r"(?m)^\| `([\w-]+)` \|.*(?:wait for|subject to its) approval")


class Resource(NamedTuple):
    id: str
    """Stays the same unless the resource is replaced."""
    text: str


Resources = Mapping[str, Resource]


@dataclass(frozen=True)
class Verdict:
    change: Change
    before: Resources
    after: Resources
    plan: str = ""
    """The pull request's comments before the merge."""
    report: str = ""
    """Its comments after the deployment."""
    failure: str = ""
    """The logs of the failed jobs."""
    inherited: frozenset[str] = frozenset()
    """The destructions of earlier merges that stopped. This merge's run may carry them out."""

    @property
    def is_deployed(self) -> bool:
        return not self.failure and not self._outdated

    @property
    def is_announced(self) -> bool:
        """Whether the plan warned of the stop. No plan announces an error."""
        waiting = set(_WAITING.findall(self.failure))
        return bool(waiting) and waiting <= set(_WILL_WAIT.findall(self.plan))

    @property
    def false_destructions(self) -> set[str]:
        shown = _destructions(self.plan) | _destructions(self.report)
        return shown - self.change.destroys - self.inherited

    def violations(self) -> Iterator[str]:
        if not self.is_deployed and not self.change.known_stop:
            yield f"not deployed: {', '.join(sorted(self._outdated)) or 'a job failed'}"
        lacks_warning = not self.is_announced and not self.change.is_unforeseeable
        if not self.is_deployed and lacks_warning:
            yield "the pull request did not announce the stop"
        if self.is_deployed and self.change.known_stop:
            yield "deployed in spite of `known_stop`"
        for address in sorted(self.false_destructions):
            yield f"false destruction: {address}"
        for address in sorted(self._destroyed - self.change.destroys - self.inherited):
            yield f"unintended destruction: {address}"
        for address in sorted(self._destroyed - _destructions(self.plan) - self.inherited):
            yield f"unseen destruction: {address}"
        if asks_for_review(self.plan) and not self.change.destroys:
            yield "needs a review, but destroys nothing"
        has_effect = self.change.gains or self.change.loses or self.change.destroys
        if not has_effect and self.after != self.before:
            yield "production changed"

    @property
    def _destroyed(self) -> set[str]:
        remaining = {resource.id for resource in self.after.values()}
        return {address for address, resource in self.before.items() if resource.id not in remaining}

    @property
    def _outdated(self) -> set[str]:
        """The resources on which the merge did not have its intended effect."""
        outdated = set(self.change.destroys - self._destroyed)
        for address, text in self.change.gains.items():
            if _contains(self.before, address, text) or not _contains(self.after, address, text):
                outdated.add(address)
        for address, text in self.change.loses.items():
            if _contains(self.after, address, text) or not _contains(self.before, address, text):
                outdated.add(address)
        return outdated


def asks_for_review(plan: str) -> bool:
    """Return whether a plan comment says that an earlier auto-merge is not enough."""
    return "approve it or enable auto-merge" in plan


def _contains(resources: Resources, address: str, text: str) -> bool:
    return address in resources and text in resources[address].text


def _destructions(comment: str) -> set[str]:
    return {subject.replace("`", "") for subject in _DESTRUCTION.findall(comment)}
