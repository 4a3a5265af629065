"""Find the work in a clone's *local copy* of a state that the remote lacks.

During an outage, `nyl reconcile --local` commits to the clone's own state refs, and leaves its run refs there too.
`local_work` compares these refs' commits, or *tips*, with the remote's. `check_published` uses it to stop every
command that uses the remote, until `nyl state publish` pushes the work or `nyl state reset` drops it.

`access` reads the state on the remote, and `access.repository` is the clone.
"""

from collections.abc import Mapping

from msgspec import Struct

from nyl.git.history import is_ancestor
from nyl.git.local_refs import list_refs
from nyl.git.repository import Repository
from nyl.state.model.coordination import Lease
from nyl.state.model.lease import LeaseAssessment, LeaseAvailability, assess_lease, breaks_of
from nyl.state.model.refs import RunRefKind, StateRefs
from nyl.state.model.snapshot import RunRef
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
lazy from nyl.state.storage.errors import local_lease_unavailable, unpublished


class LocalWork(Struct, frozen=True):
    """An environment's local commits and runs that the remote lacks."""

    tips: RefTips
    """The environment's refs in the local repository."""
    ahead: Mapping[str, str] = {}
    """State ref -> tip, for refs with unpublished commits."""
    claim: LeaseAssessment | None = None
    """The assessment of the local lease: which run has it, and whether it is alive. None without a lease or run."""
    lease: Lease | None = None
    runs: Mapping[str, RunRef] = {}
    """The local runs whose results are not in a state commit yet. While a run may be alive, that is all of them."""

    @property
    def is_nothing(self) -> bool:
        """Whether the remote has everything."""
        return not self.ahead and not self.runs


def local_ref_tips(repository: Repository, refs: StateRefs) -> RefTips:
    """Return the environment's refs in the local repository, whatever created them."""
    all_refs = list_refs(repository, f"{refs.coordination_folder}/", *refs.state)
    return RefTips(refs, {ref: commit for ref, commit in all_refs.items() if refs.is_own(ref)})


def check_published(access: StateAccess) -> None:
    """Raise NYL-STATE-UNPUBLISHED if the local copy has work that the remote lacks.

    Contacts the remote only if the tips that this clone has last seen there lack that work.
    """
    if local_work(access, access.seen.remembered_tips()).is_nothing:
        return
    fetched = access.fetch_tips()
    access.seen.check(fetched.commits)  # Raises if the remote has lost commits.
    work = local_work(access, fetched.commits)
    if not work.is_nothing:
        raise unpublished(access.refs, access.remote.description, tuple(work.ahead), tuple(work.runs))


def local_work(access: StateAccess, remote_tips: Mapping[str, str]) -> LocalWork:
    """Return the local work that `remote_tips` lack."""
    local_tips = local_ref_tips(access.repository, access.refs)
    if not local_tips.commits:
        return LocalWork(local_tips)
    ahead = {}
    for ref in access.refs.state:
        local_tip = local_tips.at(ref)
        remote_tip = remote_tips.get(ref)
        if local_tip is None or local_tip == remote_tip:
            continue
        is_only_behind = remote_tip and is_ancestor(access.repository, local_tip, [remote_tip])
        if not is_only_behind:
            ahead[ref] = local_tip
    if local_tips.lease is None and not local_tips.of_runs(RunRefKind.RUNS):
        return LocalWork(local_tips, ahead)
    runs = access.coordination.runs(local_tips, {})
    lease = access.lease(local_tips)
    signalled_runs = frozenset(local_tips.of_runs(RunRefKind.SIGNALS))  # the runs that may have received holds
    assessment = assess_lease(lease, runs, access.clock.now(), signalled=signalled_runs)
    if assessment.status is not LeaseAvailability.HELD:
        runs = {run: runs[run] for run in assessment.dead_runs}
    return LocalWork(local_tips, ahead, claim=assessment, lease=lease, runs=runs)


def check_no_active_local_run(refs: StateRefs, work: LocalWork) -> None:
    """Raise NYL-LEASE-HELD if a local run may be alive, or NYL-LEASE-BROKEN after `nyl lease break --local`."""
    assessment = work.claim
    if assessment is not None and (assessment.status is LeaseAvailability.HELD or breaks_of(work.lease)):
        raise local_lease_unavailable(refs, assessment)


def commits_beyond(repository: Repository, tips: Mapping[str, str], known: Mapping[str, str]) -> list[str]:
    """Return the commits in `tips` but not in `known`, newest first.

    Only first parents count. Other parents merely keep a run's inputs reachable, such as the commit of --worktree.
    """
    if not tips:
        return []
    listing = repository.checked("rev-list", "--first-parent", *dict.fromkeys(tips.values()), "--not", *known.values())
    return listing.decode().split()
