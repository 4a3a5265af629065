"""Give the scheduler the units to execute, and turn their outcomes into checkpoints.

The scheduler asks an *agenda* which units to start. In a reconcile, the agenda is `Executions`, and its `Resolver`
decides each unit's status. Suppose that `db` is ready, and that `app` depends on `db`:

1. `ready` returns `db`.
2. `begin` builds the start record of `db`: a new `DesiredUnit`, which *reserves* the claims that `db` *wants*. The
   scheduler pushes that document to the run ref, replaces the previous one in the ledger, and executes `db`.
3. Before its first effect, the driver *confirms* the claims with the resources that it has found.
4. `checkpoint` turns the outcome into a receipt or a condition, and adds the confirmed claims.
5. `advance` finds that `app` is ready now. It skips the consumers that still wait for another producer.
6. Once no unit is running, `renew` updates the status of those consumers too.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Protocol

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.execution.claims.guard import ClaimGuard, Request
from nyl.engine.execution.scheduling import records
from nyl.engine.execution.scheduling.agenda import AnyOutcome, Ended, Started, Unblocked
from nyl.engine.execution.scheduling.audit import used_approval
from nyl.engine.execution.scheduling.record_changes import input_changes_of
from nyl.engine.execution.scheduling.records import RunFacts
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.producers import ProducerReceipt
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.resolution.resolver import Resolver
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.executions.forward_only import forward_only_commit
from nyl.engine.rules.executions.readers import read_producers, with_state_changes
from nyl.engine.rules.plans.permissions import Permission, with_approval
from nyl.engine.rules.resources.attempts import with_attempts, with_teardown_copy, without_start
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import Claims, DesiredUnit, ObservedUnit, Receipt, Work
from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import Failed, Outcome, Succeeded, Uncertain


class Executor(Protocol):
    """Executes one unit in its own checkout. Called from several threads."""

    def __call__(
        self, unit: CheckedUnit, document: DesiredUnit, receipt: ReceiptFacts, permission: Permission, /
    ) -> Outcome:
        """Execute a unit within `permission`, given its previous results in `receipt`. Never raises."""


class Executions(Struct, frozen=True):
    """Executes the ready units, limited to `only` if given."""

    facts: RunFacts
    units: Mapping[str, CheckedUnit]
    resolver: Resolver
    execute: Executor
    only: frozenset[str] | None = None
    stops_at_waits: bool = False
    """Whether to start no more units once one awaits approval (--fail-fast)."""
    claims: ClaimGuard | None = None
    """Checks and reserves each unit's claims, and keeps its answer in a `Request`."""
    probe: Callable[[DesiredUnit, ObservedUnit | None], Claims | Failed] | None = None
    """In a preview, reads a new unit's claims from its Terraform state, so that existing resources can be refused."""
    is_preview: bool = False
    _replaced_documents: dict[str, DesiredUnit | None] = {}
    """Saved by `begin` for `checkpoint`: the `DesiredUnit` that each unit's start record replaces in the ledger."""
    _producer_receipts: dict[str, list[Receipt]] = {}
    """Saved by `begin` for `checkpoint`: the receipts of the producers whose Terraform states each unit may read."""

    @property
    def ledger(self) -> Ledger:
        """The units' current documents and results."""
        return self.resolver.ledger

    def total(self, ended: Collection[str]) -> int:
        """Return the number of units, for the progress display. Only an agenda of teardowns needs `ended`."""
        return len(self.units)

    def done(self, ended: Collection[str]) -> int:
        """Return the number of finished and current units."""
        return count_done(self.resolver, ended)

    def ready(self, ended: Collection[str]) -> list[str]:
        """Return the units that may run now, sorted by name. `ended` has those that already ran."""
        if self.stops_at_waits and self.resolver.awaiting(self.only):
            return []
        names = [name for name in self.resolver.ready(self.only) if name not in ended]
        if names and self.claims:
            self.claims.preload(self._may_run(), self.facts.source_commit)
        return names

    def _may_run(self) -> Iterator[CheckedUnit]:
        """Yield the selected units without a current receipt, even if they still wait for a producer."""
        for name, resolution in self.resolver.resolutions.items():
            is_selected = not self.only or name in self.only
            has_current_receipt = resolution.decision.readable
            if is_selected and not has_current_receipt:
                yield self.units[name]

    def begin(self, name: str) -> Started:
        """Build a unit's start record, reserve its claims, and return the function that executes it."""
        unit = self.units[name]
        resolution = self.resolver.resolutions[name]
        previous = self.ledger.desired_of(name)
        observed = self.ledger.observed_of(name)
        self._replaced_documents[name] = previous
        self._producer_receipts[name] = self._receipts_of_read_states(unit, resolution)
        start_record = self._start_record(unit, resolution, previous, observed)
        start_record, probe_failure = self._reserve_claims(start_record, previous, observed)
        if self.is_preview and not self._has_refused_claims(name):
            # A script may create resources and then fail. Keep its spec, so that the preview can still tear them down.
            start_record = with_teardown_copy(start_record, observed)
        decision = resolution.decision
        # `limit` restricts what the unit may change, for example to the changes that were reviewed with --plan.
        permission = with_approval(approval=decision.approval, limit=decision.limit)
        # After drift or with --reapply, `decision.restores` is true, and the driver must also revert manual changes.
        last_success = replace(self.ledger.facts_of(name), uid=start_record.unit.uid, drifted=decision.restores)
        input_changes = input_changes_of(unit, resolution, self.ledger)

        def run() -> Outcome:
            outcome = probe_failure or self.execute(unit, start_record, last_success, permission)
            # A unit that failed before its first effect left nothing for a person to check, so the next run retries it.
            if isinstance(outcome, Failed) and not outcome.started:
                return replace(outcome, retryable=True)
            return outcome

        return Started(self.facts.environment, unit, start_record, decision, run, input_changes)

    def _receipts_of_read_states(self, unit: CheckedUnit, resolution: Resolution) -> list[Receipt]:
        addresses = read_producers(unit.rendered, self.facts.environment)
        producers = [resolution.producers.get(address) for address in addresses]
        return [each.receipt for each in producers if isinstance(each, ProducerReceipt)]

    def _start_record(
        self, unit: CheckedUnit, resolution: Resolution, previous: DesiredUnit | None, observed: ObservedUnit | None
    ) -> DesiredUnit:
        """Build the start record, with the facts that later runs need even if this run is killed."""
        start_record = records.desired_document(self.facts, unit, resolution, previous)
        # Mark where the spec's values contain GitHub secrets, so that a job without those secrets can still mask them.
        start_record = records.with_secret_ranges(self.facts, start_record)
        # Add the last success and all later attempts, because each of them may have left resources.
        start_record = with_attempts(start_record, previous, observed)
        # With `forwardOnly: true`, add the commit of the unit's receipt. A rollback must not deploy an older commit.
        previous_commit = forward_only_commit(unit.rendered.spec, previous, observed, unit.driver)
        if previous_commit is not None:
            start_record = replace(start_record, previous_commit=previous_commit)
        return start_record

    def _reserve_claims(
        self, start_record: DesiredUnit, previous: DesiredUnit | None, observed: ObservedUnit | None
    ) -> tuple[DesiredUnit, Failed | None]:
        """Return the start record with the unit's reserved claims, and the failure of `probe`, if any.

        If another unit owns a wanted resource, nothing new is reserved, and no failure is returned. The refusal stays
        in `claims.requests`, where `execute` finds it and fails without effects.
        """
        probed = self.probe(start_record, observed) if self.probe else None
        if isinstance(probed, Failed):
            previous_claims = previous.claims if previous else None
            return replace(start_record, claims=previous_claims or {}), probed
        if self.claims:
            request = self.claims.request(start_record, Work.EXECUTION, self.ledger, self.facts.source_commit, probed)
            if request:
                return replace(start_record, claims=request.reserved), None
        return start_record, None

    def _claim_request(self, name: str) -> Request | None:
        return self.claims.requests.get(name) if self.claims else None

    def _has_refused_claims(self, name: str) -> bool:
        request = self._claim_request(name)
        return request is not None and request.error is not None

    def checkpoint(self, ended: Ended) -> Checkpoint:
        """Build an execution's result. If it failed without effects, also undo its start record in the ledger."""
        name = ended.unit
        result = self._receipt_or_condition(ended)
        request = self._claim_request(name)
        if request is not None:
            result = replace(result, observed=_with_claims(result.observed, request, ended.outcome))
        if _failed_before_effects(ended.outcome):
            observed = self.ledger.observed_of(name)
            unstarted = without_start(ended.started.document, self._replaced_documents[name], observed)
            self.ledger.apply(Edits({name: unstarted}))
        return result

    def _receipt_or_condition(self, ended: Ended) -> Checkpoint:
        """Return a new receipt, or a condition with the previous receipt, artifacts and attestations."""
        outcome = ended.outcome
        if isinstance(outcome, Succeeded):
            return self._success(ended, outcome)
        assert isinstance(outcome, Failed | Uncertain)
        earlier_result = self.ledger.results.get(ended.unit)
        observed = self.ledger.observed_of(ended.unit)
        condition = records.condition_checkpoint(self.facts, ended.started.document, outcome, observed, ended.ended_at)
        if earlier_result is None:
            return condition
        # The unit already has a result in this run. Keep its artifacts, because they are not in nyl's state yet.
        return replace(condition, artifacts=earlier_result.artifacts, attestations=earlier_result.attestations)

    def _success(self, ended: Ended, outcome: Succeeded) -> Checkpoint:
        started = ended.started
        approval = used_approval(self.facts, ended)
        result = records.receipt_checkpoint(
            self.facts, started.unit, started.document, outcome, ended.began_at, ended.ended_at, approval
        )
        if not started.unit.traits.has_terraform_state:
            return result
        # Other units may read this Terraform state. Record when its outputs last changed and when a resource was last
        # replaced, because those two facts decide whether the readers run again.
        name = ended.unit
        receipt = result.observed.receipt
        assert receipt is not None
        observed = self.ledger.observed_of(name)
        previous = self._replaced_documents[name]
        producers = self._producer_receipts[name]
        receipt = with_state_changes(receipt, outcome, started.decision, previous, observed, producers)
        return replace(result, observed=replace(result.observed, receipt=receipt))

    def advance(self, name: str) -> Unblocked:
        """Update the status of a unit and of the consumers that waited only for it. Return those that can start."""
        # A consumer's key may need a slow `fingerprint` program. The scheduler runs such deferred work in a thread.
        decisions, key_computations = self.resolver.advance(name)
        unblocked = Unblocked(deferred=key_computations)
        for unit, decision in decisions.items():
            is_selected = self.only is None or unit in self.only
            # An uncertain unit must be inspected first, or the execution could repeat effects that were applied.
            if decision.inspecting or not is_selected:
                continue
            if decision.status is DecisionStatus.READY:
                unblocked.ready.append(unit)
            elif decision.status is DecisionStatus.AWAITING_APPROVAL:
                unblocked.stops = self.stops_at_waits  # With --fail-fast, the scheduler starts no more units.
        return unblocked

    def renew(self, names: Iterable[str]) -> None:
        """Update the status of the units and of all their direct and indirect consumers, even blocked ones."""
        self.resolver.renew(names)


def _with_claims(observed: ObservedUnit, request: Request, outcome: AnyOutcome) -> ObservedUnit:
    """Add the wanted claims if the unit may have created their resources. If they were refused, add their owner."""
    observed = request.with_owner_in_condition(observed)
    if _failed_before_effects(outcome):
        return observed
    # Even a failed unit may have created the resources, if its driver got far enough to confirm its claims.
    if request.confirmed or isinstance(outcome, Succeeded):
        return replace(observed, claims=request.wanted)
    return observed


def _failed_before_effects(outcome: AnyOutcome) -> bool:
    return isinstance(outcome, Failed) and not outcome.started


def count_done(resolver: Resolver, ended: Collection[str]) -> int:
    """Count the units that need no more work, because they are current or have run."""
    current = (name for name, each in resolver.resolutions.items() if each.status is DecisionStatus.CURRENT)
    return len({*ended, *current})
