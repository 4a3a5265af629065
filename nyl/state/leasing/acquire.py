"""Acquire an environment's lease: push as if it were free, then fetch to confirm it.

`take` is the entry point. Suppose that run B calls it while run A has the lease:

1. B pushes its lease, its run ref and its "signals ref", on which `nyl hold` can send it holds. The push expects that
   there is no lease, so it fails.
2. B fetches, and finds A's lease. It polls until A has released it, or until the wait is over.
3. B pushes again, now expecting the lease that it last fetched, if any. The next fetch finds B's own lease.
4. B checks that no other run ref blocks it, and returns a `Grant` with the dead runs to import.

Three types carry data between the steps. `Leftovers` has the lease that a push replaces, and in `tidying`, the
deletions of earlier runs' refs that have nothing to import. `Position` has this run's lease, run record and commits. A
`Handover` lets dev's run push prod's lease together with its own release, so that prod's run skips its first push.

The push result is not trusted. A push can fail after the remote accepted it, or succeed because another runner pushed
the same object. A lease commit contains a random nonce, so a run owns the lease exactly if its commit is on the ref.
"""

from collections.abc import Callable, Mapping
from datetime import timedelta
from functools import cached_property

from msgspec import Struct, field

from nyl.core.clock import Backoff, Instant, attempts, pause
from nyl.core.ids import new_nonce
from nyl.core.structs import replace
from nyl.git.config import Identity
from nyl.git.remote.remotes import Remote
from nyl.git.updates import PushResult, RefUpdate
from nyl.state.leasing import grants, ref_cleanup
from nyl.state.leasing.grants import Grant, Handover, LeasePush, Position
from nyl.state.leasing.ref_cleanup import Leftovers
from nyl.state.leasing.saved_runs import SavedRuns
from nyl.state.model.coordination import Break, Lease, LeaseState, RunRecord, RunState
from nyl.state.model.documents import Hold
from nyl.state.model.lease import LeaseAssessment, LeaseAvailability, assess_lease, breaks_of, dead_runs
from nyl.state.model.refs import RunRefKind
from nyl.state.model.snapshot import RunRef
from nyl.state.storage.access import StateAccess
from nyl.state.storage.coordination import RefTips
from nyl.state.storage.errors import lease_unavailable, lease_wait_cancelled, operation_cancelled
from nyl.state.storage.push_errors import coordination_hidden, push_refused
from nyl.state.storage.writer import Committer

_POLLING = Backoff(first=1.0, longest=10.0, jitter=(0.75, 1.25))
_CLOCK_TOLERANCE = timedelta(minutes=1)
"""How far this machine's clock may be ahead of the Git host's before the host's is used."""
_REJECTION_RETRIES = 1
"""Retries of a rejected push when the lease has not moved: another run may have taken and released it."""
_RACE_RETRIES = 8
"""Replaces `_REJECTION_RETRIES` if the push was "outpaced": Git found that a ref did not have its expected value.

The limit guards against remotes that list refs inconsistently.
"""


def _never_cancelled() -> bool:
    return False


class RunRequest(Struct, frozen=True):
    """A run's request for an environment's lease."""

    run: str
    operation: str
    runner: str
    identity: Identity
    source_commit: str
    term: timedelta
    """How long the new lease lasts, including `lease_grace`. The run extends it when it starts units."""
    archive: tuple[str, ...] = ()
    """Commits to keep reachable from the run ref and the observed ref, such as the one that --worktree creates."""
    imports: bool = False
    """Whether the operation imports dead runs. It must, to take over from one or after `nyl lease break`."""
    keeps_run_ref: bool = True
    """Whether the operation runs units and so needs a run ref for their results."""
    given_up: Callable[[], bool] = _never_cancelled
    """Returns True once the operation is cancelled."""
    handover: Handover = field(default_factory=Handover)
    """Lets the previous environment's run push this lease together with its own release."""
    retry_timeout: timedelta = timedelta(0)
    """How long the holder retries its pushes during an outage."""
    saved_runs: SavedRuns | None = None
    """Where the holder saves its results if it cannot push them."""
    chosen_by: str | None = None
    """The person who selected the source commit with --source."""

    def first_lease(self, environment: str, now: Instant, taken_over: tuple[Break, ...]) -> Lease:
        """Return the initial lease. `taken_over` lists the uses of `nyl lease break` that the run has to record."""
        return Lease(
            environment=environment,
            run=self.run,
            operation=self.operation,
            runner=self.runner,
            nonce=new_nonce(),
            state=LeaseState.HELD,
            taken_at=now,
            deadline=now + self.term,
            taken_over=taken_over,
        )

    def first_run(self, environment: str, now: Instant) -> RunRecord:
        """Return the initial run record."""
        return RunRecord(
            environment=environment,
            run=self.run,
            operation=self.operation,
            runner=self.runner,
            state=RunState.RUNNING,
            source_commit=self.source_commit,
            started_at=now,
            deadline=now + self.term,
            chosen_by=self.chosen_by,
        )


def take(access: StateAccess, request: RunRequest, wait: timedelta | None) -> Grant:
    """Acquire the environment's lease, waiting up to `wait` for it to become available.

    Raises NYL-LEASE-HELD for a live run. Unless the request `imports`, raises NYL-LEASE-BROKEN or NYL-RUN-UNIMPORTED
    for a dead run that must be imported. Raises NYL-PUSH-REFUSED if the remote rejects or hides leases. This run's refs
    are removed on failure.
    """
    return _Acquisition(access, request, wait).acquire()


def prepare_lease(access: StateAccess, request: RunRequest, replaced: Leftovers | None = None) -> LeasePush:
    """Write the first commits of a run's refs, and return the updates that take the lease, without pushing them.

    Without `replaced`, the push expects that there is no lease.
    """
    refs = access.refs
    now = access.clock.now()
    replaced = replaced or Leftovers()
    lease = request.first_lease(refs.environment, now, taken_over=breaks_of(replaced.lease))
    run = request.first_run(refs.environment, now)
    committer = Committer(request.identity, now)
    parents = (replaced.commit,) if replaced.commit else ()
    lease_commit, run_tip = access.writer.write(
        [committer.lease(lease, parents), committer.first_run(run, request.archive)]
    )
    updates = [RefUpdate(refs.lease, new=lease_commit, expected=replaced.commit), *replaced.tidying]
    position = Position(lease, run, lease_commit, run_tip, run_commit=None, signals_commit=None)
    if request.keeps_run_ref:
        updates.append(RefUpdate(refs.run(request.run), new=run_tip, expected=None))
        # A new hold is a commit on the signals ref. The ref exists from the start, so that each push of a checkpoint
        # can name its expected commit, and fail if a hold has arrived.
        updates.append(RefUpdate(refs.signals(request.run), new=run_tip, expected=None))
        position = replace(position, run_commit=run_tip, signals_commit=run_tip)
    return LeasePush(access, committer, position, tuple(updates))


def _has_passed_deadline(lease: Lease | None, runs: Mapping[str, RunRef], now: Instant) -> bool:
    """Return whether the lease or a run is still marked as active, but has passed its deadline at `now`.

    Such a run may still be alive if this machine's clock is fast. Always False for a lease that is not HELD.
    """
    if lease is not None and lease.state is not LeaseState.HELD:
        return False
    deadlines = [ref.record.deadline for ref in runs.values() if ref.record.state is RunState.RUNNING]
    if lease:
        deadlines.append(lease.deadline)
    return any(deadline <= now for deadline in deadlines)


class _Acquisition:
    """One call of `take`."""

    def __init__(self, access: StateAccess, request: RunRequest, wait: timedelta | None) -> None:
        self._access = access
        self._request = request
        self._wait = wait
        self._wait_deadline = access.clock.monotonic() + (wait.total_seconds() if wait else 0.0)
        self._known_runs: dict[str, RunRef] = {}
        """The run refs that were already read or written, by run ID."""
        self._refusals = 0
        """The number of consecutive pushes that failed although the lease had not moved."""
        self._retry_pauses = attempts(access.clock.sleep, limit=None)
        next(self._retry_pauses)  # Skip attempt 1, so that each later `next` sleeps.

    def acquire(self) -> Grant:
        """Push, fetch and wait in turn, until the lease is granted or a step raises an error."""
        request = self._request
        replaced = Leftovers()  # The first push expects that there is no lease.
        while True:
            if request.given_up():
                raise operation_cancelled(self._access.refs.environment, request.operation)
            # The previous environment's run may already have pushed this lease.
            push = request.handover.take_sent_lease(request.run)
            if push is None:
                push = prepare_lease(self._access, request, replaced)
            position = push.position
            self._known_runs[request.run] = RunRef(commit=position.run_tip, record=position.run)
            result, fetched = self._push_and_fetch(push)
            has_lease = fetched.lease == position.lease_commit
            if has_lease:
                grant = self._grant_or_withdraw(position, fetched, replaced)
                if grant is not None:
                    return grant
                # Another run's ref blocks this run, so the lease was released again. Fetch, and wait for the other run.
                fetched = self._access.fetch_tips()
            else:
                self._handle_failed_push(position, result, fetched, expected_lease=replaced.commit)
            replaced = self._wait_until_available(fetched)

    @property
    def _committer(self) -> Committer:
        return Committer(self._request.identity, self._access.clock.now())

    def _push_and_fetch(self, push: LeasePush) -> tuple[PushResult, RefTips]:
        """Push, unless the push was already accepted during a handover, and then fetch all of the environment's refs.

        After an exception, the lease may or may not have been taken, so try to release it.
        """
        try:
            result = push.result or self._access.push(push.updates, "lease")
            return result, self._access.fetch_tips()
        except BaseException:
            grants.withdraw_quietly(self._access, self._committer, push.position, self._known_runs)
            raise

    def _handle_failed_push(
        self, position: Position, result: PushResult, fetched: RefTips, *, expected_lease: str | None
    ) -> None:
        """Clean up after a push that did not obtain the lease. Raise NYL-PUSH-REFUSED if a retry would not help."""
        self._delete_run_refs(fetched, position)
        # The remote accepted the lease but does not list it. Other runs could not see it either.
        if result.accepted and fetched.lease is None:
            grants.withdraw(self._access, self._committer, position, self._known_runs)
            raise coordination_hidden(self._access.refs)
        has_lease_moved = fetched.lease != expected_lease
        if has_lease_moved:  # Another writer explains the failure.
            self._refusals = 0
            return
        limit = _RACE_RETRIES if result.outpaced else _REJECTION_RETRIES
        if self._refusals >= limit or not result.answered:  # The remote keeps refusing, or did not respond.
            raise push_refused(self._access.refs, result, self._access.remote.description)
        self._refusals += 1
        next(self._retry_pauses)  # Sleep before the next push.

    def _delete_run_refs(self, fetched: RefTips, position: Position) -> None:
        """Delete this run's run and signals refs, if the remote accepted them but rejected the lease."""
        refs = self._access.refs
        commit = position.run_commit
        existing = [ref for ref in (refs.run(self._request.run), refs.signals(self._request.run)) if fetched.at(ref)]
        if existing and commit is not None:
            self._access.push([RefUpdate(ref, new=None, expected=commit) for ref in existing], "withdrawal")

    def _grant_or_withdraw(self, position: Position, fetched: RefTips, replaced: Leftovers) -> Grant | None:
        """Return the grant. If there is none, release the lease and delete this run's refs."""
        try:
            grant = self._grant(position, fetched, replaced)
        except BaseException:
            grants.withdraw_quietly(self._access, self._committer, position, self._known_runs)
            raise
        if grant is None:
            grants.withdraw(self._access, self._committer, position, self._known_runs)
        return grant

    def _grant(self, position: Position, fetched: RefTips, replaced: Leftovers) -> Grant | None:
        """Return the grant for a lease that this run has just taken, or None if another run's ref blocks it.

        A run ref can exist without a lease. For example, a cancelled run releases its lease but leaves its results.
        """
        assessment, other_runs, holds = self._read_status(fetched, replaced.lease)
        if not self._is_available(assessment):
            return None
        # The fetch may show more refs with nothing to import than the push has deleted. Try to delete those too.
        already_pushed = set(replaced.tidying)
        deletions = ref_cleanup.leftovers(fetched, replaced.lease, assessment, runs_with_holds=holds).tidying
        remaining_deletions = [update for update in deletions if update not in already_pushed]
        if remaining_deletions:
            self._access.push(remaining_deletions, "tidying")
        runs_to_import = {run: other_runs[run] for run in assessment.dead_runs}
        return Grant(position, fetched, runs=runs_to_import, holds=holds, replaced=replaced.lease)

    def _wait_until_available(self, fetched: RefTips) -> Leftovers:
        """Poll until the lease can be taken, and return the lease and the refs that the next push must replace."""
        for attempt in attempts(self._pause, limit=None, backoff=_POLLING):
            if attempt > 1:
                fetched = self._access.fetch_tips()
            lease = self._access.lease(fetched)
            assessment, _, holds = self._read_status(fetched, lease)
            if self._is_available(assessment):
                return ref_cleanup.leftovers(fetched, lease, assessment, runs_with_holds=holds)
            if self._access.clock.monotonic() >= self._wait_deadline:
                break
            self._report_wait(assessment)
        raise lease_unavailable(fetched, assessment, self._wait)

    def _pause(self, seconds: float) -> None:
        clock = self._access.clock
        self._access.fetcher.invalidate()  # the wait can outdate the fetches from other repositories
        if not pause(clock, min(seconds, self._wait_deadline - clock.monotonic()), self._request.given_up):
            raise lease_wait_cancelled(self._access.refs)

    def _read_status(
        self, fetched: RefTips, lease: Lease | None
    ) -> tuple[LeaseAssessment, dict[str, RunRef], dict[str, dict[str, Hold]]]:
        """Return whether the lease is available, the other runs by ID, and the unrecorded holds by run and unit.

        A hold is unrecorded if it was sent to a run that ended without writing it to the state.
        """
        own_run = self._request.run
        reader = self._access.coordination
        now = self._access.clock.now()
        self._known_runs = reader.runs(fetched, self._known_runs)
        other_runs = {run: ref for run, ref in self._known_runs.items() if run != own_run}
        # Reading the server's time costs a round trip, so it is read only when a deadline decides.
        if _has_passed_deadline(lease, other_runs, now):
            now += -self._clock_lead  # An Instant cannot subtract a duration.
        signals_tips = {run: commit for run, commit in fetched.of_runs(RunRefKind.SIGNALS).items() if run != own_run}
        live_runs = other_runs.keys() - dead_runs(lease, other_runs, now)
        holds = reader.unrecorded_holds(signals_tips, lease, live_runs)
        assessment = assess_lease(lease, other_runs, now, signalled=frozenset(holds))
        return assessment, other_runs, holds

    @cached_property
    def _clock_lead(self) -> timedelta:
        """How far this machine's clock is ahead of the Git host's, if known. A fast clock would take a live lease."""
        remote = self._access.remote
        server = remote.server_time() if isinstance(remote, Remote) else None
        lead = self._access.clock.now() - server if server else timedelta(0)
        if lead <= _CLOCK_TOLERANCE:
            return timedelta(0)
        self._access.on_wait(
            f"this machine's clock is {lead.total_seconds():.0f} s ahead of {remote.description}; "
            "using the server's time for the lease deadline"
        )
        return lead

    def _is_available(self, assessment: LeaseAssessment) -> bool:
        """A live run blocks every operation. A dead run with something to import blocks those that do not import."""
        return assessment.importable if self._request.imports else assessment.free

    def _report_wait(self, assessment: LeaseAssessment) -> None:
        if assessment.holder is not None:
            environment = self._access.refs.environment
            end = f"to release {environment}" if assessment.status is LeaseAvailability.HELD else "to be imported"
            self._access.on_wait(f"waiting for {assessment.holder} of {environment} {end}")
