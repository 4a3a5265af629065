"""Preview the blocked units that may run after their producers, and explain changed inputs for `nyl plan`."""

from collections.abc import Container, Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.pointers import field_path
from nyl.core.process.cancellation import Job
from nyl.core.sentences import Sentence, phrased
from nyl.core.structs import replace
from nyl.engine.model.references import Reference
from nyl.engine.model.results import Action, Explanation, ForecastBasis, UnitReport
from nyl.engine.planning.driver_plans import (
    DriverPlans,
    SpooledPlan,
    check_plan_cancelled,
    checked_plan_diagnostics,
    load_plan,
    plan_unit,
    plannable_execution,
    source_error,
)
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.recorded_units import RecordedUnits
from nyl.engine.prepare.units import CheckedUnit, is_terraform, recovery_policy
from nyl.engine.resolution.producers import ProducerReceipt
from nyl.engine.resolution.resolver import Resolution
from nyl.engine.rules.decision import Decision, DecisionStatus, decide_unevaluated, kept_reason
from nyl.engine.rules.execution_key import (
    changed_inputs,
    outputs_run,
    rerun_dependencies,
    with_dependency_keys,
)
from nyl.engine.rules.ledger import Ledger
from nyl.engine.rules.own_errors import ErrorCheck, error_check
from nyl.engine.rules.permissions import Permission, check_change
from nyl.engine.rules.readers import is_recorded_state, new_replacement, read_producers
from nyl.engine.run.own_inputs import OwnInputs, own_inputs
from nyl.engine.run.survey import Survey
from nyl.engine.run.waits import with_wait
from nyl.project.units import UnitAddress
from nyl.units.driver import Capability
from nyl.units.outcomes import Failed, FailureCategory, Planned, PlanOutcome

if TYPE_CHECKING:
    from nyl.engine.execution.executor import UnitExecutor

OUTSIDE = Explanation(other=("the unit is no longer part of the environment and has no new inputs to compare",))
_RUNS = (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL)
_NEEDS_MOCKS = Failed(
    FailureCategory.EXECUTION,
    True,
    "it needs `mock_outputs`, which nyl never applies, and no dependency will add an output; correct the output's "
    "name, or move the value to `inputs`",
)


class Forecast(Struct, frozen=True):
    """A producer's expected result."""

    recorded: ProducerReceipt | None
    key: str | None = None
    outputs: Mapping[str, Any] = {}
    """The outputs that its plan determines."""
    runs: bool = True
    assumed: bool = False
    """Whether the forecast depends on assumed or unknown inputs."""
    keeps_outputs: bool = False
    """Whether its plan keeps all outputs and resources, so that the readers of its Terraform state get no work."""
    has_state: bool = False
    """Whether it is a Terraform unit that may run."""
    replaces: bool = False
    """Whether its plan, or that of a state that it reads, deletes or replaces a resource."""
    removes_output: bool = False
    """Whether its plan, or that of a state that it reads, removes an output."""
    is_idle: bool = False
    """Whether it will not run or has an empty Terraform plan, and the same is true of its producers."""

    def value(self, reference: Reference) -> tuple[Any, bool] | None:
        """Return a reference's value and whether it is assumed, or None if it is unknown."""
        if reference.output is not None and reference.output in self.outputs:
            return self.outputs[reference.output], self.assumed
        if self.recorded is not None:
            with suppress(NylError):
                return self.recorded.value(reference), self.runs or self.assumed
        return None


def explain(unit: CheckedUnit, resolution: Resolution, ledger: Ledger) -> Explanation:
    """Compare a resolution with the desired document that produced the receipt.

    This is impossible after a failed attempt, which replaces that document.
    """
    if resolution.resolved_spec is None or resolution.inputs is None:
        return Explanation(other=(resolution.decision.reason or "the unit is not resolved",))
    observed = ledger.observed_of(unit.name)
    recorded = ledger.desired_of(unit.name)
    receipt = observed.receipt if observed else None
    changed = changed_inputs(unit.driver, resolution.resolved_spec, resolution.inputs, recorded, receipt)
    return changed or _incomparable(unit.name, ledger)


class Forecaster(Struct):
    """Completes the reports of one environment's blocked units."""

    invocation: Invocation
    survey: Survey
    forecasts: dict[UnitAddress, Forecast]
    """The units that may run. All environments of the plan share this mapping."""
    rows: dict[str, UnitReport]
    warnings: list[Diagnostic] = []
    """Also has the errors of the previews that fail a pull request."""
    failures: dict[str, Failed] = {}
    mocked: set[str] = set()
    """The units whose plans need Terragrunt's mocks, although their inputs will not change."""
    behind_unplanned: set[str] = set()
    """The units that depend, also indirectly, on a producer whose changes this plan may not show."""

    def mark(self, plans: DriverPlans) -> None:
        """Mark the units that wait only for units that will run, and compare their own inputs with their receipts."""
        prepared = self.survey.prepared
        ledger = self.survey.ledger
        own = own_inputs(self.invocation, prepared, None, self.survey.promotions)
        for name in prepared.order:
            unit = prepared.units[name]
            resolution = self.survey.resolutions[name]
            if name in self.rows:
                self._update(name, rotated_secrets=self.survey.rotated_secrets(name))
            self._mark_behind_unplanned(unit)
            if plans.is_denied(name):
                continue  # It will not run, so its consumers stay blocked.
            if resolution.status in (DecisionStatus.READY, DecisionStatus.AWAITING_APPROVAL):
                forecast = Forecast(self._recorded(name), resolution.key)
                self._forecast_plan(name, forecast, plans.outcomes.get(name), resolution.decision)
            elif resolution.kept_commit is not None:
                if self._may_run(unit, resolution) and (kept := self._recorded(name)):
                    self.forecasts[self._address(name)] = Forecast(kept, kept.receipt.execution_key, runs=False)
                    if name in self.rows:
                        self._update(name, verdict=Action.NONE, reason=kept_reason(resolution.kept_commit), stop=None)
            elif self._may_run(unit, resolution):
                self._store(name, Forecast(self._recorded(name), assumed=True))
                if name in self.rows:
                    row = self.rows[name] = with_wait(self.survey, self.rows[name], self._awaited(unit, resolution))
                    explanation = _explain_own_inputs(row, ledger, has_fingerprint=own.has_fingerprint(unit))
                    self._update(name, may_run=True, inputs_digest=own.digest(unit, None), explanation=explanation)
                    approval = unit.rendered.approval
                    self._update(name, needs_approval=approval is not None and not approval.destructive_only)

    def plan(self, recorded: RecordedUnits) -> None:
        """Run `collect` outside a job."""
        self.invocation.interleave({recorded.environment: self.collect(recorded)})

    def collect(self, recorded: RecordedUnits, skipped: Container[str] = ()) -> Job[None]:
        """Preview the marked units, producers first. Raises NYL-RUN-CANCELLED."""
        units = self.survey.prepared.units
        needs = {name: units[name].needs for name, row in self.rows.items() if row.may_run and name not in skipped}
        if not (needs or self.mocked or self._blocked_modules()):
            return
        from nyl.engine.execution.executor import open_executor

        self.invocation.load_policies()
        with open_executor(self.invocation, recorded) as executor:
            own = own_inputs(self.invocation, self.survey.prepared, executor.slots, self.survey.promotions)
            yield from executor.in_parallel(
                lambda name, planner: partial(self._preview, planner, units[name], self._resolve(units[name], own)),
                needs,
                needs,
            )
            errors = yield from self._own_errors(executor)
        check_plan_cancelled(self.invocation.workspace, recorded.environment)
        self._report_failures(errors)
        self.warnings += executor.warnings
        self.warnings += checked_plan_diagnostics(recorded.environment, executor.policy_results, is_provisional=True)

    def try_collect(self, recorded: RecordedUnits) -> Job[None]:
        """Preview the units that have plans. An error is only a warning, because the user did not request them."""
        without_plans = {name for name, unit in self.survey.prepared.units.items() if not _has_plans(unit)}
        try:
            yield from self.collect(recorded, without_plans)
        except NylError as error:
            if error.diagnostic.code is Code.RUN_CANCELLED:
                raise
            self.warnings.append(replace(error.diagnostic, severity=Severity.WARNING))

    def _own_errors(self, executor: "UnitExecutor") -> Job[dict[str, Failed]]:
        """Return the errors that no producer could fix, for the units that a pull request edits."""
        unplanned = (name for name, row in self.rows.items() if row.may_run and row.plan_error is not None)
        failures = {name: self.failures.get(name) for name in (*unplanned, *self._blocked_modules())}
        failures.update((name, _NEEDS_MOCKS) for name in self.rows if name in self.mocked)
        if not failures:
            return {}
        from nyl.engine.planning.affected_units import edited_units

        prepared = self.survey.prepared
        edited = edited_units(self.invocation, prepared)
        checks = {
            name: error_check(failed, is_edited=name in edited, inputs_may_change=self._inputs_may_change(name))
            for name, failed in failures.items()
        }
        errors = {name: failed for name, failed in failures.items() if failed and checks[name] is ErrorCheck.FAIL}
        undecided = [name for name, check in checks.items() if check is ErrorCheck.VALIDATE]
        found = yield from executor.in_parallel(
            lambda name, each: partial(source_error, each, prepared, name), undecided
        )
        return errors | {name: error for name, error in found.items() if error is not None}

    def _blocked_modules(self) -> list[str]:
        """Return a pull request's Terraform units that get no preview, as when they await a promotion."""
        prepared = self.survey.prepared
        if not prepared.source.is_proposal:
            return []
        modules = (name for name, unit in prepared.units.items() if is_terraform(unit.rendered))
        rows = (self.rows[name] for name in modules if name in self.rows)
        return [row.unit for row in rows if row.verdict in (Action.BLOCKED, Action.HELD) and not row.may_run]

    def _inputs_may_change(self, name: str) -> bool:
        awaits_promotion = bool(self.survey.promotions.missing(self.survey.prepared.units[name]))
        return awaits_promotion or not self._has_idle_producers(name)

    def _mark_behind_unplanned(self, unit: CheckedUnit) -> None:
        """Mark a unit that depends on another environment's unit without a forecast. Call it for producers first."""
        for producer in (*self.survey.resolutions[unit.name].producers, *unit.rendered.followed):
            address = self._address(producer.unit, producer.environment)
            is_local = address.environment == self.survey.prepared.name
            is_unplanned = address.unit in self.behind_unplanned if is_local else address not in self.forecasts
            if is_unplanned:
                self.behind_unplanned.add(unit.name)

    def _has_idle_producers(self, name: str) -> bool:
        forecasts = map(self._expected, self.survey.resolutions[name].producers)
        return name not in self.behind_unplanned and all(each is None or each.is_idle for each in forecasts)

    def _resolve(self, unit: CheckedUnit, own: OwnInputs) -> Resolution | None:
        """Call `_prepare` and report its error. Runs on the job's thread, as `complete` need not be thread-safe."""
        try:
            return None if self.invocation.workspace.cancelled() else self._prepare(unit, own)
        except NylError as error:
            self._fail(unit.name, Failed(FailureCategory.START, True, error.diagnostic.message))
            return None

    def _preview(self, executor: "UnitExecutor", unit: CheckedUnit, resolution: Resolution | None) -> None:
        """Plan one unit. Runs on a worker's thread and writes only that unit's row and forecast."""
        if resolution is None:
            return
        change = plannable_execution(self.survey, unit, resolution)
        if change.request_claims is not None:
            change.request_claims(executor)
        name = change.unit.name
        outcome = plan_unit(executor, change)
        if isinstance(outcome, Failed):
            self._fail(name, outcome)
            return
        planned = load_plan(outcome)
        self._update(name, changes=outcome.text, resources=planned.resources, destructions=planned.destructions)
        self._update(name, change_sections=planned.sections)
        self._update(name, tool_warnings=planned.warnings, policies=executor.policy_results.get(name, ()))
        if not self._follows_unread_change(change.unit):
            self._update(name, resource_values=planned.values)
        forecast = self.forecasts[self._address(name)]
        preview = self.rows[name].forecast
        if preview:
            stop = preview.stop or check_change(planned, resolution.decision.limit or Permission())
            self._update(name, forecast=replace(preview, assumed=(*preview.assumed, *planned.assumed), stop=stop))
        if forecast.assumed or self._reads_changing_outputs(change.unit):
            planned = replace(planned, same_outputs_as="")  # the plan used values that may change first
        if forecast.runs:
            self._forecast_plan(name, forecast, planned, resolution.decision)

    def _forecast_plan(
        self, name: str, forecast: Forecast, outcome: PlanOutcome | SpooledPlan | None, decision: Decision
    ) -> None:
        """Store a unit's forecast, with its plan's effect on its consumers."""
        is_empty = False
        if isinstance(outcome, Planned | SpooledPlan):
            planned = load_plan(outcome)
            unit = self.survey.prepared.units[name]
            # A script may have effects that its plan does not show.
            is_empty = is_terraform(unit.rendered) and not (planned.text or planned.assumed)
            uses_mocks = is_terraform(unit.rendered) and bool(planned.assumed)
            # Until nyl deploys the environment, the team's own Terragrunt may apply a mock on purpose.
            is_deployed = bool(self.survey.snapshot.observed)
            if uses_mocks and is_deployed and not self._inputs_may_change(name):
                self.mocked.add(name)
            forecast = replace(
                forecast,
                outputs=planned.outputs or {},
                keeps_outputs=self._keeps_outputs(unit, planned, decision),
                replaces=not planned.keeps_resources or self._reads_replacement(unit),
                removes_output=planned.removes_output or self._reads_removal(unit),
            )
        self._store(name, forecast, has_empty_plan=is_empty)

    def _store(self, name: str, forecast: Forecast, *, has_empty_plan: bool = False) -> None:
        has_state = is_terraform(self.survey.prepared.units[name].rendered)
        is_idle = (has_empty_plan or not forecast.runs) and self._has_idle_producers(name)
        self.forecasts[self._address(name)] = replace(forecast, has_state=has_state, is_idle=is_idle)

    def _keeps_outputs(self, unit: CheckedUnit, planned: Planned, decision: Decision) -> bool:
        ledger = self.survey.ledger
        observed = ledger.observed_of(unit.name)
        if observed is None or observed.receipt is None:
            return False
        if not is_recorded_state(planned.same_outputs_as, decision, ledger.desired_of(unit.name), observed):
            return False
        producers = (each.recorded.receipt for each in self._read_forecasts(unit).values() if each.recorded)
        return new_replacement(observed.receipt, producers) is None

    def _read_forecasts(self, unit: CheckedUnit) -> dict[UnitAddress, Forecast]:
        """Return the forecasts of the producers whose states a unit may read."""
        producers = self.survey.resolutions[unit.name].producers
        read = read_producers(unit.rendered, self.survey.prepared.name)
        return {address: self._forecast(unit.name, address) for address in read if address in producers}

    def _reads_changing_outputs(self, unit: CheckedUnit) -> bool:
        """Return whether a producer may change the outputs of a Terraform state that the unit reads."""
        forecasts = self._read_forecasts(unit).items()
        read = (each for address, each in forecasts if each.has_state or address in unit.rendered.followed)
        return any(each.runs and not each.keeps_outputs for each in read)

    def _reads_replacement(self, unit: CheckedUnit) -> bool:
        return any(each.has_state and each.replaces for each in self._read_forecasts(unit).values())

    def _reads_removal(self, unit: CheckedUnit) -> bool:
        return any(each.has_state and each.removes_output for each in self._read_forecasts(unit).values())

    def _outputs_runs(self, unit: CheckedUnit) -> dict[str, str | None]:
        """Identify the Terraform states that a preview reads, so that `--plan` can accept their new outputs."""
        states = {address: each for address, each in self._read_forecasts(unit).items() if each.has_state}
        # Without an output, `try()` would apply a fallback that no one has seen.
        if not is_terraform(unit.rendered) or self._reads_removal(unit):
            return {}
        return {
            str(address): outputs_run(each.recorded.receipt) if each.recorded else None
            for address, each in states.items()
        }

    def _follows_unread_change(self, unit: CheckedUnit) -> bool:
        """Return whether a `dependsOn` producer runs first. It may change any value that the unit looks up."""
        written = (address for address in unit.rendered.depends_on if address not in unit.rendered.inferred)
        return any(self._forecast(unit.name, address).runs for address in (*written, *self._followed(unit)))

    def _followed(self, unit: CheckedUnit) -> list[UnitAddress]:
        """Return the producers whose resources a unit reads, except those that it goes ahead without."""
        producers = self.survey.resolutions[unit.name].producers
        return [address for address in unit.rendered.followed if address in producers]

    def _prepare(self, unit: CheckedUnit, own: OwnInputs) -> Resolution | None:
        """Resolve a unit against its producers' forecasts, and return its plan if it needs one. Raises NylError."""
        name = unit.name
        plans = _has_plans(unit)
        values, preview = self._values(unit)
        self._update(name, forecast=preview)
        if preview.unknown:
            self._update(name, plan_error=f"no value is known yet for {', '.join(preview.unknown)}" if plans else None)
            return None
        spec, inputs = own.evaluate(unit, values)
        assumed = list(preview.assumed)

        def key_of(address: UnitAddress) -> str:
            forecast = self._forecast(name, address)
            if forecast.assumed:
                label = f"spec.dependsOn (execution key of {address})"
                assumed.append(phrased(label, f"spec.dependsOn (inputs of {address})"))
            return forecast.key or ""

        spec = with_dependency_keys(spec, key_of)
        uncertain = (address for address in self._followed(unit) if self._forecast(name, address).assumed)
        assumed += [f"spec.dependsOn (result of {address})" for address in uncertain]
        producers = {address: self._forecast(name, address) for address in self.survey.resolutions[name].producers}
        receipts = {address: each.recorded.receipt for address, each in producers.items() if each.recorded}
        running = {address for address, each in producers.items() if each.runs}
        resolver = self.survey.resolver
        assert resolver is not None
        keyed = resolver.keyed(unit, spec, inputs, receipts, running)
        resolution = resolver.foresee(unit, keyed, reruns=False)
        has_own_work = resolution.status in _RUNS
        reruns = self._will_rerun(unit, keyed.spec) or self._reads_replacement(unit)
        if_outputs_change = not (has_own_work or reruns) and self._reads_changing_outputs(unit)
        if reruns or if_outputs_change:
            resolution = resolver.foresee(unit, keyed, reruns=True)
        runs = resolution.status in _RUNS
        preview = replace(preview, stop=resolution.decision.stop)
        self._store(name, Forecast(self._recorded(name), resolution.key, runs=runs, assumed=bool(assumed)))
        kept = values if own.has_fingerprint(unit) else None
        preview = replace(preview, assumed=tuple(assumed), unchanged=not runs, fingerprint_values=kept)
        preview = replace(preview, if_outputs_change=if_outputs_change, outputs_runs=self._outputs_runs(unit))
        # A new unit has no resources to destroy, so its work stays with that of its producers.
        if has_own_work and self._recorded(name):
            preview = replace(preview, independent_of=self._unrelated_producers(unit, keyed.spec, values))
        self._update(name, forecast=preview, inputs_digest=own.digest(unit, kept))
        self._update(name, input_values=own.fingerprint_values(unit, values))
        if plans and (runs or assumed):
            return resolution
        if plans:
            self._update(name, changes="", resources=(), destructions=())
        return None

    def _values(self, unit: CheckedUnit) -> tuple[dict[str, Any], ForecastBasis]:
        values = dict[str, Any]()
        assumed = list[str]()
        unknown = list[str]()
        provisional: dict[str, str | None] = {}
        for reference in unit.references:
            label = f"{field_path(reference.pointer, 'spec')} ({reference})"
            found = self._forecast(unit.name, reference.producer).value(reference)
            if found is None:
                unknown.append(label)
                provisional[reference.pointer] = None
                continue
            values[reference.pointer], is_assumed = found
            if is_assumed:
                assumed.append(label)
                provisional[reference.pointer] = digest(found[0])
        return values, ForecastBasis(tuple(assumed), tuple(unknown), provisional_values=provisional)

    def _rerun_forecasts(self, unit: CheckedUnit, spec: Mapping[str, Any]) -> dict[UnitAddress, Forecast]:
        """Return the forecasts of the producers whose every execution runs the unit again."""
        return {address: self._forecast(unit.name, address) for address in rerun_dependencies(spec)}

    def _will_rerun(self, unit: CheckedUnit, spec: Mapping[str, Any]) -> bool:
        """Return whether a unit repeats its test, or a dependency with `rerun: true` is going to run."""
        if (wait := self.rows[unit.name].wait) and wait.repeats_test:
            return True
        return any(forecast.runs for forecast in self._rerun_forecasts(unit, spec).values())

    def _unrelated_producers(
        self, unit: CheckedUnit, spec: Mapping[str, Any], values: Mapping[str, Any]
    ) -> frozenset[UnitAddress]:
        """Return the producers whose work changes nothing in the unit's previewed execution key."""
        related = rerun_dependencies(spec)
        for reference in unit.references:
            recorded = Forecast(self._forecast(unit.name, reference.producer).recorded, runs=False)
            if recorded.value(reference) != (values[reference.pointer], False):
                related.append(reference.producer)
        producers = self.survey.resolutions[unit.name].producers.keys()
        unrelated = producers - {address.seen_from(self.survey.prepared.name) for address in related}
        return frozenset(self._address(address.unit, address.environment) for address in unrelated)

    def _awaited(self, unit: CheckedUnit, resolution: Resolution) -> list[UnitAddress]:
        """Return the producers that block a unit, or that may run and give it new work.

        A producer whose drift repair awaits approval blocks no consumer, because its receipt is still current. A
        reconcile with that approval runs the consumers too, so the plan must cover them.
        """
        followed = (*rerun_dependencies(unit.rendered.spec), *(reference.producer for reference in unit.references))
        inputs = {address.seen_from(self.survey.prepared.name) for address in followed}
        inputs.update(unit.rendered.followed)
        return [
            address
            for address, found in resolution.producers.items()
            if not isinstance(found, ProducerReceipt)
            or (address in inputs and self._address(address.unit, address.environment) in self.forecasts)
        ]

    def _may_run(self, unit: CheckedUnit, resolution: Resolution) -> bool:
        if resolution.status is DecisionStatus.HELD:
            return False
        awaited = self._awaited(unit, resolution)
        if not awaited or any(self._expected(need) is None for need in awaited):
            return False
        attested_later = {requirement.producer for requirement in unit.requirements if requirement.external}
        if any(need in attested_later and not self._forecast(unit.name, need).assumed for need in awaited):
            return False  # The producer's new receipt needs `nyl attest` first.
        observed = self.survey.ledger.observed_of(unit.name)
        if observed is None or observed.condition is None:
            return True
        return decide_unevaluated(observed, recovery_policy(unit, unit.rendered.spec)).status is DecisionStatus.READY

    def _expected(self, address: UnitAddress) -> Forecast | None:
        """Return the forecast of a producer that may run, or whose attestations the run checks again."""
        address = self._address(address.unit, address.environment)
        if address in self.forecasts or address.environment != self.survey.prepared.name:
            return self.forecasts.get(address)
        resolution = self.survey.resolutions[address.unit]
        return Forecast(self._recorded(address.unit), resolution.key, runs=False) if resolution.awaits_recheck else None

    def _forecast(self, consumer: str, address: UnitAddress) -> Forecast:
        if forecast := self._expected(address):
            return forecast
        found = self.survey.resolutions[consumer].producers[address.seen_from(self.survey.prepared.name)]
        assert isinstance(found, ProducerReceipt)
        return Forecast(found, found.receipt.execution_key, runs=False)

    def _recorded(self, name: str) -> ProducerReceipt | None:
        ledger = self.survey.ledger
        observed = ledger.observed_of(name)
        provenance = ledger.provenance_of(name)
        if observed is None or observed.receipt is None or provenance is None:
            return None
        return ProducerReceipt(observed.receipt, provenance, ledger.artifact)

    def _address(self, unit: str, environment: str | None = None) -> UnitAddress:
        return UnitAddress(unit, environment or self.survey.prepared.name)

    def _update(self, name: str, **fields: Any) -> None:
        self.rows[name] = replace(self.rows[name], **fields)

    def _fail(self, name: str, failed: Failed) -> None:
        self.failures[name] = failed
        self._update(name, plan_error=failed.full_message)

    def _report_failures(self, errors: Mapping[str, Failed]) -> None:
        """Report `errors` as failed plans. Other failures are warnings, because a producer may still fix them."""
        environment = self.survey.prepared.name
        for name, error in errors.items():
            self._fail(name, error)
            if preview := self.rows[name].forecast:
                # Reports would show the unknown inputs instead of the error.
                self._update(name, forecast=replace(preview, unknown=()))
        self.warnings += DriverPlans(environment, errors).diagnostics
        for name in sorted(self.failures.keys() - errors.keys()):
            self.warnings.append(_preview_warning(environment, name, self.failures[name]))


def _preview_warning(environment: str, unit: str, failed: Failed) -> Diagnostic:
    from nyl.units.remedies import plan_remedy

    message = Sentence(f"unit {unit} could not be previewed: ", failed.message)
    remedy = plan_remedy(failed)
    if failed.category is FailureCategory.EXECUTION:
        remedy = Sentence("no change is needed if a producer will add the missing output or file; otherwise, ", remedy)
    fix = Sentence(remedy, ", or reconcile the unit's producers and plan again")
    return Diagnostic(Code.PLAN_FAILED, message, fix, Severity.WARNING, environment, unit)


def _has_plans(unit: CheckedUnit) -> bool:
    return Capability.PLAN in unit.driver.capabilities(unit.rendered.spec)


def _explain_own_inputs(row: UnitReport, ledger: Ledger, *, has_fingerprint: bool) -> Explanation:
    """Explain how a blocked unit's unresolved spec, promoted values and files differ from those of its receipt."""
    explanation = row.changed or _incomparable(row.unit, ledger)
    if has_fingerprint and ledger.desired_of(row.unit) is not None:
        note = "its fingerprint or rendered manifests depend on its producers and were not compared"
        return replace(explanation, other=(*explanation.other, note))
    return explanation


def _incomparable(unit: str, ledger: Ledger) -> Explanation:
    observed = ledger.observed_of(unit)
    if observed is None or observed.receipt is None or ledger.desired_of(unit) is None:
        note = phrased("the unit has no receipt to compare with", "the unit has no deployment to compare with")
    else:
        note = phrased(
            "the receipt's inputs are no longer stored because a later execution failed",
            "the deployed inputs are no longer stored because a later run failed",
        )
    return Explanation(other=(note,))
