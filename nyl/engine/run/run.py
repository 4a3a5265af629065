"""The run of one environment, shared by `nyl reconcile` and `nyl teardown`. Start reading at `Run.report`."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Protocol

from nyl.core.clock import Instant
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.structs import replace
from nyl.engine.context.states import runner_name
from nyl.engine.deletion.decision import TeardownStatus
from nyl.engine.deletion.teardowns import LifecycleWork
from nyl.engine.execution.agenda import Agenda, RunOutcome
from nyl.engine.execution.executor import UnitExecutor, open_executor
from nyl.engine.execution.records import RunFacts
from nyl.engine.execution.scheduler import Scheduler
from nyl.engine.model.requests import ReconcileRequest, TeardownRequest
from nyl.engine.model.results import EnvironmentReport
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.reporting.commit_message import RunDescription
from nyl.engine.rules.lifecycle import Kind
from nyl.engine.run.ending import end_early, release_lease
from nyl.engine.run.transaction import Transaction, decide_and_write
from nyl.state.leasing.session import Session
from nyl.state.model.changes import Consumption, Landed, Transition
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.streams.logs import UnitLogs


class RunConclusion(Protocol):
    """A run's result, as a state transition and as a report."""

    @property
    def consumption(self) -> Consumption:
        """The refs of dead runs to delete."""

    @property
    def declared_kinds(self) -> Mapping[str, Kind]:
        """The kinds of the declared units, if the run rendered them."""

    def transition(self, runner: str, evaluated_at: Instant) -> Transition:
        """Return the transition to write, which is empty if the state is unchanged."""

    def section(self, landed: Landed, extra: tuple[Diagnostic, ...]) -> EnvironmentReport:
        """Return the report, including the `extra` diagnostics."""


_End = tuple[RunConclusion, Landed, tuple[Diagnostic, ...]]


class Run(ABC):
    """Owns the transaction, slots, logs and scheduler. Subclasses supply the agendas and the conclusion."""

    def __init__(
        self,
        invocation: Invocation,
        request: ReconcileRequest | TeardownRequest,
        transaction: Transaction,
        recorded: RecordedUnits,
    ) -> None:
        self._invocation = invocation
        self._workspace = invocation.workspace
        self._name = recorded.environment
        self._recorded = recorded
        self._transaction = replace(transaction, imports=True, keeps_run_ref=True)
        self._fail_fast = request.fail_fast
        self._logs = UnitLogs(request.unit_log_dir) if request.unit_log_dir is not None else None
        self._outcome = RunOutcome()
        self._warnings: list[Diagnostic] = []
        self.ended_early: NylError | None = None
        """The error that prevented the transition commit."""

    def report(self) -> EnvironmentReport:
        """Run the environment. Raises NylError if the run fails before its first unit starts."""
        # 1. Take the environment's lease.
        with (
            self._transaction.lease() as session,
            open_executor(self._invocation, self._recorded, self._logs) as executor,
        ):
            # 2. Resolve every unit against the current receipts.
            initial = session.snapshot
            facts = self._resolve(initial, executor)
            scheduler = self._scheduler(session, facts)

            def decide(snapshot: StateSnapshot) -> RunConclusion:
                if snapshot is not initial:  # step 6 conflicted with another writer
                    self._rebase(snapshot)
                # 3. Execute the ready units in parallel and checkpoint each result.
                # 4. Resolve the consumers of each result, until no unit is ready.
                for agenda in self._executions(executor):
                    self._outcome = scheduler.run(agenda)
                # 5. Tear down, retain or release units, consumers first.
                for agenda in self._teardowns():
                    self._outcome = scheduler.run(agenda)
                return self._conclude()

            # 6. Write one transition commit per state ref, then release the lease.
            conclusion, landed, diagnostics = decide_and_write(
                session, decide, partial(self._commit, session, facts), partial(self._end_early, session)
            )
            log_warnings = self._logs.warnings if self._logs else ()
            return conclusion.section(landed, (*self._warnings, *executor.warnings, *log_warnings, *diagnostics))

    @abstractmethod
    def _resolve(self, snapshot: StateSnapshot, executor: UnitExecutor) -> RunFacts:
        """Import dead runs, decide on each unit and bind approvals. Called once, before the other steps."""

    @abstractmethod
    def _rebase(self, snapshot: StateSnapshot) -> None:
        """Resolve again against a newer state, keeping this run's results."""

    def _executions(self, executor: UnitExecutor) -> Iterable[Agenda]:
        """Yield the agendas that execute units. Each has finished when the next is requested."""
        return ()

    @abstractmethod
    def _teardowns(self) -> Iterable[Agenda]:
        """Yield the teardown agenda, then decide on the units that remain."""

    @abstractmethod
    def _conclude(self) -> RunConclusion:
        """Return the result of the run so far."""

    def _stop_at_approval(
        self, lifecycle: LifecycleWork, awaiting: Iterable[str] = (), ready: Iterable[str] = ()
    ) -> None:
        if self._fail_fast:
            stop_at_wait(
                self._outcome,
                (*awaiting, *lifecycle.standing(TeardownStatus.UNAPPROVED)),
                (*ready, *lifecycle.standing(TeardownStatus.READY)),
            )

    def _scheduler(self, session: Session, facts: RunFacts) -> Scheduler:
        return Scheduler(
            session,
            facts,
            clock=self._workspace.clock,
            listener=self._workspace.listener,
            cancellation=self._workspace.cancellation,
            concurrency=self._invocation.slot_count,
            grace=self._workspace.config.orchestration.lease_grace,
            fail_fast=self._fail_fast,
            resolution_timeout=self._workspace.config.orchestration.resolution_timeout,
        )

    def _commit(self, session: Session, facts: RunFacts, conclusion: RunConclusion) -> _End:
        if self._outcome.cancelled or self._outcome.interruption is not None:
            return self._end_early(session, conclusion, self._outcome.interruption)
        clock, runner = self._workspace.clock, runner_name(self._workspace.environ)
        try:
            transition, landed = conclusion.transition(runner, clock.now()), Landed(None, None)
            if not transition.empty:
                self._workspace.progress(self._name, "writing the results")
                landed = session.commit(transition, self._transaction.archive)
            run = RunDescription(facts.operation, self._name, facts.run, facts.source_commit, runner, clock.now())
            released = release_lease(session, run, clock, conclusion.consumption, conclusion.declared_kinds)
        except NylError as error:
            return self._end_early(session, conclusion, error)
        # The results are recorded, so a failure to release the lease is only a warning.
        problems = released.trouble.diagnostics if released.trouble else ()
        return conclusion, landed, tuple(replace(problem, severity=Severity.WARNING) for problem in problems)

    def _end_early(self, session: Session, conclusion: RunConclusion, error: NylError | None) -> _End:
        self._outcome.interruption = error
        end = end_early(session, self._name, self._transaction.store.refs.run(self._transaction.run), self._outcome)
        self.ended_early = end.cause
        return conclusion, Landed(None, None), end.diagnostics


def stop_at_wait(outcome: RunOutcome, awaiting: Sequence[str], ready: Sequence[str]) -> None:
    """Record that --fail-fast stopped the run for an approval, if a ready unit was not started."""
    left = [name for name in ready if name not in outcome.ended]
    if awaiting and left and outcome.stopped_by is None:
        outcome.stopped_by = awaiting[0]
