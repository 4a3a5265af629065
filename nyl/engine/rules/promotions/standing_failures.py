"""Decide whether a failed test still applies to a commit, so that it must not be promoted.

If commit B fails a test in staging, `standing_failure` rejects B. It also rejects B's descendants, until one of them
passes. Each promotion stores the list from `results_to_keep`, so that the next one need not read the whole history.
"""

from collections.abc import Callable, Iterable
from itertools import islice

from msgspec import Struct

from nyl.engine.rules.promotions.versions import Contains
from nyl.state.model.attestations import Attestation, AttestationResult

_COMPARED_FAILURES = 20
"""The number of failed commits to compare with a commit that has no result. Each comparison may fetch history."""

Differ = Callable[["CommitResult", "CommitResult"], bool]
"""Returns whether two results are known to have tested different inputs."""


class CommitResult(Struct, frozen=True):
    """An attestation result and the commit that was tested."""

    commit: str
    attestation: Attestation
    age: int
    """The result's position in the environment's history. Higher is older. Negative if it is only on a run ref."""

    @property
    def failed(self) -> bool:
        """Whether the result is `fail`."""
        return self.attestation.result is AttestationResult.FAIL

    @property
    def is_on_run_ref(self) -> bool:
        """Whether the result is only in a run's checkpoint, and not yet in the history."""
        return self.age < 0

    def is_newer_than(self, other: CommitResult) -> bool:
        """Return whether this result was recorded after another."""
        return self.age < other.age


def standing_failure(
    commit: str,
    stored: Attestation | None,
    settled_age: int | None,
    results: Iterable[CommitResult],
    contains: Contains,
    differ: Differ = lambda _a, _b: False,
) -> CommitResult | None:
    """Return the `fail` that applies to a commit. `results` are one environment's, for one attestation, newest first.

    Suppose that `commit` is C, and its ancestor B has failed. If C was tested, its newest result decides. Otherwise C
    inherits the failure of B, unless a commit between them has passed.

    `contains(x, y)` is whether commit y is in the history of x. If the environment has settled on C, `settled_age` is
    the `age` of that version, and `stored` is the test result in that version. Otherwise both are None. A result stays
    until the test runs again, so `stored` may come from a test of another commit.
    """
    newest_by_commit: dict[str, CommitResult] = {}
    for result in results:
        if result.commit == commit:
            return result if result.failed else None
        # Suppose that a later commit D passes, and then C is deployed with the same inputs. No test runs, so C keeps
        # the pass of D. That pass counts for C although D is not its ancestor, because it tested the same resources.
        is_stored_pass = not result.failed and result.attestation == stored
        if is_stored_pass and not contains(commit, result.commit):
            return None
        newest_by_commit.setdefault(result.commit, result)
    passes = [result for result in newest_by_commit.values() if not result.failed]
    failures = [result for result in newest_by_commit.values() if result.failed]
    stored_pass = next((result for result in passes if result.attestation == stored), None)
    for failure in failures[:_COMPARED_FAILURES]:
        is_inherited = _inherits(commit, settled_age, failure, passes, contains)
        if is_inherited and not _is_cleared_by(stored_pass, failure, differ):
            return failure
    return None


def _is_cleared_by(stored_pass: CommitResult | None, failure: CommitResult, differ: Differ) -> bool:
    """Return whether a stored pass clears a failure, because it is newer and tested other inputs.

    Take a history A, B, C. B fails, and a rollback to A passes. If deploying C runs no test, C keeps the pass of A:

    * If C reverts B, the test unit has the inputs of A, which differ from those that failed. The pass clears C.
    * If the test unit lacks `dependsOn`, it has the same inputs for A, B and C. C may have the bug, and is not cleared.
    """
    return stored_pass is not None and stored_pass.is_newer_than(failure) and differ(stored_pass, failure)


def _inherits(
    commit: str, settled_age: int | None, failure: CommitResult, passes: Iterable[CommitResult], contains: Contains
) -> bool:
    """Return whether `commit` comes after a failed commit, and contains no commit that has passed since."""
    failed_before_settling = settled_age is not None and failure.age >= settled_age  # A higher age is earlier.
    if contains(commit, failure.commit):
        later_passes = (each for each in passes if contains(each.commit, failure.commit))
    elif failed_before_settling and not contains(failure.commit, commit):
        # The two commits have diverged, as after a rebase or squash, so only the order of deployment relates them.
        later_passes = (each for each in passes if each.is_newer_than(failure))
    else:
        return False
    return not any(contains(commit, each.commit) for each in later_passes)


def results_to_keep(commit: str, results: Iterable[CommitResult], contains: Contains) -> list[CommitResult]:
    """Reduce `results` to those that a descendant of `commit` needs for `standing_failure`, newest first.

    Take a history A, B, C, where `commit` is C. If A and C have failed and B has passed, the result is C and B:

    * The failure of A is dropped, because the newest pass, B, descends from it. The failure of C is kept.
    * The newest pass is kept along with any failure, because it can clear the failure of a commit that was rebased.

    The other passes are dropped. The reduced list may therefore show a cleared failure, but never hides a failure.
    """
    newest_by_commit: dict[str, CommitResult] = {}
    for result in results:
        newest_by_commit.setdefault(result.commit, result)
    failures = [result for result in newest_by_commit.values() if result.failed]
    if not failures:
        return []
    passes = (result for result in newest_by_commit.values() if not result.failed)
    last_pass = next((result for result in passes if contains(commit, result.commit)), None)
    if last_pass is None:
        return failures[:_COMPARED_FAILURES]
    unfixed = (failure for failure in failures if not contains(last_pass.commit, failure.commit))
    kept_failures = list(islice(unfixed, _COMPARED_FAILURES))
    if not kept_failures:
        return []
    return sorted([*kept_failures, last_pass], key=lambda result: result.age)
