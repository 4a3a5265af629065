"""Run the programs of a unit's policies on its plan. A policy passes if its program exits with code 0.

Each program runs in its own checkout, and finds the plan's JSON, its *document*, in the file `$NYL_PLAN`. `nyl plan`
calls `PolicyCheck.check`, and an execution or teardown calls `PolicyCheck.enforce`.

One policy can run twice: a pull request is checked with its own copy of the policy, and with the base branch's. Each
copy is a `PolicyVersion`, whose `origin` says in messages where it comes from.
"""

import math
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from msgspec import Struct

from nyl.core.diagnostics import NylError
from nyl.core.masking import DisplayMasker
from nyl.core.secret_forms import likely_secrets
from nyl.engine.model.policies import PolicyOutcome, PolicyResult
from nyl.engine.prepare.environments.invocation import Invocation
from nyl.engine.prepare.environments.policies import PolicyVersion
from nyl.engine.prepare.environments.policy_validation import admission_error
from nyl.engine.prepare.repository.content import MAIN
from nyl.engine.prepare.repository.secret_providers import project_secrets
from nyl.engine.prepare.units.slot_pool import SlotPool
from nyl.engine.rules.plans.permissions import Permission
from nyl.engine.rules.plans.policies import denial, policy_warnings, with_waivers
from nyl.project.resources import Environment
from nyl.units.admission import Admitted, admit_unit
from nyl.units.commands.steps import arguments, interruption_reason, with_script_file
from nyl.units.context import UnitContext, private_folder
from nyl.units.machine import machine_variables
from nyl.units.outcomes import Failed, FailureCategory, Planned

MAX_OUTPUT = 8000
_TRUNCATED = "\n(output truncated)"


class PolicyCheck(Struct, frozen=True):
    """The policies of one execution or teardown."""

    invocation: Invocation
    slots: SlotPool
    environment: Environment
    unit: str
    operation: str
    """`execute` or `teardown`."""
    versions: Sequence[PolicyVersion]
    results: dict[str, tuple[PolicyResult, ...]]
    """The results of all units, by name. `check` and `enforce` store this unit's results here."""

    def check(self, planned: Planned, context: UnitContext) -> Failed | None:
        """Check a plan that will not be applied, and store the results. A policy without its credentials is skipped.

        Return None even if a policy fails. Return `Failed` only if the run was cancelled or the plan has no document.
        """
        return self._run_all(planned, context, without_credentials=PolicyOutcome.SKIPPED)

    def enforce(
        self, planned: Planned, context: UnitContext, permission: Permission
    ) -> Failed | tuple[PolicyResult, ...]:
        """Check the plan that is about to be applied, and return the results. A policy without its credentials fails.

        Return `Failed` in the same cases as `check`, and if a policy denies the plan.
        """
        if failed := self._run_all(planned, context, without_credentials=PolicyOutcome.FAIL):
            return failed
        # A person who approves this plan by its digest overrides the failed policies with `enforcement: approval`.
        if permission.waives_policies(planned, self.results[self.unit]):
            self.results[self.unit] = with_waivers(self.results[self.unit])
        results = self.results[self.unit]
        context.warnings.extend(policy_warnings(self.environment.name, self.unit, results))
        if denied := denial(results):
            return denied
        return results

    def _run_all(self, planned: Planned, context: UnitContext, without_credentials: PolicyOutcome) -> Failed | None:
        """Run all policies and store their results. A policy that lacks credentials has the given outcome.

        `context` is the unit's own context, whose masker knows the plan's sensitive values.
        """
        if planned.document is None:
            message = "the driver has the capability `policy`, but its plan has no document"
            return Failed(FailureCategory.DRIVER_ERROR, retryable=True, message=message, started=False)
        results: dict[object, PolicyResult] = {}
        # An empty document, unlike None, is valid. It stands for a plan without changes, which runs no policy.
        versions = self.versions if planned.document else ()
        for version in versions:
            outcome, output = self._run_policy(version, planned.document, context, without_credentials)
            if context.cancellation.cancelled:
                message = "the run was cancelled during a policy check"
                return Failed(FailureCategory.START, retryable=True, message=message, started=False)
            policy = version.policy
            commit = version.content.commit
            result = PolicyResult(policy.name, policy.enforcement, outcome, commit, output, version.origin)
            # `identity` is a digest of the policy's spec and files. Equal versions with equal results appear as one.
            results.setdefault((version.identity, outcome, output), result)
        self.results[self.unit] = tuple(results.values())
        return None

    def _run_policy(
        self, version: PolicyVersion, document: bytes, context: UnitContext, without_credentials: PolicyOutcome
    ) -> tuple[PolicyOutcome, str]:
        """Return one policy's outcome and its masked output."""
        policy = version.policy
        output = _Output(context.sink)
        context.sink(f"Checking policy {self._label(version)}")
        # The environment's `spec.admission` must allow the variables and secrets that the policy requests.
        if error := admission_error(policy, self.environment):
            return PolicyOutcome.FAIL, output.finish(error.diagnostic.message)
        # Select the policy's variables and secrets as for a unit. `machine` has the runner's certificates and locale.
        machine = machine_variables(policy.spec, self.invocation.workspace.config.runner_variables)
        secrets = project_secrets(self.invocation.workspace, self.environment.name)
        admitted = admit_unit(policy.spec, self.invocation.workspace.environ, secrets, always_passed=machine)
        context.masker.add(*admitted.secret_values)
        # Also keep the values of variables whose names suggest a secret out of the displayed text.
        if isinstance(context.masker, DisplayMasker):
            context.masker.hide_variables(likely_secrets(admitted.variables))
        if missing := admitted.failure():
            return without_credentials, output.finish(missing.message)
        return self._run_program(version, document, context, admitted, output)

    def _label(self, version: PolicyVersion) -> str:
        """Return a policy's name, with its origin if several versions of it are checked."""
        name = version.policy.name
        namesakes = [each for each in self.versions if each.policy.name == name]
        return f"{name} from {version.origin}" if len(namesakes) > 1 else name

    def _run_program(
        self, version: PolicyVersion, document: bytes, context: UnitContext, admitted: Admitted, output: _Output
    ) -> tuple[PolicyOutcome, str]:
        """Check out the policy's files and run its program, until its own timeout or the unit's."""
        policy = version.policy
        try:
            # The unit occupies its own checkout directory, so the policy takes one from a second pool.
            with self.slots.secondary().slot() as slot, private_folder() as temporary:
                layout = version.checkouts(self.invocation.workspace)
                # If the policy lists its `files`, each must be available, for example decrypted by its Git filter.
                directories = slot.prepare(layout, check_filters=policy.files is not None)
                policy_context = self._policy_context(context, admitted, directories[MAIN], temporary, output.add)
                policy_context.roots = layout.roots(directories)
                policy_deadline = time.monotonic() + policy.timeout.total_seconds()
                policy_context.deadline = min(policy_deadline, context.deadline or math.inf)
                plan_file = temporary / "plan.json"
                plan_file.touch(mode=0o600)  # the plan contains sensitive values
                plan_file.write_bytes(document)
                argv = arguments(policy.spec["command"])
                result = policy_context.run(with_script_file(argv, temporary))
        except (NylError, OSError) as problem:
            return PolicyOutcome.FAIL, output.finish(context.masker.mask(f"the check could not start: {problem}"))
        # The program may have printed a value before it registered that value with `::add-mask::`.
        output.text = context.masker.mask(output.text)
        # A program explains its own failure. nyl adds a reason only if it was interrupted or printed nothing.
        reason = interruption_reason(argv[0], result, policy.timeout)  # None if the program ran to its end
        if reason is None and result.exit_code == 0:
            return PolicyOutcome.PASS, output.finish()
        unit_deadline_is_first = policy_context.deadline == context.deadline
        if result.timed_out and unit_deadline_is_first:
            reason = f"the unit's timeout expired while {argv[0]} ran"
        failed_silently = not reason and not output.text
        if failed_silently:
            reason = f"{argv[0]} exited with code {result.exit_code}"
        return PolicyOutcome.FAIL, output.finish(reason or "")

    def _policy_context(
        self, context: UnitContext, admitted: Admitted, checkout: Path, temporary: Path, sink: Callable[[str], None]
    ) -> UnitContext:
        variables = {
            "PYTHONUNBUFFERED": "1",
            **admitted.variables,
            "NYL_PLAN": str(temporary / "plan.json"),
            "NYL_ENVIRONMENT": self.environment.name,
            "NYL_UNIT": self.unit,
            "NYL_OPERATION": self.operation,
        }

        def show(line: str) -> None:
            # Programs name the plan's file. Without its random directory, equal findings have equal output.
            sink(line.replace(f"{temporary}/", ""))

        return UnitContext(
            checkout, temporary, variables, masker=context.masker, sink=show, cancellation=context.cancellation
        )


class _Output(Struct):
    """Shows a program's masked lines, and keeps the beginning for reports."""

    show: Callable[[str], None]
    text: str = ""

    def add(self, line: str) -> None:
        self.show(line)
        if len(self.text) <= MAX_OUTPUT:
            self.text += f"{line}\n"

    def finish(self, reason: str = "") -> str:
        """Show `reason`, nyl's explanation of a failure. Return the output and the reason, cut to MAX_OUTPUT."""
        if reason:
            self.show(reason)
        text = self.text.strip("\n")
        end = f"\n{reason[: MAX_OUTPUT // 2]}" if reason else ""
        if len(self.text) + len(end) > MAX_OUTPUT:
            text = text[: MAX_OUTPUT - len(end) - len(_TRUNCATED)] + _TRUNCATED
        return (text + end).lstrip("\n")
