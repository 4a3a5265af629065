"""Decide which of a unit's planned destructions a person has approved by merging a pull request.

nyl posts each pull request's plan as a comment. The comment divides a unit's destructions into the pull request's
*own*, and the *pending* ones, which the base branch plans too. A merge approves only its own, and only once:

* Pull request 1 deletes a volume, and its merge approves that. The run that deploys it *uses up* the comment. If a
  rollback restores the volume, the second deletion waits.
* Pull request 2 edits the module's README while that deletion waits. Its comment lists the deletion as pending, and
  approves nothing.
* Pull request 3 replaces a server, and 4 changes that server's image before 3 is deployed. They approve the replacement
  together: 3 has caused it, and 4 has shown its final values.
* Auto-merge is enabled for pull request 5 before its comment shows a deletion, so no person has consented to that
  *loss*. The comment approves only the changes that lose no data, and the losses that it showed before the consent.

`approved_destructions` is the entry point. A `ShownUnit` is a set of one unit's destructions, from a comment or a plan.
`a | b` is the union of two such sets, and `a.covers(b)` tests for a superset.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from enum import StrEnum
from itertools import takewhile

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.model.results import Action, PendingDestructions
from nyl.engine.model.traits import presumed_traits
from nyl.engine.rules.plans.lost_resources import data_losses
from nyl.engine.rules.plans.reviewed_plan import Sha256Digest, ShownUnit
from nyl.units.outcomes import ResourceAction, ResourceChange

_NOTHING = ShownUnit()
Change = ResourceChange | Action | Sha256Digest
"""A change to one resource, `Action.TEARDOWN`, or the digest of a destructive plan that lists no resources.

A replacement is the same change whatever its new values.
"""


class Commit(Struct, frozen=True):
    """A commit on the branch, with its time in seconds since the epoch."""

    id: str
    time: int


class UnitRun(Struct, frozen=True):
    """A recorded execution or teardown of the unit. `source` is its commit, if the environment follows the branch."""

    time: float
    source: str | None = None
    is_override: bool = False
    """Whether --source or --worktree selected the version, as in a rollback."""
    has_failed: bool = False
    execution_key: str | None = None
    states: frozenset[str] = frozenset()
    """The commits of nyl's state that include this run's result. A plan that read one of them came after the run."""

    @property
    def may_be_retried(self) -> bool:
        """Whether the branch's next deployment retries this run."""
        return self.has_failed and not self.is_override


class PlanComment(Struct, frozen=True):
    """The unit's part in the plan comment of the merged pull request `number`."""

    number: int
    own: ShownUnit = _NOTHING
    """The displayed destructions that the pull request causes."""
    pending: PendingDestructions | None = None
    """The displayed destructions that its base branch planned too, with the base's commit and execution key."""
    inputs: str | None = None
    """The digest of the unit's inputs."""
    targets: Mapping[str, str] = {}
    """A digest of each replacement's new values, by address."""
    on_base: bool = False
    """Whether the unit is the same as on the base branch, so that the pull request causes none of its changes."""
    is_uncompared: bool = False
    """Whether the unit could not be compared with the base branch, so that it is unknown what causes its changes."""
    unconsented: frozenset[Change] = frozenset()
    """The losses that it first showed after a person had last consented to the merge. All of them, if no one has."""
    is_merge_unread: bool = False
    """Whether it could not be read how the pull request was merged, so that a person may have consented after all."""
    overwritten_by: frozenset[int | None] = frozenset()
    """The later pull requests that reverted or rewrote some of its lines. None stands for a direct push."""


class Destruction(Struct, frozen=True):
    """All destructive changes in a unit's fresh plan. `names` are the unit's current and previous names."""

    changes: ShownUnit
    names: frozenset[str]
    inputs: frozenset[str] = frozenset()
    """The digests that identify the unit's inputs in the plan."""
    targets: Mapping[str, str] = {}
    """A digest of each replacement's new values, by address."""
    kind: str = ""
    """The unit's kind, such as `OpenTofu`."""

    def matching(self, shown: ShownUnit, comment: PlanComment) -> ShownUnit:
        """Return `shown` without the replacements whose new values differ between the comment and this plan.

        For example, a comment that replaces a server with image A does not approve replacing it with image B.
        """
        # Equal inputs suffice. The values can still differ, as when the comment showed a provisional plan.
        if comment.inputs in self.inputs:
            return shown
        equal_digests = comment.targets.items() & self.targets.items()
        with_same_values = {address for address, _ in equal_digests}

        def matches(change: ResourceChange) -> bool:
            return change.action is not ResourceAction.REPLACE or change.address in with_same_values

        return replace(shown, resources=tuple(filter(matches, shown.resources)))

    def without_data_loss(self, shown: ShownUnit) -> ShownUnit:
        """Return `shown` without a teardown, and without the changes that can lose data, such as deleting a volume."""
        if shown.action == Action.TEARDOWN:
            return _NOTHING
        # Comments from some versions of nyl do not say which resources are volumes, so also check the fresh plan.
        lost = data_losses(self.kind, (*shown.resources, *self.changes.resources))
        # The result omits `change_digest`, which stands for destructions that are not listed and may all lose data.
        return ShownUnit(resources=tuple(change for change in shown.resources if change not in lost))

    def losses(self, shown: ShownUnit) -> frozenset[Change]:
        """Return the changes in `shown` that can lose data, which a merge approves only with a person's consent."""
        harmless = self.without_data_loss(ShownUnit(resources=shown.resources))
        return frozenset(changes_in(shown)).difference(harmless.resources)

    def stateless_replacements(self) -> ShownUnit:
        """Return the planned replacements of Terraform resources that contain no data, such as `terraform_data`.

        They need no comment if a person deploys a chosen commit. `--no-destroy` allows them too, because a rollback
        that stopped at them would leave the failed version deployed.
        """
        if not presumed_traits(self.kind).has_terraform_plan or self.changes.action == Action.TEARDOWN:
            return _NOTHING
        allowed = self.without_data_loss(self.changes).resources
        return ShownUnit(resources=tuple(change for change in allowed if change.action is ResourceAction.REPLACE))


class Objection(StrEnum):
    """Why a comment does not approve a destruction that it displays."""

    ON_BASE = "its changes were already pending on the base branch"
    PENDING = "some of its destructions were already pending on the base branch"
    UNCOMPARED = "the unit could not be compared with the base branch"
    OTHER_VALUES = "it showed a replacement with other values"
    UNATTENDED = "the merge was automatic, and no person approved or requested it after the comment showed the loss"
    MERGE_UNREAD = "nyl could not read whether a person merged it after the comment showed the loss"
    OVERWRITTEN = "a later commit changed the same lines"


class CommentApproval(Struct, frozen=True):
    """The approved destructions. `counted` and `objections` have the numbers of pull requests, newest first."""

    changes: ShownUnit
    counted: tuple[int, ...]
    objections: tuple[tuple[int, Objection], ...]
    """Empty if every planned destruction is approved."""


class _NewerComments:
    """What the comments read so far, from newest to oldest, mean for an older one.

    In the module's example, the comment of 3 shows outdated values, and 4 may have rewritten its lines. It still
    approves the replacement, because the comment of 4 lists that as pending, with the values that are now planned.
    """

    def __init__(self, planned: Destruction) -> None:
        self._planned = planned
        self._pulls_not_changing_unit = set[int]()
        """The pull requests that leave the unit as it is on their base, and so cannot have undone an older change."""
        self._pulls_listing_as_pending = defaultdict[ResourceChange, set[int]](set)
        """In the example, the server's replacement -> {4}."""
        self._reviewed_with_final_values = set[ResourceChange]()
        """The pending changes that a newer comment showed as they are planned now, such as that replacement."""

    def add(self, comment: PlanComment, pending: ShownUnit) -> None:
        """Remember a comment and its `pending` destructions, before the next older comment is read."""
        reviewed, _ = _reviewed_changes(self._planned, comment, pending, self._overwriters_of(comment))
        self._reviewed_with_final_values.update(reviewed.resources)
        for change in pending.resources:
            self._pulls_listing_as_pending[change].add(comment.number)
        if comment.on_base:
            self._pulls_not_changing_unit.add(comment.number)

    def approved_by(self, older: PlanComment, own: ShownUnit) -> tuple[ShownUnit, list[Objection]]:
        """Return which of its `own` destructions an older comment approves, and the objections to the others."""
        overwriters = self._overwriters_of(older)
        reviewed, objections = _reviewed_changes(self._planned, older, own, overwriters)
        # A newer comment can confirm a change's values, but cannot make up for a missing consent.
        consented = _with_consent(older, own)
        confirmed = tuple(change for change in consented.resources if self._is_confirmed_later(change, overwriters))
        return reviewed | ShownUnit(resources=confirmed), objections

    def _overwriters_of(self, comment: PlanComment) -> frozenset[int | None]:
        """Return the later merges and pushes that may have undone a pull request's change to the unit."""
        return comment.overwritten_by - self._pulls_not_changing_unit

    def _is_confirmed_later(self, change: ResourceChange, overwriters: Set[int | None]) -> bool:
        """Return whether a newer comment showed the final values of `change`, like pull request 4 in the example."""
        # A pull request that lists a destruction as pending has neither undone it nor caused it again.
        may_have_undone_it = overwriters - self._pulls_listing_as_pending[change]
        return not may_have_undone_it and change in self._reviewed_with_final_values


def approved_destructions(
    planned: Destruction,
    commits: Sequence[Commit],
    runs: Sequence[UnitRun],
    comments_of: Callable[[str], Iterable[PlanComment]],
) -> CommentApproval:
    """Return the destructions that merges have approved. The branch's `commits` and the unit's `runs` are newest first.

    `comments_of` returns the comments of the pull request that a commit merged. Older commits are skipped once every
    planned destruction is approved.
    """
    approved = _NOTHING
    counted = list[int]()
    objections = list[tuple[int, Objection]]()
    newer_comments = _NewerComments(planned)

    for commit in undeployed_commits(commits, runs):
        for comment in comments_of(commit.id):
            own, pending = _own_and_pending(comment, commits, runs)
            changes, own_objections = newer_comments.approved_by(comment, own)
            if changes != _NOTHING:
                approved |= changes
                counted.append(comment.number)
            for objection in (*_why_not_own(comment, pending), *own_objections):
                objections.append((comment.number, objection))
            newer_comments.add(comment, pending)
        if approved.covers(planned.changes):
            return CommentApproval(approved, tuple(counted), ())
    return CommentApproval(approved, tuple(counted), tuple(objections))


def changes_in(shown: ShownUnit) -> tuple[Change, ...]:
    """Return the unit's teardown or the digest of its unlisted destructions, if any, and then the listed changes."""
    if shown.action == Action.TEARDOWN:
        return (Action.TEARDOWN, *shown.resources)
    if shown.change_digest is not None:
        return (shown.change_digest, *shown.resources)
    return shown.resources


def undeployed_commits(commits: Sequence[Commit], runs: Sequence[UnitRun]) -> Sequence[Commit]:
    """Return the newest commits, whose comments no run has used up. Both arguments are newest first.

    A run uses up the comments of its commit and of all older commits. If the commits are C, B and A, and a run has
    deployed B, the result is C. After a rollback to A, the comments of B remain used up.
    """
    final_runs = _without_runs_awaiting_retry(commits, runs)
    undeployed_count = min((_count_newer_commits(commits, run) for run in final_runs), default=len(commits))
    return commits[:undeployed_count]


def _without_runs_awaiting_retry(commits: Sequence[Commit], runs: Sequence[UnitRun]) -> Sequence[UnitRun]:
    """Drop the latest runs that failed and were not rolled back, because their retry still needs the comments.

    Suppose that the runs of commits C and B failed, and that of A succeeded. The result starts at the run of A. If
    a later run deploys A again, C was rolled back, so its run stays, as do all earlier runs.
    """
    # Go back in time to the first run that stays. A position is 0 at the branch's tip, and higher for older commits.
    later_run_position = 0
    for index, run in enumerate(runs):
        position = _count_newer_commits(commits, run)
        was_rolled_back = later_run_position > position  # the run after this one deployed an older commit
        if was_rolled_back or not run.may_be_retried:
            return runs[index:]
        later_run_position = position
    return ()


def _count_newer_commits(commits: Sequence[Commit], run: UnitRun) -> int:
    """Count the commits after a run's source commit, or after its time if that commit is not on the branch."""
    by_time = len(list(takewhile(lambda commit: commit.time > run.time, commits)))
    ids = [commit.id for commit in commits]
    if run.source not in ids:
        return by_time
    by_source = ids.index(run.source)
    # Suppose that the run of B is killed, so that `runs` lacks it, and a rollback then deploys A. B may have been
    # deployed, so its comment must not count again. A rollback therefore also uses up all commits before its time.
    return min(by_source, by_time) if run.is_override else by_source


def _own_and_pending(
    comment: PlanComment, commits: Sequence[Commit], runs: Sequence[UnitRun]
) -> tuple[ShownUnit, ShownUnit]:
    """Return a comment's own and pending destructions.

    If the base has been deployed since the comment was written, its replacements are done. If the fresh plan replaces
    the same resource again, the pull request is the cause, so the pending replacements count as its own.
    """
    pending = comment.pending
    if pending is None:
        return comment.own, _NOTHING
    if not _is_base_deployed(pending, commits, runs):
        return comment.own, ShownUnit(resources=pending.resources)
    replaced = tuple(each for each in pending.resources if each.action is ResourceAction.REPLACE)
    # Deletions stay pending, because a resource can be deleted a second time only if someone has restored it.
    deleted = tuple(each for each in pending.resources if each.action is ResourceAction.DELETE)
    return comment.own | ShownUnit(resources=replaced), ShownUnit(resources=deleted)


def _is_base_deployed(pending: PendingDestructions, commits: Sequence[Commit], runs: Sequence[UnitRun]) -> bool:
    """Return whether the base's work was deployed after the comment's plan, and not rolled back."""
    last_run = next((run for run in runs if not run.may_be_retried), None)
    if last_run is None or last_run.is_override:
        return False
    # `pending.state` is the commit of nyl's state that the comment's plan read.
    ran_before_plan = pending.state in last_run.states
    if ran_before_plan:
        return False
    # If the base commit did not change the unit, the unit last ran from an older commit, but with the same key.
    if pending.execution_key is not None and pending.execution_key == last_run.execution_key:
        return True
    ids = [commit.id for commit in commits]
    if last_run.source not in ids:
        return False
    deployed_ids = ids[ids.index(last_run.source) :]
    return pending.base in deployed_ids


def _reviewed_changes(
    planned: Destruction, comment: PlanComment, displayed: ShownUnit, overwriters: Set[int | None]
) -> tuple[ShownUnit, list[Objection]]:
    """Return the displayed changes that were reviewed as they are planned now, and the objections to the others."""
    objections = []
    reviewed = planned.matching(displayed, comment)
    if reviewed != displayed:
        objections.append(Objection.OTHER_VALUES)
    consented = _with_consent(comment, reviewed)
    if consented != reviewed:
        objections.append(Objection.MERGE_UNREAD if comment.is_merge_unread else Objection.UNATTENDED)
        reviewed = consented
    if overwriters and reviewed != _NOTHING:
        objections.append(Objection.OVERWRITTEN)
        reviewed = _NOTHING
    return reviewed, objections


def _with_consent(comment: PlanComment, shown: ShownUnit) -> ShownUnit:
    """Return `shown` without the losses that lack a person's consent. A teardown is approved whole or not at all."""
    if comment.unconsented.isdisjoint(changes_in(shown)):
        return shown
    if shown.action == Action.TEARDOWN:
        return _NOTHING
    resources = tuple(change for change in shown.resources if change not in comment.unconsented)
    digest = None if shown.change_digest in comment.unconsented else shown.change_digest
    return replace(shown, resources=resources, change_digest=digest)


def _why_not_own(comment: PlanComment, pending: ShownUnit) -> list[Objection]:
    if comment.on_base:
        return [Objection.ON_BASE]
    if comment.is_uncompared:
        return [Objection.UNCOMPARED]
    return [Objection.PENDING] if pending.resources else []
