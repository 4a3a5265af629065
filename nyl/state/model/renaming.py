"""Apply a unit's new name or environment to a state.

Suppose that `db` is renamed to `database`. `Renaming("dev", {"db": "database"}).snapshot(state)` returns a copy of the
state in which the unit's documents, and its consumers' references to it, have the new name. If a dead run's ref still
calls the unit `db`, `with_stored_names` renames it there too.

A unit's `uid` identifies its incarnation, and stays the same after a rename.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from nyl.core.structs import replace
from nyl.state.model.documents import (
    Attempts,
    Data,
    DesiredUnit,
    ObservedUnit,
    Producer,
    Provenance,
    UnitIdentity,
)
from nyl.state.model.former_names import former_names
from nyl.state.model.snapshot import EvidenceRefs, RunRef, StateSnapshot


class Renaming(Struct, frozen=True):
    """New names or environments for units of `environment`.

    The methods return copies. Rewriting the consumers' references too preserves the teardown order.
    """

    environment: str
    names: Mapping[str, str] = {}
    """Old unit name -> new unit name."""
    environments: Mapping[str, str] = {}
    """Old unit name -> the environment that the unit moves to."""

    def name(self, unit: str) -> str:
        """Return a unit's new name."""
        return self.names.get(unit, unit)

    def rekey[T](self, entries: Mapping[str, T]) -> dict[str, T]:
        """Return entries by new unit name.

        If `db` becomes `database`, any existing entry of `database` is dropped, unless that unit is renamed too.
        """
        new_names = set(self.names.values())
        overwritten = new_names - self.names.keys()
        return {self.name(unit): entry for unit, entry in entries.items() if unit not in overwritten}

    def snapshot(self, state: StateSnapshot) -> StateSnapshot:
        """Return a state with its unit documents rewritten. Its commits still contain the old names."""
        if not (self.names or self.environments):
            return state
        observations = {
            unit: {kind: replace(old, unit=self._new_identity(old.unit)) for kind, old in by_type.items()}
            for unit, by_type in state.observations.items()
        }
        return replace(
            state,
            desired=self.rekey({unit: self._new_desired(document) for unit, document in state.desired.items()}),
            observed=self.rekey({unit: self._new_observed(document) for unit, document in state.observed.items()}),
            observations=self.rekey(observations),
            attestations=self.rekey(state.attestations),
            # `EvidenceRefs` is a lazy mapping, so a ref is read and renamed only when it is looked up.
            evidence_refs=EvidenceRefs(lambda run: self.rename_run(state.evidence_refs[run]), state.evidence_refs),
        )

    def rename_run(self, ref: RunRef) -> RunRef:
        """Return a run with its start records and checkpoints rewritten."""
        if not self.names:
            return ref
        record = ref.record
        results = {
            unit: replace(checkpoint, observed=self._new_observed(checkpoint.observed))
            for unit, checkpoint in ref.checkpoints.items()
        }
        return replace(
            ref,
            record=replace(record, executing=self.rekey(record.executing), approvals=self.rekey(record.approvals)),
            desired=self.rekey({unit: self._new_desired(document) for unit, document in ref.desired.items()}),
            checkpoints=self.rekey(results),
        )

    def _new_identity(self, unit: UnitIdentity) -> UnitIdentity:
        return replace(unit, environment=self.environments.get(unit.name, self.environment), name=self.name(unit.name))

    def _new_desired(self, document: DesiredUnit) -> DesiredUnit:
        unit = self._new_identity(document.unit)
        is_renamed = unit.name != document.unit.name
        return replace(
            document,
            unit=unit,
            former_names=former_names(document, unit.name) if is_renamed else document.former_names,
            spec=self._new_spec(document.spec, unit),
            resolved_spec=self._new_spec(document.resolved_spec, unit),
            provenance=self._new_provenance(document.provenance, unit),
            attempts=self._new_attempts(document.attempts, unit) if document.attempts else None,
        )

    def _new_attempts(self, attempts: Attempts, consumer: UnitIdentity) -> Attempts:
        producers = tuple(self._new_producer(producer, consumer) for producer in attempts.producers)
        succeeded = self._new_desired(attempts.succeeded) if attempts.succeeded else None
        versions = tuple(map(self._new_desired, attempts.versions))
        return replace(attempts, producers=producers, succeeded=succeeded, versions=versions)

    def _new_observed(self, document: ObservedUnit) -> ObservedUnit:
        unit = self._new_identity(document.unit)
        receipt = document.receipt
        if receipt is not None:
            receipt = replace(receipt, provenance=self._new_provenance(receipt.provenance, unit))
        return replace(document, unit=unit, receipt=receipt)

    def _new_provenance(self, provenance: Mapping[str, Provenance], consumer: UnitIdentity) -> dict[str, Provenance]:
        return {pointer: self._new_producer(producer, consumer) for pointer, producer in provenance.items()}

    def _new_producer[ProducerRecord: (Provenance, Producer)](
        self, producer: ProducerRecord, consumer: UnitIdentity
    ) -> ProducerRecord:
        unit, environment = self._new_address(producer.unit, producer.environment, consumer)
        return replace(producer, unit=unit, environment=environment)

    def _new_spec(self, spec: Data, consumer: UnitIdentity) -> Data:
        if not spec.get("dependsOn"):
            return spec
        return {**spec, "dependsOn": [self._new_dependency(entry, consumer) for entry in spec["dependsOn"]]}

    def _new_dependency(self, entry: Any, consumer: UnitIdentity) -> Any:
        """Rewrite an entry of `dependsOn`, which is a name such as `db`, or a mapping with `unit`."""
        fields = {"unit": entry} if isinstance(entry, str) else entry
        unit, environment = self._new_address(fields["unit"], fields.get("environment"), consumer)
        if environment is not None:
            return {**fields, "unit": unit, "environment": environment}
        return unit if isinstance(entry, str) else {**fields, "unit": unit}

    def _new_address(self, unit: str, environment: str | None, consumer: UnitIdentity) -> tuple[str, str | None]:
        """Return the new name and environment with which `consumer` refers to a producer.

        A reference such as `db` has the environment None, which means the consumer's. It keeps that form while both
        units are in one environment. If only `db` moves to `shared`, the reference becomes `shared/db`.
        """
        if environment not in (None, self.environment):  # another environment's unit is not affected
            return unit, environment
        new_environment = self.environments.get(unit, self.environment)
        if environment is None and new_environment == consumer.environment:
            return self.name(unit), None
        return self.name(unit), new_environment


def with_stored_names(runs: Mapping[str, RunRef], state: StateSnapshot) -> dict[str, RunRef]:
    """Return the runs with each unit renamed to the name that its uid has in the state.

    Names differ when a run died before it recorded a rename, or saved a result after another run renamed the unit.
    Pass the runs oldest first: a uid that the state lacks keeps the name from the first run that has it.
    """
    if not runs:
        return {}
    names_by_uid = {document.unit.uid: unit for unit, document in state.desired.items()}
    renamed_runs = {}
    for run, ref in runs.items():
        new_names: dict[str, str] = {}
        for name, uid in _uids_by_name(ref).items():
            stored_name = names_by_uid.setdefault(uid, name)
            if stored_name != name:
                new_names[name] = stored_name
        renamed_runs[run] = Renaming(state.environment, new_names).rename_run(ref)
    return renamed_runs


def _uids_by_name(ref: RunRef) -> dict[str, str]:
    """Return the uids of the units that a run started, and of the producers that they read in the same environment."""
    producers = (producer for document in ref.desired.values() for producer in document.provenance.values())
    uids = {producer.unit: producer.uid for producer in producers if producer.environment is None}
    uids |= {unit: document.unit.uid for unit, document in ref.desired.items() if document.unit.uid}
    return uids
