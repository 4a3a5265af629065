"""Decide whether a version is rejected, undone or older than another.

A version is a source commit with its promoted values. A failed attestation or a rollback rejects it.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence, Set
from itertools import islice, pairwise

from msgspec import Struct

from nyl.core.canonical import canonical_json
from nyl.core.clock import Instant
from nyl.project.resources import PromotionPath
from nyl.state.model.attestations import Attestation, AttestationResult
from nyl.state.model.promotions import PromotedValue, PromotionRecord

_COMPARED_FAILURES = 20
"""The number of failed commits to compare with a commit that has no result. Each comparison may fetch history."""

Contains = Callable[[str, str], bool | None]
"""Returns whether the first commit is or descends from the second; None if that history is unavailable."""

Change = tuple[object, object, object]
"""A file or setting, with its content before and after a change."""


class CommitResult(Struct, frozen=True):
    """An attestation result and the commit that was tested. An older result has a higher `position`."""

    commit: str
    attestation: Attestation
    position: int

    @property
    def failed(self) -> bool:
        """Whether the result is `fail`."""
        return self.attestation.result is AttestationResult.FAIL


class FailedAttestation(Struct, frozen=True):
    """A `fail` that still applies. `scope` is a unit name or `environment`, and `commit` is the tested commit."""

    environment: str
    scope: str
    name: str
    commit: str
    at: Instant


class RolledBack(Struct, frozen=True):
    """The promotion that rolled an environment back from a version."""

    environment: str
    sequence: int
    commit: str
    reason: str


class UnreadableStage(Struct, frozen=True):
    """An earlier stage whose state cannot be read, so that its rejections are unknown."""

    environment: str
    problem: str


Rejection = FailedAttestation | RolledBack | UnreadableStage


class Version(Struct, frozen=True):
    """A source commit and its serialized values. None stands for any values."""

    commit: str
    values: bytes | None = None

    @classmethod
    def of(cls, record: PromotionRecord) -> "Version":
        """Return the version that a record delivers."""
        return cls(record.source_commit, serialized_values(record.values))


def serialized_values(values: Mapping[str, PromotedValue]) -> bytes:
    """Serialize for comparison, because Python considers `true` and `1` equal."""
    return canonical_json({name: promoted.value for name, promoted in values.items()})


def standing_failure(
    commit: str, stored: Attestation | None, position: int | None, results: Iterable[CommitResult], contains: Contains
) -> CommitResult | None:
    """Return the `fail` that applies to a commit. `results` are those for one name, newest first.

    The commit's own newest result decides. Without one, it inherits the failure of an earlier commit, unless a commit
    in between has passed. `stored` and `position` describe the commit's deployment, if there was one. A pass of a later
    commit with the same receipts counts as its own.
    """
    newest: dict[str, CommitResult] = {}
    for result in results:
        if result.commit == commit:
            return result if result.failed else None
        if not result.failed and result.attestation == stored and not contains(commit, result.commit):
            return None
        newest.setdefault(result.commit, result)
    passes = [result for result in newest.values() if not result.failed]
    for failure in islice((result for result in newest.values() if result.failed), _COMPARED_FAILURES):
        if contains(commit, failure.commit):
            fixes = (fix for fix in passes if contains(fix.commit, failure.commit))
        elif position is not None and failure.position >= position and not contains(failure.commit, commit):
            # A rebase or squash removes the failed commit from the history, so only the order of deployment remains.
            fixes = (fix for fix in passes if fix.position < failure.position)
        else:
            continue
        if not any(contains(commit, fix.commit) for fix in fixes):
            return failure
    return None


def records_of(
    path: PromotionPath, records: Iterable[PromotionRecord], declared: Collection[str]
) -> list[PromotionRecord]:
    """Return a path's records, newest first. A new path continues a removed one between the same environments."""
    own = (
        record
        for record in records
        if record.path == path.name
        or (record.path not in declared and record.state.environment == path.from_environment)
    )
    return sorted(own, key=lambda record: record.sequence, reverse=True)


def rejecting_rollback(version: Version, records: Sequence[PromotionRecord]) -> PromotionRecord | None:
    """Return the rollback that left a version, unless it was promoted again. `records` are a path's, newest first.

    A rollback to another commit rejects the commit that it leaves, with any values. A rollback within one commit
    rejects only the values that it leaves, so promoting that commit with other values does not accept them again.
    """
    is_commit_accepted = False
    for record, before in pairwise(records):
        promoted = Version.of(record)
        left = Version.of(before)
        if promoted == version:
            return None
        if record.rollback and left.commit == promoted.commit:
            if left == version:
                return record
        elif promoted.commit == version.commit:
            is_commit_accepted = True
        elif record.rollback and left.commit == version.commit and not is_commit_accepted:
            return record
    return None


def is_overridden(rejection: Rejection, record: PromotionRecord) -> bool:
    """Return whether a promotion accepted this very rejection. A later one requires another override."""
    if isinstance(rejection, FailedAttestation):
        failure = (rejection.scope, rejection.name, rejection.at)
        ignored = any((entry.scope, entry.name) == failure[:2] for entry in record.ignored_attestations)
        return ignored and any((entry.scope, entry.name, entry.at) == failure for entry in record.evidence.attestations)
    return isinstance(rejection, RolledBack) and any(
        (entry.environment, entry.sequence) == (rejection.environment, rejection.sequence)
        for entry in record.overridden_rejections
    )


def goes_back(commit: str, promoted: str, contains: Contains, default_tips: Callable[[], Iterable[str]]) -> bool | None:
    """Return whether a commit drops work of the promoted commit; None if ancestry does not decide that.

    A diverged commit goes back if the promoted one is on the default branch. Otherwise the promoted one was a hotfix,
    or was rewritten.
    """
    if commit == promoted:
        return None
    if contains(commit, promoted):
        return False
    if contains(promoted, commit) or any(contains(tip, promoted) for tip in default_tips()):
        return True
    return None


def changes(before: Mapping[object, object], after: Mapping[object, object]) -> frozenset[Change]:
    """Return the entries that differ. None stands for an absent one."""
    pairs = ((key, before.get(key), after.get(key)) for key in {*before, *after})
    return frozenset(change for change in pairs if change[1] != change[2])


def reverts(earlier: Set[Change], later: Set[Change]) -> bool:
    """Return whether a later change is the inverse of an earlier one. Lines that only moved do not count."""
    return any((key, after, before) in later and (key, before, after) not in later for key, before, after in earlier)


def soak_periods(
    start: Instant, drifts: Iterable[tuple[Instant, Instant | None]]
) -> Iterator[tuple[Instant, Instant | None]]:
    """Yield the periods after `start` without drift. Each is a start and an end, which is None while it lasts."""
    for found, cleared in drifts:
        if found > start:
            yield start, found
        if cleared is None:
            return
        start = max(start, cleared)
    yield start, None
