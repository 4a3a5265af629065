"""Compare a run's source commit with a deployed commit, and fetch the deployed history only on request.

Suppose that `main` has the commits 1 and 2, commit 2 is deployed, and a late job has cloned only commit 1.
`contains_deployed` is false without a fetch. Reading `ancestry` fetches commit 2's history, and finds commit 1 older.

A commit that --worktree made from uncommitted files is on no branch. It counts as its *base*, the checked-out commit.
"""

from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.engine.prepare.repository.remotes import SourceRemote
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.git.commit_details import parse_commit
from nyl.git.deepening import last_change
from nyl.git.history import is_known_ancestor, precedes
from nyl.project.resources import Environment
from nyl.state.model.commit_message import OPERATION, has_source_override
from nyl.state.store import StateStore


class Deployed:
    """A deployed source commit. `state_commit` records it in nyl's state, and is None if its run died."""

    def __init__(self, commit: str, store: StateStore, state_commit: str | None) -> None:
        self.commit = commit
        self.access = store.access
        self.state_commit = state_commit

    @property
    def may_be_override(self) -> bool:
        """Whether --source may have selected the commit. This may fetch."""
        if self.state_commit is None:  # A dead run has no transition commit that could rule it out.
            return True
        transition = last_change(self.access.remote, self.state_commit, self.access.paths.environment)
        if not transition:
            return False
        message = self.access.message(transition)
        # `nyl recover` records a dead run's commit, so its message cannot rule out --source either.
        return has_source_override(message) or f"{OPERATION}: recover" in message.splitlines()


class DeployedAncestry(Struct, frozen=True):
    """The result of fetching the history of `commit`. If that is unavailable, `is_source_older` is false."""

    commit: str
    is_source_older: bool
    is_unavailable: bool


class SourceComparison(Struct, frozen=True, dict=True):
    """An environment's source `commit`, and one commit that is `deployed` to it."""

    workspace: Workspace
    remote: SourceRemote
    environment: Environment
    commit: str
    deployed: Deployed

    def source_contains(self, other: str) -> bool:
        """Return whether the history that is fetched so far shows that the source commit contains `other`."""
        return is_known_ancestor(self.workspace.repository, other, self.commit)

    @cached_property
    def contains_deployed(self) -> bool:
        """Whether the source commit is known to contain the deployed commit, without a fetch."""
        # Even in a shallow clone, the commit object lists its parents.
        parents = parse_commit(self.commit, self.workspace.objects.read(self.commit)).parents
        return self.deployed.commit in parents or self.source_contains(self.deployed.commit)

    @cached_property
    def ancestry(self) -> DeployedAncestry:
        """Fetch the deployed commit's history, and look for the source commit in it."""
        deployed = self.deployed.commit
        ancestry = self.fetch_ancestry(deployed)
        if self.source_contains(deployed):
            return ancestry
        # --worktree may have made a commit that is not in the source commit's history.
        base = self.deployed.access.base_commit(deployed, fetch=True)
        if base == deployed:
            return ancestry
        if base == self.commit:
            return DeployedAncestry(base, is_source_older=False, is_unavailable=False)
        return self.fetch_ancestry(base)

    def fetch_ancestry(self, other: str) -> DeployedAncestry:
        """Fetch the history of `other`, and look for the source commit in it."""
        found = precedes(self.workspace.repository, self.remote.refs, self.commit, other, refs=())
        return DeployedAncestry(other, is_source_older=bool(found), is_unavailable=found is None)

    def missing_history_warning(self) -> Diagnostic:
        """Warn that the deployed history is unavailable. An error would let a lost commit stop every run."""
        name = self.environment.name
        return Diagnostic(
            Code.SOURCE_MISSING,
            f"Cannot check for a rollback: {name} was reconciled at commit {self.ancestry.commit}, whose "
            f"history was not found in {self.remote.description}.",
            Sentence(f"if {self.commit} is outdated, run `git pull`, then ", command("reconcile", name)),
            Severity.WARNING,
            name,
        )

    def superseded_error(self, relation: str, deployed_commit: str, fix: str) -> NylError:
        """Build the error for a source commit that has a `relation`, such as "is older than", to a deployed one."""
        name = self.environment.name
        return NylError(
            Code.SOURCE_SUPERSEDED,
            f"Source commit {self.commit} {relation} {deployed_commit}, at which {name} was already reconciled.",
            Sentence(
                fix,
                " (in CI, run the newest commit's job); to roll back on purpose, run ",
                command("reconcile", name, source=self.commit, no_destroy=True),
            ),
            environment=name,
            location=self.environment.location,
        )
