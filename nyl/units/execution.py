"""Call a driver and convert any result or exception to a masked outcome.

For example, if the driver raises an exception, `execute` returns `Uncertain`, and `plan` returns `Failed`.

A context without a deadline gets one from the unit's timeout. Warnings are collected in `context.warnings`.
"""

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any, cast

from nyl.core.masking import Masker
from nyl.core.structs import replace
from nyl.units import validation
from nyl.units.context import UnitContext
from nyl.units.driver import (
    Capability,
    Driver,
    Inspects,
    Plans,
    ReceiptFacts,
    Rechecks,
    ResolvedUnit,
    RunsNatively,
    TeardownOrder,
    TearsDown,
    ValidatesSource,
    Verifies,
)
from nyl.units.outcomes import (
    Failed,
    FailureCategory,
    InspectOutcome,
    NativeCommand,
    NativeOutcome,
    Outcome,
    PlanOutcome,
    TeardownOutcome,
    Uncertain,
    Unknown,
    VerifyOutcome,
)
from nyl.units.public_outcomes import masked, public_plan, writable
from nyl.units.validation import InvalidOutcome

_CANCELLED = "the run was cancelled before the unit started"


def execute(driver: Driver, unit: ResolvedUnit, context: UnitContext) -> Outcome:
    """Execute a unit. An exception or invalid outcome makes it uncertain.

    Sensitive outputs are checked and dropped, undeclared ones are dropped with a warning, and those that do not match
    their declaration fail the unit (category `outputs`).
    """
    if context.cancellation.cancelled:
        return Failed(FailureCategory.START, retryable=True, message=_CANCELLED, started=False)

    def call() -> Outcome:
        return validation.validate_execution(driver, unit, context, driver.execute(unit, context))

    return _call_driver(unit, context, call, Uncertain)


def tear_down(
    driver: Driver, unit: ResolvedUnit, context: UnitContext, receipt: ReceiptFacts, order: TeardownOrder
) -> TeardownOutcome:
    """Tear down a unit. A driver without teardown support fails before any effect.

    An exception, an invalid outcome or progress that contains a secret makes the teardown uncertain.
    """
    if context.cancellation.cancelled:
        return Failed(FailureCategory.START, retryable=True, message=_CANCELLED, started=False)
    if not _has_method(driver, "teardown"):
        message = f"the {unit.kind} driver does not support teardown"
        return Failed(FailureCategory.DRIVER_ERROR, retryable=False, message=message, started=False)
    capable = cast(TearsDown, driver)

    def call() -> TeardownOutcome:
        return validation.validate_teardown(unit, context, capable.teardown(unit, context, receipt, order))

    return _call_driver(unit, context, call, Uncertain)


def plan(driver: Driver, unit: ResolvedUnit, context: UnitContext, receipt: ReceiptFacts) -> PlanOutcome:
    """Plan an execution. An exception or invalid outcome is a `driver-error` failure."""
    return _plan(driver, unit, context, "plan", lambda capable: capable.plan(unit, context, receipt))


def validates_source(driver: Driver) -> bool:
    """Return whether a driver supports `find_source_error`."""
    return _has_method(driver, "find_source_error")


def find_source_error(driver: Driver, unit: ResolvedUnit, context: UnitContext) -> Failed | None:
    """Validate a unit's files without a plan. An exception is a `driver-error` failure."""
    capable = cast(ValidatesSource, driver)
    return _call_driver(unit, context, lambda: capable.find_source_error(unit, context), _driver_error)


def plan_teardown(driver: Driver, unit: ResolvedUnit, context: UnitContext, receipt: ReceiptFacts) -> PlanOutcome:
    """Plan a teardown. An exception or invalid outcome is a `driver-error` failure."""
    return _plan(driver, unit, context, "plan_teardown", lambda capable: capable.plan_teardown(unit, context, receipt))


def verify(driver: Driver, unit: ResolvedUnit, context: UnitContext, receipt: ReceiptFacts) -> VerifyOutcome:
    """Check a unit for drift. An exception or invalid outcome is a `driver-error` failure."""
    if context.cancellation.cancelled:
        return Failed(FailureCategory.START, retryable=True, message=_CANCELLED)
    if not _has_method(driver, "verify"):
        return _driver_error(f"the {unit.kind} driver does not support verification")
    capable = cast(Verifies, driver)

    def call() -> VerifyOutcome:
        return validation.validate_verification(unit, context, capable.verify(unit, context, receipt))

    return _call_driver(unit, context, call, _driver_error)


def recheck(driver: Driver, unit: ResolvedUnit, context: UnitContext, receipt: ReceiptFacts) -> VerifyOutcome:
    """Report a receipt's attestations again. An exception or invalid outcome is a `driver-error` failure."""
    capable = cast(Rechecks, driver)

    def call() -> VerifyOutcome:
        return validation.validate_verification(unit, context, capable.recheck_attestations(unit, context, receipt))

    return _call_driver(unit, context, call, _driver_error)


def inspect(driver: Driver, unit: ResolvedUnit, context: UnitContext, receipt: ReceiptFacts) -> InspectOutcome:
    """Determine whether an uncertain execution was applied. Any error, including invalid outputs, yields Unknown."""
    if context.cancellation.cancelled:
        return Unknown(_CANCELLED)
    if not _has_method(driver, "inspect"):
        return Unknown(f"the {unit.kind} driver does not support inspection")
    capable = cast(Inspects, driver)

    def call() -> InspectOutcome:
        return validation.validate_inspection(unit, context, capable.inspect(unit, context, receipt))

    return _call_driver(unit, context, call, Unknown)


def runs_natively(driver: Driver, spec: Mapping[str, Any]) -> bool:
    """Return whether the driver supports `nyl exec`, which includes approving the next change by its digest."""
    has_change_digests = {Capability.PLAN, Capability.DIGEST} <= driver.capabilities(spec)
    return has_change_digests and _has_method(driver, "native")


def native(
    driver: Driver, unit: ResolvedUnit, context: UnitContext, receipt: ReceiptFacts, arguments: Sequence[str]
) -> NativeOutcome:
    """Prepare the command for `nyl exec`. An exception or invalid command is a `driver-error` failure."""
    if context.cancellation.cancelled:
        return Failed(FailureCategory.START, retryable=True, message=_CANCELLED)
    capable = cast(RunsNatively, driver)
    return _call_driver(
        unit,
        context,
        lambda: validation.validate_native(unit, capable.native(unit, context, receipt, arguments)),
        _driver_error,
    )


def state_version(command: NativeCommand) -> str | None:
    """Return the version of the state that a command works on, or None if it is unknown."""
    if command.state_version is None:
        return None
    try:
        return command.state_version()
    except Exception:  # Whatever the driver raises, the caller assumes that the state changed.
        return None


def _plan(
    driver: Driver, unit: ResolvedUnit, context: UnitContext, method: str, call: Callable[[Plans], PlanOutcome]
) -> PlanOutcome:
    if context.cancellation.cancelled:
        return Failed(FailureCategory.START, retryable=True, message=_CANCELLED)
    if not _has_method(driver, method):
        return _driver_error(f"the {unit.kind} driver does not support planning")
    capable = cast(Plans, driver)
    return sanitized_plan(unit, context, lambda: call(capable))


def sanitized_plan(unit: ResolvedUnit, context: UnitContext, call: Callable[[], PlanOutcome]) -> PlanOutcome:
    """Validate and mask the plan that `call` returns. An exception or invalid plan is a `driver-error` failure."""
    return _call_driver(
        unit,
        context,
        lambda: public_plan(unit, validation.validate_plan(unit, call()), context.masker, context.runner_values),
        _driver_error,
    )


def _driver_error(message: str) -> Failed:
    return Failed(FailureCategory.DRIVER_ERROR, retryable=True, message=message)


def _has_method(driver: Driver, method: str) -> bool:
    return callable(getattr(driver, method, None))


def _call_driver[
    OutcomeT: (Outcome, TeardownOutcome, VerifyOutcome, InspectOutcome, PlanOutcome, NativeOutcome, Failed | None)
](
    unit: ResolvedUnit, context: UnitContext, call: Callable[[], OutcomeT], on_error: Callable[[str], OutcomeT]
) -> OutcomeT:
    """Run `call`, and mask its outcome and warnings. `on_error` builds the outcome from an exception's message."""
    if context.deadline is None:
        context.deadline = time.monotonic() + unit.timeout.total_seconds()
    try:
        outcome = call()
    except InvalidOutcome as problem:
        outcome = on_error(str(problem))
    except BaseException as error:  # such as asyncio.CancelledError, which would terminate the worker thread
        if isinstance(error, KeyboardInterrupt) and threading.current_thread() is threading.main_thread():
            raise
        outcome = on_error(f"the {unit.kind} driver raised {type(error).__name__}: {error}".removesuffix(": "))
    context.warnings[:] = [
        replace(
            warning,
            environment=unit.environment,
            unit=unit.name,
            message=context.masker.mask(writable(warning.message)),
            fix=_masked_fix(warning.fix, context.masker),
        )
        for warning in context.warnings
    ]
    return masked(outcome, context.masker)


def _masked_fix(fix: str, masker: Masker) -> str:
    """Mask a fix. An unchanged one is returned itself, because a `Sentence` would lose its parts as a plain string."""
    text = masker.mask(writable(fix))
    return fix if text == fix else text
