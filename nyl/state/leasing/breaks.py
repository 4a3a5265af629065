"""Break the lease of a run whose runner has died.

Suppose that a reconcile of `dev` was killed, and its lease lasts for another hour:

1. `nyl lease break` calls `break_lease`, which marks the lease as broken. A `Break` in it records who did that and why.
2. The next run takes the lease, imports the dead run, and records the break in its transition commit. Until then, the
   break is *unrecorded*. A lease's field `taken_over` lists the unrecorded breaks of the leases that it has replaced.

Step 2 fails if nyl's state is unusable, for example after its refs were deleted. The broken lease then also blocks the
commands that would repair the state, because they import no runs. `nyl recover` deletes it with `release_broken`.
"""

from collections.abc import Callable, Mapping
from datetime import timedelta

from nyl.core.clock import Instant
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.ids import new_nonce
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.git.config import Identity
from nyl.git.updates import RefUpdate
from nyl.state.leasing.acquire import RunRequest, take
from nyl.state.leasing.grants import Grant, withdraw_quietly
from nyl.state.model.coordination import Break, Lease, LeaseState, RunRecord, RunState
from nyl.state.model.lease import breaks_of, dead_runs, is_live, successor
from nyl.state.model.refs import StateRefs
from nyl.state.model.snapshot import RunRef
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.push_errors import contended, push_refused
from nyl.state.storage.writer import Committer

_BREAK_TRIES = 5
"""The number of attempts to break a lease that other writers keep changing."""


def break_lease(
    access: StateAccess,
    identity: Identity,
    reason: str,
    check: Callable[[RefTips], None] = lambda _: None,
    run: str | None = None,
) -> Lease | None:
    """Mark the lease as broken and return it, or return None if no run has the lease.

    `run` is the expected holder, by default the present one. `check` receives the fetched refs, and can raise to reject
    the break. Raises NYL-LEASE-UNBREAKABLE if the lease is already broken or has another holder.
    """
    refs = access.refs
    fetched = access.fetch_tips()
    refusals = 0
    check(fetched)
    for _ in range(_BREAK_TRIES):
        now = access.clock.now()
        lease_commit = fetched.lease
        fetched_lease = access.coordination.lease(lease_commit) if lease_commit else None
        # `held_lease` is `fetched_lease`, or a rebuilt lease if the lease ref of a live run was deleted.
        held_lease = _lease_to_break(refs, fetched_lease, access.coordination.runs(fetched, known={}), now)
        if held_lease is None:
            return None
        # Remember the first holder, so that a retry never breaks the lease of a run that started in the meantime.
        run = held_lease.run if run is None else run
        if held_lease.run != run:
            raise _other_holder_error(refs, run, held_lease)
        broken = _mark_broken(held_lease, fetched_lease, Break(held_lease.run, str(identity), now, reason))
        spec = Committer(identity, now).lease(broken, (lease_commit,) if lease_commit else ())
        (broken_commit,) = access.writer.write([spec])
        result = access.push([RefUpdate(refs.lease, broken_commit, lease_commit)], "break")
        if result.has_moved(refs.lease):
            return broken
        fetched = access.fetch_tips()
        if fetched.lease == broken_commit:  # the push succeeded, although its response did not show that
            return broken
        another_writer_won = fetched.lease != lease_commit
        refusals = 0 if another_writer_won else refusals + 1
        access.check_refusals(refusals, result)  # Raises if the remote keeps rejecting the push, or does not respond.
    raise contended(refs, _BREAK_TRIES)


def _lease_to_break(refs: StateRefs, lease: Lease | None, runs: Mapping[str, RunRef], now: Instant) -> Lease | None:
    """Return the lease to break. If a live run's lease ref was deleted, rebuild the lease from the run's record.

    Returns None if no run has the lease. Raises NYL-LEASE-UNBREAKABLE if the lease is already broken.
    """
    if lease is not None and lease.state is LeaseState.HELD:
        return lease
    if lease is not None and lease.broken is not None:
        raise _already_broken_error(refs, lease.broken)
    live_runs = runs.keys() - dead_runs(lease, runs, now)
    if not live_runs:
        return None
    newest_run = max(live_runs)  # run IDs sort by time
    record = runs[newest_run].record
    return Lease(
        environment=refs.environment,
        run=record.run,
        operation=record.operation,
        runner=record.runner,
        nonce=new_nonce(),  # makes the lease commit unique
        state=LeaseState.HELD,
        taken_at=record.started_at,
        deadline=record.deadline,
    )


def _mark_broken(held_lease: Lease, fetched_lease: Lease | None, new_break: Break) -> Lease:
    """Return the lease marked as broken. It keeps one break per run, and `taken_over` has those of earlier runs."""
    earlier_breaks = tuple(previous for previous in breaks_of(fetched_lease) if previous.run != new_break.run)
    broken_lease = successor(held_lease, LeaseState.BROKEN)
    return replace(broken_lease, nonce=new_nonce(), broken=new_break, taken_over=earlier_breaks)


def _already_broken_error(refs: StateRefs, broken: Break) -> NylError:
    environment = refs.environment
    return NylError(
        Code.LEASE_UNBREAKABLE,
        f"The lease of {environment} was already broken by {broken.by}, and run {broken.run} has not been imported "
        "yet.",
        Sentence("run ", command("recover", environment), " to import it, or ", command("reconcile", environment)),
        environment=environment,
    )


def _other_holder_error(refs: StateRefs, run: str, holder: Lease) -> NylError:
    environment = refs.environment
    return NylError(
        Code.LEASE_UNBREAKABLE,
        f"The lease of {environment} is held by run {holder.run} ({holder.operation}) by {holder.runner}, not by run "
        f"{run}. It was not broken.",
        Sentence("wait for that run to finish, or check it with ", command("lease show", environment)),
        environment=environment,
    )


def release_broken(access: StateAccess, request: RunRequest, wait: timedelta | None) -> tuple[str, ...]:
    """Delete a broken lease without importing its run, so that the state can be repaired.

    The dead runs keep their refs, and are imported after the repair. The lease's breaks move to a run record, so that
    the import still records them. If that record cannot be pushed, the lease is deleted anyway and the breaks are lost.

    Returns the IDs of the dead runs, or no IDs if the lease was not broken. Raises the errors of `take`. If the lease
    cannot be deleted, it stays broken, and the error is NYL-PUSH-REFUSED.
    """
    # 1. Replace the broken lease with this command's own lease. This fails if a live run has the lease.
    grant = take(access, request, wait)
    own = grant.position  # this command's lease, that lease's commit, and this command's run record
    runs_to_import = grant.runs
    now = access.clock.now()
    committer = Committer(request.identity, now)
    unrecorded_breaks = own.lease.taken_over
    if not unrecorded_breaks:  # `take` has replaced no broken lease, so undo step 1.
        withdraw_quietly(access, committer, own, runs_to_import)
        return ()
    # 2. Delete this command's lease, and write its breaks to a run record in the same push.
    records = _records_after_break(grant, now)
    run_updates = _commit_records(access, committer, records, runs_to_import)
    lease_deletion = RefUpdate(access.refs.lease, new=None, expected=own.lease_commit)
    result = access.push([lease_deletion, *run_updates], "release")
    if not result.accepted:
        # A run that was presumed dead may have moved its ref. Try again without the run records.
        result = access.push([lease_deletion], "release")
        # Check with a fetch, because the push may have succeeded without a response.
        if not result.accepted and access.fetch_tips().lease == own.lease_commit:
            withdraw_quietly(access, committer, own, runs_to_import)  # Undo step 1, and restore the broken lease.
            raise push_refused(access.refs, result, access.remote.description)
    return tuple(sorted({*records, *runs_to_import}))


def _records_after_break(grant: Grant, now: Instant) -> dict[str, RunRecord]:
    """Return the dead runs' records that must be rewritten when their broken lease is deleted, by run.

    Without the broken lease, a run whose deadline has not passed would look alive again, so its deadline becomes `now`.
    The newest run's record also receives the unrecorded breaks. If no dead run is left, a placeholder record does.
    """
    runs = grant.runs
    records = {run: replace(ref.record, deadline=now) for run, ref in runs.items() if is_live(ref.record, now)}
    if runs:
        newest_run = max(runs)  # run IDs sort by time
        newest_record = records.get(newest_run, runs[newest_run].record)
    else:
        newest_record = _placeholder_record(grant, now)
    breaks = (*newest_record.breaks, *grant.position.lease.taken_over)
    return {**records, newest_record.run: replace(newest_record, breaks=breaks)}


def _placeholder_record(grant: Grant, now: Instant) -> RunRecord:
    """Build a finished run record for the broken lease's holder, which has left no run ref to store the breaks in."""
    previous_lease = grant.replaced or grant.position.lease  # `replaced` is always set, as it supplied the breaks.
    own_record = grant.position.run  # This command's record supplies the remaining fields.
    return replace(
        own_record,
        run=previous_lease.run,
        operation=previous_lease.operation,
        runner=previous_lease.runner,
        state=RunState.FINISHED,
        started_at=previous_lease.taken_at,
        deadline=now,
    )


def _commit_records(
    access: StateAccess, committer: Committer, records: Mapping[str, RunRecord], runs: Mapping[str, RunRef]
) -> list[RefUpdate]:
    """Commit each record, and no other files, on its existing or new run ref. Return the ref updates to push."""
    parents = {run: ref.commit for run, ref in runs.items()}
    specs = [committer.run(record, {}, (parents[run],) if run in parents else ()) for run, record in records.items()]
    commits = zip(records, access.writer.write(specs), strict=True)
    return [RefUpdate(access.refs.run(run), commit, parents.get(run)) for run, commit in commits]
