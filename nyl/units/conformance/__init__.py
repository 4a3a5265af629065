"""The conformance suite for built-in and third-party drivers. Each function returns the problems that it finds.

Call them from a driver's tests:

    unit = ResolvedUnit("dev", "disk", "MyKind", {"size": 1}, {}, timedelta(minutes=1))
    assert driver_problems(MyDriver(), [unit.spec]) == ()
    assert execution_problems(MyDriver(), unit, tmp_path) == ()
    assert aftercare_problems(MyDriver(), unit, tmp_path) == ()
    assert interruption_problems(MyDriver(), unit, tmp_path) == ()
    assert secret_problems(MyDriver(), unit, tmp_path, {"TOKEN": "not-for-everyone"}) == ()

The functions that run a unit share these parameters:

* `checkout` is the project directory with the unit's files, here `tmp_path`.
* `checkouts` has a directory for each spec field that refers to files, by JSON pointer, as in `{"/source": path}`.
* `variables` are environment variables that are set in addition to PATH, HOME and LANG.
"""

from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, cast

from nyl.state.model.attestations import AttestationResult, declared_names
from nyl.units.conformance.declaration import declaration_problems
from nyl.units.conformance.interruptions import check_interruptions
from nyl.units.conformance.leaks import find_secret_leaks
from nyl.units.conformance.plans import planning_problems, teardown_planning_problems
from nyl.units.conformance.trials import ToolFault, Trial
from nyl.units.driver import (
    Capability,
    Driver,
    Inspects,
    Plans,
    ReceiptFacts,
    RecoveryPolicy,
    ResolvedUnit,
    TeardownOrder,
    TearsDown,
    Verifies,
)
from nyl.units.execution import execute, inspect, tear_down, verify
from nyl.units.outcomes import (
    AwaitingApproval,
    Failed,
    NotApplied,
    Outcome,
    Removed,
    Succeeded,
    TeardownOutcome,
    Uncertain,
    Unknown,
    Verified,
    Waiting,
)


def driver_problems(driver: Driver, specs: Iterable[Mapping[str, Any]]) -> tuple[str, ...]:
    """Check a driver's declarations without running anything.

    `specs` are valid specs with kind-specific fields. Together they should cover every capability.
    """
    return tuple(declaration_problems(driver, specs))


def execution_problems(
    driver: Driver,
    unit: ResolvedUnit,
    checkout: Path,
    checkouts: Mapping[str, Path] | None = None,
    variables: Mapping[str, str] | None = None,
) -> tuple[str, ...]:
    """Execute a unit that should succeed, repeat that in a cancelled run, and return the problems found."""
    trial = Trial(checkout, checkouts or {}, variables or {})
    _, problems = _check_execution(driver, unit, trial)
    cancelled = trial.cancelled(lambda context: driver.execute(unit, context), outcomes=(Succeeded, Failed, Uncertain))
    return (*problems, *cancelled)


def aftercare_problems(
    driver: Driver,
    unit: ResolvedUnit,
    checkout: Path,
    checkouts: Mapping[str, Path] | None = None,
    variables: Mapping[str, str] | None = None,
) -> tuple[str, ...]:
    """Plan, execute, inspect, verify and tear down a unit, as far as supported, and return the problems found.

    * A plan must be repeatable and leave the checkout unchanged. A driver with change digests must not apply an
      unapproved change, and a driver that supports policies must provide each plan's JSON document.
    * After the execution, an inspection must find the same outputs, and a verification must find no drift.
    * A teardown that returns `Waiting` is resumed. With the recovery policy CONVERGE, a second teardown must succeed.

    The operations are also called in a cancelled run, where they must still return an outcome.
    """
    trial = Trial(checkout, checkouts or {}, variables or {})
    capabilities = driver.capabilities(unit.spec)
    can_plan = Capability.PLAN in capabilities
    problems = planning_problems(cast(Plans, driver), unit, trial) if can_plan else []
    outcome, new_problems = _check_execution(driver, unit, trial)
    problems += new_problems
    if not isinstance(outcome, Succeeded):
        return tuple(problems)
    receipt = ReceiptFacts(outcome.outputs, outcome.artifacts)
    if Capability.INSPECT in capabilities:
        problems += _inspection_problems(cast(Inspects, driver), unit, trial, outcome)
    if Capability.VERIFY in capabilities:
        problems += _verification_problems(cast(Verifies, driver), unit, trial, receipt)
    if can_plan and Capability.TEARDOWN in capabilities:
        problems += teardown_planning_problems(cast(Plans, driver), unit, trial, receipt)
    if Capability.TEARDOWN in capabilities:
        problems += _teardown_problems(cast(TearsDown, driver), unit, trial, receipt)
    return tuple(problems)


def interruption_problems(
    driver: Driver,
    unit: ResolvedUnit,
    checkout: Path,
    checkouts: Mapping[str, Path] | None = None,
    variables: Mapping[str, str] | None = None,
    tried: Callable[[str, ToolFault], bool] = lambda _step, _fault: True,
) -> tuple[str, ...]:
    """Interrupt every tool call by timeout, cancellation, kill and start failure, and return the problems found.

    The driver must not report success, a plan or the absence of drift, and its recovery policy must work. Success is
    accepted if verification confirms it, as when only a cleanup tool was interrupted.

    The unit is executed and torn down many times, each in a new copy of its checkout. For slow tools, select fewer
    combinations of step and fault with `tried`, as in `tried=lambda step, fault: step == "execute"`.
    """
    return tuple(check_interruptions(driver, unit, Trial(checkout, checkouts or {}, variables or {}), tried))


def secret_problems(
    driver: Driver,
    unit: ResolvedUnit,
    checkout: Path,
    secrets: Mapping[str, str],
    checkouts: Mapping[str, Path] | None = None,
    variables: Mapping[str, str] | None = None,
) -> tuple[str, ...]:
    """Run every supported operation and report leaks of secrets and sensitive outputs.

    `secrets` are passed as environment variables, and the unit should use them.
    """
    return tuple(find_secret_leaks(driver, unit, Trial(checkout, checkouts or {}, variables or {}, secrets)))


def _check_execution(driver: Driver, unit: ResolvedUnit, trial: Trial) -> tuple[Outcome, list[str]]:
    outcome, problems = trial.run(lambda context: execute(driver, unit, context))
    match outcome:
        case Failed():
            problems.append(f"failed: {outcome.message}")
        case Uncertain():
            problems.append(f"is uncertain: {outcome.reason}")
        case AwaitingApproval():
            problems.append("returns AwaitingApproval although `approved_digest` is None")
    return outcome, problems


def _inspection_problems(driver: Inspects, unit: ResolvedUnit, trial: Trial, applied: Succeeded) -> list[str]:
    no_receipt = ReceiptFacts()
    outcome, problems = trial.run(lambda context: inspect(driver, unit, context, no_receipt))
    match outcome:
        case Succeeded() if outcome.outputs != applied.outputs:
            problems.append(
                f"returns outputs {dict(outcome.outputs)} from inspect, but {dict(applied.outputs)} from execute"
            )
        case NotApplied():
            problems.append("returns NotApplied after a successful execution")
        case Unknown():
            problems.append(f"returns Unknown after a successful execution: {outcome.reason}")
    problems += trial.cancelled(
        lambda context: driver.inspect(unit, context, no_receipt),
        outcomes=(Succeeded, NotApplied, Unknown),
        during=" during inspect",
    )
    return problems


def _verification_problems(driver: Verifies, unit: ResolvedUnit, trial: Trial, receipt: ReceiptFacts) -> list[str]:
    outcome, problems = trial.run(lambda context: verify(driver, unit, context, receipt))
    match outcome:
        case Verified(drifted=True):
            problems.append(f"reports drift after a successful execution: {outcome.detail}")
        case Verified(attestations=results) if declared_names(unit.spec) and AttestationResult.FAIL in results.values():
            problems.append(f"reports a failed attestation after a successful execution: {dict(results)}")
        case Failed():
            problems.append(f"failed to verify: {outcome.message}")
    problems += trial.cancelled(
        lambda context: driver.verify(unit, context, receipt), outcomes=(Verified, Failed), during=" during verify"
    )
    return problems


def _teardown_problems(driver: TearsDown, unit: ResolvedUnit, trial: Trial, receipt: ReceiptFacts) -> list[str]:
    options = TeardownOrder()
    problems = trial.cancelled(
        lambda context: driver.teardown(unit, context, receipt, options),
        outcomes=(Removed, Waiting, Failed, Uncertain),
        during=" during teardown",
    )
    outcome, new_problems = _check_teardown(driver, unit, trial, receipt, options)
    problems += new_problems
    if isinstance(outcome, Waiting):
        return problems + _wait_problems(driver, unit, trial, receipt, outcome)
    if isinstance(outcome, Removed) and driver.teardown_recovery(unit.spec) is RecoveryPolicy.CONVERGE:
        repeated, _ = _check_teardown(driver, unit, trial, receipt, options)
        if not isinstance(repeated, Removed):
            problems.append(f"has teardown recovery policy converge, but a second teardown returns {repeated!r}")
    return problems


def _wait_problems(
    driver: TearsDown, unit: ResolvedUnit, trial: Trial, receipt: ReceiptFacts, waiting: Waiting
) -> list[str]:
    """Check that a waiting teardown can be resumed, and that an operator can end the wait."""
    outcome, problems = _check_teardown(driver, unit, trial, receipt, TeardownOrder(waiting.progress))
    if not isinstance(outcome, Waiting):
        return problems
    ways_to_end_wait = {
        "confirm_removed": TeardownOrder(outcome.progress, confirm_removed=True),
        "allow_incomplete": TeardownOrder(outcome.progress, allow_incomplete=True),
    }
    for flag, options in ways_to_end_wait.items():
        final, new_problems = _check_teardown(driver, unit, trial, receipt, options)
        problems += new_problems
        if isinstance(final, Waiting):
            problems.append(f"returns Waiting although {flag} is set")
    return problems


def _check_teardown(
    driver: TearsDown, unit: ResolvedUnit, trial: Trial, receipt: ReceiptFacts, options: TeardownOrder
) -> tuple[TeardownOutcome, list[str]]:
    outcome, problems = trial.run(lambda context: tear_down(driver, unit, context, receipt, options))
    match outcome:
        case Failed():
            problems.append(f"failed to tear down: {outcome.message}")
        case Uncertain():
            problems.append(f"returns Uncertain from teardown: {outcome.reason}")
    return outcome, problems
