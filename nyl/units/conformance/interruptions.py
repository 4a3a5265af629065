"""Check that a driver handles interruptions, by making each of its tool calls fail in turn.

For example, if `terraform apply` is killed, the driver must not return `Succeeded`, and its recovery policy must then
complete the unit.

A `Trial` is a test environment, and a *sandbox* is a trial in a temporary copy of the checkout. `sandbox.run` calls the
driver with a new context, and returns the outcome and any problems that it noticed. A `TrialStep` is one driver
operation, such as `execute` or `verify`, and `step.ask` calls it. Each problem is a phrase about the driver.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import cast

from msgspec import Struct

from nyl.core.process.cancellation import GRACE_SECONDS
from nyl.units.conformance.trials import FaultTrace, ToolFault, Trial, TrialStep, trial_steps
from nyl.units.driver import Capability, Driver, ReceiptFacts, RecoveryPolicy, ResolvedUnit, TeardownOrder, TearsDown
from nyl.units.execution import execute, inspect, tear_down, verify
from nyl.units.outcomes import Failed, NotApplied, Removed, Succeeded, Verified, Waiting

_MAX_TOOL_CALLS = 40
"""Later calls in a step are assumed to be repetitions, such as polling."""


class _InterruptionTest(Struct, frozen=True):
    """The arguments of `check_interruptions`, and the receipt of an execution without faults."""

    driver: Driver
    unit: ResolvedUnit
    receipt: ReceiptFacts
    trial: Trial
    should_test: Callable[[str, ToolFault], bool]


def check_interruptions(
    driver: Driver, unit: ResolvedUnit, trial: Trial, should_test: Callable[[str, ToolFault], bool]
) -> list[str]:
    """Inject faults into the driver's tool calls, and report wrong outcomes and failed recoveries.

    `should_test(step_name, fault)` returns whether to test that combination, such as a timeout during `execute`.
    """
    with trial.copied() as sandbox:
        outcome, _ = sandbox.run(lambda context: execute(driver, unit, context))
    if not isinstance(outcome, Succeeded):
        return [f"returns {outcome!r} without any injected fault"]
    receipt = ReceiptFacts(outcome.outputs, outcome.artifacts)
    test = _InterruptionTest(driver, unit, receipt, trial, should_test)
    return [problem for step in trial_steps(driver, unit, receipt) for problem in _check_step(test, step)]


def _check_step(test: _InterruptionTest, step: TrialStep) -> list[str]:
    """Test one step. If it has side effects, each fault needs a new sandbox."""
    if step.has_effects:
        return _inject_faults(test, step, lambda: _open_sandbox(test, step))
    with _open_sandbox(test, step) as sandbox:
        return _inject_faults(test, step, lambda: nullcontext(sandbox))


def _inject_faults(
    test: _InterruptionTest, step: TrialStep, open_sandbox: Callable[[], AbstractContextManager[Trial]]
) -> list[str]:
    """Run a step once per fault and tool call: every fault in the first call, then in the second, and so on."""
    problems: list[str] = []
    tested_programs: set[str] = set()
    faults = [fault for fault in ToolFault if test.should_test(step.name, fault)]
    if not faults:
        return problems
    for call_number in range(1, _MAX_TOOL_CALLS + 1):
        program = ""  # MISSING is the last `ToolFault`, so an earlier fault reveals which program this call runs.
        for fault in faults:
            if fault is ToolFault.MISSING and program in tested_programs:
                continue  # An earlier call has already tested that this program cannot be started.
            with open_sandbox() as sandbox:
                trace = sandbox.with_fault(step.ask, fault, call_number)
                if trace.tool is None:
                    return problems  # The step makes fewer calls, so all of them have been tested.
                errors = _check_response(test, step, trace, sandbox)
                if not errors:
                    errors = _check_recovery(test, step, fault, trace, sandbox)
            program = trace.tool[0]
            # For example: "wrongly returns Succeeded when tool 2 of execute (terraform) is killed".
            problems += [f"{error} when tool {call_number} of {step.name} ({program}) {fault}" for error in errors]
        tested_programs.add(program)
    return problems


def _check_response(test: _InterruptionTest, step: TrialStep, trace: FaultTrace, sandbox: Trial) -> list[str]:
    """Check that after a fault, the driver returns promptly and does not claim that the step succeeded.

    The caller appends "when tool ..." to each problem, so some of them end with a comma.
    """
    if trace.error is not None:
        return [f"raises {type(trace.error).__name__}: {trace.error},"]
    outcome = trace.answer
    success_types = step.claims  # such as Succeeded for `execute`, or Removed for `teardown`
    if isinstance(outcome, success_types):
        return [] if _verification_confirms(test, step, sandbox) else [f"wrongly returns {type(outcome).__name__}"]
    return [f"keeps running for {trace.seconds:.0f} s"] if trace.seconds > GRACE_SECONDS else []


def _verification_confirms(test: _InterruptionTest, step: TrialStep, sandbox: Trial) -> bool:
    """Return whether verification confirms the step's success, meaning that the interrupted tool was not essential."""
    if not step.has_effects or Capability.VERIFY not in test.driver.capabilities(test.unit.spec):
        return False
    result, _ = sandbox.run(lambda context: verify(test.driver, test.unit, context, test.receipt))
    # After a teardown the resources are missing, which verification reports as drift.
    expects_drift = step.name == "teardown"
    return isinstance(result, Verified) and result.drifted is expects_drift


def _check_recovery(
    test: _InterruptionTest, step: TrialStep, fault: ToolFault, trace: FaultTrace, sandbox: Trial
) -> list[str]:
    """Check that the driver's recovery policy completes a step after a fault.

    Each tool call needs this check only once, so it runs only for the fault KILLED.
    """
    is_permanent_failure = isinstance(trace.answer, Failed) and not trace.answer.retryable
    if fault is not ToolFault.KILLED or not step.has_effects or is_permanent_failure:
        return []
    return _recover_execution(test, sandbox) if step.name == "execute" else _recover_teardown(test, sandbox)


def _recover_execution(test: _InterruptionTest, sandbox: Trial) -> list[str]:
    driver = test.driver
    unit = test.unit
    policy = driver.recovery(unit.spec)
    if policy is RecoveryPolicy.MANUAL:
        return []
    if policy is RecoveryPolicy.INSPECT:
        result, _ = sandbox.run(lambda context: inspect(driver, unit, context, ReceiptFacts()))
        if not isinstance(result, NotApplied):
            return []  # This policy executes the unit again only if it was not applied.
    outcome, _ = sandbox.run(lambda context: execute(driver, unit, context))
    if isinstance(outcome, Succeeded):
        return []
    return [f"does not recover with policy {policy}, and returns {outcome!r},"]


def _recover_teardown(test: _InterruptionTest, sandbox: Trial) -> list[str]:
    driver = cast(TearsDown, test.driver)
    if driver.teardown_recovery(test.unit.spec) is RecoveryPolicy.MANUAL:
        return []
    outcome, _ = sandbox.run(lambda context: tear_down(driver, test.unit, context, test.receipt, TeardownOrder()))
    return [] if isinstance(outcome, Removed | Waiting) else [f"does not converge, and returns {outcome!r},"]


@contextmanager
def _open_sandbox(test: _InterruptionTest, step: TrialStep) -> Iterator[Trial]:
    """Copy the checkout, and execute the unit in it first if the step needs a deployed unit, as `verify` does."""
    with test.trial.copied() as sandbox:
        needs_deployed_unit = step.executed
        if needs_deployed_unit:
            sandbox.run(lambda context: execute(test.driver, test.unit, context))
        yield sandbox
