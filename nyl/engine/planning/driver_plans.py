"""Run the drivers' own plans for `nyl plan`, in slots and without the lease."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core import pointers
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.process.cancellation import Job
from nyl.core.sentences import Clauses, Sentence, command
from nyl.core.structs import replace
from nyl.core.system import SpooledText
from nyl.engine.execution.records import RunFacts, desired_document
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.model.stops import Cause, Stop
from nyl.engine.prepare.checkouts import UnitCheckouts, plan_checkouts
from nyl.engine.prepare.environment import PreparedEnvironment
from nyl.engine.prepare.invocation import Invocation
from nyl.engine.prepare.recorded_units import RecordedUnit, RecordedUnits
from nyl.engine.prepare.units import CheckedUnit
from nyl.engine.prepare.workspace import Workspace
from nyl.engine.removal.teardown_reports import Deletions
from nyl.engine.resolution.resolver import Resolution
from nyl.engine.rules.holds import repair_of
from nyl.engine.rules.lifecycle import is_in_progress, is_partly_removed
from nyl.engine.rules.permissions import Permission, check_change
from nyl.engine.rules.teardown import TeardownStatus
from nyl.engine.run.survey import Survey
from nyl.project.config import SecretsProviderKind
from nyl.project.resources import Enforcement
from nyl.project.units import COMMON_REFERENCE_FIELDS
from nyl.state.model.documents import DesiredUnit, ObservedUnit, Work
from nyl.units.driver import Capability, ReceiptFacts
from nyl.units.outcomes import Failed, FailureCategory, Planned, PlanOutcome

if TYPE_CHECKING:  # an empty plan does not import these
    from nyl.engine.execution.executor import UnitExecutor
    from nyl.engine.model.policies import PolicyResult
    from nyl.project.loading.discovery import Project
    from nyl.units.context import UnitContext

_EXECUTES = (Action.EXECUTE, Action.AWAIT_APPROVAL)

_TEARS_DOWN = (
    TeardownStatus.READY,
    TeardownStatus.UNAPPROVED,
    TeardownStatus.UNREADY,
    TeardownStatus.BEHIND,
)
"""The teardowns that `nyl reconcile --allow-teardown` performs once they are approved and ready."""


class Plannable(Struct, frozen=True):
    """An execution or teardown that the unit's driver can plan."""

    unit: CheckedUnit
    place: UnitCheckouts
    plan: "Callable[[UnitContext], PlanOutcome]"
    spec: Mapping[str, Any] | None = None
    """The resolved spec of an execution."""
    request_claims: Callable[["UnitExecutor"], object] | None = None
    subject: "Project | DesiredUnit | None" = None
    """What policies select by: the project of an execution, or the document of a teardown."""
    recorded: ReceiptFacts | None = None
    """Set for a teardown."""
    last: ReceiptFacts | None = None
    """Set for an execution."""


class SpooledPlan(Struct, frozen=True):
    """A plan whose text was moved out of memory."""

    without_text: Planned
    text: SpooledText


class DriverPlans(Struct, frozen=True):
    """The drivers' plans and warnings for one environment."""

    environment: str
    outcomes: Mapping[str, PlanOutcome | SpooledPlan] = {}
    warnings: tuple[Diagnostic, ...] = ()
    policies: "Mapping[str, tuple[PolicyResult, ...]]" = {}
    teardowns: Collection[str] = ()

    def shown(self, unit: UnitReport, permission: Permission | None = None) -> UnitReport:
        """Add the planned change and what stops it, or the planning error, to a unit's report."""
        outcome = self.outcomes.get(unit.unit)
        if outcome is None:
            return unit
        if isinstance(outcome, Failed):
            detail = Clauses(unit.detail, _unplanned(outcome))
            return replace(unit, detail=detail, plan_error=outcome.full_message)
        planned = load_plan(outcome)
        results = self.policies.get(unit.unit, ())
        if self.is_denied(unit.unit):
            unit = replace(unit, stop=Stop(Cause.POLICY_DENIED))
        elif stop := check_change(planned, permission or Permission(), results):
            unit = _stopped(unit, stop)
        return replace(
            unit,
            policies=results,
            changes=outcome.text,
            change_sections=planned.sections,
            change_digest=planned.digest,
            destructions=planned.destructions,
            resources=planned.resources,
            resource_values=planned.values,
            tool_warnings=planned.warnings,
        )

    @property
    def diagnostics(self) -> tuple[Diagnostic, ...]:
        """The warnings, and NYL-PLAN-FAILED for each failed plan. Missing credentials are only a warning."""
        failed = [(name, outcome) for name, outcome in sorted(self.outcomes.items()) if isinstance(outcome, Failed)]
        failures = (_failure(self.environment, name, failure) for name, failure in failed)
        checks = checked_plan_diagnostics(self.environment, self.policies, teardowns=self.teardowns)
        return (*self.warnings, *failures, *checks)

    def is_denied(self, unit: str) -> bool:
        """Return whether a policy denied the unit's plan."""
        return any(each.fails(Enforcement.DENY) for each in self.policies.get(unit, ()))


def checked_plan_diagnostics(
    environment: str,
    policies: "Mapping[str, tuple[PolicyResult, ...]]",
    *,
    is_provisional: bool = False,
    teardowns: Collection[str] = (),
) -> Iterator[Diagnostic]:
    """Report the results of the units' policies, in name order."""
    for unit, results in sorted(policies.items()):
        from nyl.engine.rules.policies import plan_diagnostics

        yield from plan_diagnostics(
            environment, unit, results, is_provisional=is_provisional, is_teardown=unit in teardowns
        )


def credential_warnings(
    invocation: Invocation, survey: Survey, units: Iterable[UnitReport], reported: Iterable[Diagnostic]
) -> Iterator[Diagnostic]:
    """Warn about the missing variables and secrets of units that will run, unless their own plan has `reported` them.

    A proposal is planned where it is not deployed, so its runner need not have the credentials.
    """
    workspace = invocation.workspace
    prepared = survey.prepared
    if prepared.source.is_proposal:
        return
    has_env_secrets = workspace.config.secrets.provider is SecretsProviderKind.ENV
    failed = {each.unit for each in reported if each.code is Code.PLAN_FAILED}
    for name in [row.unit for row in units if (row.verdict in _EXECUTES or row.may_run) and row.unit not in failed]:
        unit = prepared.units[name]
        spec = survey.resolutions[name].resolved_spec or unit.rendered.spec
        if "env" not in spec and not hasattr(unit.driver, "secrets"):
            continue
        from nyl.units.admission import missing_credentials, secret_keys
        from nyl.units.remedies import remedy

        keys = secret_keys(unit.driver, unit.rendered.spec)
        if missing := "; ".join(missing_credentials(spec, workspace.environ, keys, has_env_secrets=has_env_secrets)):
            yield Diagnostic(
                Code.CREDENTIALS_MISSING,
                f"unit {name} cannot run here: {missing}",
                Sentence(
                    remedy(missing, FailureCategory.CREDENTIALS),
                    " where ",
                    command("reconcile", prepared.name),
                    " runs",
                ),
                Severity.WARNING,
                prepared.name,
                name,
                unit.rendered.location,
            )


def withheld_warnings(invocation: Invocation, survey: Survey, units: Iterable[UnitReport]) -> Iterator[Diagnostic]:
    """Warn about withheld variables for the units that may run, including those that have no plan."""
    workspace = invocation.workspace
    prepared = survey.prepared
    for name in [row.unit for row in units if row.verdict in _EXECUTES or row.may_run]:
        from nyl.units.withheld import Choices, withheld_targets

        unit = prepared.units[name].rendered
        choices = Choices.of(unit, prepared.rendered.environment, prepared.rendered.project.config)
        spec = survey.resolutions[name].resolved_spec or unit.spec
        for withheld in withheld_targets(spec, workspace.environ, workspace.config.runner_variables):
            yield replace(choices.warning(withheld), environment=prepared.name, unit=name)


def load_plan(plan: Planned | SpooledPlan) -> Planned:
    """Return a plan with its text in memory."""
    return replace(plan.without_text, text=str(plan.text)) if isinstance(plan, SpooledPlan) else plan


def plannable_executions(survey: Survey, units: Iterable[UnitReport]) -> dict[str, Plannable]:
    """Return the units that would execute or await approval and whose drivers support plans."""
    prepared = survey.prepared
    changes = dict[str, Plannable]()
    for name in [row.unit for row in units if row.verdict in _EXECUTES]:
        unit = prepared.units[name]
        resolution = survey.resolutions[name]
        spec = resolution.resolved_spec
        if spec is not None and Capability.PLAN in unit.driver.capabilities(spec):
            changes[name] = plannable_execution(survey, unit, resolution)
    return changes


def plannable_teardowns(
    recorded: RecordedUnits, deletions: Deletions, units: Iterable[UnitReport], *, preview: bool = False
) -> dict[str, Plannable | Failed]:
    """Return the recorded units that would be torn down and whose drivers support plans.

    A teardown in progress is planned only after a repair. A unit whose files are unavailable fails. `preview`
    includes units that still have dependents, which the same reconcile may remove first.
    """
    statuses = (*_TEARS_DOWN, TeardownStatus.HAS_DEPENDENTS) if preview else _TEARS_DOWN
    wanted = [
        document
        for row in units
        if row.verdict is Action.TEARDOWN
        for document in (deletions.record.documents[row.unit],)
        if deletions.record.decisions[row.unit].status in statuses
        and _needs_plan(recorded.workspace, document, deletions.ledger.observed_of(row.unit))
    ]
    return {name: _teardown(unit, deletions) for name, unit in recorded.read(wanted).items()}


def collect_driver_plans(
    invocation: Invocation, recorded: RecordedUnits, wanted: Mapping[str, Plannable | Failed]
) -> Job[DriverPlans]:
    """Run the drivers' plans in parallel. Raises NYL-RUN-CANCELLED."""
    environment = recorded.environment
    changes = {name: change for name, change in wanted.items() if isinstance(change, Plannable)}
    failed = {name: failure for name, failure in wanted.items() if isinstance(failure, Failed)}
    if not changes:
        return DriverPlans(environment, failed)
    from nyl.engine.execution.executor import open_executor

    with open_executor(invocation, recorded) as executor:
        outcomes = yield from _plan_changes(executor, changes)
    teardowns = {name for name, change in changes.items() if isinstance(change.subject, DesiredUnit)}
    return DriverPlans(
        environment, {**outcomes, **failed}, tuple(executor.warnings), executor.policy_results, teardowns
    )


def plan_unit(executor: "UnitExecutor", change: Plannable) -> PlanOutcome | SpooledPlan:
    """Run one unit's plan in a slot."""
    workspace = executor.invocation.workspace
    if workspace.cancelled():
        return Failed(FailureCategory.START, True, "the plan was cancelled")
    workspace.progress(executor.environment, f"planning {change.unit.name}")
    policies = executor.policies_of(change.unit, change.subject) if change.subject else None

    def plan_and_check(context: "UnitContext") -> PlanOutcome:
        planned = change.plan(context)
        if isinstance(planned, Failed):
            return planned
        return (policies.check(planned, context) if policies else None) or replace(planned, document=None)

    outcome = executor.work(
        change.unit, change.place, plan_and_check, spec=change.spec, recorded=change.recorded, last=change.last
    )
    spool = workspace.spool
    if spool and isinstance(outcome, Planned) and isinstance(text := spool.store(outcome.text), SpooledText):
        return SpooledPlan(replace(outcome, text=""), text)
    return outcome


def source_error(executor: "UnitExecutor", prepared: PreparedEnvironment, name: str) -> Failed | None:
    """Validate a unit's files in a slot, without its producers' results. Returns None if that finds no error."""
    from nyl.units.execution import find_source_error, validates_source

    unit = prepared.units[name]
    workspace = executor.invocation.workspace
    if workspace.cancelled() or not validates_source(unit.driver):
        return None
    spec = _without_unknown_values(unit)
    generates_files = bool(spec.get("prepare") or spec.get("terragrunt"))
    if generates_files and spec.get("env") != unit.rendered.spec.get("env"):
        return None  # Without one of its environment variables, it could generate an invalid module.
    workspace.progress(executor.environment, f"validating {name}")
    error: Failed | None = None

    def validate(context: "UnitContext") -> None:
        nonlocal error
        error = find_source_error(unit.driver, unit.resolved(prepared.name, spec), context)

    # A failure to start, such as a missing secret, is not an error in the files. The warnings would repeat the plan's.
    quiet = replace(executor, warnings=[])
    quiet.work(unit, plan_checkouts(prepared.contents[name], prepared.inputs[name]), validate, spec=spec)
    return error


def check_plan_cancelled(workspace: Workspace, environment: str) -> None:
    """Raise NYL-RUN-CANCELLED if the invocation was cancelled."""
    if workspace.cancelled():
        raise NylError(
            Code.RUN_CANCELLED,
            f"The plan of {environment} was cancelled.",
            Sentence("run ", command("plan", environment), " again"),
            environment=environment,
        )


def plannable_execution(survey: Survey, unit: CheckedUnit, resolution: Resolution) -> Plannable:
    """Prepare the plan of a resolved unit's execution."""
    prepared = survey.prepared
    place = plan_checkouts(prepared.contents[unit.name], prepared.inputs[unit.name])
    receipt = replace(survey.ledger.facts_of(unit.name), drifted=resolution.decision.restores)
    spec = resolution.resolved_spec or {}
    inputs = resolution.inputs

    def run_plan(context: "UnitContext") -> PlanOutcome:
        from nyl.units.execution import plan

        context.fingerprint = inputs.fingerprint if inputs else None
        context.execution_key = resolution.key or ""
        return plan(unit.driver, unit.resolved(prepared.name, spec), context, receipt)

    def request_claims(executor: "UnitExecutor") -> None:
        facts = RunFacts.dry_run(prepared.name, prepared.source)
        document = desired_document(facts, unit, resolution, survey.ledger.desired_of(unit.name))
        executor.claims.request(document, Work.EXECUTION, survey.ledger, facts.source_commit)

    return Plannable(unit, place, run_plan, spec, request_claims, subject=prepared.rendered.project, last=receipt)


def _without_unknown_values(unit: CheckedUnit) -> Mapping[str, Any]:
    """Omit each variable that contains a reference. The rest of its value could have the wrong type."""
    spec = unit.rendered.spec
    unresolved = [each.pointer for each in unit.references] + [each.pointer for each in unit.promotions]
    unknown = {parent for pointer in unresolved for parent in pointers.with_parents(pointer)}
    for field in unknown.intersection((*COMMON_REFERENCE_FIELDS, *unit.driver.reference_fields)):
        entries = {} if field in unresolved else pointers.get(spec, field)
        known = {name: value for name, value in entries.items() if pointers.join(field, name) not in unknown}
        spec = pointers.replace(spec, field, known)
    return spec


def _stopped(unit: UnitReport, stop: Stop) -> UnitReport:
    """Add the stop that a unit's plan would meet. An earlier stop comes first, unless no approval lifts this one."""
    earlier = unit.stop
    if unit.verdict is Action.EXECUTE:
        unit = replace(unit, verdict=Action.AWAIT_APPROVAL)
    if stop.cause is Cause.POLICY_WAIVER:
        unit = replace(unit, detail=Clauses(unit.detail, stop.text))
    else:
        unit = replace(unit, reason=Clauses(unit.reason, stop.text))
    if earlier is not None and stop.lifted_by is not None:
        stop = replace(earlier, lifted_by=earlier.lifted_by and replace(earlier.lifted_by, approval=True))
    return replace(unit, stop=stop)


def _needs_plan(workspace: Workspace, document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    driver = workspace.recorded_driver(document.unit)
    plans = driver is not None and Capability.PLAN in driver.capabilities(document.resolved_spec)
    return plans and (repair_of(observed) is not None or not is_in_progress(document))


def _teardown(recorded: RecordedUnit | NylError, deletions: Deletions) -> Plannable | Failed:
    if isinstance(recorded, NylError):
        return Failed(FailureCategory.START, True, recorded.diagnostic.message.rstrip("."))
    unit = recorded.unit
    document = recorded.document
    receipt = deletions.ledger.facts_of(unit.name)

    def run_plan(context: "UnitContext") -> PlanOutcome:
        from nyl.units.execution import plan_teardown

        resolved = unit.resolved(document.unit.environment, document.resolved_spec)
        return plan_teardown(unit.driver, resolved, context, receipt)

    def request(executor: "UnitExecutor") -> None:
        from nyl.engine.execution.new_claims import ClaimFinder

        commit = deletions.source_commit
        executor.claims.plan_teardown(document, deletions.ledger, commit, ClaimFinder(executor, commit))

    is_resumed = is_partly_removed(document, deletions.ledger.observed_of(unit.name))
    subject = None if is_resumed else document
    return Plannable(unit, recorded.place, run_plan, request_claims=request, subject=subject, recorded=receipt)


def _plan_changes(
    executor: "UnitExecutor", changes: Mapping[str, Plannable]
) -> Job[dict[str, PlanOutcome | SpooledPlan]]:
    executor.invocation.load_policies()
    for change in changes.values():
        if change.request_claims is not None:
            change.request_claims(executor)
    outcomes = yield from executor.in_parallel(lambda name, own: partial(plan_unit, own, changes[name]), changes)
    check_plan_cancelled(executor.invocation.workspace, executor.environment)
    return outcomes


def _unplanned(failed: Failed) -> str:
    return f"planning failed: {failed.message}"


def _failure(environment: str, unit: str, failed: Failed) -> Diagnostic:
    from nyl.units.remedies import plan_remedy

    step = plan_remedy(failed)
    if failed.category is FailureCategory.CREDENTIALS:
        return Diagnostic(
            Code.PLAN_FAILED,
            Sentence(f"unit {unit} cannot be planned here: ", failed.message),
            Sentence(step, ", then run ", command("plan", environment), " again"),
            Severity.WARNING,
            environment,
            unit,
        )
    return Diagnostic(
        Code.PLAN_FAILED,
        Sentence(f"unit {unit} could not be planned: ", failed.message),
        Sentence(step, ", then run ", command("plan", environment), " again; no unit was executed"),
        Severity.ERROR,
        environment,
        unit,
    )
