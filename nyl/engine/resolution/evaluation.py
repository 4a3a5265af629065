"""Substitute a unit's references, and compute its execution key.

Suppose that `web` reads the output `host` of `db`. The value is part of the execution key of `web`, so a new value runs
`web` again.

This is slow if the unit has a *fingerprint*, a command whose output is part of the key, or if its driver *completes*
the spec, for example by rendering manifests.

nyl also finds producers in a unit's files. A *derived* one is required by directory, as with a Terragrunt `dependency`
block. A *followed* one has resources that the unit reads, as with `terraform_remote_state`.
"""

from collections.abc import Callable, Container, Mapping
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.model.references import substitute
from nyl.engine.prepare.environments.promotions import Promotions
from nyl.engine.prepare.units.spec_hooks import CompletionOf
from nyl.engine.prepare.units.units import CheckedUnit, declared_inputs, recovery_policy
from nyl.engine.resolution.producers import (
    ProducerReceipt,
)
from nyl.engine.resolution.resolutions import KeyedInputs, Producers, SourceFacts
from nyl.engine.rules.executions.read_files import script_key
from nyl.engine.rules.keys.dependency_runs import with_dependency_runs, with_followed_runs
from nyl.engine.rules.keys.equivalent_keys import key_for_receipt, without_upgrade_reruns
from nyl.engine.rules.keys.execution_key import with_dependency_keys
from nyl.engine.rules.resources.attempts import last_success
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import UnitAddress
from nyl.state.model.documents import InputRecord, Provenance, Receipt
from nyl.units.driver import RecoveryPolicy

InputsOf = Callable[[CheckedUnit, Mapping[str, Any]], InputRecord | None]
"""Returns a resolved unit's inputs, or None if its fingerprint is not evaluated. Raises NYL-FINGERPRINT-FAILED."""


class Evaluation(Struct, frozen=True):
    """A unit's execution key and its inputs. There is no key if the caller skips fingerprints or spec completion."""

    recovery: RecoveryPolicy
    key: str | None = None
    spec: Mapping[str, Any] | None = None
    inputs: InputRecord | None = None
    provenance: Mapping[str, Provenance] = {}
    teardown_obstacles: tuple[str, ...] = ()
    references: Mapping[str, Any] = {}


class KeyEvaluator(Struct, frozen=True):
    """Computes the execution keys of one environment's units. It does not change the ledger."""

    ledger: Ledger
    source: SourceFacts
    promotions: Promotions
    inputs_of: InputsOf
    complete: CompletionOf

    def evaluate(self, unit: CheckedUnit, producers: Producers) -> Evaluation | NylError:
        """Substitute a unit's references and compute its execution key. All producers must be readable."""

        def producer_at(address: UnitAddress) -> ProducerReceipt:
            producer = producers[address.seen_from(self.ledger.snapshot.environment)]
            assert isinstance(producer, ProducerReceipt)
            return producer

        values = self.promotions.values(unit)
        provenance: dict[str, Provenance] = {}
        try:
            for reference in unit.references:
                producer = producer_at(reference.producer)
                values[reference.pointer] = producer.value(reference)
                provenance[reference.pointer] = producer.provenance
            resolved = substitute(unit.rendered.spec, values) if values else unit.rendered.spec
            completion = self.complete(unit, resolved)
            recovery = recovery_policy(unit, resolved)
            inputs = None if completion is None else self.inputs_of(unit, completion.spec)
        except NylError as error:
            return error
        if completion is None or inputs is None:
            return Evaluation(recovery)
        if completion.fingerprint is not None:
            inputs = replace(inputs, fingerprint=completion.fingerprint)

        # A dependency with `rerun: true` is included in the key, so that its change runs this unit again.
        spec = with_dependency_keys(completion.spec, lambda address: producer_at(address).receipt.execution_key)
        receipts = {address: each.receipt for address, each in producers.items() if isinstance(each, ProducerReceipt)}
        result = self.compute_key(unit, spec, inputs, receipts)
        return Evaluation(recovery, result.key, result.spec, result.inputs, provenance, completion.readiness, values)

    def compute_key(
        self,
        unit: CheckedUnit,
        spec: Mapping[str, Any],
        inputs: InputRecord,
        receipts: Mapping[UnitAddress, Receipt],
        running: Container[UnitAddress] = (),
    ) -> KeyedInputs:
        """Compute a unit's execution key, and add to its inputs the run IDs of the producers that can rerun it.

        `receipts` are the producers' receipts. In a plan, `running` has the producers that will get a new receipt.
        """
        environment = self.ledger.snapshot.environment
        recorded = self.ledger.desired_of(unit.name)
        observed = self.ledger.observed_of(unit.name)
        receipt = observed.receipt if observed else None

        # Earlier nyl releases left the derived producers out of the key. So that an upgrade alone does not run the
        # unit, `without_upgrade_reruns` also leaves them out, until one of them runs again.
        derived = (address.seen_from(environment) for address in unit.rendered.derived)
        derived_receipts = [receipts[address] for address in derived if address in receipts and address not in running]
        spec = without_upgrade_reruns(unit.driver, spec, inputs, recorded, observed, derived_receipts)

        # A dependency with `rerun: true` can run again with the same key, as for a drift repair. To detect that, its
        # run ID, which is not part of the key, is compared with the ID in this unit's receipt.
        inputs = with_dependency_runs(inputs, spec, lambda address: receipts.get(address.seen_from(environment)))

        # The unit keeps its receipt's key if only unused files differ. A unit that is unsafe to repeat also keeps it
        # if outputs were only marked as `sensitive`.
        if unit.traits.reads_unlisted_files and receipt is not None:
            deployed = last_success(recorded, observed) if recorded else None
            changed_reads = self.source.changed_reads(unit.name, receipt)
            key = script_key(unit.driver, spec, inputs, receipt, deployed, changed_reads)
        else:
            key = key_for_receipt(unit.driver, spec, inputs, receipt, recorded)

        # A followed producer is compared by run ID too, but only if it may have changed what the unit reads.
        followed = {address: receipts[address] for address in unit.rendered.followed if address in receipts}
        inputs = with_followed_runs(inputs, key, receipt, followed)
        return KeyedInputs(key, spec, inputs)


def is_slow_to_evaluate(unit: CheckedUnit) -> bool:
    """Return whether a unit's key needs a fingerprint or a completed spec."""
    completes_spec = hasattr(unit.driver, "complete")
    return completes_spec or bool(declared_inputs(unit).fingerprint)
