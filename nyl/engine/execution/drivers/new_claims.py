"""Ask a driver which resources a new unit would use, without running the unit.

Both entry points start the unit's plan, and abort it as soon as the driver reports its claims. For Terraform, that runs
`init` and reads the state's lineage, which is the claim's *instance id*. The result maps the state's location to that
id, or to `ABSENT` if the state does not exist.

* `ClaimFinder` runs before a teardown. It finds out whether a new unit uses the Terraform state of the unit that is
  about to be destroyed, as after a rename. If reading fails, it returns the reason, for the teardown's error message.
* `probe_claims` runs before a preview's unit starts, to keep the unit from adopting existing resources. If reading
  fails, it returns the failure of that unit.

Both plan through `UnitExecutor.work`, which prepares the unit's checkouts and calls a function with the driver's
context. Neither decides anything. The run's `ClaimGuard` checks the claims that they return.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.claims.guard import ClaimGuard
from nyl.engine.model.references import is_reference
from nyl.engine.prepare.environments.environment import PreparedEnvironment, render_environment
from nyl.engine.prepare.repository.sources import Source
from nyl.engine.prepare.units.checkouts import plan_checkouts
from nyl.engine.prepare.units.declared_claims import has_claims
from nyl.engine.rules.resources.claims import Claimant, established
from nyl.state.model.documents import Claims, DesiredUnit, ObservedUnit
from nyl.units.claims import ABSENT
from nyl.units.driver import Capability, ReceiptFacts
from nyl.units.outcomes import Failed, FailureCategory, PlanOutcome
lazy from nyl.engine.prepare.units.units import CheckedUnit
lazy from nyl.units.context import UnitContext
lazy from nyl.units.execution import plan

if TYPE_CHECKING:
    from nyl.engine.execution.drivers.executor import UnitExecutor

_ABORT_PLAN = Failed(FailureCategory.OWNERSHIP, retryable=True, message="only its claims were requested")
"""Returned from `context.check_claims`, so that the driver ends its plan as if its claims were refused."""


class ClaimFinder(Struct):
    """Reads the claims of the units that `commit` declares, in any environment. Their producers need not have run."""

    executor: UnitExecutor
    commit: str
    _prepared: dict[str, PreparedEnvironment] = {}

    def __call__(self, declared: Claimant) -> Claims | str:
        """Return a unit's claims with their instance ids, or the reason that they cannot be read.

        If the unit's driver cannot plan or reports no claims, return those that follow from the unit's source alone.
        """
        try:
            prepared = self._prepare(declared.environment)
        except NylError as error:
            return error.diagnostic.message
        static_claims = declared.claims or {}
        unit = prepared.units.get(declared.name)
        if unit is None:
            return static_claims
        spec = _without_references(unit.rendered.spec)
        if Capability.PLAN not in unit.driver.capabilities(spec):
            return static_claims
        found: list[Claims] = []

        def record_and_abort(claims: Mapping[str, str]) -> Failed:
            found.append(claims)
            return _ABORT_PLAN

        def plan_until_claims(context: UnitContext) -> PlanOutcome:
            context.check_claims = record_and_abort
            context.wants_only_claims = True
            return plan(unit.driver, unit.resolved(prepared.name, spec), context, ReceiptFacts())

        invocation = self.executor.invocation
        invocation.workspace.progress(prepared.name, f"reading the claims of {unit.name}")
        # The run's own guard may have reserved or refused claims for another unit of the same name, so use a new one.
        # The copy also keeps this plan out of the run's log files and warnings.
        empty_guard = ClaimGuard(invocation.states, self.executor.recorded)
        executor = replace(self.executor, environment=prepared.name, claims=empty_guard, logs=None, warnings=[])
        checkouts = plan_checkouts(prepared.contents[unit.name], prepared.inputs[unit.name])
        outcome = executor.work(unit, checkouts, plan_until_claims, spec=spec)
        if found:
            return found[0]
        if isinstance(outcome, Failed):
            return outcome.message
        return static_claims

    def _prepare(self, name: str) -> PreparedEnvironment:
        if name not in self._prepared:
            invocation = self.executor.invocation
            workspace = invocation.workspace
            rendered = invocation.rendered.get(name)
            if rendered is None or rendered.source.commit != self.commit:
                environment = workspace.project_at(self.commit).environments[name]
                rendered = render_environment(workspace, environment, Source(self.commit), invocation.sources)
            # `failures` has the errors from rendering the run's own source. Clear it, or `prepare` would raise them.
            at_commit = replace(invocation, rendered={name: rendered}, failures={})
            self._prepared[name] = at_commit.prepare(name)
        return self._prepared[name]


def probe_claims(
    executor: UnitExecutor, prepared: PreparedEnvironment, document: DesiredUnit, observed: ObservedUnit | None
) -> Claims | Failed:
    """Read the claims of a preview's unit that has applied nothing yet. Return {} if it needs no probe or has none.

    The run's `ClaimGuard` then handles the unit's Terraform state in one of three ways:

    * If it has no resources, it counts as `ABSENT`, and the unit's start record reserves it.
    * If it has resources and an earlier start record reserved it, the preview created them, as in a run that was
      killed. The unit may continue.
    * If it has resources and no reservation, the claim is refused.
    """
    name = document.unit.name
    spec = document.resolved_spec
    unit = prepared.units[name]
    if not _needs_probe(unit, spec, observed):
        return {}
    found: list[Claims] = []

    def plan_until_claims(context: UnitContext) -> Claims | Failed:
        def record_and_abort(claims: Mapping[str, str]) -> Failed:
            if context.claims_are_empty:
                claims = dict.fromkeys(claims, ABSENT)
            found.append(claims)
            return _ABORT_PLAN

        context.check_claims = record_and_abort
        context.wants_only_claims = True
        outcome = plan(unit.driver, unit.resolved(prepared.name, spec), context, ReceiptFacts())
        if found:
            return found[0]
        return outcome if isinstance(outcome, Failed) else {}

    # Unlike the run's guard, a new one does not know the unit, so the probe neither checks nor reserves a claim.
    empty_guard = ClaimGuard(executor.invocation.states, executor.recorded)
    prober = replace(executor, claims=empty_guard, warnings=[])
    checkouts = plan_checkouts(prepared.contents[name], prepared.inputs[name])
    result = prober.work(unit, checkouts, plan_until_claims, spec=spec)
    if isinstance(result, Failed):
        return replace(result, started=False)  # the unit has only planned
    return result


def _needs_probe(unit: CheckedUnit, spec: Mapping[str, Any], observed: ObservedUnit | None) -> bool:
    can_probe = has_claims(unit.driver, spec) and Capability.PLAN in unit.driver.capabilities(spec)
    if not can_probe:
        return False
    if unit.traits.declares_claims:
        return False  # Its spec already lists its claims.
    if unit.traits.publishes_manifests:
        # Published manifests record their owner themselves. The probe passes no receipt, so the driver would reject
        # the unit's own manifests.
        return False
    # `established` keeps the claims whose resources have existed. If there are any, `ClaimGuard` checks at run time
    # that the unit still finds the same Terraform state.
    has_used_state = observed is not None and bool(established(observed.claims))
    return not has_used_state


def _without_references(value: Any) -> Any:
    """Drop the references from a spec, because their producers may have no outputs yet."""
    if isinstance(value, Mapping):
        return {key: _without_references(item) for key, item in value.items() if not is_reference(item)}
    if isinstance(value, list):
        return [_without_references(item) for item in value if not is_reference(item)]
    return value
