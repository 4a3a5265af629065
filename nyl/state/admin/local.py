"""Unpublished work in the local copy of a state: detection, `nyl state reset` and `nyl state publish`.

For example, `nyl reconcile --local` commits to the clone's own state refs during an outage. `check_published` then
stops commands that use the remote, until `publish` pushes that work or `drop` discards it.

All three call `local_work`, which compares the clone's refs with the remote's tips. Throughout, `access` reads the
state on the remote, and `access.repository` is the clone. The remote's tips have two sources:

* `access.seen` remembers the tips of earlier fetches and pushes, in "marker" refs of this clone. It needs no network.
* `access.seen.check` rejects a fetched history that has lost commits.

`check_published` and `publish` start with the remembered tips, and fetch if that finds work. `drop` never fetches.

A lease is "broken" after `nyl lease break`, until the run that imports the dead run records that break in the state.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING

from msgspec import Struct

from nyl.core import faults
from nyl.core.diagnostics import NylError
from nyl.core.ids import new_id
from nyl.core.structs import replace
from nyl.git.config import Identity
from nyl.git.history import is_ancestor
from nyl.git.local_refs import list_refs
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.repository import Repository
from nyl.git.updates import RefUpdate
from nyl.state.model.commit_message import (
    ENVIRONMENT,
    EVALUATED_AT,
    LOCAL,
    OPERATION,
    RUNNER,
    VERSION,
    TransitionRecord,
    format_transition,
    parse_transition,
)
from nyl.state.model.coordination import Lease, LeaseState
from nyl.state.model.lease import LeaseAssessment, LeaseAvailability, assess_lease, breaks_of
from nyl.state.model.paths import RunRefKind, StateRefs
from nyl.state.model.snapshot import RunRef
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.errors import (
    drops_other_work,
    local_lease_unavailable,
    operation_cancelled,
    push_refused,
    unpublished,
)
from nyl.state.storage.writer import Committer
from nyl.state.store import StateStore

if TYPE_CHECKING:
    from nyl.state.leasing.acquire import RunRequest
    from nyl.state.leasing.session import Session


class LocalWork(Struct, frozen=True):
    """An environment's local commits and runs that the remote lacks."""

    tips: RefTips
    """The environment's refs in the local repository."""
    ahead: Mapping[str, str] = {}
    """State ref -> tip, for refs with unpublished commits."""
    claim: LeaseAssessment | None = None
    """Which run has the local lease, and whether it is alive (not a unit's claim). None without a lease or run."""
    lease: Lease | None = None
    runs: Mapping[str, RunRef] = {}
    """The dead runs that no transition has recorded, or all local runs while one may be alive."""

    @property
    def is_nothing(self) -> bool:
        """Whether the remote has everything."""
        return not self.ahead and not self.runs


def local_ref_tips(repository: Repository, refs: StateRefs) -> RefTips:
    """Return the environment's refs in the local repository, whatever created them."""
    all_refs = list_refs(repository, f"{refs.coordination_folder}/", *refs.state)
    return RefTips(refs, {ref: commit for ref, commit in all_refs.items() if refs.is_own(ref)})


def local_work(access: StateAccess, tips: Mapping[str, str]) -> LocalWork:
    """Return the local work that is not in the remote commits `tips`."""
    local_tips = local_ref_tips(access.repository, access.refs)
    if not local_tips.commits:
        return LocalWork(local_tips)
    ahead = {}
    for ref in access.refs.state:
        local_tip = local_tips.at(ref)
        remote_tip = tips.get(ref)
        if local_tip is None or local_tip == remote_tip:
            continue
        is_only_behind = remote_tip and is_ancestor(access.repository, local_tip, [remote_tip])
        if not is_only_behind:
            ahead[ref] = local_tip
    if local_tips.lease is None and not local_tips.of_runs(RunRefKind.RUNS):
        return LocalWork(local_tips, ahead)
    runs = access.coordination.runs(local_tips, {})
    lease = access.lease(local_tips)
    signalled_runs = frozenset(local_tips.of_runs(RunRefKind.SIGNALS))
    assessment = assess_lease(lease, runs, access.clock.now(), signalled=signalled_runs)
    if assessment.status is not LeaseAvailability.HELD:
        runs = {run: runs[run] for run in assessment.dead_runs}
    return LocalWork(local_tips, ahead, claim=assessment, lease=lease, runs=runs)


def check_published(access: StateAccess) -> None:
    """Raise NYL-STATE-UNPUBLISHED if the local copy has work that the remote lacks.

    Contacts the remote only if its remembered tips lack that work.
    """
    if local_work(access, access.seen.remembered_tips()).is_nothing:
        return
    fetched = access.fetch_tips()
    access.seen.check(fetched.commits)
    work = local_work(access, fetched.commits)
    if not work.is_nothing:
        raise unpublished(access.refs, access.remote.description, tuple(work.ahead), tuple(work.runs))


def check_no_local_run(refs: StateRefs, work: LocalWork) -> None:
    """Raise NYL-LEASE-HELD if a local run may be alive, or NYL-LEASE-BROKEN if the local lease is broken."""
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


_DROPPED = "refs/nyl-dropped"
"""Dropped work is kept under this prefix for inspection."""
_UNCHANGED_RESULTS = frozenset(
    {"current", "blocked", "held", "pending-teardown", "retained", "drifted", "awaiting-approval"}
)
"""The results in a transition commit's summary that mean that the run did not change the unit."""


class ResetRequest(Struct, frozen=True):
    """The author and reason of a reset. `others` are the environments reset by the same command."""

    identity: Identity
    runner: str
    reason: str
    version: str
    others: frozenset[str] = frozenset()


class Dropped(Struct, frozen=True):
    """The dropped commits and runs, and the units they changed. The ref `kept` preserves them."""

    kept: str | None = None
    commits: tuple[str, ...] = ()
    runs: tuple[str, ...] = ()
    units: tuple[str, ...] = ()


def drop(access: StateAccess, local: StateAccess, request: ResetRequest) -> Dropped:
    """Move local work to a backup ref in one transaction, without contacting the remote.

    `access` reads the remote's state, and `local` reads the local copy as a --local command does. Each remembers the
    tips that it has seen in marker refs of its own.

    Raises the errors of `check_no_local_run`, NYL-PUSH-REFUSED if a state ref is checked out, and NYL-STATE-IN-USE if
    another environment's work would be dropped too.
    """
    # `git fetch` or another environment's command may have fetched newer tips. Their commits are not local work.
    remote_tips = access.seen.newest_known_tips()
    clone_refs = EmbeddedRemote(access.repository)  # Its `push` updates this clone's refs.
    work = local_work(access, remote_tips)
    # If the markers of `local` remained, the next --local run would report the reset as a rewritten history. They are
    # deleted even without work, because the user may have deleted the local refs with Git.
    marker_deletions = [RefUpdate(ref, new=None, expected=tip) for ref, tip in local.seen.marker_refs().items()]
    check_no_local_run(access.refs, work)
    if work.is_nothing:
        clone_refs.push(marker_deletions)
        return Dropped()

    local.check_movable()  # Raises if a state ref is checked out.
    commits = commits_beyond(access.repository, work.ahead, remote_tips)
    transitions = [parse_transition(access.message(commit)) for commit in commits]
    _check_other_environments(access, work, transitions, request)

    # Back up and delete the environment's local refs, except for the state refs without unpublished commits.
    published_refs = set(access.refs.state) - work.ahead.keys()
    dropped_tips = {ref: commit for ref, commit in work.tips.commits.items() if ref not in published_refs}
    backup_ref = f"{_DROPPED}/{access.refs.environment}/{new_id()}"
    backup = RefUpdate(backup_ref, new=_write_backup(access, request, dropped_tips), expected=None)
    work_deletions = [RefUpdate(ref, new=None, expected=commit) for ref, commit in dropped_tips.items()]
    faults.point("before push of reset")
    result = clone_refs.push([backup, *work_deletions, *marker_deletions])
    faults.point("after push of reset")
    if not result.accepted:
        raise push_refused(access.refs, result, local.remote.description)
    units = {*_changed_units(transitions), *_started_units(work)}
    return Dropped(backup_ref, tuple(commits), tuple(sorted(work.runs)), tuple(sorted(units)))


def _check_other_environments(
    access: StateAccess, work: LocalWork, records: Sequence[TransitionRecord], request: ResetRequest
) -> None:
    named = {record.trailers[ENVIRONMENT] for record in records if ENVIRONMENT in record.trailers}
    others = named - {access.refs.environment} - request.others
    if others:
        raise drops_other_work(access.refs, tuple(work.ahead), tuple(sorted(others)))


def _write_backup(access: StateAccess, request: ResetRequest, dropped: Mapping[str, str]) -> str:
    """Write a commit that keeps the dropped refs reachable and records the author and reason."""
    now = access.clock.now()
    trailers = {
        OPERATION: "state-reset",
        ENVIRONMENT: access.refs.environment,
        RUNNER: request.runner,
        EVALUATED_AT: now.iso_seconds(),
        VERSION: request.version,
        LOCAL: "true",
    }
    message = format_transition(f"nyl: state reset {access.refs.environment}", {"reason": request.reason}, trailers)
    files = {"refs.json": (json.dumps(dict(sorted(dropped.items())), indent=2) + "\n").encode()}
    parents = tuple(dict.fromkeys(dropped.values()))
    (commit,) = access.writer.write([Committer(request.identity, now).spec(message, files, parents, from_nothing=True)])
    return commit


def _changed_units(records: Sequence[TransitionRecord]) -> Iterator[str]:
    for record in records:
        for unit, summary in record.units.items():
            if isinstance(summary, Mapping) and summary.get("result") not in _UNCHANGED_RESULTS:
                yield unit


def _started_units(work: LocalWork) -> Iterator[str]:
    for ref in work.runs.values():
        yield from (*ref.record.executing, *ref.checkpoints)


class Published(Struct, frozen=True):
    """The remote's new state tips, the commits it received, and the runs that remain to be imported."""

    tips: Mapping[str, str]
    commits: tuple[str, ...] = ()
    runs: tuple[str, ...] = ()
    has_diverged: bool = False
    """Whether nothing was pushed, because the remote has commits that the local copy lacks."""


def publish(online: StateStore, request: "RunRequest", wait: timedelta | None) -> Published:
    """Push local work to the remote atomically, then remove it from the local copy.

    `online` is the remote's store. If it has the state, the push happens under its lease, so that no run starts from
    outdated state. The remote's dead runs are not imported. If the remote has gained commits that the local copy lacks,
    the result `has_diverged`: the work stays in the local copy, and `admin.diverged` publishes it as runs to import.

    Nothing is written after a push error, or after one of these:

    * NYL-LEASE-HELD: a local or remote run is in progress.
    * NYL-LEASE-BROKEN: the local lease is broken. If there is nothing to publish, the remote's lease counts too.
    * NYL-STATE-DIVERGED: the remote has lost commits.
    """
    access = online.access
    work = local_work(access, access.seen.remembered_tips())
    check_no_local_run(access.refs, work)
    if work.is_nothing:
        await_import(online, request, wait)
        return Published({})
    fetched = access.fetch_tips()
    access.seen.check(fetched.commits)
    remote_has_no_state = all(fetched.at(ref) is None for ref in access.refs.state)
    if remote_has_no_state:
        # For example, the state was created with --local. Taking the lease would fail, because it also reads the state.
        published = _push_work(access, work, fetched)
    else:
        session = online.take(request, wait)
        try:
            if request.given_up():
                raise operation_cancelled(access.refs.environment, request.operation)
            published = _push_under_lease(access, session)
        finally:
            # Unlike `release`, this ignores its own failure, which would hide the result of the push.
            session.abandon()
    if not published.has_diverged:
        _delete_local_refs(access, work.tips)
    return published


def await_import(online: StateStore, request: "RunRequest", wait: timedelta | None) -> None:
    """If the remote's lease is broken, wait up to `wait` for its dead run to be imported. Raises NYL-LEASE-BROKEN.

    Do not call this while there is unpublished work, because this clone cannot import the dead run until that work is
    published.
    """
    access = online.access
    if breaks_of(access.lease(access.fetch_tips())):
        # With `imports=False`, `take` cannot get a broken lease. It waits until another run has imported the dead run.
        online.take(replace(request, imports=False), wait).release()


def _push_under_lease(access: StateAccess, session: "Session") -> Published:
    snapshot = session.snapshot
    refs = access.refs
    remote_tips = {refs.desired: snapshot.desired_commit, refs.observed: snapshot.observed_commit}
    work = local_work(access, remote_tips)
    is_fast_forward = all(is_ancestor(access.repository, remote_tips[ref], [tip]) for ref, tip in work.ahead.items())
    if not is_fast_forward:
        return Published(remote_tips, has_diverged=True)
    if work.is_nothing:
        return Published(remote_tips)
    return _push_work(access, work, RefTips(refs, remote_tips))


def _push_work(access: StateAccess, work: LocalWork, before: RefTips) -> Published:
    """Push the local commits and runs. `before` has the remote's expected tips. Raises NYL-PUSH-REFUSED."""
    refs = access.refs
    check_no_local_run(refs, work)
    runs = tuple(sorted(work.runs))
    updates = [RefUpdate(ref, new=commit, expected=before.at(ref)) for ref, commit in work.ahead.items()]
    updates += run_updates(work)
    commits = tuple(commits_beyond(access.repository, work.ahead, before.commits))
    result = access.push(updates, "local work")
    new_tips = {**before.commits, **work.ahead}
    if not result.accepted:
        # The push may have succeeded although its response was lost.
        after = access.fetch_tips()
        if any(after.at(update.ref) != update.new for update in updates):
            raise push_refused(refs, result, access.remote.description)
    access.seen.remember(work.ahead)
    return Published({ref: new_tips[ref] for ref in refs.state if ref in new_tips}, commits, runs)


def run_updates(work: LocalWork) -> list[RefUpdate]:
    """Return the updates that publish the local copy's per-run refs.

    Those are each unimported run's run ref and its signals ref, which has the holds that were sent to it. They also
    include all evidence refs, which keep an imported run's checkpoints while an uncertain unit may need them.
    """
    tips = work.tips
    refs = tips.refs
    wanted = {
        *map(refs.run, work.runs),
        *map(refs.signals, work.runs),
        *map(refs.evidence, tips.of_runs(RunRefKind.EVIDENCE)),
    }
    updates = [RefUpdate(ref, commit, None) for ref, commit in tips.commits.items() if ref in wanted]
    # A LANDED lease means that its run wrote the transition commit, but died before it cleaned up. `retired` lists the
    # imported runs whose run refs it would have turned into evidence refs, so publish those refs as evidence.
    if work.lease and work.lease.state is LeaseState.LANDED:
        run_tips = tips.of_runs(RunRefKind.RUNS)
        updates += [RefUpdate(refs.evidence(run), run_tips[run], None) for run in work.lease.retired if run in run_tips]
    return updates


def _delete_local_refs(access: StateAccess, published: RefTips) -> None:
    """Delete published local refs unless they moved or are checked out. Remaining copies are harmless."""
    clone_refs = EmbeddedRemote(access.repository)
    checked_out = clone_refs.checked_out(access.refs.state)
    updates = [RefUpdate(ref, None, commit) for ref, commit in published.commits.items() if ref not in checked_out]
    try:
        clone_refs.push(updates)
    except NylError:
        return
