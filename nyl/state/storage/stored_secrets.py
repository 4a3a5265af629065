"""Find the GitHub secrets in stored documents, so that a job can mask them in its logs.

Suppose that an output of `db` is a URL with a secret password. The receipt's `secret_ranges` say which characters those
are, so even a job that has not been given the secret can cut it out of the URL.
"""

from msgspec import Struct

from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Attempts, Data, DesiredUnit, ObservedUnit, Receipt, SecretRanges
from nyl.state.model.promotions import PromotionRecord


class SecretCollector(Struct, frozen=True):
    """Adds the secrets of each document to `found`."""

    found: set[str]
    _artifact_ranges: dict[str, tuple[tuple[int, int], ...]] = {}
    """The positions from each receipt, by artifact digest. The artifact itself is read later, on demand."""

    def collect(self, document: object) -> None:
        """Add the secrets in a document, and in the documents that it contains."""
        match document:
            case DesiredUnit():
                self._add(document.resolved_spec, document.secret_ranges)
                self.collect(document.attempts)
            case Attempts():  # the desired documents of earlier executions
                for earlier in (document.succeeded, *document.versions):
                    self.collect(earlier)
            case ObservedUnit(receipt=Receipt() as receipt):
                self._add(receipt.outputs, receipt.secret_ranges)
                for name in receipt.artifact_secret_ranges.keys() & receipt.artifacts.keys():
                    self._artifact_ranges[receipt.artifacts[name]] = receipt.artifact_secret_ranges[name]
            case Checkpoint():
                self.collect(document.observed)
            case PromotionRecord():
                self._add(document.plain_values, document.secret_ranges)

    def collect_artifact(self, checksum: str, artifact: Data) -> None:
        """Add the secrets in an artifact whose receipt was collected. `checksum` is the artifact's digest."""
        if ranges := self._artifact_ranges.get(checksum):
            self._add({checksum: artifact}, {checksum: ranges})  # `_add` pairs values and ranges by key.

    def _add(self, values: Data, ranges: SecretRanges) -> None:
        if ranges:
            from nyl.core.masking import located_secrets

            self.found.update([*located_secrets(values, ranges)])
