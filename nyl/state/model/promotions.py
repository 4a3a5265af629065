"""The document in which an environment records a promotion. `PromotionRecord`, at the end, contains the other types.

A PromotionPath, or "path", is a named route from a source environment to a target. Suppose that the path `release`
leads from staging to prod. `nyl promote` then writes desired/promotions/release.yaml in prod's state, with the source
commit and values that prod receives. The next promotion overwrites it. A rollback is a promotion of an earlier version.

* A `sequence` is a promotion's number. It increases across all paths into one target.
* A "stage" is an environment that a version passes through, such as dev and staging before prod.
* A version is "rejected" if one of its attestations failed in a stage, or a stage rolled back from it. To avoid
  searching the whole history for rejections, each record caches them in a `FailureSummary` and a `RollbackSummary`.

In every type, `extra` preserves the fields that this nyl release does not know. Keep the order of the fields, because
they are stored in that order.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import field

from nyl.core.clock import Instant
from nyl.state.model.attestations import AttestationResult
from nyl.state.model.documents import Data, Digest, Document, SecretRanges


class PromotedState(Document, frozen=True):
    """The version that was promoted: the source environment, and the run and state commits with which it settled."""

    environment: str
    run: str
    desired_commit: str
    observed_commit: str
    extra: Data = {}


class ValueProducer(Document, frozen=True):
    """The incarnation that a promoted value was selected from."""

    name: str
    uid: str
    extra: Data = {}


class PromotedValue(Document, frozen=True):
    """A promoted value. `unit` and `execution_key` identify the receipt that it came from."""

    value: Any
    select: Data
    """The path's selector, such as `{unit: build, artifact: image, pointer: /reference}`."""
    unit: ValueProducer
    execution_key: Digest
    extra: Data = {}


class AttestationEvidence(Document, frozen=True):
    """An attestation of the promoted state. `scope` is a unit name or `environment`."""

    scope: str
    name: str
    result: AttestationResult
    at: Instant
    extra: Data = {}
    environment: str | None = None
    """None for the source environment. For an overridden failure in an earlier stage, such as dev, that stage."""


class EvidenceOverride(Document, frozen=True):
    """The reason for waiving a path's required attestations and soak time."""

    reason: str
    extra: Data = {}


class PromotionEvidence(Document, frozen=True):
    """The attestations that the version had when it was promoted."""

    level: str
    """The level checked: `published` needs only receipts, and `attested` a pass for every declared attestation."""
    attestations: tuple[AttestationEvidence, ...]
    override: EvidenceOverride | None = None
    extra: Data = {}


class IgnoredAttestation(Document, frozen=True):
    """A failed attestation that was counted as a pass."""

    scope: str
    name: str
    reason: str
    extra: Data = {}


class OverriddenRejection(Document, frozen=True):
    """The record that a person promoted a version although the stage `environment` had rolled back from it."""

    environment: str
    reason: str
    sequence: int | None = None
    """The number of that rollback. None for the rollback of a unit, or if the stage's state could not be read."""
    extra: Data = {}


class SummarizedResult(Document, frozen=True):
    """The last result of an attestation for a source commit."""

    commit: str
    result: AttestationResult
    at: Instant
    extra: Data = {}


class SummarizedAttestation(Document, frozen=True):
    """One attestation's unfixed failures and, if there are any, its last pass. `results` are newest first."""

    scope: str
    name: str
    results: tuple[SummarizedResult, ...] = ()
    extra: Data = {}


class FailureSummary(Document, frozen=True):
    """A cache of the failed attestations in the history of one stage, `environment`.

    It omits the failures that `source_commit` has fixed, so it applies only to that commit and its descendants.
    """

    environment: str
    observed_commit: str
    """The newest commit of the stage's state that the summary covers."""
    source_commit: str
    attestations: tuple[SummarizedAttestation, ...]
    directory: str = ""
    """The directory of the stage's state in `observed_commit`."""
    extra: Data = {}


class RejectedVersion(Document, frozen=True):
    """A version that the target rolled back from, and that has not been promoted again."""

    commit: str
    sequence: int
    """The number of the rollback."""
    reason: str = ""
    values: Digest | None = None
    """The digest of the rejected values, if the rollback kept the commit. None rejects the commit with any values."""
    extra: Data = {}


class RollbackSummary(Document, frozen=True):
    """A cache of the versions that a path's rollbacks have rejected, newest first.

    If the path `release` is renamed to `ship`, the rollbacks recorded under `release` still count. The summary thus
    includes the removed paths from the same source, and is valid only while `source` and `paths` are unchanged.
    """

    sequence: int
    """The newest promotion that the summary covers."""
    source: str
    """The path's source environment."""
    paths: tuple[str, ...]
    """The path's name, followed by the paths that have a record in the target but are no longer declared."""
    rejected: tuple[RejectedVersion, ...] = ()
    extra: Data = {}


class PromotionRecord(Document, frozen=True):
    """The source commit and values that an environment receives: desired/promotions/<path>.yaml."""

    path: str
    sequence: int
    state: PromotedState = field(name="from")
    source_commit: str
    values: Mapping[str, PromotedValue]
    evidence: PromotionEvidence
    ignored_attestations: tuple[IgnoredAttestation, ...]
    rollback: bool
    requested: Data
    """The audit record: `by`, `identity`, `source`, `at` and `reason`."""
    extra: Data = {}
    overridden_rejections: tuple[OverriddenRejection, ...] = ()
    restores: int | None = None
    """The sequence of the earlier record that a rollback repeats."""
    withdraws: bool = False
    """Whether the rollback only cancels promotions that no reconcile has deployed."""
    secret_ranges: SecretRanges = {}
    """The positions of GitHub secrets in `plain_values`, so that a job that lacks the secrets can still mask them."""
    failure_summaries: tuple[FailureSummary, ...] = ()
    """For the source and the earlier stages that declare attestations. Later commands read only newer state commits."""
    rollback_summary: RollbackSummary | None = None
    """With this summary, later commands need not read the path's earlier records."""

    @property
    def plain_values(self) -> Data:
        """The values by name, without their origins."""
        return {name: promoted.value for name, promoted in self.values.items()}

    @property
    def undoes_deployment(self) -> bool:
        """Whether this is a rollback that does more than cancel undeployed promotions.

        The path's next promotion must then name its version, as with --revision, and give a --reason.
        """
        return self.rollback and not self.withdraws
