"""Start each unit as soon as its producers have finished and a *slot*, one of the run's worker threads, is free.

Suppose that `app` depends on `db`. When `db` finishes, one push to the run ref saves its result and the start record of
`app`. `app` starts only after that push succeeds. Results that arrive during a push share the next one.

An *agenda* supplies the work, such as executions or teardowns, and decides which units are ready. That decision may
need a slow *evaluation*, such as the `fingerprint` program of `app`. It runs in a slot too, so it never delays a push.

Each push also reads new holds. So that a unit does not miss a hold while it waits for a slot, its start is recorded
only once the slot is free. A start record whose unit does not start after all is *revoked*: the next push removes it.
That happens if the run stops, if the unit is held, or if its plan turns out to need an approval.
"""

import heapq
from collections.abc import Callable, Collection, Iterable, Mapping
from datetime import timedelta
from functools import partial

from msgspec import Struct

from nyl.core.clock import Clock, Instant
from nyl.core.diagnostics import NylError
from nyl.core.process.cancellation import CancellationToken
from nyl.engine.execution.scheduling.agenda import Agenda, Ended, RunOutcome, Started
from nyl.engine.execution.scheduling.audit import approvals_of
from nyl.engine.execution.scheduling.dispatcher import Dispatcher, Evaluated, ResultBatching
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.model.events import Listener, WaveStarted
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.state.leasing.session import Session
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit, ObservedUnit
from nyl.state.model.snapshot import Batch
from nyl.units.outcomes import AwaitingApproval, Waiting


class _Wave(Struct):
    """A *wave* runs the ready units and those that they unblock, until no unit is running or waiting for a slot.

    Slots are assigned by *depth*, and then by name. `db` is ready from the start and has depth 0, and `app` has 1.
    """

    agenda: Agenda
    dispatcher: Dispatcher
    waiting: list[tuple[int, str]] = []
    """The units that wait for a slot and have no start record yet, as a heap of depths and names."""
    depths: dict[str, int] = {}
    """The depth of every unit that has entered this wave."""
    evaluations: dict[str, Callable[[], None]] = {}
    """The pending evaluations, by unit. When such a unit gets a slot, its evaluation runs instead of the unit."""
    stopped: bool = False
    """Whether the wave starts no more units. The running ones still finish, and their results are pushed."""

    def enqueue(self, names: Iterable[str], depth: int = 0) -> None:
        """Add units to the queue. A unit that returns to it, as after its evaluation, keeps its depth."""
        for name in names:
            first_depth = self.depths.setdefault(name, depth)
            heapq.heappush(self.waiting, (first_depth, name))

    def dequeue(self) -> str:
        """Remove and return the next unit."""
        _, name = heapq.heappop(self.waiting)
        return name


class Scheduler:
    """Schedules the agendas of one run, in sequence, while `session` holds the lease.

    Each push moves the lease's deadline to the latest possible end of the work, plus `grace`. `resolution_timeout` is
    the time allowed for determining which units must run.
    """

    def __init__(
        self,
        session: Session,
        facts: RunFacts,
        *,
        clock: Clock,
        listener: Listener,
        cancellation: CancellationToken,
        concurrency: int,
        grace: timedelta,
        fail_fast: bool = False,
        resolution_timeout: timedelta = timedelta(minutes=30),
    ) -> None:
        self.facts = facts
        self._session = session
        self._concurrency = concurrency
        self._grace = grace
        self._resolution_timeout = resolution_timeout
        self._fail_fast = fail_fast
        self._clock = clock
        self._listener = listener
        self._cancellation = cancellation
        self._batching = ResultBatching()
        self._revoked_start_records: set[str] = set()
        self._has_unpushed_changes = False
        """Whether a result or a revoked start record is waiting for a push."""
        self._replaced_documents: dict[str, DesiredUnit | None] = {}
        """The documents that the start records replaced in the ledger, so that a start can be undone."""
        self.outcome = RunOutcome()

    def run(self, agenda: Agenda) -> RunOutcome:
        """Run waves until no unit is ready or the run stops.

        One wave may not be enough, because an agenda can postpone a decision until no unit is running. For example, it
        may first have to fetch a unit's files.
        """
        finished = self.outcome.ended  # grows as units finish
        while not self._run_must_stop:
            ready = agenda.ready(finished)
            if not ready:
                break
            progress = WaveStarted(self.facts.environment, len(ready), agenda.done(finished), agenda.total(finished))
            self._listener(progress)
            wave = self._run_wave(agenda, ready)
            all_results_pushed = not self.outcome.unrecorded  # otherwise a push has failed, which ends the run
            if all_results_pushed:
                # Let the agenda decide again on the wave's units, the newly held ones and their consumers.
                wave_units = wave.depths.keys()
                agenda.renew([*wave_units, *agenda.ledger.holds])
        return self.outcome

    def extend_lease(self, timeout: timedelta, ledger: Ledger) -> bool:
        """Extend the lease for work that has no effects and so no start record. Return whether it may start."""
        self.outcome.cancelled = self._cancellation.cancelled
        if self._run_must_stop:
            return False
        # This covers the work itself, and deciding on the units afterwards.
        deadline = self._clock.now() + timeout + self._resolution_timeout + self._grace
        return self._send_batch(Batch(checkpoints={}, starting={}, deadline=deadline), ledger)

    @property
    def _run_must_stop(self) -> bool:
        outcome = self.outcome
        has_failed_fast = outcome.stopped_by is not None
        has_failed_push = outcome.interruption is not None
        lease_has_expired = outcome.expired
        return outcome.cancelled or has_failed_fast or has_failed_push or lease_has_expired

    def _run_wave(self, agenda: Agenda, ready: Iterable[str]) -> _Wave:
        with Dispatcher(self._concurrency, self._clock, self._listener) as dispatcher:
            wave = _Wave(agenda, dispatcher)
            wave.enqueue(ready)
            try:
                self._run_until_done(wave)
            except Exception:
                # Record the results of the running units first, or the next run would find them uncertain.
                self._stop_wave(wave)
                self._run_until_done(wave)
                raise
        return wave

    def _run_until_done(self, wave: _Wave) -> None:
        """Collect results, queue the units that they unblock, and fill the free slots, until the wave has no work."""
        while wave.waiting or wave.dispatcher.pending or self._has_unpushed_changes:
            finished = self._collect(wave)
            self._stop_wave_if_needed(wave)
            for name in finished:
                self._decide_and_queue(name, wave)
            dequeued: list[str] = []
            while self._can_dequeue(wave, reserved_slots=len(dequeued)):
                dequeued.append(wave.dequeue())
            self._push_and_start(dequeued, wave)

    def _collect(self, wave: _Wave) -> list[str]:
        """Record new results, and return the units that have finished or been evaluated. Wait for one if idle."""
        has_work = self._has_unpushed_changes or self._can_dequeue(wave)
        results = wave.dispatcher.ended(self._cancellation, wait=not has_work, linger=self._batching.linger)
        for result in results:
            if isinstance(result, Ended):
                self._record_result(result, wave.agenda)
        for result in results:
            # Raise only after the loop above, so that a failed evaluation loses no result.
            if isinstance(result, Evaluated):
                del wave.evaluations[result.unit]
                if result.error is not None and not wave.stopped:
                    raise result.error
        return [result.unit for result in results]

    def _decide_and_queue(self, name: str, wave: _Wave) -> None:
        """Have the agenda decide again on a unit and on the consumers that waited only for it. Queue those with work.

        After `db` has finished, this queues `app` or its evaluation. After that evaluation, it queues `app` itself.
        """
        if wave.stopped:
            return
        unblocked = wave.agenda.advance(name)
        evaluations = unblocked.deferred
        wave.evaluations |= evaluations
        ready = (unit for unit in unblocked.ready if unit not in self.outcome.ended)
        wave.enqueue([*ready, *evaluations], wave.depths[name] + 1)
        if unblocked.stops:  # a unit awaits approval under --fail-fast
            self._stop_wave(wave)

    def _can_dequeue(self, wave: _Wave, reserved_slots: int = 0) -> bool:
        """Return whether a unit is waiting, and a slot is free in addition to the reserved ones."""
        return bool(wave.waiting) and wave.dispatcher.pending + reserved_slots < self._concurrency

    def _stop_wave_if_needed(self, wave: _Wave) -> None:
        """Stop if the run was cancelled, its lease has expired, or a unit has failed under --fail-fast."""
        self.outcome.cancelled = self._cancellation.cancelled
        if not self.outcome.expired:
            # Another run may take over an expired lease, and would then run the same units at the same time.
            self.outcome.expired = self._clock.now() > self._session.lease.deadline
        if self._fail_fast and self.outcome.stopped_by is None:
            # Ask the dispatcher, because a unit can fail during the push that records the next start.
            self.outcome.stopped_by = next(iter(wave.dispatcher.unsuccessful), None)
        if self._run_must_stop or wave.stopped:
            self._stop_wave(wave)

    def _stop_wave(self, wave: _Wave) -> None:
        wave.stopped = True
        wave.waiting.clear()
        withdrawn = wave.dispatcher.withdraw()  # the units that were given a slot, but have not begun to run
        for name in withdrawn.difference(wave.evaluations):  # an evaluation has no start record
            self._undo_start(name, wave.agenda)

    def _undo_start(self, name: str, agenda: Agenda) -> None:
        """Undo `_start` for a unit that had no effect: revoke its start record, and restore its desired document."""
        self._revoke_start_record(name)
        self.outcome.dispatched.remove(name)
        agenda.ledger.reset_document(name, self._replaced_documents.pop(name))

    def _revoke_start_record(self, name: str) -> None:
        """Remove a start record with the next push. Otherwise, the unit would become uncertain if this run dies."""
        self._revoked_start_records.add(name)
        self._has_unpushed_changes = True

    def _record_unapproved_plan(self, name: str, outcome: AwaitingApproval, agenda: Agenda) -> None:
        """Handle a driver that made no change because its plan differs from the approved one."""
        self._undo_start(name, agenda)
        # The report shows the new plan's digest and, if nyl itself stopped the plan, the reason.
        agenda.ledger.note_unapproved_plan(name, outcome)

    def _record_result(self, ended: Ended, agenda: Agenda) -> None:
        if isinstance(ended.outcome, AwaitingApproval):
            self._record_unapproved_plan(ended.unit, ended.outcome, agenda)
            return
        if not _teardown_continues(ended, agenda.ledger.observed_of(ended.unit)):
            # A unit in `outcome.ended` does not start again in this run.
            self.outcome.ended[ended.unit] = ended
        checkpoint = agenda.checkpoint(ended)
        agenda.ledger.apply(Edits(results={ended.unit: checkpoint}))
        self.outcome.unrecorded[ended.unit] = checkpoint
        self._has_unpushed_changes = True

    def _push_and_start(self, names: Collection[str], wave: _Wave) -> None:
        """Push the new results with the start records of `names`, and then start or evaluate each unit."""
        # `begin` only prepares a unit: it returns the start record, and the function that `_start` runs later.
        starting = {name: wave.agenda.begin(name) for name in names if name not in wave.evaluations}
        to_evaluate = [name for name in names if name not in starting]
        if not self._push_if_needed(starting, to_evaluate, wave):
            # If a unit ran without a start record and this run died, the next run would not know about its effects.
            self._stop_wave(wave)
            return
        # The run may have been cancelled, or a unit may have failed, during the push.
        self._stop_wave_if_needed(wave)
        for name in names:
            if name in starting:
                self._start_unless_prevented(name, starting[name], wave)
            elif not wave.stopped:
                wave.dispatcher.evaluate(name, wave.evaluations[name], self._resolution_timeout)

    def _push_if_needed(self, starting: Mapping[str, Started], to_evaluate: Collection[str], wave: _Wave) -> bool:
        """Push with a deadline that covers all running and starting work. Return False if the push failed."""
        resolution_deadline = self._clock.now() + self._resolution_timeout
        has_records = self._has_unpushed_changes or bool(starting)
        # An evaluation has no start record, and needs a push only to extend the lease.
        needs_longer_lease = bool(to_evaluate) and resolution_deadline > self._session.lease.deadline
        if not (has_records or needs_longer_lease):
            return True
        timeouts = [started.unit.rendered.timeout for started in starting.values()]
        timeouts += [self._resolution_timeout] * len(to_evaluate)
        # With no unit running, the lease must still cover deciding on units, preparing teardowns and the final commit.
        latest_end = wave.dispatcher.latest_end(timeouts) or resolution_deadline
        return self._push_records(starting, latest_end + self._grace, wave)

    def _start_unless_prevented(self, name: str, started: Started, wave: _Wave) -> None:
        """Start a unit, unless the wave has stopped or the unit is held. A held unit may still unblock consumers."""
        ledger = wave.agenda.ledger
        push_saw_hold = name in ledger.holds  # `nyl hold` has sent it to this run
        if push_saw_hold:
            self._decide_and_queue(name, wave)  # The push left out the start record, so there is none to revoke.
        elif wave.stopped or ledger.is_held(name):
            # If the wave has stopped, or the hold is in nyl's state or under a former name, the push wrote the record.
            self._revoke_start_record(name)
            self._decide_and_queue(name, wave)
        else:
            self._start(started, wave)

    def _push_records(self, starting: Mapping[str, Started], deadline: Instant, wave: _Wave) -> bool:
        """Push the unrecorded results with new start records, read new holds, and return whether it succeeded."""
        records = {name: started.document for name, started in starting.items()}
        approvals = approvals_of(self.facts, {name: started.decision for name, started in starting.items()})
        batch = Batch(
            checkpoints=dict(self.outcome.unrecorded),
            starting=records,
            deadline=deadline,
            withdrawn=frozenset(self._revoked_start_records),
            approvals=approvals,
            shortens=True,  # the deadline may move closer, so that a killed job blocks other runs for less time
            later=partial(_take_new_successes, wave),  # results to save locally if the remote is unreachable
        )
        self._has_unpushed_changes = False
        if not self._send_batch(batch, wave.agenda.ledger):
            # The push may have arrived although it failed, with start records of units that will not start.
            self._revoked_start_records.update(starting)
            return False
        self.outcome.unrecorded.clear()
        self._revoked_start_records.clear()
        return True

    def _send_batch(self, batch: Batch, ledger: Ledger) -> bool:
        """Push a batch and add the holds that it finds to the ledger. If that fails, stop the run."""
        before = self._clock.monotonic()
        try:
            holds = self._session.checkpoint(batch)
        except NylError as error:
            self.outcome.interruption = self.outcome.interruption or error.about(environment=self.facts.environment)
            return False
        self._batching.pushed(self._clock.monotonic() - before)
        ledger.receive_holds(holds)
        return True

    def _start(self, started: Started, wave: _Wave) -> None:
        name = started.unit.name
        ledger = wave.agenda.ledger
        if name not in self._replaced_documents:  # a teardown may start several times, but is reported once
            self.outcome.dispatched.append(name)
        self._replaced_documents[name] = ledger.changed_documents.get(name)
        ledger.apply(Edits({name: started.document}))
        wave.dispatcher.start(started)


def _take_new_successes(wave: _Wave) -> dict[str, Checkpoint]:
    """Return the checkpoints of the units that have succeeded since the last call, and are not collected yet.

    The session calls this while it retries a push during an outage, and saves them locally in case the job is killed.
    """
    successes = wave.dispatcher.succeeded  # separate from the results that `_collect` reads
    names = list(successes)  # a copy, because slot threads add entries
    return {name: wave.agenda.checkpoint(successes.pop(name)) for name in names}


def _teardown_continues(ended: Ended, before: ObservedUnit | None) -> bool:
    """Return whether an unfinished teardown starts again in this run.

    Its driver must ask for that with `again`, and report other progress than it did the last time.
    """
    outcome = ended.outcome
    if not (isinstance(outcome, Waiting) and outcome.again):
        return False
    earlier_wait = before.teardown if before else None
    return earlier_wait is None or earlier_wait.progress != outcome.progress
