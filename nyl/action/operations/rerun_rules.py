"""Find a workflow run's earlier attempts in an environment's history, and the changes that followed them.

Each transition commit has the URL of the attempt that wrote it, such as `.../runs/42/attempts/1`. A transition may
write only one of the two state refs. Its `Nyl-Read-*` trailers then give its position on the other ref.
"""

from collections.abc import Iterator, Sequence
from itertools import takewhile

from msgspec import Struct

from nyl.state.model.commit_message import ENVIRONMENT, OPERATION, READ_DESIRED, READ_OBSERVED, RUNNER
from nyl.state.storage.history import TransitionCommit

_RECORDING_OPERATIONS = ("verify", "attest", "recover")
"""These record what has happened, so a re-run cannot undo them. `recover` often precedes the retry of a failed run."""


class Rerun(Struct, frozen=True):
    """The history of `environment`, as the attempt at `url` finds it. Each ref's commits are newest first."""

    url: str
    environment: str
    desired: Sequence[TransitionCommit]
    observed: Sequence[TransitionCommit]

    def earlier_attempts(self) -> list[TransitionCommit]:
        """Return the commits that the run's earlier attempts wrote."""
        return [commit for commit in (*self.desired, *self.observed) if self._is_earlier_attempt(commit)]

    def superseding_change(self) -> TransitionCommit | None:
        """Return a change that another run made after an earlier attempt, if there is one."""
        # A workflow that deploys, tests and tears down must remove what this attempt has just created.
        if any(map(self._is_reconcile_by_this_attempt, (*self.desired, *self.observed))):
            return None
        later = (
            *self._after_earlier_attempts(self.observed, other_ref=self.desired, trailer=READ_OBSERVED),
            *self._after_earlier_attempts(self.desired, other_ref=self.observed, trailer=READ_DESIRED),
        )
        return next(filter(self._is_change_by_other_run, later), None)

    def _after_earlier_attempts(
        self, ref: Sequence[TransitionCommit], other_ref: Sequence[TransitionCommit], trailer: str
    ) -> Iterator[TransitionCommit]:
        """Yield a ref's commits since the last one that an earlier attempt wrote or read."""
        written = {commit.commit for commit in ref if self._is_earlier_attempt(commit)}
        read = {commit.record.trailers.get(trailer) for commit in other_ref if self._is_earlier_attempt(commit)}
        known = written | read
        if known:
            yield from takewhile(lambda commit: commit.commit not in known, ref)

    def _is_earlier_attempt(self, commit: TransitionCommit) -> bool:
        is_other_attempt = self._is_from_this_run(commit) and not self._is_from_this_attempt(commit)
        return self._concerns_environment(commit) and is_other_attempt

    def _is_reconcile_by_this_attempt(self, commit: TransitionCommit) -> bool:
        is_reconcile = commit.record.trailers.get(OPERATION) == "reconcile"
        return self._concerns_environment(commit) and self._is_from_this_attempt(commit) and is_reconcile

    def _is_change_by_other_run(self, commit: TransitionCommit) -> bool:
        only_records = commit.record.trailers.get(OPERATION) in _RECORDING_OPERATIONS
        return self._concerns_environment(commit) and not self._is_from_this_run(commit) and not only_records

    def _concerns_environment(self, commit: TransitionCommit) -> bool:
        return commit.record.trailers.get(ENVIRONMENT) == self.environment  # Environments can share a ref.

    def _is_from_this_attempt(self, commit: TransitionCommit) -> bool:
        return commit.record.trailers.get(RUNNER) == self.url

    def _is_from_this_run(self, commit: TransitionCommit) -> bool:
        return _without_attempt(commit.record.trailers.get(RUNNER, "")) == _without_attempt(self.url)


def _without_attempt(url: str) -> str:
    return url.partition("/attempts/")[0]
