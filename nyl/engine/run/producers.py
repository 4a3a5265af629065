"""Read the outputs and artifacts of producers, including those in other environments.

Implements "Multi-environment runs" in the Runs reference.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError
from nyl.core.pointers import get
from nyl.core.sentences import Clauses
from nyl.core.structs import replace
from nyl.engine.model.references import Reference
from nyl.engine.model.requests import Selection, SourceChoice
from nyl.engine.model.stops import Awaited
from nyl.engine.prepare.invocation import open_invocation
from nyl.engine.prepare.states import States, stored_artifact
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.rules.attempts import has_attempt
from nyl.engine.rules.attestations import Dependencies, upstream_runs
from nyl.project.resources import Environment
from nyl.project.units import RenderedUnit, UnitAddress
from nyl.state.model.attestations import Attestations, declared_names, document_for, receipt_subject
from nyl.state.model.documents import DesiredUnit, LifecycleState, ObservedUnit, Provenance, Receipt
from nyl.state.model.snapshot import StateSnapshot, former_names
from nyl.state.store import StateStore

ArtifactReader = Callable[[str, str], Any]
"""Reads an artifact by unit and artifact name."""


_Obstacles = Mapping[str, str]
"""Unit -> why it is unavailable. Unlisted units are available."""


class ProducerReceipt(Struct, frozen=True):
    """A receipt that references may read."""

    receipt: Receipt
    provenance: Provenance
    artifact: ArtifactReader
    attestations: Attestations | None = None
    declared: tuple[str, ...] = ()
    """The attestations that the stored unit declares, if it belongs to another environment."""
    upstream_runs: Mapping[str, str] = {}
    """The runs that last executed it and its dependencies, if it belongs to another environment."""

    def value(self, reference: Reference) -> Any:
        """Return a reference's value. Raises NYL-VALUE-UNRESOLVED if the receipt does not contain it."""
        unit = self.provenance.unit
        if reference.output is not None:
            if reference.output in self.receipt.outputs:
                return self.receipt.outputs[reference.output]
            raise _unresolved(reference, f"the receipt of {unit} has no such output")
        artifact = reference.artifact or ""
        if artifact not in self.receipt.artifacts:
            raise _unresolved(reference, f"the receipt of {unit} has no such artifact")
        try:
            return get(self.artifact(unit, artifact), reference.artifact_pointer)
        except (KeyError, ValueError):  # a pointer from the command line may be invalid
            raise _unresolved(reference, "the artifact has no value at that pointer") from None


class Unavailable(Struct, frozen=True):
    """The reason that a producer's outputs cannot be read."""

    reason: str
    warnings: tuple[Diagnostic, ...] = ()
    """One per required attestation that has not passed."""
    is_pending: bool = False
    """Whether a producer in another environment only has to run."""

    @classmethod
    def until_run(cls, producer: str, why: str) -> "Unavailable":
        """Describe a producer that has yet to run."""
        return cls(Clauses(Awaited(producer, why)))


class UpstreamOutcome(Struct, frozen=True):
    """The outcome of an earlier environment in this invocation. `failure` applies to all its units."""

    obstacles: _Obstacles = {}
    failure: str | None = None

    @classmethod
    def failed(cls, environment: str, error: NylError) -> "UpstreamOutcome":
        """Build the outcome of an environment that failed with an error."""
        return cls(failure=f"environment {environment} failed: {error.diagnostic.message}")

    def obstacle(self, unit: str) -> str | None:
        """Return why a unit cannot be read now, or None."""
        return self.failure or self.obstacles.get(unit)


def recorded_producer_receipt(
    address: UnitAddress,
    desired: DesiredUnit | None,
    observed: ObservedUnit | None,
    observed_commit: str,
    artifact: ArtifactReader,
    attestations: Attestations | None = None,
) -> ProducerReceipt | Unavailable:
    """Return a unit's readable receipt, based only on its environment's recorded state.

    The receipt must match the desired document and have no later condition. A held unit's receipt is always readable,
    because it describes the deployed resources.
    """
    receipt = observed.receipt if observed else None
    if desired is None or observed is None or receipt is None or desired.unit.uid is None:
        return Unavailable(Clauses(Awaited(str(address), "has no receipt yet")), is_pending=True)
    if desired.lifecycle is LifecycleState.DELETING:
        return Unavailable(f"{address} is being deleted")
    if desired.lifecycle is not LifecycleState.HELD:
        if observed.condition is not None:
            return Unavailable(f"{address} is {observed.condition.state}: {observed.condition.reason}")
        if receipt.execution_key != desired.execution_key or has_attempt(desired, observed):
            return Unavailable(f"the receipt of {address} is out of date", is_pending=True)
    provenance = Provenance(
        address.unit,
        desired.unit.uid,
        receipt.execution_key,
        environment=address.environment,
        observed_commit=observed_commit,
    )
    document = document_for(attestations, receipt_subject(observed))
    return ProducerReceipt(receipt, provenance, artifact, document, declared_names(desired.spec))


def dependencies_of(unit: CheckedUnit, producers: Iterable[ProducerReceipt | Unavailable]) -> Dependencies:
    """Return a unit's dependencies, with the runs of those in other environments that can be read now."""
    available = (producer for producer in producers if isinstance(producer, ProducerReceipt))
    runs = {name: run for producer in available for name, run in producer.upstream_runs.items()}
    return Dependencies(unit.needs, runs, attests=bool(declared_names(unit.rendered.spec)))


class ForeignProducers(Struct):
    """Reads each producing environment once, without its lease."""

    states: States
    environments: Mapping[str, Environment]
    preceding: Mapping[str, UpstreamOutcome]
    _read: dict[str, tuple[StateStore, StateSnapshot] | Unavailable] = {}
    _declared: dict[str, Mapping[str, RenderedUnit]] = {}

    def __call__(self, address: UnitAddress) -> ProducerReceipt | Unavailable:
        """Return the readable receipt of a unit in another environment."""
        name = address.environment or ""
        before = self.preceding.get(name)
        obstacle = before.obstacle(address.unit) if before else None
        if obstacle is not None:
            return Unavailable(obstacle)
        found = self._state(name)
        if isinstance(found, Unavailable):
            return found
        store, snapshot = found
        stored = self._stored_name(snapshot, address.unit)
        producer = recorded_producer_receipt(
            address,
            snapshot.desired.get(stored),
            snapshot.observed.get(stored),
            snapshot.observed_commit,
            lambda _, artifact: stored_artifact(store)(snapshot, stored, artifact),
            snapshot.attestations.get(stored),
        )
        if isinstance(producer, Unavailable):
            return producer
        return replace(producer, upstream_runs=upstream_runs(snapshot, stored))

    def _stored_name(self, state: StateSnapshot, unit: str) -> str:
        """Return a producer's stored name, which differs while only one environment has seen a rename."""
        if unit in state.desired or not state.desired:
            return unit
        name = state.environment
        if name not in self._declared:
            rendered = open_invocation(self.states.workspace, Selection((name,)), SourceChoice()).rendered.get(name)
            self._declared[name] = rendered.rendering.units if rendered else {}
        declared = self._declared[name]
        if unit not in declared:
            return next((new for new, declaration in declared.items() if unit in declaration.former_names), unit)
        names = {unit, *declared[unit].former_names}
        leaving = {old: document for old, document in state.desired.items() if old not in declared}
        moved_back = (old for old, document in leaving.items() if names.intersection(former_names(document)))
        return next(iter(names & leaving.keys()), None) or next(moved_back, unit)

    def _state(self, name: str) -> tuple[StateStore, StateSnapshot] | Unavailable:
        if name not in self._read:
            self._read[name] = self._read_state(name)
        return self._read[name]

    def _read_state(self, name: str) -> tuple[StateStore, StateSnapshot] | Unavailable:
        if name not in self.environments:
            return Unavailable(f"Environment {name} was not found in the working tree")
        try:
            return self.states.read(self.environments[name])
        except NylError as error:
            return Unavailable(f"the state of {name} could not be read: {error.diagnostic.message}")


def _unresolved(reference: Reference, why: str) -> NylError:
    return NylError(
        Code.VALUE_UNRESOLVED,
        f"Cannot resolve the reference to {reference}: {why}.",
        f"correct the reference, or reconcile {reference.producer} so that its receipt contains the value",
    )
