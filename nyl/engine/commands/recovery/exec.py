"""`nyl exec`: run a held unit's tool against the configuration that nyl's state records for the unit.

Suppose that a person holds `db`, and uses `nyl exec` to run `terraform state rm`. That changes the *tool's state*, here
Terraform's, outside a reconcile. nyl records such a command as a *repair* in its own state, so that the unit's next
execution requires approval. `exec_unit_tool` has three steps:

1. Record the repair in a transition commit, and release the lease. From then on, the hold protects the unit.
2. Run the tool.
3. If the tool did not start, or left its state unchanged, withdraw the repair in a second transition commit.

The repair is recorded first, so that it remains even if the command is killed.

The driver interface calls the tool's command *native*, as in `NativeCommand` and `run_native`.
"""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import PurePath

from msgspec import Struct

from nyl.core import faults
from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.sentences import Sentence, command
from nyl.core.structs import replace
from nyl.core.tool_result import ToolResult
from nyl.engine.execution.drivers.executor import open_executor
from nyl.engine.model.results import EnvironmentReport, Report, ReportKind
from nyl.engine.model.selectors import named_units
from nyl.engine.model.traits import traits_of
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.environments.secrets_files import check_recorded_secrets
from nyl.engine.prepare.history.recorded_units import RecordedUnit, RecordedUnits
from nyl.engine.prepare.repository.workspace import Workspace, commit_identity
from nyl.engine.prepare.states.dead_runs import read_state_or_wait_for_import
from nyl.engine.prepare.states.environment_lookup import state_of
from nyl.engine.prepare.states.states import ledger_of
from nyl.engine.rules.executions import exec_repairs
from nyl.engine.run.state_operations import Actor, DraftTransition, StateChange, StateOperation, operate, take_lease
from nyl.state.model.documents import DesiredUnit, Repair
from nyl.state.model.snapshot import StateSnapshot
from nyl.units.driver import ReceiptFacts
from nyl.units.outcomes import Failed, NativeCommand
from nyl.units.withheld import UnitOperation
lazy from nyl.units.commands.steps import interruption_reason
lazy from nyl.units.context import UnitContext
lazy from nyl.units.execution import native, runs_natively, state_version

OPERATION = "exec"

_ORDINARY_EXIT_CODES = (0, 1, 2)
"""Any other code suggests a crash, after which a tool may have changed resources without saving its state."""


class ExecRequest(Struct, frozen=True):
    """The unit to repair and the arguments for its tool."""

    operation: StateOperation
    unit: str
    arguments: tuple[str, ...]
    reason: str = ""
    source: str | None = None
    """The revision whose files replace the recorded ones."""


class ToolOutcome(Struct, frozen=True):
    """The tool's outcome. `problem` is empty on success."""

    problem: str
    result: ToolResult | None = None
    """None for a tool that was not started."""
    cancelled: bool = False
    is_unchanged: bool = False
    """Whether the tool's state is known to be the same as before."""


class _RepairResult(Struct, frozen=True):
    """The tool's outcome, and the report of the last transition commit: the repair's, or its withdrawal's."""

    report: Report
    arguments: tuple[str, ...]
    outcome: ToolOutcome
    is_withdrawn: bool = False


class _RepairRecorder(Struct):
    """Builds the two changes to nyl's state. `operate` calls `record` or `withdraw` with the latest state."""

    workspace: Workspace
    document: DesiredUnit
    """The unit's desired state, as it was read before the checkout was prepared."""
    arguments: tuple[str, ...]
    reason: str
    source_commit: str | None
    repair: Repair | None = None
    """The repair that `record` has written."""
    earlier_repair: Repair | None = None
    """The repair that `record` has replaced, and that `withdraw` restores."""

    def record(self, snapshot: StateSnapshot, actor: Actor) -> StateChange:
        """Record the repair, unless the unit changed after its checkout was prepared."""
        name = self.document.unit.name
        latest = exec_repairs.require_repairable(
            snapshot, name, lambda desired: _supports_exec(self.workspace, desired)
        )
        if not exec_repairs.same_configuration(self.document, latest):
            raise _changed_error(snapshot.environment, name)
        repair = Repair(str(actor.identity), actor.at, self.arguments, self.reason)
        self.repair = repair
        self.earlier_repair = exec_repairs.repair_of(snapshot.observed.get(name))
        entry: dict[str, object] = {"result": "repaired", "command": list(self.arguments)}
        if self.source_commit:
            entry["sourceCommit"] = self.source_commit
        if self.reason:
            entry["reason"] = self.reason
        return StateChange(
            DraftTransition(
                observed={name: exec_repairs.with_repair(latest, snapshot.observed.get(name), repair)},
                summary={"units": {name: entry}},
            ),
            headline_note="1 repaired",
        )

    def withdraw(self, snapshot: StateSnapshot, _actor: Actor) -> StateChange:
        """Withdraw the repair, unless another command has replaced it since."""
        name = self.document.unit.name
        observed = snapshot.observed.get(name)
        if observed is None or observed.repair != self.repair:
            return StateChange()
        return StateChange(
            DraftTransition(
                observed={name: exec_repairs.without_repair(observed, self.earlier_repair)},
                summary={"units": {name: {"result": "unchanged"}}},
            ),
            headline_note="1 unchanged",
        )


def exec_unit_tool(workspace: Workspace, request: ExecRequest, write: Callable[[str], None]) -> Report:
    """Run a unit's tool and stream its masked stdout to `write`.

    No repair is recorded if the unit's files or credentials are unavailable. Raises NYL-UNIT-UNKNOWN, NYL-EXEC-REFUSED,
    and the errors of `RecordedUnits.read` and `operate`.
    """
    operation = request.operation
    identity = commit_identity(workspace, operation.author)
    (unit,) = named_units(operation.environment, (request.unit,))
    store = state_of(workspace, operation.environment)
    acquire_lease = partial(take_lease, workspace, store, operation, identity)
    snapshot = read_state_or_wait_for_import(store, workspace.clock.now(), acquire_lease)
    document = exec_repairs.require_repairable(snapshot, unit, lambda desired: _supports_exec(workspace, desired))
    units = RecordedUnits(workspace, operation.environment, store.access.repository, request.source)
    recorded_unit = units.read((document,))[unit]
    if isinstance(recorded_unit, NylError):
        raise recorded_unit
    receipt = ledger_of(store, snapshot).facts_of(unit)  # The previous execution's results, for the driver.
    warnings = check_recorded_secrets(workspace, snapshot, [unit])

    def record_and_run(context: UnitContext) -> _RepairResult:
        masked_arguments = tuple(context.masker.mask(argument) for argument in request.arguments)
        reason = context.masker.mask(request.reason)
        # This omits the ID of `terraform import`, which can be a secret.
        stored_arguments = exec_repairs.stored_command(traits_of(document.unit), masked_arguments)
        recorder = _RepairRecorder(workspace, document, stored_arguments, reason, units.source_commit)
        # `operate` takes the lease, writes the transition commit and releases the lease.
        report = operate(workspace, operation, recorder.record)
        faults.point(f"after the record of a repair of {unit}")
        progress = partial(workspace.progress, operation.environment)
        outcome = run_unit_tool(
            recorded_unit, receipt, request.arguments, context, write, progress, compares_state=True
        )
        if outcome.is_unchanged and (withdrawal_report := _withdraw(recorder, operation, context)):
            return _RepairResult(withdrawal_report, masked_arguments, outcome, is_withdrawn=True)
        return _RepairResult(report, masked_arguments, outcome)

    # `executor.work` checks out the unit's files and calls `record_and_run`. It returns `Failed` if it cannot start.
    with open_executor(Invocation.unrendered(workspace, operation.author), units) as executor:
        result = executor.work(
            recorded_unit.unit,
            recorded_unit.place,
            record_and_run,
            receipt=receipt,
            is_recorded=True,
            operation=UnitOperation.NATIVE,
            arguments=request.arguments,
        )
    return _report(request, unit, result, (*warnings, *executor.warnings))


def run_unit_tool(
    recorded: RecordedUnit,
    receipt: ReceiptFacts,
    arguments: Sequence[str],
    context: UnitContext,
    write: Callable[[str], None],
    progress: Callable[[str], None],
    *,
    compares_state: bool = False,
) -> ToolOutcome:
    """Have the unit's driver build the command for `arguments`, and run it.

    With `compares_state`, compare the version of the tool's state before and after, to set `is_unchanged`.
    """
    unit = recorded.unit
    document = recorded.document
    resolved = unit.resolved(document.unit.environment, document.resolved_spec)
    progress(f"preparing the command for {unit.name}")
    tool = native(unit.driver, resolved, context, receipt, arguments)
    if isinstance(tool, Failed):
        return ToolOutcome(problem=tool.message, cancelled=context.cancellation.cancelled, is_unchanged=True)
    program = PurePath(tool.argv[0]).name
    state_before = state_version(tool) if compares_state else None
    progress(f"running {program} for {unit.name}")
    result = context.run_native(tool, write)
    interruption = interruption_reason(program, result, resolved.timeout)  # such as a timeout or a signal
    outcome = ToolOutcome(problem=interruption or "", result=result, cancelled=result.cancelled)
    if result.start_error is not None:
        return replace(outcome, is_unchanged=True)
    if interruption is not None:
        return outcome
    is_comparable = state_before is not None and _has_saved_state(tool, result)
    is_unchanged = is_comparable and state_version(tool) == state_before
    problem = "" if result.exit_code == 0 else f"{program} exited with code {result.exit_code}"
    return replace(outcome, problem=problem, is_unchanged=is_unchanged)


def _withdraw(recorder: _RepairRecorder, operation: StateOperation, context: UnitContext) -> Report | None:
    """Withdraw a repair, or return None if it stays. The tool has run, so a failure here is only a warning."""
    try:
        report = operate(recorder.workspace, operation, recorder.withdraw)
    except NylError as error:
        context.warnings.append(_not_withdrawn_warning(operation.environment, recorder.document.unit.name, error))
        return None
    wrote_commit = bool(report.environments[0].written)
    return report if wrote_commit else None


def _has_saved_state(tool: NativeCommand, result: ToolResult) -> bool:
    """Return whether the tool has saved all of its changes in its state.

    `tool.keeps` lists the files in which a tool leaves unsaved changes, such as Terraform's `errored.tfstate`.
    """
    return result.exit_code in _ORDINARY_EXIT_CODES and not any(file.exists() for file in tool.keeps)


def _supports_exec(workspace: Workspace, document: DesiredUnit) -> bool:
    driver = workspace.kinds.driver(document.unit.api_version, document.unit.kind)
    return runs_natively(driver, document.resolved_spec)


def _report(
    request: ExecRequest, unit: str, result: _RepairResult | Failed, warnings: tuple[Diagnostic, ...]
) -> Report:
    environment = request.operation.environment
    if isinstance(result, Failed):
        problem = _start_error(environment, unit, result)
        section = EnvironmentReport(environment, diagnostics=(*warnings, problem))
        return Report(ReportKind.OPERATION, (section,), operation=OPERATION)
    (section,) = result.report.environments
    problems = _tool_errors(request, unit, result)
    section = replace(section, diagnostics=(*section.diagnostics, *warnings, *problems))
    details = {
        **result.report.details,
        "unit": unit,
        "command": list(result.arguments),
        "repaired": not result.is_withdrawn,
        **_exit_details(result.outcome.result),
    }
    return replace(result.report, environments=(section,), details=details)


def _start_error(environment: str, unit: str, failed: Failed) -> Diagnostic:
    return Diagnostic(
        Code.EXEC_FAILED,
        f"the command for unit {unit} could not start: {failed.message}",
        "fix the error and run the command again; no repair was recorded",
        environment=environment,
        unit=unit,
    )


def _not_withdrawn_warning(environment: str, unit: str, error: NylError) -> Diagnostic:
    """Warn that the unit's next execution requires approval, because the repair could not be withdrawn."""
    return Diagnostic(
        Code.APPROVAL_MISSING,
        f"The command left the state of unit {unit} unchanged, but stays recorded as a repair. "
        f"{error.diagnostic.message}",
        Sentence(
            "run ", command("resume", environment, unit=unit), ", which shows how to approve the unit's next execution"
        ),
        Severity.WARNING,
        environment,
        unit,
    )


def _tool_errors(request: ExecRequest, unit: str, result: _RepairResult) -> tuple[Diagnostic, ...]:
    outcome = result.outcome
    if not outcome.problem:
        return ()
    environment = request.operation.environment
    fix = "check the command's output"
    if not request.source:
        fix += ", and add `--source HEAD` if it needs files that are newer than the recorded ones"
    if not result.is_withdrawn:
        fix = Sentence(
            fix,
            "; the repair is recorded, so after ",
            command("resume", environment, unit=unit),
            " the unit's next execution requires approval",
        )
    return (
        Diagnostic(
            Code.RUN_CANCELLED if outcome.cancelled else Code.EXEC_FAILED,
            f"the command for unit {unit} failed: {outcome.problem}",
            fix,
            environment=environment,
            unit=unit,
        ),
    )


def _exit_details(result: ToolResult | None) -> dict[str, int]:
    fields = {"exitCode": result.exit_code, "signal": result.signal} if result else {}
    return {name: value for name, value in fields.items() if value is not None}


def _changed_error(environment: str, unit: str) -> NylError:
    return NylError(
        Code.EXEC_REFUSED,
        f"Unit {unit} of {environment} changed while the command was being prepared.",
        "run the command again",
        environment=environment,
        unit=unit,
    )
