"""`nyl force-unlock`: remove a stale lock from the state of a unit's tool.

Suppose that a run is killed while Terraform has locked its state. This command checks out the unit's files, as
`nyl exec` does, and runs `terraform force-unlock` there. Only the lock changes, so unlike `nyl exec`, it needs no hold,
takes no lease and records nothing in nyl's state.
"""

from functools import partial

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.sentences import REASON, Sentence, command
from nyl.core.text import with_article
from nyl.engine.commands.recovery.exec import ToolOutcome, run_unit_tool
from nyl.engine.execution.drivers.executor import open_executor
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.model.selectors import named_units, no_such_unit
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.history.recorded_units import RecordedUnits
from nyl.engine.prepare.repository.workspace import Workspace
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.engine.prepare.states.states import ledger_of
from nyl.engine.rules.runs.ledger import Edits
from nyl.state.model.documents import DesiredUnit
from nyl.state.model.lease import assess_lease
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.outcomes import Failed
from nyl.units.withheld import UnitOperation
lazy from nyl.units.context import UnitContext

OPERATION = "force-unlock"


def force_unlock(workspace: Workspace, environment: str, unit: str, lock_id: str) -> Report:
    """Remove the lock with an ID, using the configuration that the unit last started with.

    Raises NYL-UNIT-UNKNOWN, NYL-EXEC-REFUSED, NYL-EXEC-FAILED, and NYL-LEASE-HELD while a run executes the unit.
    """
    (name,) = named_units(environment, (unit,))
    store = state_of(workspace, environment)
    snapshot = store.read()
    document = _last_started(snapshot, name)
    _check_idle(workspace, snapshot, name)
    driver = workspace.kinds.driver(document.unit.api_version, document.unit.kind)
    unlock_arguments = getattr(driver, "unlock_arguments", None)
    if unlock_arguments is None:
        message = f"Unit {name} of {environment} is {with_article(document.unit.kind)}, which has no state lock."
        fix = Sentence("to remove the environment's lease, use ", command("lease break", environment))
        raise NylError(Code.EXEC_REFUSED, message, fix, environment=environment, unit=name)
    recorded_units = RecordedUnits(workspace, environment, store.access.repository)
    loaded = recorded_units.read((document,))[name]
    if isinstance(loaded, NylError):
        raise loaded
    ledger = ledger_of(store, snapshot)
    ledger.apply(Edits({name: document}))  # A killed run's document is not in the snapshot yet.
    receipt = ledger.facts_of(name)

    def unlock_in_checkout(context: UnitContext) -> ToolOutcome:
        def show(text: str) -> None:
            for line in text.splitlines():
                context.sink(line)

        progress = partial(workspace.progress, environment)
        return run_unit_tool(loaded, receipt, unlock_arguments(lock_id), context, show, progress)

    with open_executor(Invocation.unrendered(workspace), recorded_units) as executor:
        # `work` checks out the unit's files, and calls the function there.
        outcome = executor.work(
            loaded.unit,
            loaded.place,
            unlock_in_checkout,
            receipt=receipt,
            is_recorded=True,
            operation=UnitOperation.NATIVE,
        )
    if isinstance(outcome, Failed):
        outcome = ToolOutcome(problem=outcome.message)
    if outcome.problem:
        raise NylError(
            Code.RUN_CANCELLED if outcome.cancelled else Code.EXEC_FAILED,
            f"Lock {lock_id} of unit {name} was not removed: {outcome.problem}.",
            "check the output above; if the lock is gone or has another ID, repeat the run that reported it",
            environment=environment,
            unit=name,
        )
    section = EnvironmentReport(environment, diagnostics=tuple(executor.warnings))
    return Report(ReportKind.OPERATION, (section,), operation=OPERATION, details={"unit": name, "unlocked": lock_id})


def _last_started(snapshot: StateSnapshot, unit: str) -> DesiredUnit:
    """Return the desired state that the unit last started with.

    Run refs are searched first, because a killed run's records reach nyl's state only when the run is imported.
    """
    newest_first = (snapshot.runs[run_id] for run_id in sorted(snapshot.runs, reverse=True))
    on_run_refs = (run.desired[unit] for run in newest_first if unit in run.desired)
    document = next(on_run_refs, snapshot.desired.get(unit))
    if document is None or document.unit.uid is None:  # Only a unit with an incarnation has a `uid`.
        fix = Sentence("run ", command("reconcile", snapshot.environment), " first, which records the unit's backend")
        raise no_such_unit(snapshot.environment, unit, snapshot.desired, fix)
    return document


def _check_idle(workspace: Workspace, snapshot: StateSnapshot, unit: str) -> None:
    """Reject the command if a live run is executing the unit, and so may be using the lock."""
    status = assess_lease(snapshot.lease, snapshot.runs, workspace.clock.now())
    is_free_or_dead = status.importable
    if is_free_or_dead or status.holder is None:
        return
    holder = status.holder
    environment = snapshot.environment
    run = snapshot.runs.get(holder.run)
    is_executing_on_run_ref = run is not None and unit in run.record.executing
    is_executing_on_lease = snapshot.lease is not None and unit in snapshot.lease.executing
    if is_executing_on_run_ref or is_executing_on_lease:
        raise NylError(
            Code.LEASE_HELD,
            f"Run {holder.run} by {holder.runner} is running unit {unit}, so the lock may be in use.",
            Sentence(
                "wait for that run to finish; if its runner is gone, run ",
                command("lease break", environment, reason=REASON),
                ", then this command again",
            ),
            environment=environment,
            unit=unit,
        )
