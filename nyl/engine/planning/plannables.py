"""Select the executions and teardowns that drivers can plan, and prepare each as a `Plannable`.

Suppose that a commit changes `db` and removes `cache`. The caller has compared each unit with the state. The result is
a `Survey`, and a report with a *row* for each unit, whose `verdict` is the planned `Action`.

`plannable_executions` selects `db`, and `plannable_teardowns` selects `cache`. The commit no longer declares `cache`,
so `RecordedUnits` reads its spec from the state, and its files from the commit that the state records.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.execution.scheduling.records import RunFacts, desired_document
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.prepare.history.recorded_units import RecordedUnit, RecordedUnits
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.units.checkouts import UnitCheckouts, plan_checkouts
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.removal.teardowns.deletions import DeletionResults
from nyl.engine.resolution.resolutions import Resolution
from nyl.engine.rules.executions.exec_repairs import repair_of
from nyl.engine.rules.removal.lifecycle import is_in_progress, is_partly_removed
from nyl.engine.rules.removal.teardown import TeardownStatus
from nyl.engine.run.survey import Survey
from nyl.state.model.documents import DesiredUnit, ObservedUnit, Work
from nyl.units.driver import Capability, ReceiptFacts
from nyl.units.outcomes import Failed, FailureCategory, PlanOutcome
lazy from nyl.engine.execution.drivers.new_claims import ClaimFinder
lazy from nyl.units.execution import plan, plan_teardown

if TYPE_CHECKING:  # an empty plan does not import these
    from nyl.engine.execution.drivers.executor import UnitExecutor
    from nyl.project.loading.discovery import Project
    from nyl.units.context import UnitContext


EXECUTIONS = (Action.EXECUTE, Action.AWAIT_APPROVAL)
"""The actions of the units that a reconcile runs, after any approval."""

_PLANNED_TEARDOWNS = (
    TeardownStatus.READY,
    TeardownStatus.UNAPPROVED,
    TeardownStatus.HAS_OBSTACLES,  # It needs --allow-incomplete, but its plan can still be shown.
    TeardownStatus.AFTER_CONSUMERS,  # It only waits for the teardowns of its consumers in the same run.
)


class Plannable(Struct, frozen=True):
    """An execution or teardown that the unit's driver can plan."""

    unit: CheckedUnit
    place: UnitCheckouts
    """The checkouts in which the driver runs."""
    plan: Callable[[UnitContext], PlanOutcome]
    spec: Mapping[str, Any] | None = None
    """The resolved spec of an execution."""
    request_claims: Callable[[UnitExecutor], object] | None = None
    """Claims the unit's resources in memory, so that the plan reports a conflict with another unit as a run would."""
    policy_subject: Project | DesiredUnit | None = None
    """Declares the policies that check the plan: the project, or for a teardown the recorded unit. None skips them."""
    receipt: ReceiptFacts | None = None
    """The unit's last receipt."""
    is_teardown: bool = False


def plannable_executions(survey: Survey, units: Iterable[UnitReport]) -> dict[str, Plannable]:
    """Return the units that would execute or await approval and whose drivers support plans."""
    prepared = survey.prepared
    plannables = dict[str, Plannable]()
    for name in [row.unit for row in units if row.verdict in EXECUTIONS]:
        unit = prepared.units[name]
        resolution = survey.resolutions[name]
        spec = resolution.resolved_spec
        if spec is not None and Capability.PLAN in unit.driver.capabilities(spec):
            plannables[name] = plannable_execution(survey, unit, resolution)
    return plannables


def plannable_execution(survey: Survey, unit: CheckedUnit, resolution: Resolution) -> Plannable:
    """Prepare the plan of a resolved unit's execution."""
    prepared = survey.prepared
    checkouts = plan_checkouts(prepared.contents[unit.name], prepared.inputs[unit.name])
    # For a drift repair and with --reapply, `receipt.drifted` tells the driver to revert manual changes.
    receipt = replace(survey.ledger.facts_of(unit.name), drifted=resolution.decision.restores)
    spec = resolution.resolved_spec or {}

    def run_plan(context: UnitContext) -> PlanOutcome:
        context.fingerprint = resolution.inputs.fingerprint if resolution.inputs else None
        context.execution_key = resolution.key or ""
        return plan(unit.driver, unit.resolved(prepared.name, spec), context, receipt)

    def request_claims(executor: UnitExecutor) -> None:
        facts = RunFacts.dry_run(prepared.name, prepared.source)
        document = desired_document(facts, unit, resolution, survey.ledger.desired_of(unit.name))
        executor.claims.request(document, Work.EXECUTION, survey.ledger, facts.source_commit)

    return Plannable(
        unit, checkouts, run_plan, spec, request_claims, policy_subject=prepared.rendered.project, receipt=receipt
    )


def plannable_teardowns(
    recorded: RecordedUnits, deletions: DeletionResults, units: Iterable[UnitReport], *, preview: bool = False
) -> dict[str, Plannable | Failed]:
    """Return the recorded units that would be torn down and whose drivers support plans.

    `deletions` has each removed unit's recorded document, and the decision about its teardown. The result has a
    `Failed` for a unit whose files are unavailable.

    If a consumer that is not being torn down blocks `cache` (HAS_DEPENDENTS), it is planned only with `preview`, as for
    `nyl plan --preview`, because the same reconcile may remove that consumer first.
    """
    statuses = (*_PLANNED_TEARDOWNS, TeardownStatus.HAS_DEPENDENTS) if preview else _PLANNED_TEARDOWNS
    wanted = []
    for row in units:
        if row.verdict is not Action.TEARDOWN:
            continue
        decision = deletions.record.decisions[row.unit]
        if decision.status not in statuses:
            continue
        document = deletions.record.documents[row.unit]
        if _needs_teardown_plan(recorded.workspace, document, deletions.ledger.observed_of(row.unit)):
            wanted.append(document)
    return {name: _plannable_teardown(unit, deletions) for name, unit in recorded.read(wanted).items()}


def _needs_teardown_plan(workspace: Workspace, document: DesiredUnit, observed: ObservedUnit | None) -> bool:
    driver = workspace.recorded_driver(document.unit)
    if driver is None or Capability.PLAN not in driver.capabilities(document.resolved_spec):
        return False
    # A teardown that has already started is planned again only if a person has repaired the unit with `nyl exec`.
    return repair_of(observed) is not None or not is_in_progress(document)


def _plannable_teardown(loaded: RecordedUnit | NylError, deletions: DeletionResults) -> Plannable | Failed:
    if isinstance(loaded, NylError):
        return Failed(FailureCategory.START, retryable=True, message=loaded.diagnostic.message.rstrip("."))
    unit = loaded.unit
    document = loaded.document
    receipt = deletions.ledger.facts_of(unit.name)

    def run_plan(context: UnitContext) -> PlanOutcome:
        resolved = unit.resolved(document.unit.environment, document.resolved_spec)
        return plan_teardown(unit.driver, resolved, context, receipt)

    def request_claims(executor: UnitExecutor) -> None:
        commit = deletions.removals.facts.source_commit
        # A new unit may be `cache` under another name, so `ClaimFinder` asks its driver which resources it would use.
        executor.claims.plan_teardown(document, deletions.ledger, commit, ClaimFinder(executor, commit))

    # As in a run, the policies do not check a teardown again after it has removed a part of the unit.
    has_removed_part = is_partly_removed(document, deletions.ledger.observed_of(unit.name))
    policy_subject = None if has_removed_part else document
    return Plannable(
        unit,
        loaded.checkouts,
        run_plan,
        request_claims=request_claims,
        policy_subject=policy_subject,
        receipt=receipt,
        is_teardown=True,
    )
