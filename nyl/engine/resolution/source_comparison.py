"""Compare the source commit with a deployed commit."""

from enum import Enum, auto
from functools import cached_property

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.manual import OUTAGE
from nyl.core.sentences import Sentence, command
from nyl.engine.prepare.remotes import SourceRemote
from nyl.engine.prepare.runners import ci_run
from nyl.engine.prepare.source_branch import newer_tips
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.resolution.branch_tips import is_tag_checkout
from nyl.engine.resolution.outdated_spec_source import CheckoutSource
from nyl.git.commit_details import parse_commit
from nyl.git.deepening import last_change
from nyl.git.history import is_known_ancestor, precedes, search_history, was_on_branch
from nyl.git.merges import fetch_merge_base
from nyl.git.shallow import boundary
from nyl.project.resources import Environment
from nyl.state.model.commit_message import OPERATION, has_source_override
from nyl.state.store import StateStore


class Follows(Enum):
    """What selects an environment's source commit if the command line does not."""

    PROTECTED_CHECKOUT = auto()
    """The checkout, whose commit must be on a protected branch: the default branch, unless `protectedRefs` is set."""
    ANY_CHECKOUT = auto()
    """The environment sets `allowUnprotectedSource`."""
    REVISION = auto()
    """The branch or tag in `spec.source.revision`."""


class Deployed:
    """A deployed source commit.

    `commit` is in the project's history. `desired` is the commit of nyl's state that records its deployment, and is
    passed as `as_of`. If `desired` is None, an interrupted run deployed the commit, and only its run ref says so.
    """

    def __init__(self, commit: str, store: StateStore, desired: str | None) -> None:
        self.commit = commit
        self.access = store.access
        self.desired = desired

    @property
    def may_be_override(self) -> bool:
        """Whether --source may have selected the commit, which is assumed for an interrupted run. This may fetch."""
        if self.desired is None:
            return True
        transition = last_change(self.access.remote, self.desired, self.access.paths.environment)
        if not transition:
            return False
        message = self.access.message(transition)
        # `nyl recover` records an interrupted run's commit, so the same assumption applies to it.
        return has_source_override(message) or f"{OPERATION}: recover" in message.splitlines()


class _Ancestry(Struct, frozen=True):
    """The result of fetching a deployed commit's history."""

    compared_commit: str
    """The deployed commit, or its base if only the fetch revealed that it is a worktree snapshot."""
    is_source_older: bool | None
    """None if the history is unavailable."""


class _Comparison(Struct, frozen=True, dict=True):
    """Facts about the source `commit` and one deployed commit. Most may fetch, so each is computed on request.

    Suppose that `main` has the commits 1 and 2, commit 2 is deployed, and the source commit is 1. `is_older` is then
    true, and `missing_tips` has commit 2. After `main` is force-pushed back to commit 1, `is_older` is still true, but
    `missing_tips` is empty. The `_ROLLBACK_RULES` decide mainly by these two facts.
    """

    workspace: Workspace
    remote: SourceRemote
    environment: Environment
    spec_source: CheckoutSource
    commit: str
    deployed: Deployed

    def may_undo_newer_spec_source(self) -> bool:
        """Return whether to search the branches for a newer `spec.source`. That may fetch, so most runs skip it."""
        declared = self.spec_source.declared
        if declared.commit:  # Ancestry cannot reveal an outdated pin, because a pin may go back on purpose.
            return True
        if declared.revision and not self.contains_deployed:
            return True
        # The default branch may have pinned the deployed commit since. This checkout lacks the pin, and would undo it.
        return self.spec_source.is_pinned_upstream(self.deployed.commit)

    @cached_property
    def contains_deployed(self) -> bool:
        """Whether the local history shows that the source commit contains the deployed commit."""
        parents = parse_commit(self.commit, self.workspace.objects.read(self.commit)).parents
        return self.deployed.commit in parents or self._source_is_known_to_contain(self.deployed.commit)

    @property
    def may_skip_fetch(self) -> bool:
        """Whether the source commit is a remote tip, and this clone lacks the deployed history to compare it with."""
        if not self.deployed.desired:
            return False  # An interrupted run's changes are not in the state, so `_would_change_nothing` misses them.
        deployed = self.deployed.commit
        is_cut_off = deployed in boundary(self.workspace.repository) or self.workspace.objects.resolve(deployed) is None
        return is_cut_off and self.workspace.watched_refs.is_tip(self.commit)

    @cached_property
    def ancestry(self) -> _Ancestry:
        deployed = self.deployed.commit
        ancestry = _Ancestry(deployed, is_source_older=self._source_is_ancestor_of(deployed))
        # `_source_is_ancestor_of` has fetched the history, so the clone may know more than `contains_deployed` did.
        if self._source_is_known_to_contain(deployed):
            return ancestry
        # A commit that is not in the source's history may be a worktree snapshot, which counts as its base.
        base = self.deployed.access.base_commit(deployed, fetch=True)
        if base == deployed:
            return ancestry
        return _Ancestry(base, is_source_older=base != self.commit and self._source_is_ancestor_of(base))

    @property
    def is_older(self) -> bool | None:
        """Whether the source commit is an ancestor of the deployed commit; None if that history is unavailable."""
        return self.ancestry.is_source_older

    @property
    def is_history_unavailable(self) -> bool:
        return self.is_older is None

    @property
    def is_offline_without_deployed(self) -> bool:
        """Whether a full clone is offline and lacks the deployed commit. The source commit then cannot contain it."""
        is_offline_full_clone = self.workspace.is_local and not self.workspace.repository.is_shallow
        return is_offline_full_clone and self.is_history_unavailable

    @property
    def is_detached(self) -> bool:
        return self.remote.checkout_branch is None

    @property
    def is_detached_outside_ci(self) -> bool:
        return ci_run(self.workspace.environ) is None and self.is_detached

    @cached_property
    def is_on_branch(self) -> bool:
        """Whether the checkout is on a branch, or detached at a branch's tip."""
        return not self.is_detached or self.remote.is_branch_tip(self.commit, self.deployed.desired)

    @property
    def lacks_deployed_commits(self) -> bool:
        """Whether the source commit lacks a deployed commit of its branch, other than after a rebase or an amend."""
        if self._source_is_known_to_contain(self.ancestry.compared_commit):
            return False
        return any(self._lacks_deployed_commits_of(tip) for tip in self.missing_tips)

    def _lacks_deployed_commits_of(self, tip: str) -> bool:
        """Return whether the source commit lacks the newest deployed commit in the history of `tip`."""
        shared = fetch_merge_base(self.remote.refs, tip, self.ancestry.compared_commit)
        if shared is None or search_history(self.remote.refs, shared, [self.commit]):
            return False
        return not self._is_unpushed_rewrite(shared, tip)

    def _is_unpushed_rewrite(self, shared: str, tip: str) -> bool:
        """Return whether the source commit lacks `shared` on purpose, after an amend or a rebase that is not pushed."""
        if not self._may_have_unpushed_commits:
            return False
        if self._source_is_ancestor_of(tip) or self.is_older:
            return False  # A commit that is merely behind has rewritten nothing.
        # A local commit in a clone that has never pulled `shared` is outdated, not a rewrite.
        return was_on_branch(self.workspace.repository, shared, self.missing_tips[tip])

    @property
    def follows(self) -> Follows:
        if self.spec_source.declared.revision is not None:
            return Follows.REVISION
        return Follows.ANY_CHECKOUT if self.environment.allow_unprotected_source else Follows.PROTECTED_CHECKOUT

    @cached_property
    def missing_tips(self) -> dict[str, str]:
        """Tip -> ref, for each tip of the source commit's branch that the source commit does not contain.

        The result is empty if the commit is up to date. Its branch is `spec.source.revision`, a protected branch that
        is ahead of it, or the checkout's branch. With --local, a branch can have both a local and a fetched tip.
        """
        remote = self.remote
        as_of = self.deployed.desired
        revision = self.spec_source.declared.revision
        if revision:
            # If a branch and a tag have this name, the branch comes first.
            preferred_tips = remote.revision_tips(revision, as_of)[:1]
            return {tip: revision for tip in preferred_tips if not self._source_is_known_to_contain(tip)}
        tips: dict[str, str] = {}
        if self.follows is Follows.PROTECTED_CHECKOUT:
            tips = newer_tips(remote, self.environment, self.commit, as_of)
        # `newer_tips` finds only branches that contain the source commit, and an unpushed commit is on none of them.
        if self._may_have_unpushed_commits:
            tips = self._with_tips_of_checkout_branch(tips)
        return {tip: ref for tip, ref in tips.items() if not self._source_is_known_to_contain(tip)}

    def _with_tips_of_checkout_branch(self, tips: dict[str, str]) -> dict[str, str]:
        """Add the tips of the checkout's branch, or of the default branch if the checkout is detached."""
        remote = self.remote
        branch = remote.checkout_branch or remote.default_pattern
        branch_tips = dict.fromkeys(remote.current_tips(branch, as_of=self.deployed.desired), branch)
        # Offline, also use nyl's last fetch of the remote's HEAD, which may be newer than the remote-tracking branch.
        # That tip comes first, because `next_step` names the first tip.
        if self.workspace.is_local and branch == remote.default_pattern:
            last_fetched = dict.fromkeys(remote.known_tips(["HEAD"]), branch)
            return last_fetched | tips | branch_tips
        return tips | branch_tips

    @property
    def _may_have_unpushed_commits(self) -> bool:
        return self.follows is Follows.ANY_CHECKOUT or self.workspace.is_local

    def _source_is_known_to_contain(self, other: str) -> bool:
        return is_known_ancestor(self.workspace.repository, other, self.commit)

    def _source_is_ancestor_of(self, other: str) -> bool | None:
        return precedes(self.workspace.repository, self.remote.refs, self.commit, other, ())

    def next_step(self) -> str:
        """Return the advice for getting a source commit that is not a rollback."""
        if self.follows is Follows.REVISION:
            return "try again"
        if is_tag_checkout(self.workspace, self.remote, self.commit):
            return f"check out a tag that contains {self.ancestry.compared_commit} and try again"
        if self.missing_tips:
            tip = next(iter(self.missing_tips))
            return self.remote.update_step(self.missing_tips[tip], tip)
        if self.workspace.is_local:
            return f"get the deployed commit, for example as a bundle ({OUTAGE}#1-choose-a-clone), and try again"
        return f"run `git merge {self.ancestry.compared_commit}`, push and try again"

    def missing_history_warning(self) -> Diagnostic:
        name = self.environment.name
        return Diagnostic(
            Code.SOURCE_MISSING,
            f"Cannot check for a rollback: {name} was reconciled at commit {self.ancestry.compared_commit}, whose "
            f"history was not found in {self.remote.description}.",
            Sentence(f"if {self.commit} is outdated, run `git pull`, then ", command("reconcile", name)),
            Severity.WARNING,
            name,
        )

    def outdated_spec_source_error(self, ref: str, tip: str, replaced: str) -> NylError:
        relation = f"comes from an outdated `spec.source` (see commit {tip[:12]}) and would replace"
        return self.superseded_error(relation, replaced, self.remote.update_step(ref, tip))

    def superseded_error(self, relation: str, replaced: str, step: str) -> NylError:
        name = self.environment.name
        return NylError(
            Code.SOURCE_SUPERSEDED,
            f"Source commit {self.commit} {relation} {replaced}, at which {name} was already reconciled.",
            Sentence(
                step,
                " (in CI, run the newest commit's job); to roll back on purpose, run ",
                command("reconcile", name, source=self.commit, no_destroy=True),
            ),
            environment=name,
            location=self.environment.location,
        )
