"""Find the reasons not to promote a version, in every environment that it has passed through.

Suppose that PromotionPaths ("paths") lead through the "stages" dev, staging and prod. Before commit B is promoted to
prod, `Stages.rejections` checks prod, then staging, then dev. B is *rejected* if a promotion has rolled prod or
staging back from it, or if an attestation of staging or dev has failed for it. B also *inherits* the failure of an
earlier commit until that attestation passes again. `is_undone` separately checks whether staging has reverted B.

So that the next search need not read the whole history again, each promotion's record stores *summaries* of the unfixed
failures (`failure_summaries`) and of the rolled-back versions (`rollback_summary`).

A `state` is a version on which a stage has settled, and a `snapshot` is the stage's present state. A `record` is the
record of a promotion, unless it is an `EnvironmentRecord`. A `scope` is an attestation's unit, or the environment.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, islice

from nyl.core.canonical import canonical_json
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.promotion.evidence import EvidenceLog, PastPromotion, summarized_attestation
from nyl.engine.promotion.states import SettledVersion, SettledVersions, declared_attestations, scope_label
from nyl.engine.promotion.unit_rollbacks import rolled_back_units
from nyl.engine.rules.promotions import versions
from nyl.engine.rules.promotions.standing_failures import CommitResult, results_to_keep, standing_failure
from nyl.engine.rules.promotions.versions import (
    Change,
    FailedAttestation,
    Rejection,
    RolledBack,
    UnreadableStage,
    Version,
)
from nyl.git.deepening import fetch_commit
from nyl.git.history import precedes
from nyl.git.hunks import changed_lines
from nyl.project.resources import Environment, PromotionPath
from nyl.state.model.attestations import Attestation, AttestationResult
from nyl.state.model.documents import DesiredUnit, EnvironmentRecord
from nyl.state.model.promotions import (
    FailureSummary,
    PromotionRecord,
    RollbackSummary,
    SummarizedAttestation,
    SummarizedResult,
)
from nyl.state.model.snapshot import StateSnapshot

_SEARCHED_RECORDS = 5
"""How many records to search for a summary. The newest may be for a hotfix, which later versions need not contain."""

_Inputs = dict[object, object]
"""Contents by key: `("file", unit, source, path)`, `("spec", unit, *fields)` or `("value", path, name)`."""


@dataclass
class _Search:
    """One search for the rejections of a version on its way along `path`."""

    path: PromotionPath
    record: PromotionRecord | None
    """The version's record in the target, if it has been promoted."""
    visited: dict[str, tuple[str, list[tuple[str, str]]]] = field(default_factory=dict)
    """The stages with attestations that the search has reached: `{stage: (commit, [(scope, name), ...])}`."""


@dataclass
class Stages:
    """The histories of the source repository and of the environments. `read` opens an environment's states."""

    workspace: Workspace
    read: Callable[[Environment], SettledVersions]
    _logs: dict[str, EvidenceLog] = field(default_factory=dict)
    _ancestry: dict[tuple[str, str], bool | None] = field(default_factory=dict)

    def log(self, environment: str) -> EvidenceLog:
        """Return the reader of an environment's past attestations and promotions. Its state is fetched once."""
        if environment not in self._logs:
            self._logs[environment] = EvidenceLog(self.read(self.workspace.worktree.environments[environment]))
        return self._logs[environment]

    def contains(self, tip: str, commit: str) -> bool | None:
        """Return whether `tip` is or descends from `commit`, deepening a shallow clone; None if that is unknown."""
        if (tip, commit) not in self._ancestry:
            repository = self.workspace.repository
            remote = SourceRemote(self.workspace).refs
            self._ancestry[tip, commit] = tip == commit or precedes(repository, remote, commit, tip, refs=())
        return self._ancestry[tip, commit]

    def goes_back(self, commit: str, promoted: str) -> bool | None:
        """Return whether a commit drops work of the promoted one; None if ancestry does not decide that."""
        remote = SourceRemote(self.workspace)
        return versions.goes_back(commit, promoted, self.contains, lambda: remote.tips(remote.default_pattern).values())

    def history(self, path: PromotionPath) -> Iterator[PromotionRecord]:
        """Yield the records of a path's promotions, newest first."""
        return (promotion.record for promotion in self._past_promotions(path))

    def records_to_restore(self, path: PromotionPath) -> Iterator[PromotionRecord]:
        """Yield `history` in the order in which a rollback searches it for a commit.

        Suppose that v1 and v2 promoted the same commit. The target deployed v1, but v3 replaced v2 before any
        reconcile, so v2 is *unused*. A rollback to that commit must find v1. Each unused record is therefore moved
        behind the next older deployed one, and v3, v2, v1 becomes v3, v1, v2.

        An unused record that was a rollback, or overrode one, may have the commit of any older record. It comes last.
        """
        postponed: list[PromotionRecord] = []
        unused_rollbacks: list[PromotionRecord] = []
        for record, is_unused in self._past_promotions(path):
            if not is_unused:
                yield from (record, *postponed)
                postponed.clear()
            elif record.rollback or record.overridden_rejections:
                unused_rollbacks.append(record)
            else:
                postponed.append(record)
        yield from sorted((*postponed, *unused_rollbacks), key=lambda record: record.sequence, reverse=True)

    def _past_promotions(self, path: PromotionPath) -> Iterator[PastPromotion]:
        declared = self.workspace.worktree.promotion_paths
        return (
            each
            for each in self.log(path.to_environment).promotions()
            if versions.is_record_of(path, each.record, declared)
        )

    def rejections(
        self, path: PromotionPath, version: Version, state: SettledVersion | None, record: PromotionRecord | None = None
    ) -> tuple[Rejection, ...]:
        """Return the rollbacks, failed attestations and unreadable stages that reject a version for a path's target.

        `state` is the source's deployment of the version, if known. `record` is its promotion, if there was one.
        """
        rollbacks = tuple(self._rollbacks(path, version))
        earlier = self._stage_rejections(_Search(path, record), path.from_environment, version.commit, state)
        return tuple(dict.fromkeys((*rollbacks, *earlier)))

    def _rollbacks(self, path: PromotionPath, version: Version) -> Iterator[RolledBack]:
        if rollback := versions.rejecting_rollback(version, self.rollback_summary(path)):
            yield RolledBack(path.to_environment, rollback.sequence, version.commit, rollback.reason)

    def _stage_rejections(
        self,
        search: _Search,
        upstream: str,
        commit: str,
        state: SettledVersion | None,
        downstream: tuple[str, ...] = (),
    ) -> Iterator[Rejection]:
        """Yield a stage's rejections of a commit, and recursively those of the stages that it came through."""
        yield from self._failed_attestations(search, upstream, commit, state)
        if state is not None:
            for unit in rolled_back_units(self.log(upstream).states, state):
                yield RolledBack(upstream, None, commit, unit=unit)
        for path in self.workspace.worktree.paths_to(upstream):
            for version, record in self._received_versions(path, commit, state):
                yield from self._rollbacks(path, version)
                # A cycle of paths would otherwise be followed forever.
                if path.from_environment not in downstream:
                    yield from self._earlier_stage_rejections(
                        search, path.from_environment, version.commit, record, (*downstream, upstream)
                    )

    def _received_versions(
        self, path: PromotionPath, commit: str, state: SettledVersion | None
    ) -> Iterator[tuple[Version, PromotionRecord | None]]:
        """Trace `commit` from a path's target back to its source. Yield each version there, with its record if any."""
        project = self.workspace.worktree
        records = versions.records_of(path, state.promotions.values() if state else (), project.promotion_paths)
        record = records[0] if records else None
        if record:
            yield Version.of(record), record
        # A commit without a known promotion, such as a hotfix, is checked in the stage that normally delivers it.
        delivers_commits = project.environments[path.to_environment].source.promotion_path == path.name
        was_promoted = record is not None and record.source_commit == commit
        if delivers_commits and not was_promoted:
            yield Version(commit), None

    def _earlier_stage_rejections(
        self, search: _Search, upstream: str, commit: str, record: PromotionRecord | None, downstream: tuple[str, ...]
    ) -> list[Rejection]:
        """Return `_stage_rejections`, except those that a person overrode in `record`, the promotion from the stage."""
        if upstream not in self.workspace.worktree.environments:
            return []
        try:
            state = self.log(upstream).states.named(record.state.desired_commit) if record else None
            found = list(self._stage_rejections(search, upstream, commit, state, downstream))
        except NylError as error:
            if error.diagnostic.code is Code.RUN_CANCELLED:
                raise
            # An outage must not hide a rejection, so a stage that cannot be read rejects the version.
            is_deleted = error.diagnostic.code is Code.STATE_MISSING
            return [] if is_deleted else [UnreadableStage(upstream, error.diagnostic.message.rstrip("."))]
        return [rejection for rejection in found if not (record and versions.is_overridden(rejection, record))]

    def _failed_attestations(
        self, search: _Search, environment: str, commit: str, state: SettledVersion | None
    ) -> Iterator[FailedAttestation]:
        declared = state.declared if state else declared_attestations(self.log(environment).states.snapshot)
        attestations = sorted((scope, name) for scope, names in declared.items() for name in names)
        if attestations:
            search.visited.setdefault(environment, (commit, attestations))
        for scope, name in attestations:
            if failure := self._applicable_failure(search, environment, commit, state, scope, name):
                yield FailedAttestation(environment, scope_label(scope), name, failure.commit, failure.attestation.at)

    def _applicable_failure(
        self, search: _Search, environment: str, commit: str, state: SettledVersion | None, scope: str, name: str
    ) -> CommitResult | None:
        """Return the `fail` of one attestation that a commit has received or inherits, if any."""
        log = self.log(environment)
        own_result = state.results.get(scope, {}).get(name) if state else None
        deployment_position = state.observed_position if state else None
        inputs_differ = partial(log.inputs_differ, state, scope)

        def failure_among(results: Iterator[CommitResult]) -> CommitResult | None:
            return standing_failure(commit, own_result, deployment_position, results, self.contains, inputs_differ)

        summary = self._summary(search, environment, commit, scope, name)
        failure = failure_among(log.results(scope, name, summary))
        if failure is None or summary is None:
            return failure
        # A summary omits older passes, which may have cleared the failure, so search again without the summary. That is
        # unnecessary if the version to promote has this failure as its own result, since it cannot qualify either way.
        is_state_to_promote = search.record is None and environment == search.path.from_environment
        if is_state_to_promote and _is_same_failure(own_result, failure):
            return failure
        return failure_among(log.results(scope, name))

    def earlier_failures(self, path: PromotionPath, state: SettledVersion) -> dict[str, int]:
        """Return the tests of a version that passed only when they were repeated, as in `{"smoke/works": 1}`."""
        environment = path.from_environment
        search = _Search(path, record=None)
        counts = {}
        for scope, names in sorted(state.declared.items()):
            for name in names:
                summary = self._summary(search, environment, state.settled.source_commit, scope, name)
                if count := self.log(environment).failures_before_pass(state, scope, name, summary):
                    counts[f"{scope_label(scope)}/{name}"] = count
        return counts

    def rollback_summary(self, path: PromotionPath, *added: PromotionRecord) -> RollbackSummary:
        """Return the versions that a path's target has rolled back from, after the `added` record if there is one."""
        stored = self.log(path.to_environment).states.snapshot.promotions
        # The path may have been renamed, so it continues the records of removed paths from the same source.
        removed_paths = sorted(stored.keys() - self.workspace.worktree.promotion_paths.keys())
        records = chain(added, self.history(path))
        return versions.summarize_rollbacks(records, path.from_environment, (path.name, *removed_paths))

    def failure_summaries(self, path: PromotionPath, state: SettledVersion) -> tuple[FailureSummary, ...]:
        """Summarize each stage that a state of the path's source came through, and that declares attestations."""
        search = _Search(path, record=None)
        # The search runs only to fill `search.visited`. Its rejections are not needed.
        tuple(self._stage_rejections(search, path.from_environment, state.settled.source_commit, state))
        summaries = []
        for environment in search.visited:
            # A summary only saves time, so it must not prevent a promotion.
            with skip_if_unreadable():
                summaries.append(self._summarize_stage(search, environment))
        return tuple(summaries)

    def _summarize_stage(self, search: _Search, environment: str) -> FailureSummary:
        """Build a new summary from a stage's stored summary and its results since then."""
        log = self.log(environment)
        commit, declared = search.visited[environment]
        attestations = []
        for scope, name in declared:
            stored = self._summary(search, environment, commit, scope, name)
            results = log.recorded_results(scope, name, stored)
            kept = tuple(
                SummarizedResult(each.commit, each.attestation.result, each.attestation.at)
                for each in results_to_keep(commit, results, self.contains)
            )
            attestations.append(SummarizedAttestation(scope_label(scope), name, kept))
        tip = next(iter(log.states.observed))
        return FailureSummary(environment, tip.commit, commit, tuple(attestations), directory=tip.paths.path)

    def _summary(self, search: _Search, environment: str, commit: str, scope: str, name: str) -> FailureSummary | None:
        """Find a stored summary that has the attestation, and was made for `commit` or one of its ancestors.

        Without one, callers read the stage's whole history: in a path's first promotion, for a newly declared
        attestation, and in a rollback to a version older than every summary. A rewritten history is also read in full.
        """
        records = chain([search.record] if search.record else [], islice(self.history(search.path), _SEARCHED_RECORDS))
        for record in records:
            for summary in record.failure_summaries:
                has_attestation = summary.environment == environment and summarized_attestation(summary, scope, name)
                if has_attestation and self.contains(commit, summary.source_commit):
                    return summary
        return None

    def is_undone(self, environment: str, state: SettledVersion, earlier: Sequence[SettledVersion]) -> bool:
        """Return whether an environment has since returned to an older commit, or reverted one of a state's changes.

        The state's changes are its differences from the `earlier` states, which are ordered newest first.
        """
        snapshot = self.log(environment).states.snapshot
        record = snapshot.environment_record
        if record is None:
            return False
        # Compare the deployed commit, and that of each promotion into the environment, with the present ones.
        commits = [(state.settled.source_commit, record.source_commit)]
        for path, promotion in state.promotions.items():
            commits.append((promotion.source_commit, snapshot.promotions[path].source_commit))
        changed_commits = [(old, new) for old, new in commits if old != new]
        if not changed_commits:
            return False
        if any(self.contains(old, new) for old, new in changed_commits):
            return True
        return self._reverts_inputs(snapshot, record, state, earlier)

    def _reverts_inputs(
        self,
        snapshot: StateSnapshot,
        record: EnvironmentRecord,
        state: SettledVersion,
        earlier: Sequence[SettledVersion],
    ) -> bool:
        """Return whether the present `snapshot` reverts a change that `state` made to a file, field or value."""

        def desired_now(unit: str) -> DesiredUnit | None:
            return snapshot.desired.get(unit) if unit in record.ownership else None

        all_units = {*record.ownership, *state.record.ownership}
        changed_units = {unit for unit in all_units if not _has_same_key(state.desired(unit), desired_now(unit))}
        inputs_now = _inputs({unit: desired_now(unit) for unit in changed_units}, snapshot.promotions)
        inputs_then = _state_inputs(state, changed_units)
        later_changes = versions.changes(inputs_then, inputs_now)
        if later_changes:
            for older in earlier:
                own_changes = versions.changes(_state_inputs(older, changed_units), inputs_then)
                if versions.reverts(own_changes, later_changes):
                    return True
        # That compared whole files, and misses a revert in a file that has other edits too. Compare the lines as well.
        files = _changed_files(later_changes)
        commit = state.settled.source_commit
        older_commits = [older.settled.source_commit for older in earlier if older.settled.source_commit != commit]
        nearest_and_oldest = {*older_commits[:1], *older_commits[-1:]}
        return self._reverts_lines(nearest_and_oldest, commit, record.source_commit, files)

    def _reverts_lines(self, bases: set[str], commit: str, newer: str, files: Sequence[str]) -> bool:
        """Return whether `newer` reverts lines that changed between one of the `bases` and `commit`."""
        repository = self.workspace.repository
        remote = SourceRemote(self.workspace).refs
        if not (files and bases and all(fetch_commit(repository, remote, each) for each in (commit, newer))):
            return False
        later = changed_lines(repository, commit, newer, files)
        known = (base for base in bases if fetch_commit(repository, remote, base))
        return any(versions.reverts(changed_lines(repository, base, commit, files), later) for base in known)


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


def _has_same_key(one: DesiredUnit | None, other: DesiredUnit | None) -> bool:
    return (one.execution_key if one else None) == (other.execution_key if other else None)


def _state_inputs(state: SettledVersion, units: set[str]) -> _Inputs:
    return _inputs({unit: state.desired(unit) for unit in units}, state.promotions)


def _inputs(units: Mapping[str, DesiredUnit | None], promotions: Mapping[str, PromotionRecord]) -> _Inputs:
    """Return the content of each input file, spec field and promoted value. Outputs of other units are left out."""
    inputs: _Inputs = {
        ("value", path, name): canonical_json(promoted.value)
        for path, record in promotions.items()
        for name, promoted in record.values.items()
    }
    for unit, document in units.items():
        if document is not None:
            inputs |= {("file", unit, file.source, file.path): file.digest for file in document.inputs.files}
            inputs |= _fields(("spec", unit), document.spec)
    return inputs


def _changed_files(input_changes: frozenset[Change]) -> list[str]:
    return sorted({key[-1] for key, _old, _new in input_changes if isinstance(key, tuple) and key[0] == "file"})


def _fields(key: tuple[str, ...], value: object) -> _Inputs:
    if not isinstance(value, Mapping):
        return {key: canonical_json(value)}
    return {leaf: content for name, each in value.items() for leaf, content in _fields((*key, name), each).items()}
