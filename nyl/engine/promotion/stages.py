"""Collect what a promotion's target and all earlier stages have recorded about a version."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from nyl.core.canonical import canonical_json
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.promotion.evidence import EvidenceLog
from nyl.engine.promotion.states import SettledState, SettledStates, declared_attestations, scope_label
from nyl.engine.rules.versions import (
    FailedAttestation,
    Rejection,
    RolledBack,
    UnreadableStage,
    Version,
    changes,
    goes_back,
    is_overridden,
    records_of,
    rejecting_rollback,
    reverts,
    standing_failure,
)
from nyl.git.history import fetch_commit, precedes
from nyl.git.hunks import changed_lines
from nyl.project.resources import Environment, PromotionPath
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.promotions import PromotionRecord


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

    def records(self, path: PromotionPath) -> list[PromotionRecord]:
        """Return all records of a path. Those that its target deployed come first, and otherwise the newest."""
        unused = self.log(path.to_environment).promotions[1]
        return sorted(self._records(path), key=lambda record: record.sequence in unused)

    def rejections(self, path: PromotionPath, version: Version, state: SettledState | None) -> tuple[Rejection, ...]:
        """Return what rejects a version for a path's target. `state` is the source's deployment of it, if known."""
        found = (*self._rollbacks(path, version), *self._of_stage(path.from_environment, version.commit, state, ()))
        return tuple(dict.fromkeys(found))

    def _failures(self, environment: str, commit: str, state: SettledState | None) -> Iterator[FailedAttestation]:
        """Yield the failed attestations of one environment that apply to a commit."""
        log = self.log(environment)
        declared = state.declared if state else declared_attestations(log.states.snapshot)
        for scope, name in sorted((scope, name) for scope, names in declared.items() for name in names):
            stored = state.results.get(scope, {}).get(name) if state else None
            position = state.observed_position if state else None
            failure = standing_failure(commit, stored, position, log.results(scope, name), self.contains)
            if failure:
                yield FailedAttestation(environment, scope_label(scope), name, failure.commit, failure.attestation.at)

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

    def _records(self, path: PromotionPath) -> list[PromotionRecord]:
        return records_of(path, self.log(path.to_environment).promotions[0], self.workspace.worktree.promotion_paths)

    def _rollbacks(self, path: PromotionPath, version: Version) -> Iterator[RolledBack]:
        if record := rejecting_rollback(version, self._records(path)):
            yield RolledBack(path.to_environment, record.sequence, version.commit, record.requested.get("reason", ""))

    def _of_stage(
        self, name: str, commit: str, state: SettledState | None, later: tuple[str, ...]
    ) -> Iterator[Rejection]:
        """Yield an environment's rejections of a deployment, and those of the stages that it came through."""
        project = self.workspace.worktree
        yield from self._failures(name, commit, state)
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
                    yield from self._of_earlier_stage(path.from_environment, version.commit, delivery, (*later, name))

    def _of_earlier_stage(
        self, name: str, commit: str, delivery: PromotionRecord | None, later: tuple[str, ...]
    ) -> list[Rejection]:
        """Return a stage's rejections, except those that the promotion out of it has overridden."""
        if name not in self.workspace.worktree.environments:
            return []
        try:
            state = self.log(name).states.named(delivery.state.desired_commit) if delivery else None
            found = list(self._of_stage(name, commit, state, later))
        except NylError as error:
            if error.diagnostic.code is Code.RUN_CANCELLED:
                raise
            # An outage must not hide a rejection, so a stage that cannot be read rejects the version.
            is_deleted = error.diagnostic.code is Code.STATE_MISSING
            return [] if is_deleted else [UnreadableStage(name, error.diagnostic.message.rstrip("."))]
        return [rejection for rejection in found if not (delivery and is_overridden(rejection, delivery))]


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
