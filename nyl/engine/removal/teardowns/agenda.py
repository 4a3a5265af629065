"""Hand the teardowns that may start to the scheduler, and turn their outcomes into checkpoints.

An *agenda* is the scheduler's source of work. Suppose that `app` uses `db`, and that both are leaving:

1. `ready` has `DeletionCoordinator` decide on both units, and returns `app`.
2. The scheduler calls `begin`, pushes a record of the start, and runs the teardown of `app`.
3. `checkpoint` returns the result for the scheduler to push, and drops `app` from the *ledger*, the run's copy of
   nyl's state.
4. `advance` returns `db`, which no longer waits for `app`, and the scheduler continues at step 2.

A unit whose status is READY must pass two last checks before step 2. It becomes BROKEN if its recorded files are
missing or its claims are refused, and HAS_DEPENDENTS if a remaining unit uses it.

With --fail-fast, no teardown starts while another one needs an approval. A failed execution does not make a teardown
wait, because a script is torn down with the spec of its last success.

A started teardown can still stop. The executor checks its plan against the approval and the policies. Its driver may
also return `Waiting`, for example until Argo CD has removed the unit's workloads. A later run then continues it.
"""

from collections.abc import Collection, Iterable, Sequence
from functools import partial

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import Ended, RunOutcome, Started, Unblocked
from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.run_causes import RunCause, Trigger
from nyl.engine.prepare.history.recorded_units import RecordedUnit
from nyl.engine.removal.teardowns import checkpoints
from nyl.engine.removal.teardowns.coordinator import DeletionCoordinator
from nyl.engine.removal.teardowns.decisions import broken_decision
from nyl.engine.removal.teardowns.runner import TeardownRunner
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.plans.permissions import with_approval
from nyl.engine.rules.removal import lifecycle
from nyl.engine.rules.removal.teardown import TeardownStatus, queued_deletions
from nyl.engine.rules.runs.ledger import Edits
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Work
from nyl.units.outcomes import Failed, Removed


class TeardownAgenda:
    """Runs the teardowns that `coordinator` allows. In each method, `ended` has the units that have run in this run."""

    def __init__(self, coordinator: DeletionCoordinator, runner: TeardownRunner) -> None:
        self.coordinator = coordinator
        self.ledger = coordinator.ledger
        self.runner = runner
        self.record = coordinator.record
        self._facts = coordinator.removals.facts
        self._permissions = coordinator.checks.permissions
        self._loaded: dict[str, RecordedUnit | NylError] = {}
        """Unit -> its driver and recorded files, or why they are unavailable."""
        self._claims_requested: set[str] = set()

    def total(self, ended: Collection[str]) -> int:
        """Return the number of leaving and finished units."""
        return len({*self.coordinator.removals.leaving_units(self.ledger), *ended})

    def done(self, ended: Collection[str]) -> int:
        """Return the number of finished units."""
        return len(ended)

    def ready(self, ended: Collection[str]) -> list[str]:
        """Decide on every leaving unit, and return the teardowns that may start. Called while none is running."""
        decisions = self.coordinator.decide_and_apply()
        # A unit that is still in use would not start if it were approved, so it must not stop a run with --fail-fast.
        unapproved = self._remaining_with(TeardownStatus.UNAPPROVED)
        awaiting_approval = [name for name in unapproved if self.coordinator.check_consumers(name)]
        if awaiting_approval and self._permissions.stops_at_waits:
            return []
        candidates = [name for name in self._remaining_with(TeardownStatus.READY) if name not in ended]
        if not candidates:
            return []
        queued_behind_consumers = sorted(queued_deletions(decisions))
        self._preload([*candidates, *queued_behind_consumers])
        return [name for name in candidates if self._check_start(name)]

    def begin(self, name: str) -> Started:
        """Return the call that tears a unit down, and the desired document that records its start."""
        recorded = self._loaded[name]
        assert isinstance(recorded, RecordedUnit)
        document = self.record.documents[name]
        decided = self.record.decisions[name]
        observed = self.ledger.observed_of(name)
        receipt = self.ledger.facts_of(name)
        allow_incomplete = self._permissions.allow_incomplete
        options = checkpoints.driver_options(document, observed, allow_incomplete=allow_incomplete)
        loaded = replace(
            recorded,
            is_partly_removed=lifecycle.is_partly_removed(document, observed),
            present_day_directories=self.coordinator.decider.check_exclusions(document),  # already passed, and cached
        )
        # --shown limits a run to the plans that a person has seen. Any other teardown calls its driver only to report
        # its plan. It must stay pending, or the next run would continue it without --allow-teardown.
        may_only_plan = decided.limit is not None and decided.limit.is_unseen_teardown
        if not may_only_plan:
            document = lifecycle.mark_in_progress(document)
        decision = Decision(DecisionStatus.READY, decided.reason, Trigger(RunCause.TEARDOWN), approval=decided.approval)
        allowed = with_approval(decided.approval, decided.limit)  # the executor checks the teardown's plan against it
        tear_down = partial(self.runner.tear_down, loaded, document, receipt, options, allowed)
        return Started(self._facts.environment, recorded.unit, document, decision, tear_down)

    def checkpoint(self, ended: Ended) -> Checkpoint:
        """Return a teardown's checkpoint, and drop the documents of a removed unit."""
        name = ended.unit
        checkpoint = self._record_end(ended)
        if isinstance(ended.outcome, Removed):
            self.record.note_end(name, checkpoint)  # for example, the resources that may remain
            self.ledger.finish_removal(name)
            return checkpoint
        previous = self.ledger.results.get(name)
        if previous is None:
            return checkpoint
        # The unit keeps its receipt. If that was imported from a killed run, its artifacts are not in the state yet.
        return replace(checkpoint, artifacts=previous.artifacts, attestations=previous.attestations)

    def advance(self, name: str) -> Unblocked:
        """Return the units that can continue now that the scheduler has finished a step of a unit.

        There are three cases for `advance("app")`:

        * `app` has been torn down. The result has `db`, unless that waits for another consumer too.
        * `app` needs no teardown. It is retained or released now, and `db` continues as in the first case.
        * `app` is still to be torn down. The result can have only `app` itself.
        """
        unblocked = Unblocked()
        if name not in self.ledger.dropped:
            needs_no_teardown = self.coordinator.decide_and_apply_one(name)
            if not needs_no_teardown:
                self._add_if_ready(name, unblocked)
                return unblocked
        for producer in self.coordinator.unblock_producers(name):
            if self.record.effects[producer] is LeavingEffect.TEARDOWN:
                self.coordinator.decide_and_apply_one(producer)
                self._add_if_ready(producer, unblocked)
            else:
                # Do not retain or release the producer yet, because the run's next push may reveal a hold on it. The
                # scheduler runs a deferred step after that push and then calls `advance`, so an empty step waits.
                unblocked.deferred[producer] = lambda: None
        return unblocked

    def renew(self, names: Iterable[str]) -> None:
        """Do nothing. The scheduler calls this to renew outdated decisions, but `ready` always decides again."""

    def note_cancellation(self, outcome: RunOutcome) -> None:
        """Mark the teardowns that a cancellation cut short as the next run will, so that this run's report agrees."""
        if not outcome.cancelled or self.runner.preview is not None:
            return
        for name, ended in outcome.ended.items():
            document = self.ledger.desired_of(name)
            if document is None or not lifecycle.is_in_progress(ended.started.document):
                continue
            if lifecycle.is_cut_short(self.ledger.results[name]):
                self.ledger.apply(Edits({name: lifecycle.with_interruption(document, interrupted=True)}))

    def _remaining_with(self, status: TeardownStatus) -> list[str]:
        """Return the units that have a status and are not removed yet, consumers first."""
        return [name for name in self.record.having(status) if name not in self.ledger.dropped]

    def _add_if_ready(self, name: str, unblocked: Unblocked) -> None:
        status = self.record.decisions[name].status
        if status is TeardownStatus.READY:
            # Loading files here would delay the push of a result, so such a unit is left to `ready`.
            if name in self._loaded and self._check_start(name):
                unblocked.ready.append(name)
        elif status is TeardownStatus.UNAPPROVED and self.coordinator.check_consumers(name):
            unblocked.stops = self._permissions.stops_at_waits  # --fail-fast

    def _record_end(self, ended: Ended) -> Checkpoint:
        """Record whether a teardown is now in progress, and return its result."""
        name = ended.unit
        document = self.record.documents[name]
        observed = self.ledger.observed_of(name)
        failed_before_start = isinstance(ended.outcome, Failed) and not ended.outcome.started
        if failed_before_start and not lifecycle.is_in_progress(document):
            # Nothing was destroyed. If it stayed in progress, the next run would continue it without --allow-teardown.
            self.ledger.apply(Edits({name: document}))
            return checkpoints.unstarted_checkpoint(document, observed)
        result = checkpoints.reclassify_failed_plan(ended, document, observed)
        checkpoint = checkpoints.teardown_checkpoint(self._facts, result, observed)
        self.record.documents[name] = ended.started.document
        return checkpoint

    # The last checks

    def _preload(self, names: Sequence[str]) -> None:
        """Fetch the files, states and claims that `_check_start` needs, so that no fetch delays a result later."""
        runner = self.runner
        documents = [
            self.record.documents[name]
            for name in names
            if name not in self._loaded and self.record.effects[name] is LeavingEffect.TEARDOWN
        ]
        self._loaded.update(runner.read(documents))
        unstarted = [document for document in documents if not lifecycle.is_in_progress(document)]
        if unstarted:
            # The first lookup of any unit's consumers reads all other environments.
            self.coordinator.checks.other_environments.consumers(unstarted[0].unit.name)
        commit = self._facts.source_commit
        units = (recorded.unit for recorded in self._loaded.values() if isinstance(recorded, RecordedUnit))
        runner.claims.preload(units, commit)
        # A new unit may have taken over the resources of a leaving one without having recorded a claim yet.
        runner.claims.read_claims_of_new_units(documents, self.ledger, commit, runner.find_claims)

    def _check_start(self, name: str) -> bool:
        """Return whether a READY teardown may start. If it may not, record the reason."""
        error = self._check_files_and_claims(name)
        if error is not None:
            self.record.errors[name] = checkpoints.with_source_fix(self.record.documents[name].unit, error)
            self.record.decisions[name] = broken_decision(error)
            return False
        return self.coordinator.check_consumers(name)

    def _check_files_and_claims(self, name: str) -> NylError | None:
        """Return why a unit's files are unavailable or its claims are refused. The claims are requested only once."""
        recorded = self._loaded[name]
        if isinstance(recorded, NylError):
            return recorded
        if name in self._claims_requested:
            return None
        self._claims_requested.add(name)
        request = self.runner.claims.request(recorded.document, Work.TEARDOWN, self.ledger, self._facts.source_commit)
        return request.error if request else None
