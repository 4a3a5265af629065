"""Stop a late CI job whose checkout has an outdated `spec.source`.

An Environment can *pin* the commit to deploy, with `spec.source.commit`, `spec.source.revision` or a promotion path.
Suppose that commit 1 on `main` pins `v5`, and commit 2 rolls back by pinning `v4`. If the job of commit 1 runs last, it
would deploy `v5` again, which looks like an ordinary upgrade from `v4`. `check_spec_source` therefore also reads
`spec.source` at the tip of `main`. It stops the job, because that newer `spec.source` pins the deployed commit.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.source_commit.source_comparison import SourceComparison
from nyl.project.resources import EnvironmentSource
lazy from nyl.git.merges import fetch_merge_base


def check_spec_source(spec_source: SpecSourceHistory, comparison: SourceComparison) -> Diagnostic | None:
    """Raise NYL-SOURCE-SUPERSEDED if a branch has a newer `spec.source`, and the job would undo its deployment.

    `comparison.commit` is the job's source commit (`v5`), and `comparison.deployed.commit` is the deployed one (`v4`).
    If the check needs the deployed commit's history and cannot fetch it, a warning is returned.
    """
    deployed = comparison.deployed
    # Searching the branches may need a fetch, so skip the search if the job cannot undo anything.
    if deployed.commit == comparison.commit or not _may_undo_newer_spec_source(spec_source, comparison):
        return None
    warning = None
    for ref, tip, newer_pin in spec_source.newer_on_branches(as_of=deployed.state_commit):
        if newer_pin == deployed.commit:
            raise _outdated_error(comparison, ref, tip, deployed.commit)
        ancestry = comparison.ancestry  # This fetches the deployed commit's history.
        deployed_base = ancestry.commit  # If --worktree made the deployed commit, this is the checked-out commit.
        # Also stop if the job would go back to an ancestor of the deployed commit, whatever the branch pins now.
        if ancestry.is_source_older or newer_pin == deployed_base:
            raise _outdated_error(comparison, ref, tip, deployed_base)
        if ancestry.is_unavailable:
            warning = comparison.missing_history_warning()
    return warning


def _may_undo_newer_spec_source(spec_source: SpecSourceHistory, comparison: SourceComparison) -> bool:
    # If the checkout has a revision or a commit, even an upgrade may undo a newer pin, as with `v5` and `v4` above.
    if spec_source.declared.revision or spec_source.declared.commit:
        return True
    # If the default branch now pins the deployed commit, a checkout without that pin would replace the commit.
    return spec_source.is_pinned_upstream(comparison.deployed.commit)


def _outdated_error(comparison: SourceComparison, ref: str, tip: str, deployed_commit: str) -> NylError:
    relation = f"comes from an outdated `spec.source` (see commit {tip[:12]}) and would replace"
    return comparison.superseded_error(relation, deployed_commit, comparison.remote.update_step(ref, tip))


class SpecSourceHistory(Struct, frozen=True):
    """Reads an environment's `spec.source` at other commits, and compares it with the checkout's."""

    workspace: Workspace
    remote: SourceRemote
    environment: str
    declared: EnvironmentSource
    """The checkout's `spec.source`."""
    promoted_commits: Mapping[str, str]
    """The commit that each promotion path pins."""

    def newer_on_branches(self, as_of: str | None) -> Iterator[tuple[str, str, str | None]]:
        """Yield `(ref, tip, pinned commit or None)` for each branch whose `spec.source` is newer than the checkout's.

        The default branch is searched first, and then the checkout's branch. If a tip is the checked-out commit, the
        search ends, because the checkout is up to date. `as_of` is the commit of nyl's state that the job has read.
        Tips that were fetched before that read are fetched again.
        """
        head = self.workspace.head
        if head is None:
            return
        for ref in filter(None, (self.remote.default_pattern, self.remote.checkout_branch)):
            for tip in self.remote.current_tips(ref, as_of=as_of):
                if tip == head:
                    return
                at_tip = self._declared_at(tip)
                if at_tip is None or at_tip == self.declared:
                    continue
                # The tip's value is the newer one if the checkout still has the value from the merge base.
                base = fetch_merge_base(self.remote.refs, head, tip) or head
                if self._declared_at(base) == self.declared:
                    yield ref, tip, self._pinned_commit(at_tip)

    def is_pinned_upstream(self, commit: str) -> bool:
        """Return whether the default branch pins a commit, if this command has fetched that branch."""
        for tip in self.remote.fetched_tips(["HEAD"]):
            if tip == self.workspace.head:
                continue
            source = self._declared_at(tip)
            if source is not None and self._pinned_commit(source) == commit:
                return True
        return False

    def _pinned_commit(self, source: EnvironmentSource) -> str | None:
        if source.promotion_path:
            return self.promoted_commits.get(source.promotion_path)
        if source.commit or source.revision is None:
            return source.commit
        try:
            return self.remote.revision(source.revision)
        except NylError as error:
            if error.diagnostic.code is Code.REMOTE_UNAVAILABLE:
                raise
            return None  # A typo in a newer commit must not stop this one.

    def _declared_at(self, commit: str) -> EnvironmentSource | None:
        with suppress(NylError):
            for environment in self.workspace.environments_at(commit):
                if environment.name == self.environment:
                    return environment.source
        return None
