"""Call a unit's driver, after the checks that every call needs.

Suppose that the scheduler starts `db`. `UnitExecutor.execute` passes the function `check_and_apply` to `work`, which:

1. Fails if another unit owns a resource that `db` claims.
2. Selects the unit's variables and secrets, checks out its files, and builds the driver's `UnitContext`.
3. Fails if the unit must not run without one of the runner's variables that it does not receive, a *withheld* one.
4. Calls the function with the context.
5. Explains a failure, or adds to a success what the unit has read.

`recheck`, `inspect`, `verify` and `tear_down` use `work` in the same way. A `receipt` parameter describes the unit's
last success. If the unit has never succeeded, the parameter is an empty `ReceiptFacts`.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from nyl.core.diagnostics import Diagnostic, NylError, Severity
from nyl.core.process.workers import Job, WorkerPool
from nyl.core.structs import replace
from nyl.engine.execution.claims.guard import ClaimGuard
from nyl.engine.execution.drivers.contexts import DriverContexts, add_execution_facts, add_remote_state_facts
from nyl.engine.execution.drivers.unlisted_reads import receipt_reads
from nyl.engine.execution.drivers.withheld_variables import WithheldVariables, targets_of
from nyl.engine.model.events import Announcement, OutputEnded
from nyl.engine.prepare.environments.environment import PreparedEnvironment
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.history.recorded_units import RecordedUnit, RecordedUnits
from nyl.engine.prepare.repository.secret_providers import project_secrets
from nyl.engine.prepare.units.checkouts import UnitCheckouts, plan_checkouts
from nyl.engine.prepare.units.slot_pool import SlotPool
from nyl.engine.prepare.units.units import CheckedUnit
from nyl.engine.rules.keys.variable_hashes import hash_variables
from nyl.engine.rules.plans.permissions import Permission
from nyl.project.secrets import SecretsProvider
from nyl.state.model.documents import DesiredUnit
from nyl.units.admission import Admitted, explain_withheld, secret_keys
from nyl.units.context import UnitContext
from nyl.units.driver import ReceiptFacts, TeardownOrder
from nyl.units.log_files import UnitLogs
from nyl.units.machine import proxy_warning
from nyl.units.outcomes import (
    Failed,
    FailureCategory,
    InspectOutcome,
    Outcome,
    ResourceChange,
    Succeeded,
    TeardownOutcome,
    Uncertain,
    Unknown,
    VerifyOutcome,
)
from nyl.units.withheld import Start, UnitOperation, database_warnings
lazy from nyl.engine.execution.drivers.deleted_images import deleted_image_failure, may_roll_back
lazy from nyl.engine.execution.drivers.encrypted_files import guarded
lazy from nyl.engine.execution.drivers.exclusions import excluded_dependency, excluded_teardown
lazy from nyl.engine.execution.drivers.plan_checks import apply_after_separate_plan, apply_with_submitted_plan
lazy from nyl.engine.execution.drivers.policies import PolicyCheck
lazy from nyl.project.loading.discovery import Project
lazy from nyl.units.execution import execute, inspect, plan, plan_teardown, recheck, tear_down, verify

if TYPE_CHECKING:
    from nyl.engine.model.policies import PolicyResult

_WARNING_PREFIX = "nyl: warning: "


@contextmanager
def open_executor(
    invocation: Invocation, recorded: RecordedUnits, logs: UnitLogs | None = None
) -> Iterator[UnitExecutor]:
    """Create the claim guard and executor for the environment of `recorded`, in the invocation's slots."""
    claims = ClaimGuard(invocation.states, recorded)
    secrets = project_secrets(invocation.workspace, recorded.environment)
    with invocation.open_slots() as slots:
        yield UnitExecutor(recorded.environment, slots, invocation, secrets, recorded, claims, logs)


class UnitExecutor(Struct, frozen=True):
    """Calls the drivers of one environment's units, each in its own slot. Create it with `open_executor`."""

    environment: str
    slots: SlotPool
    invocation: Invocation
    secrets: SecretsProvider
    recorded: RecordedUnits
    claims: ClaimGuard
    logs: UnitLogs | None = None
    warnings: list[Diagnostic] = []
    policy_results: dict[str, tuple[PolicyResult, ...]] = {}
    """The results of the policies that checked each unit's latest plan."""
    announced: set[str] = set()
    """The messages of the warnings that were printed with a unit's output."""
    destroyed: dict[str, list[ResourceChange]] = {}
    """The resources that each unit has deleted or replaced, if its tool reports them."""

    def execute(
        self,
        prepared: PreparedEnvironment,
        unit: CheckedUnit,
        document: DesiredUnit,
        receipt: ReceiptFacts,
        allowed: Permission,
    ) -> Outcome:
        """Execute a unit if its plan is `allowed`. `document` has the unit's resolved spec and execution key."""
        # A Terragrunt `exclude` block in one of this unit's consumers can exclude this unit too.
        if any(inputs.exclusion for inputs in prepared.inputs.values()):
            exclusion = excluded_dependency(self._contexts.for_exclude_block, prepared, unit.name)
            if exclusion:
                return exclusion
        resolved = unit.resolved(self.environment, document.resolved_spec)
        checkouts = plan_checkouts(prepared.contents[unit.name], prepared.inputs[unit.name])
        policies = self.policies_of(unit, prepared.rendered.project)

        def check_and_apply(context: UnitContext) -> Outcome:
            is_rollback = may_roll_back(prepared.source, allowed.loss_guard)
            if failed := deleted_image_failure(unit, document, receipt, context, is_rollback=is_rollback):
                return failed
            has_never_succeeded = receipt.secret_variables is None  # The field is None only in an empty `receipt`.
            if unit.traits.runs_scripts and has_never_succeeded:
                # Without the runner's DATABASE_URL, a migration could succeed against its development fallback.
                self._warn_about_database(prepared, context)
            add_execution_facts(context, prepared, unit, document, receipt, checkouts)
            apply = partial(execute, unit.driver, resolved, context)
            # A driver method with `@confirms` submits its plan while it runs. Any other driver has to plan first.
            submits_own_plan = hasattr(unit.driver.execute, "confirms")
            if submits_own_plan:
                return apply_with_submitted_plan(allowed, context, resolved, apply, policies)
            plan_first = partial(plan, unit.driver, resolved, context, receipt)
            return apply_after_separate_plan(
                allowed, context, plan_first, apply, policies, driver_compares_digest=unit.reports_digest
            )

        # `work` does not get `receipt`, because a new execution must not inherit the receipt's `unlisted_reads`.
        return self.work(unit, checkouts, check_and_apply, spec=document.resolved_spec, operation=UnitOperation.EXECUTE)

    def recheck(
        self, prepared: PreparedEnvironment, unit: CheckedUnit, spec: Mapping[str, Any], receipt: ReceiptFacts
    ) -> VerifyOutcome:
        """Report the attestations of a current unit again. `spec` is its resolved spec."""
        resolved = unit.resolved(self.environment, spec)
        checkouts = plan_checkouts(prepared.contents[unit.name], prepared.inputs[unit.name])
        self.invocation.workspace.progress(self.environment, f"checking {unit.name} again")
        return self.work(unit, checkouts, lambda context: recheck(unit.driver, resolved, context, receipt), spec=spec)

    def inspect(self, recorded: RecordedUnit, receipt: ReceiptFacts) -> InspectOutcome:
        """Check whether an uncertain execution was applied."""
        unit = recorded.unit
        resolved = unit.resolved(self.environment, recorded.document.resolved_spec)
        act = partial(inspect, unit.driver, resolved, receipt=receipt)
        outcome = self.work(unit, recorded.checkouts, act, receipt=receipt, is_recorded=True)
        return Unknown(outcome.message) if isinstance(outcome, Failed) else outcome

    def verify(self, recorded: RecordedUnit, receipt: ReceiptFacts) -> VerifyOutcome:
        """Check a deployed unit for drift."""
        unit = recorded.unit
        resolved = unit.resolved(self.environment, recorded.document.resolved_spec)
        self.invocation.workspace.progress(self.environment, f"verifying {unit.name}")
        act = partial(verify, unit.driver, resolved, receipt=receipt)
        return self.work(unit, recorded.checkouts, act, receipt=receipt, is_recorded=True)

    def tear_down(
        self,
        recorded: RecordedUnit,
        document: DesiredUnit,
        receipt: ReceiptFacts,
        order: TeardownOrder,
        allowed: Permission,
    ) -> TeardownOutcome:
        """Tear down a recorded unit, if its plan is `allowed`."""
        unit = recorded.unit
        resolved = unit.resolved(document.unit.environment, document.resolved_spec)
        # If an earlier attempt has already destroyed a part of the unit, the policies do not check the rest.
        policies = None if recorded.is_partly_removed else self.policies_of(unit, document)
        # A Terragrunt `exclude` block can forbid a teardown, and may be newer than the deployed commit. So if a newer
        # commit, such as the one that a reconcile would deploy, still has the unit's directory, check the block there.
        if recorded.present_day_directories and (
            failed := excluded_teardown(self._contexts.for_exclude_block, document, recorded.present_day_directories)
        ):
            return failed

        def check_and_apply(context: UnitContext) -> TeardownOutcome:
            # If no newer commit has the directory, the driver checks the deployed commit's block instead.
            # A preview ignores the block, because a preview must always be removable.
            context.obeys_exclusions = not recorded.present_day_directories and not context.is_preview
            apply = partial(tear_down, unit.driver, resolved, context, receipt, order)
            submits_own_plan = hasattr(getattr(unit.driver, "teardown", None), "confirms")
            if submits_own_plan:
                return apply_with_submitted_plan(allowed, context, resolved, apply, policies)
            plan_first = partial(plan_teardown, unit.driver, resolved, context, receipt)
            return apply_after_separate_plan(allowed, context, plan_first, apply, policies)

        checkouts = recorded.checkouts
        return self.work(
            unit, checkouts, check_and_apply, receipt=receipt, is_recorded=True, operation=UnitOperation.TEARDOWN
        )

    def policies_of(self, unit: CheckedUnit, subject: Project | DesiredUnit) -> PolicyCheck | None:
        """Return a unit's policies. `subject` is the project for an execution, or the recorded unit for a teardown."""
        if not unit.supports_policies:
            return None
        policies = self.invocation.load_policies()
        if policies is None:
            return None
        environment = self.invocation.workspace.worktree.environments[self.environment]
        if isinstance(subject, DesiredUnit):
            operation = "teardown"
            applicable = policies.for_teardown(environment, subject)
        else:
            operation = "execute"
            applicable = policies.for_execution(environment, unit, subject)
        if not applicable:
            return None
        return PolicyCheck(
            self.invocation, self.slots, environment, unit.name, operation, applicable, self.policy_results
        )

    def in_parallel[OutcomeT](
        self,
        task_of: Callable[[str, UnitExecutor], Callable[[], OutcomeT]],
        units: Iterable[str],
        needs: Mapping[str, Set[str]] | None = None,
    ) -> Job[dict[str, OutcomeT]]:
        """Run one task per unit on the workers that all environments share. Call this with `yield from`.

        `task_of(name, executor)` prepares a unit's task, which starts after the tasks of the units in `needs[name]`.
        Each task gets its own executor, so that the warnings are in name order whichever unit finishes first.
        """
        executors = {name: replace(self, warnings=[]) for name in sorted(units)}
        outcomes = yield from self.invocation.workers.map(lambda name: task_of(name, executors[name]), executors, needs)
        for executor in executors.values():
            self.warnings.extend(executor.warnings)
        return outcomes

    def map[OutcomeT](self, call: Callable[[str], OutcomeT], units: Iterable[str]) -> dict[str, OutcomeT]:
        """Run `call` for each unit in new threads, and wait. Unlike `in_parallel`, this works outside a generator."""
        pool = WorkerPool(self.invocation.slot_count)
        job = pool.map(lambda unit: partial(call, unit), set(units))
        by_environment = pool.run({self.environment: job})
        return by_environment[self.environment]

    def work[OutcomeT](
        self,
        unit: CheckedUnit,
        checkouts: UnitCheckouts,
        act: Callable[[UnitContext], OutcomeT],
        spec: Mapping[str, Any] | None = None,
        *,
        receipt: ReceiptFacts | None = None,
        is_recorded: bool = False,
        operation: UnitOperation = UnitOperation.PLAN,
        arguments: Sequence[str] = (),
    ) -> OutcomeT | Failed:
        """Create a unit's checkouts, and call `act` with the unit's context. A failure before `act` has no effects.

        `spec` is the unit's spec with its references resolved.
        `is_recorded` marks a unit from nyl's state. Its secrets are admitted by the rules of its last success.
        `operation` is what `act` does. PLAN stands for any operation that only reads.
        `arguments` are those that `nyl exec` passes to the unit's tool.
        """
        began = time.monotonic()
        if refused := self._check_claims_before_start(unit, operation):
            return refused
        workspace = self.invocation.workspace
        spec = spec or unit.rendered.spec
        driver_secrets = secret_keys(unit.driver, unit.rendered.spec)
        targets = targets_of(workspace, self.environment, spec)
        recorded = receipt if is_recorded else None
        runs_terraform = unit.traits.has_terraform_plan
        admitted = self._contexts.admit(spec, targets, driver_secrets, recorded, runs_terraform=runs_terraform)
        if missing := admitted.failure():
            return replace(missing, started=False)
        with ExitStack() as stack:
            context = self._contexts.check_out(stack, unit, checkouts, admitted)
            if isinstance(context, Failed):
                return context
            self._complete_context(context, unit, spec, admitted, receipt)
            self._announce(unit, checkouts.warnings(self.environment, unit.driver), context)
            self.warnings.extend(admitted.warnings(self.environment, unit.name, workspace.secret_variables))

            upcoming_call = Start.of(spec, workspace.environ, operation, arguments, workspace.secret_names, receipt)
            withheld = WithheldVariables(
                self.invocation, self.environment, unit, context, admitted.is_editable, targets
            )
            variable_warnings, variable_failure = withheld.check_before_start(upcoming_call)
            self._announce(unit, variable_warnings, context)
            if variable_failure:
                return variable_failure
            # A withheld cloud credential gets an invalid *stand-in*, so that the tool cannot fall back to another
            # account. Add those only now, so that the check above sees the credential as withheld.
            context.variables = {**targets.stand_ins, **context.variables}

            has_effects = operation in (UnitOperation.EXECUTE, UnitOperation.TEARDOWN)
            grace = workspace.config.orchestration.lease_grace
            if has_effects and (out_of_time := fit_lease(context, began, unit.rendered.timeout, grace)):
                return out_of_time

            outcome = self._call_driver(unit, checkouts, act, context, operation)
            if _is_tool_failure(outcome) and not workspace.cancellation.cancelled:
                self._warn_about_proxy(unit, spec, admitted)
                self.warnings.extend(withheld.replaced_credentials())
            if isinstance(outcome, Failed):
                self.warnings.extend(withheld.named_in_output(outcome, self.warnings))
                return explain_withheld(outcome, spec, workspace.environ)
            if isinstance(outcome, Succeeded):
                scope = f"{workspace.root.name}/{self.environment}"
                hashes = hash_variables(context.input_variables, workspace.environ, scope)
                reads = receipt_reads(context, receipt or context.receipt, checkouts)
                return replace(outcome, unlisted_reads=context.unlisted_reads, reads=reads, variable_hashes=hashes)
            return outcome

    @property
    def _contexts(self) -> DriverContexts:
        return DriverContexts(self.environment, self.slots, self.invocation, self.secrets, self.logs)

    def _complete_context(
        self,
        context: UnitContext,
        unit: CheckedUnit,
        spec: Mapping[str, Any],
        admitted: Admitted,
        receipt: ReceiptFacts | None,
    ) -> None:
        """Add the withheld variables, the facts from the receipt, and the check of the unit's claims."""
        runner_variables = self.invocation.workspace.environ.keys()
        variables_set_in_spec = spec.get("env", {}).get("values", {}).keys()
        context.withheld = frozenset(runner_variables - admitted.variables.keys() - variables_set_in_spec)
        add_remote_state_facts(context, unit, receipt)
        # `inspect` may produce a new receipt, which must keep the list of files that were read outside the inputs.
        context.unlisted_reads = receipt.unlisted_reads if receipt else ()
        has_claim_request = unit.name in self.claims.requests
        context.check_claims = partial(self._confirm_claims, unit) if has_claim_request else None

    def _warn_about_proxy(self, unit: CheckedUnit, spec: Mapping[str, Any], admitted: Admitted) -> None:
        if warning := proxy_warning(spec, self.invocation.workspace.environ, admitted.variables):
            self.warnings.append(replace(warning, environment=self.environment, unit=unit.name))

    def _warn_about_database(self, prepared: PreparedEnvironment, context: UnitContext) -> None:
        workspace = self.invocation.workspace
        units = prepared.rendered.rendering.units.values()
        for warning in database_warnings(self.environment, units, workspace.environ, workspace.config.runner_variables):
            if warning not in self.warnings:
                self.warnings.append(warning)
                context.sink(Announcement(warning, _WARNING_PREFIX))

    def _announce(self, unit: CheckedUnit, warnings: Iterable[Diagnostic], context: UnitContext) -> None:
        """Add warnings to the report, and also print new ones now, while the user can still cancel the run."""
        for warning in warnings:
            self.warnings.append(replace(warning, environment=self.environment, unit=unit.name))
            if warning.message not in self.announced:
                self.announced.add(warning.message)
                context.sink(Announcement(warning, _WARNING_PREFIX))

    def _check_claims_before_start(self, unit: CheckedUnit, operation: UnitOperation) -> Failed | None:
        request = self.claims.requests.get(unit.name)
        if request is None:
            return None
        if request.error is not None:
            return self._report_refused_claim(unit, request.error)
        # A concurrent run may have taken a resource since the request, so the claims need a second check. Other drivers
        # call `context.check_claims` for that. A script's driver does not, so check its claims here.
        if unit.traits.declares_claims and operation is UnitOperation.EXECUTE:
            return self._confirm_claims(unit, request.wanted)
        return None

    def _confirm_claims(self, unit: CheckedUnit, claims: Mapping[str, str | None]) -> Failed | None:
        error = self.claims.confirm(unit.name, claims)
        return None if error is None else self._report_refused_claim(unit, error)

    def _report_refused_claim(self, unit: CheckedUnit, error: NylError) -> Failed:
        """Report a refused claim. The failure is retryable, because the unit has changed nothing."""
        self.warnings.append(replace(error.diagnostic, severity=Severity.WARNING, location=unit.rendered.location))
        message = error.diagnostic.message.rstrip(".")
        return Failed(FailureCategory.OWNERSHIP, retryable=True, message=message, started=False)

    def _call_driver[OutcomeT](
        self,
        unit: CheckedUnit,
        checkouts: UnitCheckouts,
        act: Callable[[UnitContext], OutcomeT],
        context: UnitContext,
        operation: UnitOperation,
    ) -> OutcomeT | Failed:
        """Call `act`, end the unit's output, and collect its warnings and destroyed resources."""
        call: Callable[[UnitContext], OutcomeT | Failed] = act
        if encrypted := checkouts.encrypted_files(context.roots):  # files that the unit must not read
            call = partial(guarded, act, errors=encrypted, driver=unit.driver, operation=operation)
        # After a failure or an exception, show the output of setup steps such as `terraform init`. After a policy's
        # denial, omit that output, because it would bury the denial.
        shows_setup_output = True
        try:
            outcome = call(context)
            is_denied = isinstance(outcome, Failed) and outcome.category is FailureCategory.POLICY
            shows_setup_output = isinstance(outcome, Failed | Uncertain | Unknown) and not is_denied
        finally:
            self.invocation.workspace.listener(OutputEnded(self.environment, unit.name, shows_setup_output))
        self.warnings.extend(dict.fromkeys(context.warnings))
        for change in context.destroyed:
            masked_address = context.readable(change.address.encode(errors="backslashreplace"))
            self.destroyed.setdefault(unit.name, []).append(replace(change, address=masked_address))
        return outcome


def fit_lease(context: UnitContext, began: float, timeout: timedelta, grace: timedelta) -> Failed | None:
    """Shorten a unit's timeout after a slow checkout, or return its failure if no time is left.

    A checkout may need a slow fetch, but the lease lasts only for `timeout` plus `grace` after `began`. The checkout
    may use half of `grace`. Any further time counts against the timeout.
    """
    timeout_starts = began + grace.total_seconds() / 2
    now = time.monotonic()
    if now <= timeout_starts:
        return None
    context.deadline = timeout_starts + timeout.total_seconds()
    if now < context.deadline:
        return None
    message = "its checkout took longer than `spec.timeout`"
    return Failed(FailureCategory.START, retryable=True, message=message, started=False)


def _is_tool_failure(outcome: object) -> bool:
    """Return whether a tool failed or timed out, as opposed to one of nyl's checks stopping the unit."""
    if isinstance(outcome, Failed):
        # VERSION counts too, because a version manager's shim may have failed to download the tool.
        return outcome.category in (FailureCategory.EXECUTION, FailureCategory.VERSION)
    return isinstance(outcome, Uncertain | Unknown)
