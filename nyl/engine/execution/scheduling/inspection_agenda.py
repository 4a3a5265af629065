"""The *agenda*, or work list for the scheduler, that finds out whether uncertain executions were applied.

Suppose that a run was killed while it executed `db`, whose recovery policy is `inspect`, and that `app` depends on it:

1. `Inspections` passes the recorded document of `db` to its driver, which checks whether it was applied.
2. If it was, `db` gets a receipt. If it had no effect, `forget_inspections` lets `db` start again in this run.
3. `Executions` runs the units that are now ready, and `alternate_agendas` returns to step 1 if necessary.

The scheduler calls `ready`, then `begin`, `checkpoint` and `advance` for each unit, and finally `renew`.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import Agenda, Ended, RunOutcome, Started, Unblocked
from nyl.engine.execution.scheduling.records import RunFacts, receipt_checkpoint
from nyl.engine.execution.scheduling.unit_agendas import count_done
from nyl.engine.prepare.history.recorded_units import RecordedUnit
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.resolver import Resolver
from nyl.engine.rules.executions.decision import DecisionStatus
from nyl.engine.rules.executions.exec_repairs import repair_of
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import DesiredUnit
from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import InspectOutcome, NotApplied, Succeeded, Unknown

ReadRecorded = Callable[[Sequence[DesiredUnit]], Mapping[str, RecordedUnit | NylError]]
"""Loads recorded units with their files, or an error for each that is unavailable."""


InspectUnit = Callable[[RecordedUnit, ReceiptFacts], InspectOutcome]
"""Inspects a recorded unit in its own checkout. Never raises."""


class Inspections(Struct):
    """Inspects the uncertain units, limited to `only` if given."""

    units: Mapping[str, CheckedUnit]
    facts: RunFacts
    resolver: Resolver
    read: ReadRecorded
    inspect: InspectUnit
    only: frozenset[str] | None = None
    _loaded: dict[str, RecordedUnit | NylError] = {}
    """The results of `read`, by unit."""

    @property
    def ledger(self) -> Ledger:
        """The units' current documents and results."""
        return self.resolver.ledger

    def total(self, ended: Collection[str]) -> int:
        """Return the number of units in the environment."""
        return len(self.units)

    def done(self, ended: Collection[str]) -> int:
        """Return the number of finished and current units."""
        return count_done(self.resolver, ended)

    def ready(self, ended: Collection[str]) -> list[str]:
        """Return the units that can be inspected now, sorted by name. `ended` names those that already finished."""
        names = [name for name in self.resolver.inspectable(self.only) if name not in ended]
        documents = {}
        for name in names:
            document = self.ledger.desired_of(name)
            if document is not None:
                documents[name] = document
        unread = [document for name, document in documents.items() if name not in self._loaded]
        if unread:
            self._loaded |= self.read(unread)
        return list(documents)

    def advance(self, name: str) -> Unblocked:
        """Leave further inspections to `ready`, which may have to fetch their files."""
        return Unblocked()

    def begin(self, name: str) -> Started:
        """Return the inspection. Its start record is the unchanged document, so a crash leaves the unit uncertain."""
        recorded = self._loaded[name]
        decision = self.resolver.resolutions[name].decision
        environment = self.facts.environment
        document = self.ledger.desired_of(name)
        assert document is not None
        if isinstance(recorded, NylError):
            unreadable = Unknown(recorded.diagnostic.message)
            return Started(environment, self.units[name], document, decision, lambda: unreadable)
        receipt = self.ledger.facts_of(name)  # the last receipt, in the form that drivers receive
        return Started(environment, recorded.unit, document, decision, lambda: self.inspect(recorded, receipt))

    def checkpoint(self, ended: Ended) -> Checkpoint:
        """Return a receipt if the execution was applied. Otherwise keep the condition."""
        outcome = ended.outcome
        name = ended.unit
        document = ended.started.document
        observed = self.ledger.observed_of(name)
        assert isinstance(outcome, Succeeded | NotApplied | Unknown)
        self.ledger.note_inspection(name, outcome)
        if isinstance(outcome, Succeeded):
            unit = ended.started.unit
            # This is the approval with which the dead run started the unit, if any.
            approval = self.ledger.takeover.approvals.get(name)
            checkpoint = receipt_checkpoint(
                self.facts, unit, document, outcome, ended.began_at, ended.ended_at, approval, is_inspected=True
            )
            # Keep the `repair`: the record that a person has changed the unit with `nyl exec` since then.
            return replace(checkpoint, observed=replace(checkpoint.observed, repair=repair_of(observed)))
        assert observed is not None
        return Checkpoint(observed)

    def renew(self, names: Iterable[str]) -> None:
        """Resolve the units and their dependents again."""
        self.resolver.renew(names)


def forget_inspections(outcome: RunOutcome, resolver: Resolver) -> None:
    """Remove each inspected unit from `outcome.ended`, unless the inspection has made it current.

    The scheduler starts no unit in `outcome.ended`. If the execution had no effect, the unit can now start in this run.
    If the result is unknown, the report shows the unit's status instead of the inspection.
    """
    for name, ended in list(outcome.ended.items()):
        if not ended.started.decision.inspecting:
            continue
        was_applied = isinstance(ended.outcome, Succeeded)
        made_unit_current = was_applied and resolver.resolutions[name].status is DecisionStatus.CURRENT
        if not made_unit_current:
            del outcome.ended[name]


def alternate_agendas(inspections: Inspections, executions: Agenda) -> Iterator[Agenda]:
    """Yield inspections and executions in turn, while executions unblock further inspections."""
    previous: list[str] = []
    while True:
        yield inspections
        yield executions
        to_inspect = inspections.resolver.inspectable(inspections.only)
        # The same units as in the last round could not start, and would keep this loop going forever.
        if not to_inspect or to_inspect == previous:
            return
        previous = to_inspect
