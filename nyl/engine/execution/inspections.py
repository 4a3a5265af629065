"""The agenda for the recovery policy `inspect`: drivers check whether uncertain executions were applied.

The driver receives the recorded document of the uncertain execution. Resolution continues from its result.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.agenda import Agenda, Ended, RunOutcome, Started, Unblocked
from nyl.engine.execution.records import RunFacts, receipt_checkpoint
from nyl.engine.prepare.preflight import CheckedUnit
from nyl.engine.prepare.recorded_units import RecordedUnit
from nyl.engine.recovery.ledger import Ledger
from nyl.engine.resolve.resolver import Resolver
from nyl.engine.rules.decision import DecisionStatus
from nyl.engine.rules.repairs import repair_of
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit
from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import InspectOutcome, NotApplied, Succeeded, Unknown

ReadRecorded = Callable[[Sequence[DesiredUnit]], Mapping[str, RecordedUnit | NylError]]
"""Loads recorded units with their files, or an error for each that is unavailable."""

InspectUnit = Callable[[RecordedUnit, ReceiptFacts], InspectOutcome]
"""Inspects a recorded unit in its own slot. Never raises."""


@dataclass
class Inspections:
    """Inspects the uncertain units, limited to `only` if given."""

    units: Mapping[str, CheckedUnit]
    facts: RunFacts
    resolver: Resolver
    read: ReadRecorded
    inspect: InspectUnit
    only: frozenset[str] | None = None
    _read: dict[str, RecordedUnit | NylError] = field(default_factory=dict)

    @property
    def ledger(self) -> Ledger:
        """The units' current documents and results."""
        return self.resolver.ledger

    def total(self, ended: Collection[str]) -> int:
        """Return the number of units in the environment."""
        return len(self.units)

    def ready(self, ended: Collection[str]) -> list[str]:
        """Return the units that can be inspected now, sorted by name."""
        names = [name for name in self.resolver.inspectable(self.only) if name not in ended]
        documents = {name: self.ledger.desired_of(name) for name in names}
        unread = [document for name, document in documents.items() if document is not None and name not in self._read]
        if unread:
            self._read |= self.read(unread)
        return [name for name, document in documents.items() if document is not None]

    def advance(self, name: str) -> Unblocked:
        """Leave further inspections to `ready`, which may have to fetch their files."""
        return Unblocked()

    def converges(self, name: str) -> bool:
        """Return True, because an inspection has no effects."""
        return True

    def begin(self, name: str) -> Started:
        """Start from the recorded document, so that a crash leaves the same execution uncertain."""
        recorded, decision = self._read[name], self.resolver.resolutions[name].decision
        environment, document = self.facts.environment, self.ledger.desired_of(name)
        assert document is not None
        if isinstance(recorded, NylError):
            unreadable = Unknown(recorded.diagnostic.message)
            return Started(environment, self.units[name], document, decision, lambda: unreadable)
        receipt = self.ledger.facts_of(name)
        return Started(environment, recorded.unit, document, decision, lambda: self.inspect(recorded, receipt))

    def checkpoint(self, ended: Ended) -> Checkpoint:
        """Return a receipt, with any later repair, if the execution was applied. Otherwise keep the condition."""
        outcome, name, document = ended.outcome, ended.unit, ended.started.document
        observed = self.ledger.observed_of(name)
        assert isinstance(outcome, Succeeded | NotApplied | Unknown)
        self.ledger.inspected[name] = outcome
        if isinstance(outcome, Succeeded):
            unit, approval = ended.started.unit, self.ledger.takeover.approvals.get(name)
            checkpoint = receipt_checkpoint(
                self.facts, unit, document, outcome, ended.began_at, ended.ended_at, approval
            )
            return replace(checkpoint, observed=replace(checkpoint.observed, repair=repair_of(observed)))
        assert observed is not None
        return Checkpoint(observed)

    def renew(self, names: Iterable[str]) -> None:
        """Resolve the units and their dependents again."""
        self.resolver.renew(names)


def discard_inconclusive(outcome: RunOutcome, resolver: Resolver) -> None:
    """Remove inspections that did not make their unit current from the outcome, so that its resolution applies."""
    for name, ended in list(outcome.ended.items()):
        if not ended.started.decision.inspecting:
            continue
        if (
            not isinstance(ended.outcome, Succeeded)
            or resolver.resolutions[name].standing is not DecisionStatus.CURRENT
        ):
            del outcome.ended[name]


def alternate_agendas(inspections: Inspections, executions: Agenda) -> Iterator[Agenda]:
    """Yield inspections and executions in turn, while executions unblock further inspections."""
    seen: list[str] = []
    while True:
        yield inspections
        yield executions
        left = inspections.resolver.inspectable(inspections.only)
        if left in ([], seen):
            return
        seen = left
