"""The agenda that executes the units that the resolver finds ready."""

from collections.abc import Collection, Iterable, Mapping
from typing import Protocol

from msgspec import Struct

from nyl.core.structs import replace
from nyl.engine.execution.agenda import Ended, RunOutcome, Started, Unblocked
from nyl.engine.execution.records import (
    RunFacts,
    approval_of,
    condition_checkpoint,
    desired_document,
    receipt_checkpoint,
)
from nyl.engine.ownership.guard import ClaimGuard
from nyl.engine.prepare.driver_calls import recovery_policy
from nyl.engine.prepare.preflight import CheckedUnit
from nyl.engine.recovery.ledger import Ledger
from nyl.engine.resolve.resolver import Resolver
from nyl.engine.rules.decision import DecisionStatus
from nyl.engine.rules.review import AllowedChange, allowed_change
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit, Work
from nyl.units.driver import ReceiptFacts, RecoveryPolicy
from nyl.units.outcomes import Failed, Outcome, Succeeded, Uncertain


class Executor(Protocol):
    """Executes one unit in its own slot. Called from one thread per slot."""

    def __call__(
        self, unit: CheckedUnit, document: DesiredUnit, receipt: ReceiptFacts, approved_digest: AllowedChange
    ) -> Outcome:
        """Execute a unit if its planned change is allowed. `receipt` is its previous one. Never raises."""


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

    @property
    def ledger(self) -> Ledger:
        """The units' current documents and results."""
        return self.resolver.ledger

    def total(self, ended: Collection[str]) -> int:
        """Return the number of units in the environment."""
        return len(self.units)

    def ready(self, ended: Collection[str]) -> list[str]:
        """Return the units that may run now, sorted by name."""
        if self.stops_at_waits and self.resolver.awaiting(self.only):
            return []
        names = [name for name in self.resolver.ready(self.only) if name not in ended]
        if names and self.claims:
            resolutions = self.resolver.resolutions
            pending = {name for name, resolution in resolutions.items() if not resolution.decision.readable}
            pending &= self.only or pending
            self.claims.preload((self.units[name].driver for name in pending), self.facts.source_commit)
        return names

    def advance(self, name: str) -> Unblocked:
        """Resolve a unit and the consumers that waited only for it."""
        decisions, evaluations = self.resolver.advance(name)
        unblocked = Unblocked(deferred=evaluations)
        for unit, decision in decisions.items():
            if decision.inspecting or (self.only is not None and unit not in self.only):
                continue
            if decision.standing is DecisionStatus.READY:
                unblocked.ready.append(unit)
            elif decision.standing is DecisionStatus.AWAITING_APPROVAL:
                unblocked.stops = self.stops_at_waits
        return unblocked

    def converges(self, name: str) -> bool:
        """Return whether a ready unit's recovery policy is `converge`."""
        spec = self.resolver.resolutions[name].resolved_spec
        return spec is not None and recovery_policy(self.units[name], spec) is RecoveryPolicy.CONVERGE

    def begin(self, name: str) -> Started:
        """Build a unit's desired document and reserve its claims."""
        unit, resolution = self.units[name], self.resolver.resolutions[name]
        document = desired_document(self.facts, unit, resolution, self.ledger.desired_of(name))
        request = self.claims and self.claims.request(document, Work.EXECUTION, self.ledger, self.facts.source_commit)
        if request:
            document = replace(document, claims=request.reserved)
        decision = resolution.decision
        allowed = allowed_change(decision.approval, decision.limit)
        receipt = replace(self.ledger.facts_of(name), uid=document.unit.uid, drifted=decision.restores)
        return Started(
            self.facts.environment,
            unit,
            document,
            decision,
            lambda: self.execute(unit, document, receipt, allowed),
        )

    def checkpoint(self, ended: Ended) -> Checkpoint:
        """Return an execution's result, with the resources that it claimed."""
        result = self._result(ended)
        request = self.claims.requests.get(ended.unit) if self.claims else None
        if request and request.error is not None:  # release the claims that the start record reserved
            self.ledger.desired[ended.unit] = replace(ended.started.document, claims=request.reserved)
        if request and (request.confirmed or isinstance(ended.outcome, Succeeded)):
            return replace(result, observed=replace(result.observed, claims=request.wanted))
        return result

    def _result(self, ended: Ended) -> Checkpoint:
        """Return a new receipt, or a condition with the previous receipt, artifacts and attestations."""
        unit, document, outcome = ended.started.unit, ended.started.document, ended.outcome
        if isinstance(outcome, Succeeded):
            approval = approval_of(self.facts, ended.started.decision)
            return receipt_checkpoint(self.facts, unit, document, outcome, ended.began_at, ended.ended_at, approval)
        assert isinstance(outcome, Failed | Uncertain)
        before = self.ledger.results.get(unit.name)
        recorded = self.ledger.observed_of(unit.name)
        condition = condition_checkpoint(self.facts, document, outcome, recorded, ended.ended_at)
        return replace(condition, artifacts=before.artifacts, attestations=before.attestations) if before else condition

    def renew(self, names: Iterable[str]) -> None:
        """Resolve the units and their dependents again."""
        self.resolver.renew(names)


def resolve_again(resolver: Resolver, outcome: RunOutcome, ledger: Ledger) -> None:
    """Resolve against a newer state. Units that succeeded run again only if their execution key changed."""
    resolver.rebase(ledger)
    for name, ended in list(outcome.ended.items()):
        if not isinstance(ended.outcome, Succeeded):
            continue
        if resolver.resolutions[name].key != ended.started.document.execution_key:
            del outcome.ended[name]
