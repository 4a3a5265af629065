"""Hand the teardowns that may start to the scheduler, and turn their outcomes into checkpoints.

Suppose that `app` uses `db`, and a commit removes both. The scheduler calls its *agenda*, the source of its work:

1. `ready` has the `DeletionCoordinator` decide on both units. It returns `app`, because consumers go first.
2. `begin` returns the teardown of `app`. The scheduler pushes a record of the start, and runs the teardown.
3. `checkpoint` returns the result for the scheduler to push. It also drops `app` from the *ledger*, the run's working
   copy of nyl's state.
4. `advance` returns `db`, which no longer waits for `app`, and the scheduler continues at step 2.

The coordinator gives each unit a status, and READY means that its teardown is permitted. Two checks need a fetch, so
the agenda makes them only for READY units. A unit becomes BROKEN if the files that it was deployed with are missing or
another unit claims its resources. It becomes HAS_DEPENDENTS if a unit that stays still uses it.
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
from nyl.state.model.documents import DesiredUnit, Work
from nyl.units.outcomes import Failed, Removed


class TeardownAgenda:
    """Runs the teardowns that a coordinator allows. A method's `ended` names the units that this run has finished."""

    def __init__(self, coordinator: DeletionCoordinator, runner: TeardownRunner) -> None:
        self.coordinator = coordinator
        self.ledger = coordinator.ledger
        self.runner = runner
        self.record = coordinator.record
        """Each leaving unit's decision, desired document and error, from which the run's report is made."""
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

        # A unit that is still in use would not start if it were approved, so it does not count as awaiting approval.
        unapproved = self._remaining_with(TeardownStatus.UNAPPROVED)
        awaiting_approval = [name for name in unapproved if self.coordinator.check_consumers(name)]
        is_fail_fast = self._permissions.fail_fast
        if awaiting_approval and is_fail_fast:
            return []

        candidates = [name for name in self._remaining_with(TeardownStatus.READY) if name not in ended]
        if not candidates:
            return []
        # Load the files of `db` together with those of `app`, so that `db` can start as soon as `app` is gone.
        next_in_line = sorted(queued_deletions(decisions))
        self._preload([*candidates, *next_in_line])
        return [name for name in candidates if self._check_start(name)]

    def begin(self, name: str) -> Started:
        """Return the call that tears a unit down, and the desired document that records its start."""
        document = self.record.documents[name]
        decided = self.record.decisions[name]
        observed = self.ledger.observed_of(name)
        receipt = self.ledger.facts_of(name)
        unit = self._unit_for_driver(document)
        options = checkpoints.driver_options(document, observed, allow_incomplete=self._permissions.allow_incomplete)

        # With --shown, a run applies only the plans that a person has seen. For any other teardown, the driver stops
        # after its plan. Recording that as a start would let the next run continue it without --allow-teardown.
        stops_after_plan = decided.limit is not None and decided.limit.is_unseen_teardown
        if not stops_after_plan:
            document = lifecycle.mark_in_progress(document)

        allowed_changes = with_approval(decided.approval, decided.limit)
        tear_down = partial(self.runner.tear_down, unit, document, receipt, options, allowed_changes)
        decision = Decision(DecisionStatus.READY, decided.reason, Trigger(RunCause.TEARDOWN), approval=decided.approval)
        return Started(self._facts.environment, unit.unit, document, decision, tear_down)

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
        # The unit was not removed, so it keeps its receipt. If this run recovered that receipt from a killed run, the
        # receipt's artifacts and attestations are not in nyl's state yet, and this checkpoint must carry them.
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
                # Someone may have held the producer since the run began, which the run learns at its next push.
                # Retaining or releasing it now would ignore that hold.
                unblocked.revisit_after_push(producer)
        return unblocked

    def renew(self, names: Iterable[str]) -> None:
        """Do nothing. `ready` decides on every unit again, so this agenda has no outdated decisions to renew."""

    def note_cancellation(self, outcome: RunOutcome) -> None:
        """If the run was cancelled, mark the teardowns that it cut short as interrupted, so they wait for a person."""
        is_preview = self.runner.preview is not None  # A preview has no operator to wait for.
        if not outcome.cancelled or is_preview:
            return
        for name, ended in outcome.ended.items():
            document = self.ledger.desired_of(name)
            if document is None or not lifecycle.is_in_progress(ended.started.document):
                continue
            if lifecycle.is_cut_short(self.ledger.results[name]):
                self.ledger.apply(Edits({name: lifecycle.with_interruption(document, interrupted=True)}))

    def _unit_for_driver(self, document: DesiredUnit) -> RecordedUnit:
        """Return a unit's loaded files, with what its driver must know about earlier teardowns and exclusions."""
        name = document.unit.name
        loaded = self._loaded[name]
        assert isinstance(loaded, RecordedUnit)
        return replace(
            loaded,
            is_partly_removed=lifecycle.is_partly_removed(document, self.ledger.observed_of(name)),
            present_day_directories=self.coordinator.decider.check_exclusions(document),  # already passed, and cached
        )

    def _remaining_with(self, status: TeardownStatus) -> list[str]:
        """Return the units that have a status and are not removed yet, consumers first."""
        return [name for name in self.record.having(status) if name not in self.ledger.dropped]

    def _add_if_ready(self, name: str, unblocked: Unblocked) -> None:
        """Add a unit to `unblocked` if it may start. If it awaits approval under --fail-fast, stop the run instead."""
        status = self.record.decisions[name].status
        if status is TeardownStatus.READY:
            # Loading files here would delay the push of a result, so such a unit is left to `ready`.
            if name in self._loaded and self._check_start(name):
                unblocked.ready.append(name)
        elif status is TeardownStatus.UNAPPROVED and self.coordinator.check_consumers(name):
            unblocked.stops = self._permissions.fail_fast  # --fail-fast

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

    # The checks that need a fetch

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
            # Looking up one unit's consumers fetches the states of all other environments, and caches them.
            self.coordinator.checks.other_environments.consumers(unstarted[0].unit.name)
        commit = self._facts.source_commit
        units = (recorded.unit for recorded in self._loaded.values() if isinstance(recorded, RecordedUnit))
        runner.claims.preload(units, commit)
        # If `db` was renamed to `store`, which has not run yet, nyl's state lacks the claim of `store`. Read it now.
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
