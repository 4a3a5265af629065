"""Collect what a promotion's target and all earlier stages have recorded about a version.

A promotion stores a summary of the open failures and rolled-back versions, and later searches stop reading there. A
stage's whole history is read if no summary applies: in a path's first promotion, for a newly declared attestation,
after the history was rewritten, and in a rollback to a version that is older than every summary. It is also read while
a version inherits another commit's failure, because a summary omits the older passes that may have cleared it.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, islice

from nyl.core.canonical import canonical_json
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.promotion.evidence import EvidenceLog, PastPromotion, summarized_attestation
from nyl.engine.promotion.states import SettledState, SettledStates, declared_attestations, scope_label
from nyl.engine.rules.versions import (
    CommitResult,
    FailedAttestation,
    Rejection,
    RolledBack,
    UnreadableStage,
    Version,
    changes,
    goes_back,
    is_overridden,
    is_record_of,
    open_results,
    records_of,
    rejecting_rollback,
    reverts,
    standing_failure,
    summarize_rollbacks,
)
from nyl.git.history import fetch_commit, precedes
from nyl.git.hunks import changed_lines
from nyl.project.resources import Environment, PromotionPath
from nyl.state.model.attestations import Attestation, AttestationResult
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.promotions import (
    FailureSummary,
    PromotionRecord,
    RollbackSummary,
    SummarizedAttestation,
    SummarizedResult,
)

_SEARCHED_RECORDS = 5
"""The number of records to search for a summary. That of a hotfix does not apply to the next regular version."""


@dataclass
class _Check:
    """One search for the rejections of a version on its way along `path`."""

    path: PromotionPath
    record: PromotionRecord | None
    """The version's record in the target, if it has been promoted."""
    visited: dict[str, tuple[str, list[tuple[str, str]]]] = field(default_factory=dict)
    """For each stage, the commit that was checked, and the scopes and names of its attestations."""


@dataclass
class Stages:
    """The histories of the source repository and of the environments. `read` opens an environment's states."""

    workspace: Workspace
    read: Callable[[Environment], SettledStates]
    _logs: dict[str, EvidenceLog] = field(default_factory=dict)
    _ancestry: dict[tuple[str, str], bool | None] = field(default_factory=dict)

    def log(self, environment: str) -> EvidenceLog:
        """Return an environment's history. Its state is fetched once."""
        if environment not in self._logs:
            self._logs[environment] = EvidenceLog(self.read(self.workspace.worktree.environments[environment]))
        return self._logs[environment]

    def contains(self, tip: str, commit: str) -> bool | None:
        """Return whether `tip` is or descends from `commit`, deepening a shallow clone; None if that is unknown."""
        if (tip, commit) not in self._ancestry:
            repository = self.workspace.repository
            remote = SourceRemote(self.workspace).refs
            self._ancestry[tip, commit] = tip == commit or precedes(repository, remote, commit, tip, ())
        return self._ancestry[tip, commit]

    def goes_back(self, commit: str, promoted: str) -> bool | None:
        """Return whether a commit drops work of the promoted one; None if ancestry does not decide that."""
        remote = SourceRemote(self.workspace)
        return goes_back(commit, promoted, self.contains, lambda: remote.tips(remote.default_pattern).values())

    def history(self, path: PromotionPath) -> Iterator[PromotionRecord]:
        """Yield a path's records, newest first."""
        return (promotion.record for promotion in self._promotions(path))

    def records(self, path: PromotionPath) -> Iterator[PromotionRecord]:
        """Yield a path's records in the order in which a rollback prefers them.

        A record that the target never deployed comes after any deployed one that may have the same commit. That is
        the next older one, unless the record returned to an earlier commit.
        """
        unused: list[PromotionRecord] = []
        returning: list[PromotionRecord] = []
        for record, is_unused in self._promotions(path):
            if not is_unused:
                yield from (record, *unused)
                unused.clear()
            elif record.rollback or record.overridden_rejections:
                returning.append(record)
            else:
                unused.append(record)
        yield from sorted((*unused, *returning), key=lambda record: record.sequence, reverse=True)

    def rejections(
        self, path: PromotionPath, version: Version, state: SettledState | None, record: PromotionRecord | None = None
    ) -> tuple[Rejection, ...]:
        """Return what rejects a version for a path's target.

        `state` is the source's deployment of the version, if known. `record` is its promotion, if there was one.
        """
        rollbacks = tuple(self._rollbacks(path, version))
        earlier = self._of_stage(_Check(path, record), path.from_environment, version.commit, state, ())
        return tuple(dict.fromkeys((*rollbacks, *earlier)))

    def rollback_summary(self, path: PromotionPath, *added: PromotionRecord) -> RollbackSummary:
        """Return the versions that a path's target has rolled back from, after the `added` record if there is one."""
        stored = self.log(path.to_environment).states.snapshot.promotions
        removed = sorted(stored.keys() - self.workspace.worktree.promotion_paths.keys())
        return summarize_rollbacks(chain(added, self.history(path)), path.from_environment, (path.name, *removed))

    def failure_summaries(self, path: PromotionPath, state: SettledState) -> tuple[FailureSummary, ...]:
        """Summarize each stage that a state of the path's source came through, and that declares attestations."""
        check = _Check(path, None)
        # Only the stages that the search visits are needed, not the rejections that it finds.
        tuple(self._of_stage(check, path.from_environment, state.settled.source_commit, state, ()))
        summaries = []
        for environment in check.visited:
            # A summary only saves time, so it must not prevent a promotion.
            with skip_if_unreadable():
                summaries.append(self._failure_summary(check, environment))
        return tuple(summaries)

    def _failure_summary(self, check: _Check, environment: str) -> FailureSummary:
        log = self.log(environment)
        commit, names = check.visited[environment]
        attestations = []
        for scope, name in names:
            results = log.recorded_results(scope, name, self._summary(check, environment, commit, scope, name))
            kept = tuple(
                SummarizedResult(each.commit, each.attestation.result, each.attestation.at)
                for each in open_results(commit, results, self.contains)
            )
            attestations.append(SummarizedAttestation(scope_label(scope), name, kept))
        tip = next(iter(log.states.observed))
        return FailureSummary(environment, tip.commit, commit, tuple(attestations), tip.paths.path)

    def _summary(self, check: _Check, environment: str, commit: str, scope: str, name: str) -> FailureSummary | None:
        """Return a recent summary of an attestation that applies to a commit."""
        records = chain([check.record] if check.record else [], islice(self.history(check.path), _SEARCHED_RECORDS))
        for record in records:
            for summary in record.failure_summaries:
                has_name = summary.environment == environment and summarized_attestation(summary, scope, name)
                if has_name and self.contains(commit, summary.source_commit):
                    return summary
        return None

    def _failures(
        self, check: _Check, environment: str, commit: str, state: SettledState | None
    ) -> Iterator[FailedAttestation]:
        """Yield the failed attestations of one environment that apply to a commit."""
        declared = state.declared if state else declared_attestations(self.log(environment).states.snapshot)
        names = sorted((scope, name) for scope, names in declared.items() for name in names)
        if names:
            check.visited.setdefault(environment, (commit, names))
        for scope, name in names:
            if failure := self._failure(check, environment, commit, state, scope, name):
                yield FailedAttestation(environment, scope_label(scope), name, failure.commit, failure.attestation.at)

    def _failure(
        self, check: _Check, environment: str, commit: str, state: SettledState | None, scope: str, name: str
    ) -> CommitResult | None:
        log = self.log(environment)
        stored = state.results.get(scope, {}).get(name) if state else None
        position = state.observed_position if state else None
        summary = self._summary(check, environment, commit, scope, name)
        differ = partial(log.inputs_differ, state, scope)
        failure = standing_failure(commit, stored, position, log.results(scope, name, summary), self.contains, differ)
        if failure is None or summary is None:
            return failure
        # No pass can make a state promotable while its own receipts have this failure.
        is_candidate = check.record is None and environment == check.path.from_environment
        if is_candidate and _is_same_failure(stored, failure):
            return failure
        # A summary omits older passes, and one of them may have cleared the failure.
        return standing_failure(commit, stored, position, log.results(scope, name), self.contains, differ)

    def is_undone(self, environment: str, state: SettledState, earlier: Sequence[SettledState]) -> bool:
        """Return whether an environment has gone back from a state, or reverted one of its changes since `earlier`."""
        snapshot = self.log(environment).states.snapshot
        commit = state.settled.source_commit
        record = snapshot.environment_record
        if record is None:
            return False
        moves = [(commit, record.source_commit)]
        moves += [
            (old.source_commit, snapshot.promotions[path].source_commit) for path, old in state.promotions.items()
        ]
        if any(old != new and self.contains(old, new) for old, new in moves):
            return True
        if all(old == new for old, new in moves):
            return False
        units = {
            unit
            for unit in {*record.ownership, *state.record.ownership}
            if _key(state.desired(unit)) != _key(snapshot.desired.get(unit) if unit in record.ownership else None)
        }
        now = _inputs({unit: snapshot.desired.get(unit) for unit in units & {*record.ownership}}, snapshot.promotions)
        then = _state_inputs(state, units)
        later = changes(then, now)
        if any(reverts(changes(_state_inputs(base, units), then), later) for base in earlier if later):
            return True
        # A file that has other changes too matches no earlier version, so compare its lines.
        files = sorted({key[-1] for key, _, _ in later if isinstance(key, tuple) and key[0] == "file"})
        bases = [base.settled.source_commit for base in earlier if base.settled.source_commit != commit]
        return self._reverts_lines({*bases[:1], *bases[-1:]}, commit, record.source_commit, files)

    def _reverts_lines(self, bases: set[str], commit: str, newer: str, files: Sequence[str]) -> bool:
        repository = self.workspace.repository
        remote = SourceRemote(self.workspace).refs
        if not (files and bases and all(fetch_commit(repository, remote, each) for each in (commit, newer))):
            return False
        later = changed_lines(repository, commit, newer, files)
        known = (base for base in bases if fetch_commit(repository, remote, base))
        return any(reverts(changed_lines(repository, base, commit, files), later) for base in known)

    def _promotions(self, path: PromotionPath) -> Iterator[PastPromotion]:
        declared = self.workspace.worktree.promotion_paths
        return (
            each for each in self.log(path.to_environment).promotions() if is_record_of(path, each.record, declared)
        )

    def _rollbacks(self, path: PromotionPath, version: Version) -> Iterator[RolledBack]:
        if rollback := rejecting_rollback(version, self.rollback_summary(path)):
            yield RolledBack(path.to_environment, rollback.sequence, version.commit, rollback.reason)

    def _of_stage(
        self, check: _Check, name: str, commit: str, state: SettledState | None, later: tuple[str, ...]
    ) -> Iterator[Rejection]:
        """Yield an environment's rejections of a deployment, and those of the stages that it came through."""
        project = self.workspace.worktree
        yield from self._failures(check, name, commit, state)
        for path in project.paths_to(name):
            record = next(
                iter(records_of(path, state.promotions.values() if state else (), project.promotion_paths)), None
            )
            deliveries: list[tuple[Version, PromotionRecord | None]] = [(Version.of(record), record)] if record else []
            if project.environments[name].source.promotion_path == path.name and not (
                record and record.source_commit == commit
            ):
                deliveries.append((Version(commit), None))
            for version, delivery in deliveries:
                yield from self._rollbacks(path, version)
                # A cycle of paths would otherwise be followed forever.
                if path.from_environment not in later:
                    yield from self._of_earlier_stage(
                        check, path.from_environment, version.commit, delivery, (*later, name)
                    )

    def _of_earlier_stage(
        self, check: _Check, name: str, commit: str, delivery: PromotionRecord | None, later: tuple[str, ...]
    ) -> list[Rejection]:
        """Return a stage's rejections, except those that the promotion out of it has overridden."""
        if name not in self.workspace.worktree.environments:
            return []
        try:
            state = self.log(name).states.named(delivery.state.desired_commit) if delivery else None
            found = list(self._of_stage(check, name, commit, state, later))
        except NylError as error:
            if error.diagnostic.code is Code.RUN_CANCELLED:
                raise
            # An outage must not hide a rejection, so a stage that cannot be read rejects the version.
            is_deleted = error.diagnostic.code is Code.STATE_MISSING
            return [] if is_deleted else [UnreadableStage(name, error.diagnostic.message.rstrip("."))]
        return [rejection for rejection in found if not (delivery and is_overridden(rejection, delivery))]


@contextmanager
def skip_if_unreadable() -> Iterator[None]:
    """Leave the block if it cannot read a stage. A cancellation still ends the command."""
    try:
        yield
    except NylError as error:
        if error.diagnostic.code is Code.RUN_CANCELLED:
            raise


def _is_same_failure(stored: Attestation | None, failure: CommitResult) -> bool:
    return stored is not None and stored.result is AttestationResult.FAIL and stored.at == failure.attestation.at


def _key(document: DesiredUnit | None) -> str | None:
    return document.execution_key if document else None


def _state_inputs(state: SettledState, units: set[str]) -> dict[object, object]:
    return _inputs({unit: state.desired(unit) for unit in units}, state.promotions)


def _inputs(units: Mapping[str, DesiredUnit | None], promotions: Mapping[str, PromotionRecord]) -> dict[object, object]:
    """Return the content of each input file, spec field and promoted value. Outputs of other units are left out."""
    inputs: dict[object, object] = {
        ("value", path, name): canonical_json(promoted.value)
        for path, record in promotions.items()
        for name, promoted in record.values.items()
    }
    for unit, document in units.items():
        if document is not None:
            inputs |= {("file", unit, file.source, file.path): file.digest for file in document.inputs.files}
            inputs |= _fields(("spec", unit), document.spec)
    return inputs


def _fields(key: tuple[str, ...], value: object) -> dict[object, object]:
    if not isinstance(value, Mapping):
        return {key: canonical_json(value)}
    return {leaf: content for name, each in value.items() for leaf, content in _fields((*key, name), each).items()}
