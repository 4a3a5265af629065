"""Decide whether a version is rejected, undone or older than another.

A promotion passes a version along a PromotionPath, or "path". Here, a `Version` is the part that the target receives:
the source commit and the promoted values. Suppose that commit B goes from dev through staging to prod:

* If B failed a test in one of these environments, `standing_failure` rejects it, and its descendants until one passes.
* If a stage has rolled back from B, `rejecting_rollback` rejects it until it is promoted there again.
* `is_overridden` finds the rejections that a person has accepted in a promotion.

Each promotion stores the results of `open_results` and `summarize_rollbacks`, so that the next one does not have to
read the whole history. The last functions compare two versions (`goes_back`, `reverts`) and find the soak time.
"""

import hashlib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Set
from itertools import islice, pairwise

from msgspec import Struct

from nyl.core.canonical import canonical_json
from nyl.core.clock import Instant
from nyl.project.resources import PromotionPath
from nyl.state.model.attestations import Attestation, AttestationResult
from nyl.state.model.promotions import PromotedValue, PromotionRecord, RejectedVersion, RollbackSummary

_COMPARED_FAILURES = 20
"""The number of failed commits to compare with a commit that has no result. Each comparison may fetch history."""

Contains = Callable[[str, str], bool | None]
"""Returns whether the first commit is or descends from the second. None, for missing history, is treated as False."""

Differ = Callable[["CommitResult", "CommitResult"], bool]
"""Returns whether two results are known to have tested different inputs."""

Change = tuple[object, object, object]
"""A file or setting, and its content before and after a change. For a file, that may be only the changed lines."""


class CommitResult(Struct, frozen=True):
    """An attestation result and the commit that was tested."""

    commit: str
    attestation: Attestation
    position: int
    """How far back in the environment's history it was recorded. An older result has a higher position."""

    @property
    def failed(self) -> bool:
        """Whether the result is `fail`."""
        return self.attestation.result is AttestationResult.FAIL

    def is_newer_than(self, other: "CommitResult") -> bool:
        """Return whether this result was recorded after another."""
        return self.position < other.position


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

    @property
    def values_digest(self) -> str | None:
        """The values as a `RejectedVersion` stores them."""
        return None if self.values is None else f"sha256:{hashlib.sha256(self.values).hexdigest()}"


def serialized_values(values: Mapping[str, PromotedValue]) -> bytes:
    """Serialize for comparison, because Python considers `true` and `1` equal."""
    return canonical_json({name: promoted.value for name, promoted in values.items()})


def standing_failure(
    commit: str,
    stored: Attestation | None,
    position: int | None,
    results: Iterable[CommitResult],
    contains: Contains,
    differ: Differ = lambda _a, _b: False,
) -> CommitResult | None:
    """Return the `fail` that applies to a commit. `results` are those of one attestation in one stage, newest first.

    Take a history A, B, C, where `commit` is C, and B has failed. If C was tested, its newest result decides. If not,
    C inherits the failure of B, unless a commit between them has passed.

    If the stage has settled on C, `position` is how far back that was, counted like `CommitResult.position`, and
    `stored` is the result that the stage's state has for C. Otherwise both are None.

    A result stays in the state while its unit does not run again, so `stored` can be a pass of another commit than C.
    That pass clears C in two cases:

    1. The commit that passed is not an ancestor of C. For example, a later commit D has passed with the receipts of C.
    2. The pass is newer than the failure, and tested other inputs. For example, a rollback to A passes, and C then
       reverts B. C runs nothing, so it keeps the pass of A.
    """
    newest: dict[str, CommitResult] = {}  # the newest result of each other commit
    for result in results:
        if result.commit == commit:
            return result if result.failed else None
        is_stored_pass = not result.failed and result.attestation == stored
        if is_stored_pass and not contains(commit, result.commit):
            return None  # case 1
        newest.setdefault(result.commit, result)
    passes = [result for result in newest.values() if not result.failed]
    failures = [result for result in newest.values() if result.failed]
    stored_pass = next((result for result in passes if result.attestation == stored), None)
    for failure in failures[:_COMPARED_FAILURES]:
        is_inherited = _inherits(commit, position, failure, passes, contains)
        if is_inherited and not _is_cleared_by(stored_pass, failure, differ):
            return failure
    return None


def _is_cleared_by(stored_pass: CommitResult | None, failure: CommitResult, differ: Differ) -> bool:
    """Check case 2 of `standing_failure`."""
    if stored_pass is None or not stored_pass.is_newer_than(failure):
        return False
    # A test unit without `dependsOn` keeps its pass when the bad change returns, so the inputs must differ too.
    return differ(stored_pass, failure)


def _inherits(
    commit: str, settled_position: int | None, failure: CommitResult, passes: Iterable[CommitResult], contains: Contains
) -> bool:
    """Return whether a commit follows a failed one, and contains no commit that has passed in between.

    It follows the failed commit if it descends from it, or if the two have diverged and it settled after the failure.
    """
    failed_before_settling = settled_position is not None and failure.position >= settled_position  # higher is older
    if contains(commit, failure.commit):
        later_passes = (each for each in passes if contains(each.commit, failure.commit))
    elif failed_before_settling and not contains(failure.commit, commit):
        # A rebase or squash removes the failed commit from the history, so only the order of deployment remains.
        later_passes = (each for each in passes if each.is_newer_than(failure))
    else:
        return False
    return not any(contains(commit, each.commit) for each in later_passes)


def open_results(commit: str, results: Iterable[CommitResult], contains: Contains) -> list[CommitResult]:
    """Reduce `results` to those that a descendant of `commit` needs for `standing_failure`, newest first.

    Take a history A, B, C, where `commit` is C. If A and C have failed and B has passed, the result is C and B:

    * The failure of A is dropped, because the newest pass, B, descends from it. The failure of C is still "open".
    * The newest pass is kept while a failure is open, because it can clear the failure of a commit that was rebased.

    The other passes are dropped. The reduced list may therefore show a failure that was cleared, but it hides none.
    """
    newest: dict[str, CommitResult] = {}
    for result in results:
        newest.setdefault(result.commit, result)
    failures = [result for result in newest.values() if result.failed]
    if not failures:
        return []
    passes = (result for result in newest.values() if not result.failed)
    last_pass = next((result for result in passes if contains(commit, result.commit)), None)
    if last_pass is None:
        return failures[:_COMPARED_FAILURES]
    unfixed = (failure for failure in failures if not contains(last_pass.commit, failure.commit))
    open_failures = list(islice(unfixed, _COMPARED_FAILURES))
    if not open_failures:
        return []
    return sorted([*open_failures, last_pass], key=lambda result: result.position)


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

    This finds the newest record with a valid summary, and applies the later records to that summary. `source` is the
    path's source environment. `paths` has its name and those of the removed paths, whose records it may continue (see
    `is_record_of`). A summary is valid only if it has the same two, because they determine which records count.
    """
    recent = []
    rejected: tuple[RejectedVersion, ...] = ()
    for record in records:
        recent.append(record)
        summary = record.rollback_summary
        # Compare the sequence too, because a rollback by an older nyl version copies the restored record's summary.
        if summary and (summary.sequence, summary.source, summary.paths) == (record.sequence, source, paths):
            rejected = summary.rejected
            break
    for previous, record in pairwise(reversed(recent)):
        rejected = _rejected_after(record, replaced=Version.of(previous), rejected=rejected)
    return RollbackSummary(recent[0].sequence if recent else 0, source, paths, rejected)


def _rejected_after(
    record: PromotionRecord, replaced: Version, rejected: Iterable[RejectedVersion]
) -> tuple[RejectedVersion, ...]:
    """Return the rejected versions after one more promotion, whose `record` replaces the version `replaced`.

    The promoted version is no longer rejected. A rollback to another commit rejects the replaced commit with any
    values. A rollback to the same commit rejects only the replaced values, until those are promoted again.
    """
    promoted = Version.of(record)
    remaining = tuple(each for each in rejected if not _rejects(each, promoted))
    if not record.rollback or replaced == promoted:
        return remaining
    values = replaced.values_digest if replaced.commit == promoted.commit else None
    reason = record.requested.get("reason", "")
    return (RejectedVersion(replaced.commit, record.sequence, reason, values), *remaining)


def rejecting_rollback(version: Version, summary: RollbackSummary) -> RejectedVersion | None:
    """Return the last rollback from a version, unless the version was promoted again."""
    return next((each for each in summary.rejected if _rejects(each, version)), None)


def _rejects(rejected: RejectedVersion, version: Version) -> bool:
    return rejected.commit == version.commit and rejected.values in (None, version.values_digest)


def is_overridden(rejection: Rejection, record: PromotionRecord) -> bool:
    """Return whether a person accepted this rejection in the promotion `record`. A newer one is not covered."""
    if isinstance(rejection, FailedAttestation):
        attestation = (rejection.scope, rejection.name)
        if not any((entry.scope, entry.name) == attestation for entry in record.ignored_attestations):
            return False
        # An ignored attestation has no time, so only the promotion's evidence shows which failure it saw.
        seen = record.evidence.attestations
        return any((entry.scope, entry.name) == attestation and entry.at == rejection.at for entry in seen)
    if isinstance(rejection, RolledBack):
        rollback = (rejection.environment, rejection.sequence)
        return any((entry.environment, entry.sequence) == rollback for entry in record.overridden_rejections)
    return False  # a record never covers an `UnreadableStage`


def goes_back(commit: str, promoted: str, contains: Contains, default_tips: Callable[[], Iterable[str]]) -> bool | None:
    """Return whether promoting `commit` would undo work of the `promoted` one, or None if ancestry cannot decide.

    If the two have diverged, it does so if `promoted` is on the default branch, whose tips are `default_tips`.
    Otherwise, `promoted` was a hotfix or was rewritten, and the result is None. Two versions of the same commit also
    give None. The caller can then compare the order in which they settled.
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
    # If `later` also repeats the earlier change, it has only moved a file's lines.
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
