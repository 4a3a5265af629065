"""`nyl state publish`: push the work that commands with --local have recorded only in the clone.

Suppose that `nyl reconcile --local` has committed to the clone's own state refs, the *local copy*, during an outage.
`publish` collects the unpublished commits and runs in a `LocalWork`, and then handles four cases:

    There is no local work           push nothing
    The remote has no state          push without the lease
    The remote has no new commits    push under the remote's lease, so that no run starts from outdated state
    The remote has new commits       push nothing, and return `is_behind_remote`

In the last case, the caller converts the local commits to run refs, whose results the next reconcile imports.
"""

from collections.abc import Mapping
from contextlib import suppress
from datetime import timedelta

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.history import is_ancestor
from nyl.git.remote.local import EmbeddedRemote
from nyl.git.updates import RefUpdate
from nyl.state.admin.local import LocalWork, check_no_active_local_run, commits_beyond, local_work
from nyl.state.model.coordination import LeaseState
from nyl.state.model.lease import breaks_of
from nyl.state.model.refs import RunRefKind
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.errors import operation_cancelled
from nyl.state.storage.push_errors import push_refused
from nyl.state.store import StateStore
lazy from nyl.state.leasing.acquire import RunRequest
lazy from nyl.state.leasing.session import Session


class Published(Struct, frozen=True):
    """The remote's new state tips, the commits it received, and the runs that remain to be imported."""

    tips: Mapping[str, str]
    commits: tuple[str, ...] = ()
    runs: tuple[str, ...] = ()
    is_behind_remote: bool = False
    """Whether nothing was pushed, because the remote has commits that the local copy lacks."""


def publish(online: StateStore, request: RunRequest, wait: timedelta | None) -> Published:
    """Push local work to the remote atomically, then remove it from the local copy.

    `online` is the remote's store. The remote's dead runs are left for a later import. Raises, without publishing:

    * NYL-LEASE-HELD: a local or remote run is in progress.
    * NYL-LEASE-BROKEN: `nyl lease break` was run on the local lease, or on the remote's if there is no local work.
    * NYL-STATE-DIVERGED: the remote's history was rewritten.
    * NYL-PUSH-REFUSED: the remote rejected the push.
    """
    access = online.access
    last_seen_tips = access.seen.remembered_tips()  # the remote's state refs when nyl last fetched or pushed them
    work = local_work(access, last_seen_tips)
    check_no_active_local_run(access.refs, work)
    if work.is_nothing:
        # Reject a broken remote lease only if there is no local work. The fix for that lease is `nyl recover`, which
        # fails until the local work is published. Each command would otherwise wait for the other.
        check_lease_not_broken(online, request, wait)
        return Published({})
    fetched = access.fetch_tips()
    access.seen.check(fetched.commits)  # Raises NYL-STATE-DIVERGED.
    remote_has_no_state = all(fetched.at(ref) is None for ref in access.refs.state)
    if remote_has_no_state:
        # For example, the state was created with --local. Taking the lease would fail, because it also reads the state.
        published = _push_work(access, work, fetched)
    else:
        session = online.take(request, wait)
        try:
            if request.given_up():  # The command was cancelled while it took the lease.
                raise operation_cancelled(access.refs.environment, request.operation)
            published = _push_under_lease(access, session)
        finally:
            session.abandon()  # This releases the lease and ignores errors, which would hide the result of the push.
    if not published.is_behind_remote:
        _delete_local_refs(access, work.tips)
    return published


def check_lease_not_broken(online: StateStore, request: RunRequest, wait: timedelta | None) -> None:
    """Raise NYL-LEASE-BROKEN if the remote's lease is broken, and no other command recovers it within `wait`."""
    access = online.access
    if breaks_of(access.lease(access.fetch_tips())):
        # `take` waits, and with `imports=False` it raises the error. If it succeeds, give the lease back unused.
        session = online.take(replace(request, imports=False), wait)
        session.release()


def _push_under_lease(access: StateAccess, session: Session) -> Published:
    snapshot = session.snapshot
    refs = access.refs
    remote_tips = {refs.desired: snapshot.desired_commit, refs.observed: snapshot.observed_commit}
    work = local_work(access, remote_tips)  # Compute it again, because the last seen tips may be outdated.
    is_fast_forward = all(is_ancestor(access.repository, remote_tips[ref], [tip]) for ref, tip in work.ahead.items())
    if not is_fast_forward:
        return Published(remote_tips, is_behind_remote=True)
    if work.is_nothing:
        return Published(remote_tips)
    return _push_work(access, work, RefTips(refs, remote_tips))


def _push_work(access: StateAccess, work: LocalWork, before: RefTips) -> Published:
    """Push the local commits and runs. `before` has the remote's expected tips. Raises NYL-PUSH-REFUSED."""
    refs = access.refs
    check_no_active_local_run(refs, work)  # A local run may have started while `publish` waited for the lease.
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
    """Return the updates that publish the refs of the local runs.

    A run that awaits its import has a run ref, and a *signals ref* with the holds that were sent to it. An imported run
    has an *evidence ref* instead, if an uncertain unit may still need its checkpoints.
    """
    local_tips = work.tips
    refs = local_tips.refs
    refs_to_publish = {
        *map(refs.run, work.runs),
        *map(refs.signals, work.runs),
        *map(refs.evidence, local_tips.of_runs(RunRefKind.EVIDENCE)),
    }
    updates = [RefUpdate(ref, commit, None) for ref, commit in local_tips.commits.items() if ref in refs_to_publish]
    # A LANDED lease remains if a run died after its transition commit, before it cleaned up. `retired` lists the
    # imported runs whose run refs it had yet to rename to evidence refs. Publish those refs under their new names.
    if work.lease and work.lease.state is LeaseState.LANDED:
        runs_to_rename = work.lease.retired
        run_tips = local_tips.of_runs(RunRefKind.RUNS)
        updates += [RefUpdate(refs.evidence(run), run_tips[run], None) for run in runs_to_rename if run in run_tips]
    return updates


def _delete_local_refs(access: StateAccess, published: RefTips) -> None:
    """Delete the published refs from the clone, unless they moved or are checked out. Leftover refs are harmless."""
    clone_refs = EmbeddedRemote(access.repository)  # Its `push` updates this clone's refs.
    checked_out = clone_refs.checked_out(access.refs.state)
    updates = [RefUpdate(ref, None, commit) for ref, commit in published.commits.items() if ref not in checked_out]
    with suppress(NylError):
        clone_refs.push(updates)
