"""Read the attestation results and promotions in an environment's history, newest first."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property

from nyl.engine.promotion.states import SettledStates
from nyl.engine.promotion.timeline import Revision
from nyl.engine.rules.versions import CommitResult
from nyl.state.model.attestations import Attestation, AttestationResult
from nyl.state.model.commit_message import ENVIRONMENT, OPERATION, READ_DESIRED, SOURCE_COMMIT
from nyl.state.model.lease import recorded_runs
from nyl.state.model.promotions import PromotionRecord
from nyl.state.model.snapshot import environment_names
from nyl.state.storage import codec


@dataclass
class EvidenceLog:
    """What an environment has recorded about source commits. Reading deepens a shallow clone as needed."""

    states: SettledStates
    _commits: dict[str, str | None] = field(default_factory=dict)

    def results(self, scope: str, name: str) -> Iterator[CommitResult]:
        """Yield every result for a name, including those of runs that did not settle."""
        yield from self._unrecorded_failures(scope, name)
        for revision in self.states.observed:
            if failure := self.states.announced_failure(revision):
                if failure.scope == scope and failure.name == name:
                    yield CommitResult(failure.commit, failure.attestation, revision.position)
                continue
            stored = self._stored(revision, scope, name)
            is_new = stored is not None and stored != self._stored(self.states.observed.parent(revision), scope, name)
            if stored and is_new and (commit := self._tested_commit(revision)):
                yield CommitResult(commit, stored, revision.position)

    @cached_property
    def promotions(self) -> tuple[tuple[PromotionRecord, ...], frozenset[int]]:
        """Every record of every path, and the sequences of those that were replaced before a reconcile used them."""
        snapshot = self.states.snapshot
        records = {record.sequence: record for record in snapshot.promotions.values()}
        names = environment_names(snapshot.record)
        replaced = set[str]()
        unused = set[int]()
        for revision in self.states.desired if len(records) < max(records, default=0) else ():
            operation = revision.trailers.get(OPERATION) if revision.trailers.get(ENVIRONMENT) in names else None
            if operation == "reconcile":
                replaced.clear()
            elif operation == "promote" and (found := self.states.promotions_at(revision)):
                record = max(found.values(), key=lambda each: each.sequence)
                records[record.sequence] = record
                unused.update([record.sequence] if record.path in replaced else [])
                replaced.add(record.path)
                if record.sequence == 1:
                    break
        return tuple(records.values()), frozenset(unused)

    def _unrecorded_failures(self, scope: str, name: str) -> Iterator[CommitResult]:
        """Yield the failures in the checkpoints of live and killed runs."""
        runs = self.states.snapshot.runs
        recorded = recorded_runs(self.states.snapshot.lease, {run: ref.commit for run, ref in runs.items()})
        for run in sorted(runs.keys() - recorded, reverse=True):
            checkpoint = runs[run].checkpoints.get(scope)
            result = checkpoint.attestations.results.get(name) if checkpoint and checkpoint.attestations else None
            if result and result.result is AttestationResult.FAIL:
                yield CommitResult(runs[run].record.source_commit, result, -1)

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
