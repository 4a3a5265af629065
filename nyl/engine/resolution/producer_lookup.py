"""Find the receipts that a unit may read.

Suppose that `web` reads an output of `db`. `db` is *readable* if it has a current receipt, or is held and has any
receipt. The attestations that `web` requires must have passed too. Otherwise `db` is `Unavailable`, which blocks `web`.

nyl also finds producers in a unit's files, as with `terraform_remote_state`. Such a producer is *inferred* if the unit
does not already depend on it.
"""

from collections.abc import Callable, Container, Mapping

from msgspec import Struct

from nyl.core.sentences import Clauses
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.resolution.producers import (
    ProducerReceipt,
    Unavailable,
    require_attestations,
    unreadable_producer,
    with_fix_as_warning,
)
from nyl.engine.resolution.resolutions import Producers, Resolution
from nyl.engine.rules.executions.decision import (
    DecisionStatus,
)
from nyl.engine.rules.promotions.attestations import Dependencies
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import UnitAddress
from nyl.state.model.attestations import declared_names

ForeignProducer = Callable[[UnitAddress], ProducerReceipt | Unavailable]
"""Looks up a producer in another environment."""


class ProducerLookup(Struct, frozen=True):
    """Looks up the producers of one environment's units."""

    units: Mapping[str, CheckedUnit]
    resolutions: Mapping[str, Resolution]
    """The latest resolutions. A producer is resolved before its consumers."""
    ledger: Ledger
    foreign: ForeignProducer
    selected: frozenset[str] | None
    """The units selected with --unit, or None without that option."""
    former_units: Container[str]
    """The declared units that a later commit released or moved, and that this command therefore does not deploy."""

    def of(self, unit: CheckedUnit) -> Producers:
        """Return the receipt of each of a unit's producers, or why it is unavailable."""
        found: dict[UnitAddress, ProducerReceipt | Unavailable] = {}
        for need in sorted(unit.needs):
            found[UnitAddress(need)] = self.in_environment(need)
        for address in sorted(unit.foreign, key=str):
            foreign = self.foreign(address)
            found[address] = with_fix_as_warning(self.ledger.snapshot.environment, unit, address, foreign)
        for address in {requirement.producer for requirement in unit.requirements}:
            found[address] = self._attested_producer(unit, address, found[address])
        for address in unit.rendered.inferred:
            producer = found[address]
            # The unit's tool reads an inferred producer's resources itself, so the unit needs no receipt. It waits only
            # if this command deploys the producer. If a later command deploys it, the unit runs again after that.
            if isinstance(producer, Unavailable) and not self._will_deploy(address, producer):
                del found[address]
        return found

    def in_environment(self, name: str) -> ProducerReceipt | Unavailable:
        """Return the receipt of a unit of this environment, or why consumers may not read it."""
        resolution = self.resolutions[name]
        if resolution.moved is not None:
            return resolution.moved
        observed = self.ledger.observed_of(name)
        receipt = observed.receipt if observed else None
        provenance = self.ledger.provenance_of(name)
        # A consumer must not run with outputs that its producer is about to replace.
        if not resolution.decision.readable:
            return unreadable_producer(name, resolution.decision)
        # A held unit counts as readable, but may never have run.
        if receipt is None or provenance is None:
            return unreadable_producer(name, resolution.decision)
        attestations = self.ledger.attestations.document_of(name)
        producer = ProducerReceipt(receipt, provenance, self.ledger.artifact, attestations)
        return producer.with_retest_options(self.units[name])

    def _will_deploy(self, address: UnitAddress, producer: Unavailable) -> bool:
        """Return whether this command is meant to make a producer current."""
        if address.environment is not None:  # The producer is in another environment.
            return producer.is_in_same_command and self.selected is None
        is_held = self.resolutions[address.unit].status is DecisionStatus.HELD
        if is_held or address.unit in self.former_units:
            return False
        return self.selected is None or address.unit in self.selected

    def _attested_producer(
        self, unit: CheckedUnit, address: UnitAddress, producer: ProducerReceipt | Unavailable
    ) -> ProducerReceipt | Unavailable:
        """Make a producer unavailable to a unit until the attestations that the unit requires have passed."""
        snapshot = self.ledger.snapshot
        in_preview = address.environment is None and snapshot.record.preview is not None
        attested = require_attestations(snapshot.environment, unit, address, producer, producer_in_preview=in_preview)
        if attested is producer:
            return producer
        # A reconcile repeats this test itself, so the operator must not be told to record a pass.
        if address.environment is None and self.resolutions[address.unit].retest:
            return Unavailable.in_same_environment(address.unit, "must repeat its test first")
        return attested


def unavailable(producers: Producers) -> list[Unavailable]:
    """Return the producers that block a unit."""
    return [producer for producer in producers.values() if isinstance(producer, Unavailable)]


def why_unavailable(producers: Producers) -> Clauses:
    """Return the reasons for which producers block a unit. It is empty if none does."""
    return Clauses(*(producer.reason for producer in unavailable(producers)))


def dependencies_of(unit: CheckedUnit, producers: Producers) -> Dependencies:
    """Return the dependencies that make a unit's test results outdated when they run again.

    *Inferred* dependencies are left out: the unit does not declare them, but nyl has found that it reads their
    resources. A nyl upgrade may find more of them, which must not make a test outdated. When an inferred dependency
    changes, the unit runs again anyway.
    """
    inferred = unit.rendered.inferred
    runs: dict[str, str] = {}
    for address, producer in producers.items():
        if isinstance(producer, ProducerReceipt) and address not in inferred:
            runs.update(producer.upstream_runs)
    needs = unit.needs.difference(address.unit for address in inferred if address.environment is None)
    return Dependencies(needs, runs, attests=bool(declared_names(unit.rendered.spec)))
