"""Check that a driver's plan is repeatable and has no side effects, and that an unapproved change is not applied.

Each problem is a phrase about the driver, such as "its plan modifies the checkout". `trial.run` calls the driver with a
new context, and returns the outcome and any problems that it noticed. `trial.cancelled` calls it in a cancelled run,
and reports a problem unless the outcome has one of the given types.
"""

import hashlib
import json
from collections.abc import Callable, Iterator
from pathlib import Path

from nyl.units.conformance.trials import Trial
from nyl.units.context import UnitContext
from nyl.units.driver import Capability, Plans, ReceiptFacts, ResolvedUnit, TeardownOrder
from nyl.units.execution import execute, plan, plan_teardown, tear_down
from nyl.units.outcomes import AwaitingApproval, Failed, Outcome, Planned, PlanOutcome, TeardownOutcome

_UNMATCHED_DIGEST = "sha256:" + "0" * 64


def planning_problems(driver: Plans, unit: ResolvedUnit, trial: Trial) -> list[str]:
    """Plan a unit in a cancelled run, plan it normally, and then execute it with an approval for another change."""
    no_receipt = ReceiptFacts()

    def run_plan(context: UnitContext) -> PlanOutcome:
        return plan(driver, unit, context, no_receipt)

    def apply(context: UnitContext) -> Outcome:
        return execute(driver, unit, context)

    cancellation_problems = trial.cancelled(
        lambda context: driver.plan(unit, context, no_receipt), (Planned, Failed), " during plan"
    )
    return cancellation_problems + _plan_and_approval_problems("plan", driver, unit, trial, run_plan, apply)


def teardown_planning_problems(driver: Plans, unit: ResolvedUnit, trial: Trial, receipt: ReceiptFacts) -> list[str]:
    """Apply the checks of `planning_problems` to an executed unit's teardown."""

    def run_plan(context: UnitContext) -> PlanOutcome:
        return plan_teardown(driver, unit, context, receipt)

    def apply(context: UnitContext) -> TeardownOutcome:
        return tear_down(driver, unit, context, receipt, TeardownOrder())

    cancellation_problems = trial.cancelled(
        lambda context: driver.plan_teardown(unit, context, receipt), (Planned, Failed), " during plan_teardown"
    )
    return cancellation_problems + _plan_and_approval_problems("teardown plan", driver, unit, trial, run_plan, apply)


def _plan_and_approval_problems(
    label: str,
    driver: Plans,
    unit: ResolvedUnit,
    trial: Trial,
    run_plan: Callable[[UnitContext], PlanOutcome],
    apply: Callable[[UnitContext], object],
) -> list[str]:
    """Plan twice, then call `apply` with an approval for another change. `label` is "plan" or "teardown plan"."""
    before = _file_digests(trial.checkout)
    planned, problems = trial.run(run_plan)
    if isinstance(planned, Failed):
        return [*problems, f"its {label} failed: {planned.message}"]
    again, _ = trial.run(run_plan)
    if again != planned:
        problems.append(f"its {label} differs between calls")
    if _file_digests(trial.checkout) != before:
        problems.append(f"its {label} modifies the checkout")
    if Capability.DIGEST not in driver.capabilities(unit.spec):
        return problems
    outcome, _ = trial.run(apply, approved_digest=_UNMATCHED_DIGEST)
    if outcome != AwaitingApproval(planned.digest):
        problems.append(
            f"returns {outcome!r} for an unapproved change instead of AwaitingApproval with the digest of its {label}"
        )
    elif _file_digests(trial.checkout) != before:
        problems.append(f"modifies the checkout although its {label} was not approved")
    if Capability.POLICY in driver.capabilities(unit.spec):
        problems += _document_problems(label, trial, planned, apply)
    return problems


def _document_problems(
    label: str, trial: Trial, planned: Planned, apply: Callable[[UnitContext], object]
) -> Iterator[str]:
    """Check the documents that policies would read, in `nyl plan` and before the change is applied."""
    documents = {f"its {label}": planned.document}

    def record_and_stop(submitted: Planned, _text: Callable[[], str | Failed] | None) -> AwaitingApproval:
        documents[f"the {label} passed to context.confirm"] = submitted.document
        return AwaitingApproval(submitted.digest)

    def apply_until_confirmation(context: UnitContext) -> object:
        # `context.confirm` calls this with the plan that the driver is about to apply.
        context.check_plan = record_and_stop
        return apply(context)

    trial.run(apply_until_confirmation, approved_digest=_UNMATCHED_DIGEST)
    for place, document in documents.items():
        if not isinstance(document, bytes):
            yield f"has the capability policy, but {place} has no `document` of type bytes"
        elif not document and (planned.text or planned.resources):
            yield f"{place} has changes but an empty `document`, so no policy would check it"
        elif document and not _is_json(document):
            yield f"{place} has a `document` that is not JSON"


def _is_json(document: bytes) -> bool:
    try:
        json.loads(document)
    except ValueError:
        return False
    return True


def _file_digests(directory: Path) -> dict[str, str]:
    return {
        str(path.relative_to(directory)): hashlib.sha256(path.read_bytes()).hexdigest()
        for path in sorted(directory.rglob("*"))
        if path.is_file()
    }
