"""Evaluate a unit's own inputs: everything in its execution key except the values that its producers supply.

Own inputs can be compared before the producers have run, with a reviewed plan or with another commit.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.fingerprints import Fingerprints, KeyInputs
from nyl.engine.model.references import substitute
from nyl.engine.prepare.checkouts import SlotPool, UnitCheckouts, plan_checkouts
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.promotions import Promotions
from nyl.engine.prepare.units import CheckedUnit, CompletionOf, cached_completions, completions
from nyl.engine.rules.ancestry import (
    UnitVersion,
)
from nyl.engine.rules.execution_key import (
    execution_key,
    keyed_spec,
)
from nyl.engine.rules.reviewed_plan import (
    ReviewDecision,
    ReviewedPlan,
    review_execution,
)
from nyl.git.objects import ObjectReader
from nyl.state.model.documents import InputRecord
from nyl.units.driver import Driver


class OwnInputs(Struct, frozen=True):
    """Evaluates an environment's units with given reference values instead of their producers' receipts."""

    prepared: PreparedEnvironment
    objects: ObjectReader
    inputs: KeyInputs
    complete: CompletionOf
    promotions: Promotions = Promotions()

    def evaluate(self, unit: CheckedUnit, values: Mapping[str, Any]) -> tuple[Mapping[str, Any], InputRecord]:
        """Return a unit's completed spec and its inputs. `values` is keyed by pointer. Raises NylError."""
        completion = self.complete(unit, substitute(unit.rendered.spec, {**values, **self.promotions.values(unit)}))
        assert completion is not None
        inputs = self.inputs(unit, completion.spec)
        assert inputs is not None
        return completion.spec, replace(inputs, fingerprint=completion.fingerprint or inputs.fingerprint)

    def version(self, name: str) -> UnitVersion:
        """Return a unit's spec and files."""
        unit = self.prepared.units[name]
        return unit_version(unit.driver, unit.rendered.spec, self.prepared.inputs[name].record)

    def has_fingerprint(self, unit: CheckedUnit) -> bool:
        """Return whether some of a unit's inputs are known only after its references are resolved."""
        return bool(self.prepared.contents[unit.name].inputs.fingerprint) or hasattr(unit.driver, "complete")

    def digest(self, unit: CheckedUnit, values: Mapping[str, Any] | None) -> str | None:
        """Hash a unit's own inputs, or return None if it cannot be evaluated with `values`.

        A fingerprint also depends on reference values, so the plan and the run both evaluate it with the previewed
        `values`. Without them, the whole source tree replaces the fingerprint.
        """
        inputs = self.prepared.inputs[unit.name].record
        if values is not None:
            if values.keys() != {reference.pointer for reference in unit.references}:
                return None
            try:
                _, inputs = self.evaluate(unit, values)
            except NylError:
                return None
        elif self.has_fingerprint(unit):
            inputs = replace(inputs, fingerprint=self.objects.resolve(self.prepared.source.commit, "^{tree}"))
        return execution_key(unit.driver, {**self.promotions.spec(unit), "dependsOn": []}, inputs)

    def review(
        self, plan: ReviewedPlan, unit: CheckedUnit, key: str, references: Mapping[str, Any] | None = None
    ) -> ReviewDecision:
        """Compare a unit that is about to run with the reviewed plan."""
        return review_execution(
            plan.units.get(unit.name),
            unit.rendered.kind,
            key,
            lambda values: self.digest(unit, values),
            reports_digest=unit.reports_digest,
            spec_digest=digest(self.promotions.spec(unit)),
            references=references,
        )


def own_inputs(
    invocation: Invocation,
    prepared: PreparedEnvironment,
    slots: SlotPool | None,
    promotions: Promotions,
    fingerprints: dict[tuple[str, str], str] | None = None,
) -> OwnInputs:
    """Return the evaluator of an environment's inputs. Without slots it runs no fingerprint and renders nothing.

    Evaluators that get the same `fingerprints` dictionary share their results.
    """
    complete = (cached_completions if slots is None else completions)(prepared.name, prepared.rendered.source_project)
    inputs = _key_inputs(invocation, prepared, slots, {} if fingerprints is None else fingerprints)
    return OwnInputs(prepared, invocation.workspace.objects, inputs, complete, promotions)


def unit_version(driver: Driver, spec: Mapping[str, Any], inputs: InputRecord) -> UnitVersion:
    """Return the parts of a spec and the files that count in an execution key."""
    files = {(file.source, file.path): (file.digest, file.executable) for file in inputs.files if not file.unused}
    return UnitVersion(keyed_spec(driver, spec, inputs.sources), files)


def _key_inputs(
    invocation: Invocation, prepared: PreparedEnvironment, slots: SlotPool | None, known: dict[tuple[str, str], str]
) -> KeyInputs:
    if slots is None:
        return KeyInputs(prepared.contents, prepared.inputs, None)

    def place(unit: str) -> UnitCheckouts:
        return plan_checkouts(prepared.contents[unit], prepared.inputs[unit])

    workspace = invocation.workspace
    fingerprints = Fingerprints(
        prepared.name, slots, place, workspace.environ, workspace.cancellation, known, workspace.secret_values
    )
    return KeyInputs(prepared.contents, prepared.inputs, fingerprints)
