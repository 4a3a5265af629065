"""Rules for promoting a version: whether it is rejected, older or reverted, and how long it has soaked.

A promotion passes a version along a PromotionPath, or "path", and stores a numbered *record* in the receiving
environment. A *rejection* is a reason not to promote a version further, such as a failed test or a rollback. Suppose
that commit B goes from dev through staging to prod, and staging rolls back from B:

1. `summarize_rollbacks` reads staging's records, and lists B as rejected.
2. `rejecting_rollback` finds B in that summary, until B is promoted to staging again.
3. If a person promotes B to prod anyway, `is_overridden` finds that decision in prod's record.
"""

import hashlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from itertools import pairwise

from msgspec import Struct

from nyl.core.canonical import canonical_json
from nyl.core.clock import Instant
from nyl.project.resources import PromotionPath
from nyl.state.model.promotions import PromotedValue, PromotionRecord, RejectedVersion, RollbackSummary

Contains = Callable[[str, str], bool | None]
"""Returns whether the first commit is or descends from the second. None, for missing history, is treated as False."""

Change = tuple[object, object, object]
"""A file or setting, and its content before and after. One hunk of a diff is `(file, "size = 1", "size = 2")`."""


class FailedAttestation(Struct, frozen=True):
    """A `fail` that still applies. `scope` is a unit name or `environment`, and `commit` is the tested commit."""

    environment: str
    scope: str
    name: str
    commit: str
    at: Instant


class RolledBack(Struct, frozen=True):
    """The promotion that rolled an environment back from a version, or else the rollback of the version's `unit`."""

    environment: str
    sequence: int | None
    commit: str
    reason: str = ""
    unit: str = ""


class UnreadableStage(Struct, frozen=True):
    """An earlier environment in the chain of promotions. Its state is unreadable, so it may hide a rejection."""

    environment: str
    problem: str


Rejection = FailedAttestation | RolledBack | UnreadableStage


class Version(Struct, frozen=True):
    """The part of a version that a promotion delivers: its commit and serialized values. None means any values."""

    commit: str
    values: bytes | None = None

    @classmethod
    def of(cls, record: PromotionRecord) -> Version:
        """Return the version that a record delivers."""
        return cls(record.source_commit, serialized_values(record.values))

    @property
    def values_digest(self) -> str | None:
        """The values as a `RejectedVersion` stores them."""
        return None if self.values is None else f"sha256:{hashlib.sha256(self.values).hexdigest()}"


def serialized_values(values: Mapping[str, PromotedValue]) -> bytes:
    """Serialize for comparison, because Python considers `true` and `1` equal."""
    return canonical_json({name: promoted.value for name, promoted in values.items()})


def is_record_of(path: PromotionPath, record: PromotionRecord, declared: Collection[str]) -> bool:
    """Return whether a record belongs to a path. `declared` has the names of the project's present paths."""
    # A new path continues a removed one between the same environments, as after a rename.
    is_continued = record.path not in declared and record.state.environment == path.from_environment
    return record.path == path.name or is_continued


def records_of(
    path: PromotionPath, records: Iterable[PromotionRecord], declared: Collection[str]
) -> list[PromotionRecord]:
    """Return a path's records, newest first."""
    own = (record for record in records if is_record_of(path, record, declared))
    return sorted(own, key=lambda record: record.sequence, reverse=True)


def summarize_rollbacks(records: Iterable[PromotionRecord], source: str, paths: tuple[str, ...]) -> RollbackSummary:
    """Return the versions that a path's rollbacks have rejected. `records` are its promotions, newest first.

    Suppose that record 1 promotes A, record 2 promotes B, and record 3 rolls back to A. The result then lists B. Each
    record stores such a summary, so this function starts from the newest valid one and replays only the later records.
    `source` is the path's source environment. `paths` has the path's name and the names of all removed paths.
    """
    newest_records = []
    rejected: tuple[RejectedVersion, ...] = ()
    for record in records:
        newest_records.append(record)
        summary = record.rollback_summary
        # A summary for another `source` or other `paths` is invalid, because it may cover different records. A summary
        # with another sequence number is invalid too: older releases of nyl copied it from the record they restored.
        if summary and (summary.sequence, summary.source, summary.paths) == (record.sequence, source, paths):
            rejected = summary.rejected
            break
    for previous, record in pairwise(reversed(newest_records)):  # Replay the later records, oldest first.
        rejected = _rejected_after(record, replaced=Version.of(previous), rejected=rejected)
    return RollbackSummary(newest_records[0].sequence if newest_records else 0, source, paths, rejected)


def _rejected_after(
    record: PromotionRecord, replaced: Version, rejected: Iterable[RejectedVersion]
) -> tuple[RejectedVersion, ...]:
    """Return the rejected versions after one more promotion, whose `record` replaces the version `replaced`.

    The incoming version is no longer rejected. A rollback to another commit rejects the replaced commit with any
    values. A rollback to the same commit rejects only the replaced values, until those are promoted again.
    """
    incoming = Version.of(record)
    still_rejected = tuple(each for each in rejected if not _rejects(each, incoming))
    if not record.rollback or replaced == incoming:
        return still_rejected
    rejected_values = replaced.values_digest if replaced.commit == incoming.commit else None
    reason = record.requested.get("reason", "")
    return (RejectedVersion(replaced.commit, record.sequence, reason, rejected_values), *still_rejected)


def rejecting_rollback(version: Version, summary: RollbackSummary) -> RejectedVersion | None:
    """Return the last rollback from a version, unless the version was promoted again."""
    return next((each for each in summary.rejected if _rejects(each, version)), None)


def _rejects(rejected: RejectedVersion, version: Version) -> bool:
    return rejected.commit == version.commit and rejected.values in (None, version.values_digest)


def is_overridden(rejection: Rejection, record: PromotionRecord) -> bool:
    """Return whether a person overrode exactly this rejection in the promotion `record`."""
    if isinstance(rejection, FailedAttestation):
        attestation = (rejection.scope, rejection.name)
        if not any((entry.scope, entry.name) == attestation for entry in record.ignored_attestations):
            return False
        # The test may have failed again since then. Only `evidence` has the timestamp of the failure that was ignored.
        seen = record.evidence.attestations
        return any((entry.scope, entry.name) == attestation and entry.at == rejection.at for entry in seen)
    if isinstance(rejection, RolledBack):
        rollback = (rejection.environment, rejection.sequence)
        return any((entry.environment, entry.sequence) == rollback for entry in record.overridden_rejections)
    return False  # a record never covers an `UnreadableStage`


def goes_back(commit: str, promoted: str, contains: Contains, default_tips: Callable[[], Iterable[str]]) -> bool | None:
    """Return whether promoting `commit` would undo work of the previously `promoted` commit, or None if it is unclear.

    False   `commit` descends from `promoted`.
    True    `commit` is older, or the two have diverged and `promoted` is on the default branch (`default_tips`).
    None    The commits are equal, or they have diverged and `promoted` is a hotfix or was rewritten.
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
    entries = ((key, before.get(key), after.get(key)) for key in {*before, *after})
    return frozenset((key, old, new) for key, old, new in entries if old != new)


def reverts(earlier: Set[Change], later: Set[Change]) -> bool:
    """Return whether a later change is the inverse of an earlier one."""
    # Moving a line gives two hunks, `(file, line, "")` and `(file, "", line)`. So if `later` has both the earlier
    # change and its inverse, it reverts nothing.
    return any((key, after, before) in later and (key, before, after) not in later for key, before, after in earlier)


def soak_periods(
    start: Instant, drifts: Iterable[tuple[Instant, Instant | None]]
) -> Iterator[tuple[Instant, Instant | None]]:
    """Yield the periods after `start` without drift. Periods and drifts have an end of None while they last."""
    for found, cleared in drifts:
        if found > start:
            yield start, found
        if cleared is None:
            return
        start = max(start, cleared)
    yield start, None
