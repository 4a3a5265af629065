"""Check a unit's plan against the run's limits and the policies, and apply it only if both allow that.

Suppose that a run has --no-destroy, and the plan of `db` deletes a disk. `db` then changes nothing and awaits approval,
and the report shows the plan and the reason. If a policy denies the plan, `db` fails instead.

Some drivers submit their plan to nyl before their first effect, and wait for the answer. For all others, nyl first
requests a separate plan, and then allows only a change with the same digest.

The run's limits are a `Permission`. If a plan exceeds them, `check_change` returns the reason as a `Stop`. The unit's
outcome is then `LimitExceeded`, a subclass of `AwaitingApproval` that adds the reason and the plan.
"""

from collections.abc import Callable

from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.stops import Stop
from nyl.engine.rules.plans.ceilings import differing_attributes
from nyl.engine.rules.plans.permissions import Permission
from nyl.engine.rules.plans.stops import LimitExceeded, check_change, with_new_digest
from nyl.engine.rules.plans.volumes import removal_warnings
from nyl.units.context import UnitContext, reset_checkout
from nyl.units.driver import ResolvedUnit
from nyl.units.outcomes import AwaitingApproval, Failed, FailureCategory, Planned, PlanOutcome, Removed, Succeeded
lazy from nyl.engine.execution.drivers.policies import PolicyCheck
lazy from nyl.units.execution import sanitized_plan


def apply_with_submitted_plan[OutcomeT](
    permission: Permission,
    context: UnitContext,
    unit: ResolvedUnit,
    apply: Callable[[], OutcomeT],
    policies: PolicyCheck | None,
) -> OutcomeT | AwaitingApproval:
    """Run the driver with `apply`. The driver submits its plan to `context.check_plan`, which this function sets."""
    has_limits_or_policies = permission.needs_plan or permission.approved_digest or policies
    if not has_limits_or_policies:
        return apply()
    # The driver's outcome does not include its plan, so `check` saves its results in these lists for the report.
    stopped_outcomes: list[LimitExceeded] = []
    permitted_plans: list[Planned] = []

    def check(submitted: Planned, render_text: Callable[[], str | Failed] | None) -> Failed | AwaitingApproval | None:
        """Return None to let the driver apply the plan, or else the outcome with which it must stop."""
        planned = sanitized_plan(unit, context, lambda: submitted)  # validates it and masks secrets
        if isinstance(planned, Failed):
            return replace(planned, started=False)
        failure_or_stop = _failure_or_stop(permission, planned, context, policies)
        if failure_or_stop is None:
            permitted_plans.append(planned)
            context.has_approved_volumes = bool(permission.guarded_volumes(planned))
            _log_differing_values(planned, permission, context)
            return None
        if isinstance(failure_or_stop, Failed):
            return failure_or_stop
        # The plan's text is rendered only now, for the person who has to approve it.
        shown = _with_text(unit, context, submitted, render_text) or planned
        if isinstance(shown, Failed):
            return replace(shown, started=False)
        stopped_outcomes.append(_stopped_outcome(failure_or_stop, shown, context))
        return AwaitingApproval(planned.digest)

    context.check_plan = check
    context.checks_only_losses = permission.stops_only_losses and policies is None
    context.may_move_volumes = permission.allows_moves
    outcome = apply()
    if stopped_outcomes and isinstance(outcome, AwaitingApproval):
        return stopped_outcomes[-1]
    # With --no-destroy, a unit that publishes Kubernetes manifests warns about removed objects.
    if permission.lists_removals and permitted_plans and isinstance(outcome, Succeeded):
        context.warnings.extend(removal_warnings(unit.environment, unit.name, permitted_plans[-1].resources or ()))
    # The audit record shows whether the approval covered only the plan's outline.
    if isinstance(outcome, Succeeded | Removed) and any(map(permission.is_by_outline, permitted_plans)):
        return replace(outcome, by_outline=True)
    return outcome


def apply_after_separate_plan[OutcomeT](
    permission: Permission,
    context: UnitContext,
    plan: Callable[[], PlanOutcome],
    apply: Callable[[], OutcomeT],
    policies: PolicyCheck | None = None,
    *,
    driver_compares_digest: bool = True,
) -> OutcomeT | Failed | AwaitingApproval:
    """Call `plan`, check the result, and then call `apply`, for a driver that does not submit its plan.

    The driver finds the checked plan's digest in `context.approved_digest`, and must stop if its change differs. If the
    only limit is an approved digest, that comparison is enough, so `plan` is skipped. A driver without the capability
    `DIGEST` makes no such comparison, so nyl compares the approved digest with the result of `plan`.
    """
    must_compare_digest = permission.approved_digest is not None and not driver_compares_digest
    if not (permission.needs_plan or policies is not None or must_compare_digest):
        context.approved_digest = permission.approved_digest
        return apply()
    planned = plan()
    if isinstance(planned, Failed):
        return replace(planned, started=False)
    failure_or_stop = _failure_or_stop(permission, planned, context, policies)
    if isinstance(failure_or_stop, Failed):
        return failure_or_stop
    if failure_or_stop is not None:
        return _stopped_outcome(failure_or_stop, planned, context)
    # Files that the plan left behind must not affect the execution.
    if failed := reset_checkout(context):
        return replace(failed, started=False)
    context.approved_digest = planned.digest
    outcome = apply()
    if isinstance(outcome, AwaitingApproval):
        return LimitExceeded(outcome.digest, with_new_digest("its plan changed after it was checked", outcome.digest))
    return outcome


def _with_text(
    unit: ResolvedUnit, context: UnitContext, submitted: Planned, render_text: Callable[[], str | Failed] | None
) -> PlanOutcome | None:
    """Return a submitted plan with its text, validated and masked, or the driver's refusal to show it.

    Returns None if the driver has no `render_text`, or that function is faulty.
    """
    if not render_text:
        return None

    def with_text() -> PlanOutcome:
        text = render_text()
        return text if isinstance(text, Failed) else replace(submitted, text=text)

    planned = sanitized_plan(unit, context, with_text)
    is_faulty = isinstance(planned, Failed) and planned.category is FailureCategory.DRIVER_ERROR
    return None if is_faulty else planned


def _failure_or_stop(
    permission: Permission, planned: Planned, context: UnitContext, policies: PolicyCheck | None
) -> Failed | Stop | None:
    """Return `Failed` if a policy rejects the plan, a `Stop` if it needs an approval, or None if it may be applied."""
    if policies is None:
        return check_change(planned, permission, ())
    results = policies.enforce(planned, context, permission)
    if isinstance(results, Failed):
        return results
    return check_change(planned, permission, results)


def _log_differing_values(planned: Planned, permission: Permission, context: UnitContext) -> None:
    """Log the attributes whose values differ from the plan that a person has reviewed (`permission.ceiling`)."""
    if attributes := differing_attributes(planned, permission.ceiling):
        context.sink(context.masker.mask(f"nyl: these values differ from the earlier plan: {enumerated(attributes)}"))


def _stopped_outcome(stop: Stop, planned: Planned, context: UnitContext) -> LimitExceeded:
    return LimitExceeded(
        digest=planned.digest,
        reason=stop.text,
        planned=replace(planned, document=None),  # the tool's JSON plan is not masked, so no report may have it
        cause=stop.cause,
        plan_may_vary=stop.plan_may_vary,
        outline_digest=stop.outline_digest,
        differing_attributes=tuple(map(context.masker.mask, stop.differing_attributes)),  # a map's key can be a secret
    )
