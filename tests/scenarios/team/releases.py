"""Determine the release that a rollback must restore, from the jobs that changed an environment's resources."""

from tests.scenarios.team.records import Commit, Deployment


class Releases:
    """An environment's releases in the order of their deployment, without those that were rolled back."""

    def __init__(self, environment: str, first: Commit) -> None:
        self.is_restored = False
        """Whether a rollback has deployed the live release. Another one may then only finish that work."""
        self._environment = environment
        self._commits = [first]

    def record(self, job: Deployment) -> None:
        """Record a job that changed a resource."""
        commits = self._commits
        is_rollback = job.is_chosen and commits[-1].is_after(job.commit)
        while is_rollback and commits[-1].is_after(job.commit):
            commits.pop()
        is_new = commits[-1].resources != job.commit.resources
        if is_new:
            commits.append(job.commit)
        if is_new or is_rollback:
            self.is_restored = is_rollback

    def rollback_target(self) -> Commit:
        """Return the last release that worked before the live one, or the live one if no other may be restored."""
        *earlier, live = self._commits
        if self.is_restored:
            return live
        return next(filter(self._works, reversed(earlier)), live)

    def _works(self, commit: Commit) -> bool:
        # A failing version of `app` fails only in `prod`.
        return not commit.failing or (self._environment, commit.failing) == ("dev", ["app"])
