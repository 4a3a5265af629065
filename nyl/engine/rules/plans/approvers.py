"""Identify who gave an approval, for the audit record and not for access control.

`nyl reconcile --approve db` on a workstation records the Git user. `ApproverSources` takes the first of --approved-by,
the Git user outside CI, and the answer of a lookup in CI. Without any of them, the approver is unverified.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import Protocol

from msgspec import Struct, field

from nyl.git.config import Identity
from nyl.state.model.documents import Data


class ApproverIdentity(StrEnum):
    """How the approver was identified."""

    ASSERTED = "asserted"
    """From the command line."""
    LOCAL = "local"
    """From the workstation's Git user."""
    VERIFIED = "verified"
    """From an `ApproverLookup`, such as the CI system's API."""
    UNVERIFIED = "unverified"
    """No reviewer of the CI run is known. `by` is empty, but GitHub's lookup sets it to who started a manual run."""


class ApproverQuery(Struct, frozen=True):
    """One environment's approvals, as passed to a lookup."""

    environment: str
    units: tuple[str, ...]
    """The units given with --approve, excluding those covered only by --approve-all."""
    digests: Mapping[str, str | None]
    """Unit -> the reviewed change's digest, if one was given."""
    is_optional: bool = False
    """Whether no unit needs the approval, so that a lookup does not warn if it fails."""


class Approver(Struct, frozen=True):
    """The people who approved. `source` is where they did so, such as a CI run or "local"."""

    by: tuple[str, ...]
    source: str
    identity: ApproverIdentity
    url: str | None = None
    """The URL returned by the project's lookup."""
    command: tuple[str, ...] = ()
    """That lookup's program and arguments."""

    @property
    def is_reviewer(self) -> bool:
        """Whether a lookup or --approved-by named these people. Otherwise, they only started the command."""
        return bool(self.by) and self.identity in (ApproverIdentity.VERIFIED, ApproverIdentity.ASSERTED)

    def record(self, digest: str | None) -> Data:
        """Return the audit record for receipts and transitions. An approval with a digest counts as reviewed."""
        looked_up = {"url": self.url, "command": list(self.command)}
        return {
            "by": list(self.by),
            "source": self.source,
            "identity": self.identity.value,
            "digest": digest,
            "reviewed": digest is not None,
            **{name: value for name, value in looked_up.items() if value},
        }


def asserted_approver(by: tuple[str, ...], source: str | None, ci_run: str | None) -> Approver:
    """Return the approver that --approved-by and --approval-source specify."""
    return Approver(by, source or ci_run or "local", ApproverIdentity.ASSERTED)


def approved_entry(approver: Approver | None) -> Data:
    """Return the `approved` entry of a commit's summary, which names the job's reviewers, or {} if it has none."""
    if approver is None or not approver.is_reviewer:
        return {}
    source = approver.url or approver.source
    return {"approved": {"by": list(approver.by), "source": source, "identity": approver.identity.value}}


class ApproverLookup(Protocol):
    """Identifies approvers."""

    def __call__(self, question: ApproverQuery) -> Approver | None:
        """Return the approvers, or None if unknown. Raises NYL-APPROVAL-INVALID to stop the invocation."""


class ApproverSources(Struct, frozen=True):
    """Identifies the approver from the command line, or else from the Git user or, in CI, from a lookup."""

    user: Identity
    """The Git user or --author."""
    ci_run: str | None
    """The CI run; None on a workstation."""
    asserted_by: tuple[str, ...] = ()
    """The names passed to --approved-by."""
    asserted_source: str | None = None
    lookups: tuple[ApproverLookup, ...] = field(default=())
    """Tried in order, in CI only: the program in `approval.lookup` of nyl.toml, then the CI system's API."""

    @property
    def asks(self) -> bool:
        """Whether calling this object will run a lookup, which may be slow."""
        return bool(self.lookups) and self.ci_run is not None and not self._asserted

    @property
    def _asserted(self) -> bool:
        return bool(self.asserted_by or self.asserted_source)

    def __call__(self, question: ApproverQuery) -> Approver:
        """Identify one environment's approvers. Lookup errors propagate."""
        if self._asserted:
            return asserted_approver(self.asserted_by, self.asserted_source, self.ci_run)
        if self.ci_run is None:
            return Approver((str(self.user),), "local", ApproverIdentity.LOCAL)
        for lookup in self.lookups:
            approver = lookup(question)
            if approver is not None:
                return approver
        return Approver((), self.ci_run, ApproverIdentity.UNVERIFIED)
