"""Push a lease holder's checkpoints and its transition commit, and release the lease.

`open_session` takes the lease. A reconcile that deploys `db` then makes these calls, each of which is one push:

    checkpoint    the start record of `db`, to the run ref
    checkpoint    the result of `db`
    commit        the transition commit, to the state refs. The lease is now "landed", and blocks no other run
    release       deletes the lease and the run's refs

A command with no run ref, such as `nyl attest`, calls `conclude`, which commits and releases in one push. `amend`
writes a transition and keeps the lease. A run that cannot commit calls `cancel`, or `abandon` if it is already
reporting another error. The next run then imports its results.

`nyl hold` cannot take the lease during a run, so it pushes the hold to the run's "signals ref". Each checkpoint and
the release expect that ref at its last known commit. They therefore fail after a new hold, and the session reads it.

A push can succeed although its response is lost. Unless the response proves success, the session therefore fetches the
refs (`access.look`) and inspects their commits, the `tips`. If no ref has moved, the failure was not a race but a
"refusal", and `check_refusals` raises an error after a few of them.
"""

from collections.abc import Callable, Mapping
from datetime import timedelta
from functools import partial

from nyl._moved import renamed
from nyl.core.clock import attempts
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.updates import PushResult, RefUpdate
from nyl.state.leasing.acquire import RunRequest, take
from nyl.state.leasing.grants import Consumed, Grant, Position, withdraw_quietly
from nyl.state.leasing.outage import Outage, SavedCopy, SavedRun, check_refusals, raising_disk_errors
from nyl.state.leasing.run_refs import LeaseRelease, OwnRefs, Released
from nyl.state.model.coordination import Checkpoint, Lease, LeaseState, RunRecord, RunState
from nyl.state.model.documents import Hold
from nyl.state.model.lease import successor
from nyl.state.model.snapshot import Batch, Consumption, Landed, StateOwner, StateSnapshot, Transition
from nyl.state.storage.access import StateAccess, merge_holds
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.errors import contended
from nyl.state.storage.push import StateMoved, TransitionPush
from nyl.state.storage.writer import Committer

_CHECKPOINT_TRIES = 5
"""The number of attempts to push a checkpoint while other writers keep moving this run's refs."""
_TRANSITION_TRIES = 40
"""The number of attempts to push a transition to a ref that others keep moving. With pauses, about a minute."""

_TransitionAttempt = Callable[[TransitionPush, RefTips], tuple[Position, PushResult]]
"""Makes one attempt to push a transition. Returns the run's refs as they are if it succeeded, and Git's response."""


class Session:
    """The holder of an environment's lease. Not thread-safe.

    During an outage, a call retries for the request's `retry_timeout` and keeps a local copy of the results. It can
    also be repeated after it has failed, because a push whose response was lost is recognised.
    """

    def __init__(
        self,
        access: StateAccess,
        request: RunRequest,
        grant: Grant,
        snapshot: StateSnapshot,
        owner: StateOwner | None = None,
    ) -> None:
        self._owner = owner
        """The project that uses this state."""
        self.snapshot = snapshot
        """The state to base decisions on. `commit` refreshes it before raising StateMoved."""
        self._access = access
        self._request = request
        self._grant = grant
        """The result of taking the lease: the fetched tips, and the dead runs and their holds."""
        self._own_refs = OwnRefs(access, request, grant, snapshot)
        """This run's lease, run ref and signals ref.

        `position` has their last known commits, and `pending` the results not yet pushed. After a push, the session
        calls `adopt` to move to the new position if the push is confirmed, or else `catch_up` with the fetched tips.
        """
        self._lease_release = LeaseRelease(access, self._own_refs, grant)
        """Makes the last push. The session records in it how far the run has come:

        landed      a transition was pushed
        reported    the holds that the run knew at that time
        consumed    the refs of the imported dead runs, which the release deletes
        done        the lease was released
        """
        self._outage = Outage(access, request.retry_timeout, request.given_up)
        self.saved: SavedCopy | None = None
        """The local copy of the run, while the remote lacks its results or has not released its lease."""

    @property
    def run(self) -> RunRecord:
        """The run record as last pushed."""
        return self._own_refs.position.run

    @property
    def lease(self) -> Lease:
        """The lease as last pushed. A run must not start units after its deadline."""
        return self._own_refs.position.lease

    @property
    def unrecorded(self) -> frozenset[str]:
        """The units whose results have not been pushed."""
        return frozenset(self._own_refs.pending)

    def checkpoint(self, batch: Batch) -> Mapping[str, Hold]:
        """Record results and starts in one push, and return all holds sent to this run.

        Held units in `batch.starting` get no start record and must not be started. Takes one round trip unless new
        holds have arrived. Raises NYL-LEASE-LOST after saving the results, NYL-PUSH-REFUSED and NYL-REMOTE-UNAVAILABLE.
        """
        own_refs = self._own_refs
        outage = self._outage
        own_refs.pending.update(batch.checkpoints)
        # Until the push succeeds, neither the units whose start was revoked (`withdrawn`) nor the new ones are running.
        # A saved run must not list them as started, even if a failed push has recorded that.
        own_refs.unstarted |= batch.withdrawn.union(batch.starting)
        if outage.error is not None:
            self._save_locally(RunState.RUNNING)
            if self._request.given_up():  # CI kills a cancelled job within seconds; `cancel` pushes once more
                raise outage.error
        push_checkpoint = partial(self._checkpoint_or_save, batch, began=self._access.clock.monotonic())

        def save_new_results() -> None:
            if finished_during_outage := batch.later():
                own_refs.pending.update(finished_during_outage)
                self._save_locally(RunState.RUNNING)

        # Git hosts report some internal errors as rejections, so retry those too if results are at stake.
        # `idle` runs between the attempts.
        outage.retry(push_checkpoint, rejections=bool(own_refs.pending), idle=save_new_results)
        self._end_outage()
        return dict(own_refs.holds)

    def _checkpoint_or_save(self, batch: Batch, began: float) -> None:
        """Postpone the deadline by the length of an outage, so that the starting units get their full time."""
        delay = timedelta(seconds=self._access.clock.monotonic() - began if self._outage.error else 0)
        try:
            self._checkpoint_until_confirmed(replace(batch, deadline=batch.deadline and batch.deadline + delay))
        except (NylError, OSError):
            self._save_first_copy()
            raise

    def _checkpoint_until_confirmed(self, batch: Batch) -> None:
        """Push the pending results and the start records. Repeat the push if a hold or another writer came first."""
        own_refs = self._own_refs
        unexplained_failures = 0
        for _ in range(_CHECKPOINT_TRIES):
            starting = {unit: document for unit, document in batch.starting.items() if unit not in own_refs.holds}
            held = batch.starting.keys() - starting.keys()
            # An attempt whose response was lost may have recorded the start of a unit that is now held.
            withdrawn = batch.withdrawn | (held & own_refs.position.run.executing.keys())
            intended, response = own_refs.push_batch(replace(batch, starting=starting, withdrawn=withdrawn))
            is_confirmed = own_refs.proves(response)
            if is_confirmed:
                own_refs.adopt(intended)
                return
            if not response.answered:
                self._save_first_copy()
            tips = self._access.look()
            own_refs_moved = own_refs.catch_up(tips)  # also reads new holds; may raise NYL-LEASE-LOST
            # The push succeeded, although its response did not show that. `catch_up` has already updated the position.
            if tips.lease == intended.lease_commit:
                own_refs.adopt(own_refs.position)
                return
            unexplained_failures = 0 if own_refs_moved else unexplained_failures + 1
            check_refusals(self._access, unexplained_failures, response)
        raise contended(self._access.refs, _CHECKPOINT_TRIES)

    def commit(
        self, transition: Transition, archive: tuple[str, ...] = (), results: Mapping[str, Checkpoint] | None = None
    ) -> Landed:
        """Write the transition to the state refs and mark the lease `landed`, in one push.

        Call `release` afterwards. `archive` lists commits to keep reachable from the observed ref. `results` are not
        yet checkpointed, and go to the run ref if the push fails.

        Raises StateMoved if another writer changed this environment's files, so that the caller must decide again. Also
        raises NYL-LEASE-LOST, NYL-STATE-DIVERGED and NYL-STATE-CONTENDED. If the remote rejects the push, cancels the
        run and raises NYL-PUSH-REFUSED.
        """
        self._own_refs.pending.update(results or {})
        transition_push = TransitionPush(
            self._access, self._own_refs.committer, self._with_project_location(transition), self.snapshot, archive
        )
        earlier_deletions = self._lease_release.consumed
        self._lease_release.consumed = earlier_deletions | self._dead_refs_to_delete(transition.consumes)
        try:
            return self._write_transition(transition_push, self._attempt_commit)
        except StateMoved:
            self._lease_release.consumed = earlier_deletions
            raise

    def amend(self, transition: Transition, archive: tuple[str, ...] = ()) -> None:
        """Write a transition before the first unit starts, keep the lease, and refresh `snapshot`.

        A preview stores its record this way. Raises the errors of `commit`.
        """
        transition_push = TransitionPush(self._access, self._own_refs.committer, transition, self.snapshot, archive)
        self._write_transition(transition_push, self._attempt_amend)
        # Every successful `_write_transition` sets `landed`. Undo that, because this run keeps the lease and continues.
        self._lease_release.landed = False
        tips = self._grant.tips
        new_tips = replace(tips, commits={**tips.commits, **transition_push.tips})
        self.snapshot = self._read_snapshot(new_tips)

    def conclude(self, transition: Transition, archive: tuple[str, ...] = ()) -> Landed:
        """Write the transition, unless it is empty, and release the lease in the same push.

        This is for commands without a run ref. Raises the errors of `commit` and `release`.
        """
        if transition.empty:
            self.release(transition.consumes)
            return Landed(desired=None, observed=None)
        transition_push = TransitionPush(self._access, self._own_refs.committer, transition, self.snapshot, archive)
        self._lease_release.consumed = self._dead_refs_to_delete(transition.consumes)
        state_commits = self._write_transition(transition_push, self._attempt_conclude)
        self._lease_release.done = True
        return state_commits

    def _with_project_location(self, transition: Transition) -> Transition:
        """Update the project's path and URL in state.yaml along with the source commit, to avoid a separate commit."""
        record = transition.record or self.snapshot.record
        if self._owner is None or transition.environment is None or self._owner.is_recorded(record):
            return transition
        return replace(transition, record=replace(record, project=self._owner.record()))

    def _dead_refs_to_delete(self, consumption: Consumption) -> Consumed:
        """Return the dead runs' refs that `consumption` selects, with their expected commits."""
        # A dead run may have left only a signals ref. Keep that ref, unless this command imports dead runs and thus
        # applies their holds.
        grant = self._grant if self._request.imports else replace(self._grant, holds={})
        return Consumed.of(grant, consumption)

    def _write_transition(self, transition_push: TransitionPush, attempt: _TransitionAttempt) -> Landed:
        """Push a transition with one of the `_attempt_` methods, retrying through outages and races."""
        try:
            state_commits = self._outage.retry(partial(self._attempt_until_confirmed, transition_push, attempt))
        except NylError as error:
            if error.diagnostic.code is Code.PUSH_REFUSED:
                self.abandon()
            raise
        self._end_outage()
        self._access.on_snapshot(transition_push.transition.desired_state(self.snapshot))
        return state_commits

    def _attempt_until_confirmed(self, transition_push: TransitionPush, attempt: _TransitionAttempt) -> Landed:
        """Push the transition, and rebase it whenever another writer, such as another environment, moves its refs."""
        tips = self._grant.tips
        unexplained_failures = 0
        for _ in attempts(self._access.clock.sleep, _TRANSITION_TRIES):
            intended, response = attempt(transition_push, tips)
            is_confirmed = self._own_refs.proves(response)
            if is_confirmed:
                return self._note_transition_pushed(transition_push, intended)
            tips = self._outage.retry(self._access.look)  # never push again before the outcome is known
            is_on_state_refs = transition_push.reached(tips)
            if is_on_state_refs:
                return self._note_transition_pushed(transition_push, intended)
            own_refs_moved = self._own_refs.catch_up(tips)
            state_refs_moved = self._rebase(transition_push, tips)
            unexplained_failures = 0 if state_refs_moved or own_refs_moved else unexplained_failures + 1
            check_refusals(self._access, unexplained_failures, response)
        raise contended(self._access.refs, _TRANSITION_TRIES)

    def _rebase(self, transition_push: TransitionPush, tips: RefTips) -> bool:
        """Rebase the transition onto `tips`, and return whether a state ref had moved. Raises StateMoved."""
        try:
            return transition_push.follow(tips)
        except StateMoved:
            self.snapshot = self._read_snapshot(tips)
            raise

    def _read_snapshot(self, tips: RefTips) -> StateSnapshot:
        """Read the current state, keeping the dead runs found when the lease was taken."""
        return snapshot_of(self._access, replace(self._grant, position=self._own_refs.position), tips)

    def _note_transition_pushed(self, transition_push: TransitionPush, new_position: Position) -> Landed:
        """Update the session after the remote has accepted a transition."""
        # `recorded` would mean that the push left something on the run ref for a later run to import.
        self._own_refs.adopt(new_position, recorded=False)
        self._lease_release.landed = True
        self._lease_release.reported = dict(self._own_refs.holds)  # `cancel` keeps any later hold for the next run
        self._access.seen.remember(transition_push.tips)
        transition_push.remember()  # caches the written documents
        return transition_push.landed

    def _attempt_commit(self, transition_push: TransitionPush, tips: RefTips) -> tuple[Position, PushResult]:
        return self._attempt_with_lease(transition_push, self._lease_after_commit(), "results")

    def _lease_after_commit(self) -> Lease:
        """Return a lease that lists the imported refs, to prevent a second import if this run dies before `release`."""
        imported = self._lease_release.consumed
        runs_kept_for_recover = tuple(sorted(imported.retired))
        signals_refs_read = {**imported.signals, **self._own_refs.received}
        return replace(
            successor(self.lease, LeaseState.LANDED),
            taken_over=(),  # the transition records any `nyl lease break`
            consumed=imported.runs,
            retired=runs_kept_for_recover,
            received=signals_refs_read,
        )

    def _attempt_amend(self, transition_push: TransitionPush, tips: RefTips) -> tuple[Position, PushResult]:
        return self._attempt_with_lease(transition_push, self.lease, "amendment")

    def _attempt_with_lease(
        self, transition_push: TransitionPush, lease: Lease, label: str
    ) -> tuple[Position, PushResult]:
        """Move the lease and the state refs in one atomic push, so that a run that has lost the lease cannot write."""
        own_refs = self._own_refs
        current = own_refs.position
        (lease_commit,) = transition_push.write(own_refs.committer.lease(lease, (current.lease_commit,)))
        intended = replace(current, lease=lease, lease_commit=lease_commit)
        own_refs.attempt(intended)  # lets `catch_up` recognise this lease commit if the response is lost
        lease_update = RefUpdate(self._access.refs.lease, lease_commit, current.lease_commit)
        return intended, self._access.push([*transition_push.updates(), lease_update], label)

    def _attempt_conclude(self, transition_push: TransitionPush, tips: RefTips) -> tuple[Position, PushResult]:
        transition_push.write()
        current = self._own_refs.position
        refs = self._access.refs
        own_deletions = [RefUpdate(refs.lease, None, current.lease_commit)]
        if current.run_commit is not None:
            own_deletions.append(RefUpdate(refs.run(current.run.run), None, current.run_commit))
        updates = [*transition_push.updates(), *own_deletions, *self._lease_release.consumed.updates(tips)]
        return current, self._access.push(updates, "conclusion")

    def release(self, consumes: Consumption | None = None) -> Released:
        """Delete the lease, this run's refs, and the refs of the dead runs that it has imported.

        The transition lists those dead runs. Without a transition, pass them as `consumes`. If a new hold has arrived,
        the lease is kept, `snapshot` is refreshed, and the result has `ended=False`. The caller must then commit the
        hold and release again.

        Raises NYL-LEASE-LOST, NYL-REMOTE-UNAVAILABLE or NYL-PUSH-REFUSED. After a transition, the error is returned
        instead, and the next operation cleans up.
        """
        lease_release = self._lease_release
        if lease_release.done:
            return Released()
        wrote_transition = lease_release.landed
        # `taken_over` lists the earlier uses of `nyl lease break` that no transition has recorded. If there are any,
        # the release restores the broken lease, and keeps the dead runs' refs.
        has_unrecorded_break = bool(self.lease.taken_over)
        if not wrote_transition and not has_unrecorded_break:
            lease_release.consumed = self._dead_refs_to_delete(consumes or Consumption())
        # `leave` deletes the lease and the run's refs. With a `handover`, it also takes the next environment's lease.
        push_release = partial(lease_release.leave, self._request.handover)
        try:
            # A landed lease blocks no other run, so only a run without a transition retries during an outage.
            released = raising_disk_errors(push_release) if wrote_transition else self._outage.retry(push_release)
            self._outage.end()
            if not released.ended:
                self.snapshot = self._read_snapshot(self._access.look())
            return released
        except NylError as error:
            if not wrote_transition:
                raise
            return Released(error=error)

    def cancel(self, batch: Batch | None = None) -> Released:
        """End the run without a transition: save its results and release the lease in one push.

        Holds and started units without a result remain for the next run. A run that recorded nothing leaves no refs.
        Raises NYL-LEASE-LOST after saving the results. If the push fails, the run is `saved` locally.
        """
        own_refs = self._own_refs
        lease_release = self._lease_release
        own_refs.pending.update(batch.checkpoints if batch else {})
        if lease_release.done:
            return Released()
        if lease_release.landed:  # the results are recorded, so only the refs remain to be deleted
            return lease_release.abandon()
        lease_release.consumed = Consumed()  # no import was recorded, so the dead runs' refs must stay
        if self._outage.error is not None:  # the process may be killed while it waits for the remote
            self._save_locally(RunState.FINISHED)
        try:
            released = raising_disk_errors(self._release_without_transition)
        except NylError as error:
            if error.diagnostic.code is Code.LEASE_LOST and not own_refs.pending:
                self._end_outage()
            else:
                self._save_locally(RunState.FINISHED)
            raise
        self._end_outage()
        return released

    def _release_without_transition(self) -> Released:
        """Release the lease. If the run has progress or holds to import, keep its run ref and mark it finished."""
        needs_import = self._own_refs.recorded or bool(self._own_refs.holds)
        if not needs_import:
            released = self._lease_release.leave()  # changes nothing if a hold has just arrived
            if released.ended:
                return Released()
        return self._lease_release.finish()  # keeps the run ref

    def abandon(self) -> None:
        """Cancel and ignore failures, so that the caller can report its original error."""
        try:
            self.cancel()
        except NylError:
            return

    def _save_locally(self, state: RunState) -> None:
        saved_runs = self._request.saved_runs
        if saved_runs is not None:
            run_contents = SavedRun(
                self._own_refs.contents(state), self.snapshot.record.initialized_at, self._access.is_local
            )
            self.saved = saved_runs.save(run_contents, self._own_refs.committer, self.saved)

    def _save_first_copy(self) -> None:
        """Save new results before the first retry, in case the process is killed."""
        if self.saved is None and self._own_refs.pending:
            self._save_locally(RunState.RUNNING)

    def _end_outage(self) -> None:
        """Reset the retry timeout, and delete the local copy of the run."""
        self._outage.end()
        saved = self.saved
        self.saved = None
        if saved is not None and self._request.saved_runs is not None:
            self._request.saved_runs.discard(self._request.run, saved.files)


def open_session(
    access: StateAccess, request: RunRequest, wait: timedelta | None, owner: StateOwner | None = None
) -> Session:
    """Acquire the lease and read the state under it. Raises the errors of `take` and `StateAccess.state`."""
    grant = take(access, request, wait)
    try:
        snapshot = snapshot_of(access, grant, grant.tips)
        if owner is not None:
            owner.check(snapshot)
        return Session(access, request, grant, snapshot, owner)
    except BaseException:
        committer = Committer(request.identity, access.clock.now())
        withdraw_quietly(access, committer, grant.position, grant.runs)
        raise


@renamed(sighting="tips")  # accepts the keyword of an earlier nyl release
def snapshot_of(access: StateAccess, grant: Grant, tips: RefTips) -> StateSnapshot:
    """Return the fetched state with the holder's lease, dead runs and holds."""
    run_id = grant.position.run.run
    # If the state is missing, any lease or run ref suggests that it once existed. This run's own must not count, unless
    # it replaced an earlier lease.
    found_lease_free = grant.replaced is None
    snapshot = replace(
        access.state(tips, own_run=run_id if found_lease_free else None),
        lease=grant.position.lease,
        lease_commit=grant.position.lease_commit,
        runs=grant.runs,
        holds=access.holds(tips, run_id),
        dead_holds=merge_holds(grant.holds),
    )
    access.on_snapshot(snapshot)
    return snapshot
