"""Read the attestation results and promotions in an environment's history, newest first."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from nyl.engine.promotion.states import SettledState, SettledStates, scope_label
from nyl.engine.promotion.timeline import Revision
from nyl.engine.rules.attestations import tested_units
from nyl.engine.rules.versions import CommitResult
from nyl.state.model.attestations import ENVIRONMENT_SCOPE, Attestation, AttestationResult
from nyl.state.model.commit_message import ENVIRONMENT, OPERATION, READ_DESIRED, SOURCE_COMMIT
from nyl.state.model.lease import recorded_runs
from nyl.state.model.promotions import FailureSummary, PromotionRecord, SummarizedAttestation
from nyl.state.model.snapshot import environment_names
from nyl.state.storage import codec

_SUMMARIZED_POSITION = 2**40
"""A summary keeps only the order of its results. They count as older than any deployment, which hides no failure."""


class PastPromotion(NamedTuple):
    """A record, and whether it was replaced before a reconcile used it."""

    record: PromotionRecord
    is_unused: bool


@dataclass
class EvidenceLog:
    """What an environment has recorded about source commits. Reading deepens a shallow clone as needed."""

    states: SettledStates
    _commits: dict[str, str | None] = field(default_factory=dict)
    _tested: dict[int, Revision] = field(default_factory=dict)
    """By position, the observed commits that contain a result together with the receipts that it tested."""

    def results(self, scope: str, name: str, summary: FailureSummary | None = None) -> Iterator[CommitResult]:
        """Yield the results for a name, including those of runs that did not settle or are not yet imported."""
        yield from self._unrecorded_failures(scope, name)
        yield from self.recorded_results(scope, name, summary)

    def recorded_results(self, scope: str, name: str, summary: FailureSummary | None) -> Iterator[CommitResult]:
        """Yield the results on the observed ref. From its commit back, a summary replaces the history.

        A rewritten history no longer has that commit, and is read to its end.
        """
        summarized = summarized_attestation(summary, scope, name) if summary else None
        end = (summary.observed_commit, summary.directory) if summary else None
        for revision in self.states.observed:
            if summarized and (revision.commit, revision.paths.path) == end:
                for position, each in enumerate(summarized.results, _SUMMARIZED_POSITION):
                    yield CommitResult(each.commit, Attestation(each.result, each.at, ""), position)
                return
            if result := self._result(revision, scope, name):
                yield result

    def inputs_differ(self, state: SettledState | None, scope: str, first: CommitResult, second: CommitResult) -> bool:
        """Return whether a unit that the test covers in `state` had different execution keys for two results."""
        one = self._tested.get(first.position)
        other = self._tested.get(second.position)
        if state is None or one is None or other is None:
            return False
        units = state.record.ownership if scope == ENVIRONMENT_SCOPE else tested_units(scope, state.desired)
        return any(self._execution_key(one, unit) != self._execution_key(other, unit) for unit in units)

    def promotions(self) -> Iterator[PastPromotion]:
        """Yield every record of every path. History is read only when a replaced record is needed."""
        current = {record.sequence: record for record in self.states.snapshot.promotions.values()}
        history = self._committed_promotions()
        found: dict[int, PastPromotion] = {}
        for sequence in range(max(current, default=0), 0, -1):
            if sequence in current:
                yield PastPromotion(current[sequence], is_unused=False)
                continue
            while sequence not in found and (promotion := next(history, None)):
                found[promotion.record.sequence] = promotion
            if sequence in found:
                yield found[sequence]

    def _committed_promotions(self) -> Iterator[PastPromotion]:
        names = environment_names(self.states.snapshot.record)
        replaced = set[str]()
        for revision in self.states.desired:
            operation = revision.trailers.get(OPERATION) if revision.trailers.get(ENVIRONMENT) in names else None
            if operation == "reconcile":
                replaced.clear()
            elif operation == "promote" and (found := self.states.promotions_at(revision)):
                record = max(found.values(), key=lambda each: each.sequence)
                yield PastPromotion(record, record.path in replaced)
                replaced.add(record.path)

    def _result(self, revision: Revision, scope: str, name: str) -> CommitResult | None:
        """Return the result that an observed commit added, if any."""
        if failure := self.states.announced_failure(revision):
            is_wanted = failure.scope == scope and failure.name == name
            return CommitResult(failure.commit, failure.attestation, revision.position) if is_wanted else None
        stored = self._stored(revision, scope, name)
        if stored is None or stored == self._stored(self.states.observed.parent(revision), scope, name):
            return None
        self._tested[revision.position] = revision
        commit = self._tested_commit(revision)
        return CommitResult(commit, stored, revision.position) if commit else None

    def _unrecorded_failures(self, scope: str, name: str) -> Iterator[CommitResult]:
        """Yield the failures in the checkpoints of live and killed runs."""
        runs = self.states.snapshot.runs
        recorded = recorded_runs(self.states.snapshot.lease, {run: ref.commit for run, ref in runs.items()})
        for run in sorted(runs.keys() - recorded, reverse=True):
            checkpoint = runs[run].checkpoints.get(scope)
            result = checkpoint.attestations.results.get(name) if checkpoint and checkpoint.attestations else None
            if result and result.result is AttestationResult.FAIL:
                yield CommitResult(runs[run].record.source_commit, result, -1)

    def _execution_key(self, revision: Revision, unit: str) -> str | None:
        observed = self.states.reader.observed(revision, unit)
        return observed.receipt.execution_key if observed and observed.receipt else None

    def _stored(self, revision: Revision | None, scope: str, name: str) -> Attestation | None:
        if revision is None:
            return None
        document = self.states.reader.read(codec.ATTESTATIONS, revision, revision.paths.attestations(scope))
        return document.results.get(name) if document else None

    def _tested_commit(self, revision: Revision) -> str | None:
        """Return the source commit that a reconcile ran, or that was deployed during another operation."""
        if revision.trailers.get(OPERATION) == "reconcile":
            return revision.trailers.get(SOURCE_COMMIT)
        if revision.commit not in self._commits:
            read = revision.trailers.get(READ_DESIRED)
            desired = next((each for each in self.states.desired if each.commit == read), None)
            record = desired and self.states.reader.read(codec.ENVIRONMENT_RECORD, desired, desired.paths.environment)
            self._commits[revision.commit] = record.source_commit if record else None
        return self._commits[revision.commit]


def summarized_attestation(summary: FailureSummary, scope: str, name: str) -> SummarizedAttestation | None:
    """Return a summary's entry for a name. It has one for each name that the promoted version declared."""
    return next((each for each in summary.attestations if (each.scope, each.name) == (scope_label(scope), name)), None)
