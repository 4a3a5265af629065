"""Build the `UnitContext` that a driver receives: its checkouts, environment variables, secrets and output stream.

Suppose that `db` is about to run. `admit` selects the runner's variables that it receives, the *admitted* ones. The
others are *withheld*. `check_out` then puts its files into a *slot*, a directory that serves one unit at a time, and
returns the context. `add_execution_facts` sets the fields that only an execution needs.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.masking import RunnerValues, tool_masker
from nyl.engine.execution.drivers.past_deployments import returns_to_commit
from nyl.engine.execution.drivers.unlisted_reads import watch_reads
from nyl.engine.execution.drivers.withheld_variables import targets_of
from nyl.engine.model.events import UnitOutput
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.units.checkouts import UnitCheckouts
from nyl.engine.prepare.units.slot_pool import SlotPool
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.keys.execution_key import execution_key
from nyl.project.loading.environments import other_preview
from nyl.project.secrets import SecretsProvider
from nyl.state.model.documents import DesiredUnit
from nyl.units.admission import Admitted, admit_unit
from nyl.units.context import UnitContext
from nyl.units.driver import ReceiptFacts
from nyl.units.log_files import UnitLogs
from nyl.units.machine import machine_variables, terraform_settings
from nyl.units.outcomes import (
    Failed,
    FailureCategory,
)
from nyl.units.streams import Sink
from nyl.units.targets import TargetVariables
lazy from nyl.units.context import private_folder


class DriverContexts(Struct, frozen=True):
    """Builds the contexts of one environment's units."""

    environment: str
    slots: SlotPool
    invocation: Invocation
    secrets: SecretsProvider
    logs: UnitLogs | None

    def admit(
        self,
        spec: Mapping[str, Any],
        targets: TargetVariables,
        driver_secrets: Sequence[str] = (),
        recorded_receipt: ReceiptFacts | None = None,
        *,
        runs_terraform: bool,
    ) -> Admitted:
        """Select a unit's variables and secrets. `recorded_receipt` admits secrets by the rules of its last success."""
        workspace = self.invocation.workspace
        # Take `runner.variables` from the working tree's nyl.toml, which describes this machine. The commit of a
        # teardown or a rollback may predate that setting.
        unrequested = (*machine_variables(spec, workspace.config.runner_variables), *targets.passed)
        if runs_terraform:
            unrequested += tuple(terraform_settings(spec))
        return admit_unit(
            spec, workspace.environ, self.secrets, driver_secrets, recorded_receipt, always_passed=unrequested
        )

    def check_out(
        self, stack: ExitStack, unit: CheckedUnit, checkouts: UnitCheckouts, admitted: Admitted
    ) -> UnitContext | Failed:
        """Create a unit's checkouts in a slot, and return the driver's context, which is valid until `stack` closes."""
        slot = stack.enter_context(self.slots.slot())
        try:
            paths = slot.prepare(checkouts)
            temporary = stack.enter_context(private_folder())
            # `sink` and `context` need each other. The lambda is not called until the unit prints its first line.
            sink = self._output_sink(unit.name, stack, context_of=lambda: context)
        except (NylError, OSError) as error:
            message = f"its checkout could not be prepared: {error}"
            return Failed(FailureCategory.START, retryable=True, message=message, started=False)
        context = self._new_context(unit.name, paths, temporary, admitted, sink)
        context.roots = checkouts.roots(paths)
        context.revision = checkouts.contents[MAIN].commit  # `MAIN` is the key of the source commit's checkout
        context.source = self.invocation.sources.at(context.revision, self.environment)  # the project at that commit
        context.returns_to_commit = partial(returns_to_commit, self.invocation.states, self.environment, unit.name)
        context.restore = lambda: slot.prepare(checkouts)  # undoes any changes to the checkouts
        workspace = self.invocation.workspace
        context.watching_reads = partial(watch_reads, workspace, self.environment, unit, checkouts, slot, context)
        return context

    @contextmanager
    def for_exclude_block(self, unit: str, spec: Mapping[str, Any], checkouts: UnitCheckouts) -> Iterator[UnitContext]:
        """Prepare a slot in which Terragrunt evaluates an `exclude` block silently. Raises NylError or OSError."""
        targets = targets_of(self.invocation.workspace, self.environment, spec)
        admitted = self.admit(spec, targets, runs_terraform=True)
        with self.slots.slot() as slot, private_folder() as temporary:
            paths = slot.prepare(checkouts)
            context = self._new_context(unit, paths, temporary, admitted, lambda _: None)
            context.variables = {**targets.stand_ins, **context.variables}
            context.roots = checkouts.roots(paths)
            yield context

    def _new_context(
        self, unit: str, paths: Mapping[str, Path], temporary: Path, admitted: Admitted, sink: Sink
    ) -> UnitContext:
        workspace = self.invocation.workspace
        secret_variables = workspace.secret_variables
        inherited = {name: value for name, value in admitted.variables.items() if workspace.environ.get(name) == value}
        secret_values = (inherited[name] for name in secret_variables if name in inherited)
        environment = workspace.worktree.environments.get(self.environment)
        return UnitContext(
            checkout=paths[MAIN],
            checkouts={name: path for name, path in paths.items() if name != MAIN},
            temporary=temporary,
            variables=admitted.variables,
            secrets=admitted.secrets,
            masker=tool_masker(admitted.secret_values, inherited, workspace.github_secrets(), [self.environment, unit]),
            runner_values=RunnerValues(
                inherited, workspace.config.public_variables, [self.environment], secrets=secret_values
            ),
            secret_variables=secret_variables,
            sink=sink,
            cancellation=workspace.cancellation,
            shared=workspace.unit_cache_folder,  # the drivers' cache
            durable=workspace.repository.common_dir / "nyl" / "backups",  # for files that must outlast the cache
            named_secrets=admitted.named_secrets,
            runner_variables=workspace.environ,
            is_preview=environment is not None and environment.is_preview,
        )

    def _output_sink(self, unit: str, stack: ExitStack, context_of: Callable[[], UnitContext]) -> Sink:
        """Return the function that shows a line of a unit's output and writes it to the unit's log."""
        log = None
        if self.logs:
            log = stack.enter_context(self.logs.sink(self.environment, unit))

        def show(line: str) -> None:
            context = context_of()
            output = UnitOutput(self.environment, unit, line, context.is_setting_up, context.is_showing_plan)
            self.invocation.workspace.listener(output)
            if log is not None:
                log(line)

        return show


def add_remote_state_facts(context: UnitContext, unit: CheckedUnit, receipt: ReceiptFacts | None) -> None:
    """Tell the driver which other units' Terraform states a unit reads, and which of their outputs are sensitive.

    The outputs that its last execution read count too, because a plan that removes a value prints that value.
    """
    previous = receipt.sensitive_reads if receipt else ()
    context.sensitive_reads = tuple(sorted({*unit.rendered.sensitive_reads, *previous}))
    context.managed_reads = unit.rendered.managed_reads
    context.former_reads = receipt.managed_reads if receipt else ()


def add_execution_facts(
    context: UnitContext,
    prepared: PreparedEnvironment,
    unit: CheckedUnit,
    document: DesiredUnit,
    receipt: ReceiptFacts,
    checkouts: UnitCheckouts,
) -> None:
    """Set the fields of the context that a driver has only during an execution."""
    context.receipt = receipt
    add_remote_state_facts(context, unit, receipt)
    context.fingerprint = document.inputs.fingerprint  # the digest of the inputs other than the spec
    context.execution_key = document.execution_key
    context.other_preview_spec = partial(_other_preview_spec, prepared, unit.name)
    context.key_with = partial(_key_with, unit, document)
    context.commits = {source: content.commit for source, content in checkouts.contents.items()}
    context.listings = {source: content.entries for source, content in checkouts.contents.items()}  # all their files


def _key_with(unit: CheckedUnit, document: DesiredUnit, fields: Mapping[str, Any]) -> str:
    """Return the execution key that the unit would have if its spec had these fields."""
    return execution_key(unit.driver, {**document.resolved_spec, **fields}, document.inputs)


def _other_preview_spec(prepared: PreparedEnvironment, unit: str) -> Mapping[str, Any] | None:
    """Render the spec that a preview's unit would have in a preview with another name."""
    project = prepared.rendered.project
    document = next(each for each in project.selected(prepared.environment) if each.name == unit)
    return project.spec_of(document, other_preview(prepared.environment))
