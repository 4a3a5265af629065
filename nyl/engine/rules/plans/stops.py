"""Decide whether a unit may apply its plan.

Suppose that a person reviews a plan that resizes `db`, and passes it to `nyl reconcile --plan`. The run plans `db`
again before it applies anything. If that fresh plan, `planned`, also deletes a disk, `check_change` returns a `Stop`,
which says why the unit waits. The execution then ends with the outcome `LimitExceeded`.

The unit's `Permission` has its approval (`--approve db=DIGEST`) and these limits, which `check_change` checks:

    ceiling                      --plan: the reviewed plan, with its `digest` and its execution `key`
    destruction_needs_showing    --shown pr.json: only the destructions that this plan file shows are allowed
    loss_guard                   --no-destroy, a rollback or `confirm`: a loss of data needs an approval by digest
    known_states                 the same, for a --local run in an outdated clone
    destruction_needs_approval   `when: destructive`: a destruction needs an approval, with or without a digest
    losses_need_showing          the GitHub Action: a loss of data needs a plan that a person saw, or their digest

A script is *varying* if its `plan` step prints different text each time. A digest of that text would never match again,
so the script reports its execution key as its change digest. `planned.digest == ceiling.key` detects such a script.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from nyl.core.sentences import Clauses, Sentence
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.stops import NEW_DIGEST, Cause, NeededOptions, Stop
from nyl.engine.model.traits import Losses
from nyl.engine.rules.plans.ceilings import (
    Ceiling,
    describe_excess,
    describe_extra_changes,
    destructions_and_invocations,
    differing_attributes,
    differing_pointers_by_address,
)
from nyl.engine.rules.plans.permissions import Permission, outline_digest
from nyl.engine.rules.plans.volumes import loss_text
from nyl.units.outcomes import AwaitingApproval, Planned, ResourceAction, ResourceChange
lazy from nyl.engine.model.policies import PolicyResult
lazy from nyl.engine.rules.plans.lost_resources import losses_among, lost_resources, unlisted_losses
lazy from nyl.engine.rules.plans.policies import waiver_reason

NOT_REVIEWED = "not covered by the reviewed plan"
UNSEEN_TEARDOWN = "no one has seen its teardown"
_UNKNOWN_STATE = "Terraform's state may have changed since this clone's last pull (--local)"
_APPROVAL_OF_PLAN = NeededOptions(approval=True, has_plan=True)


def check_change(planned: Planned, permission: Permission, policies: Sequence[PolicyResult] = ()) -> Stop | None:
    """Return why a plan must not be applied, or None.

    `policies` are the results of the plan's policy checks. A failed check may need a *waiver*, an approval by digest.
    """
    # An approval may have the plan's outline digest. Replace it, so that the checks compare only `planned.digest`.
    permission = permission.with_change_digest(planned, policies)
    first_stop = next(_stops_in_order(planned, permission), None)
    # An unseen loss comes last, because the Action answers it with requests and another pass, which lift no other stop.
    stop = _with_waiver(first_stop, policies) or _unseen_loss_stop(planned, permission)
    if stop is None or not stop.needs_consent or not _may_be_due_to_unstable_value(planned, permission):
        return stop
    # If a value differs in each plan, no approval of the change digest can match. Offer to approve the plan's outline.
    return replace(
        stop,
        plan_may_vary=True,
        outline_digest=outline_digest(planned, policies),
        differing_attributes=differing_attributes(planned, permission.ceiling),
    )


def _stops_in_order(planned: Planned, permission: Permission) -> Iterator[Stop]:
    """Yield the stops that apply, starting with the one that no approval lifts."""
    ceiling = permission.ceiling
    approved_digest = _approved_digest(planned, permission)
    is_approved_by_digest = approved_digest == planned.digest
    # If the branch has a newer commit, this run must not destroy resources, because that commit may still need them.
    if ceiling.newer_commit_message and (destroyed := _destroyed_resources(planned)):
        yield Stop(Cause.NEWER_COMMIT, f"it would {destroyed}, so {ceiling.newer_commit_message}")
    # An approval with this plan's digest lets it exceed the ceiling.
    if not is_approved_by_digest and (excess := describe_excess(planned, ceiling)):
        yield _unreviewed_stop(Cause.OUTSIDE_PLAN, excess, planned, ceiling)
    if permission.destruction_needs_showing and (unseen := _describe_unseen(planned, permission)):
        yield _unreviewed_stop(Cause.UNSEEN, unseen, planned, ceiling)
    # If no digest was approved, a plan that can lose data may have to wait. If one was, the plan must have that digest.
    if approved_digest is None:
        yield from _losses_without_digest(planned, permission)
    elif not is_approved_by_digest:
        yield plan_differs(planned.digest)
    if permission.destruction_needs_approval and (why := destruction_reason(planned)):
        yield Stop(Cause.DESTRUCTIVE, why, _APPROVAL_OF_PLAN)


def _approved_digest(planned: Planned, permission: Permission) -> str | None:
    """Return the approved digest, as from `--approve db=DIGEST`, or None if the plan is not approved by digest."""
    if _is_varying_script_covered_by_review(planned, permission):
        return planned.digest  # The review counts as an approval of this plan.
    approval = permission.approval
    if approval is None:
        return None
    # If CI copied the digest from a plan that no person saw, a mismatch does not stop the unit, because no one relied
    # on that plan's values. The unit is then checked as if no digest had been approved.
    if permission.ceiling.ignores_copied_digest and not approval.by_person and approval.digest != planned.digest:
        return None
    return approval.digest


def _is_varying_script_covered_by_review(planned: Planned, permission: Permission) -> bool:
    approval = permission.approval
    # If a person passed a digest to --approve, that digest decides, and the review cannot replace it.
    if approval is not None and approval.by_person and approval.digest is not None:
        return False
    # Otherwise the review covers a varying script whose key is unchanged, unless its approval has `bind: plan`.
    return permission.ceiling.accepts_key and planned.digest == permission.ceiling.key


def _unreviewed_stop(cause: Cause, why: str, planned: Planned, ceiling: Ceiling) -> Stop:
    is_varying_script = planned.digest == ceiling.key
    if cause is Cause.OUTSIDE_PLAN and is_varying_script:
        why = "the `plan` step prints different text each time, so approve the digest of the unit's inputs"
    elif ceiling.digest not in (None, planned.digest):  # The reviewed plan has another digest.
        reviewed_hex = str(ceiling.digest).partition(":")[2]
        why += f"; the reviewed digest began with {reviewed_hex[:12]}"
    text = with_new_digest(f"{NOT_REVIEWED}: {why}", planned.digest)
    return Stop(cause, text, _APPROVAL_OF_PLAN)


def _describe_unseen(planned: Planned, permission: Permission) -> str:
    """Describe the teardown, destructions or invoked actions that no plan from --shown has, or return ""."""
    shown = permission.shown
    if any(seen.digest == planned.digest for seen in shown):
        return ""
    if permission.is_teardown and not any(seen.teardown for seen in shown):
        return UNSEEN_TEARDOWN
    if planned.resources is None:
        unseen = enumerated(planned.destructions or ())
    else:
        shown_changes = (change for seen in shown for change in seen.resources)
        unseen = describe_extra_changes(destructions_and_invocations(planned.resources), shown_changes)
    return f"no one has seen that it would {unseen}" if unseen else ""


def _unseen_loss_stop(planned: Planned, permission: Permission) -> Stop | None:
    lost = _describe_unseen_losses(planned, permission)
    if not lost:
        return None
    return Stop(Cause.UNSEEN, f"it would {lost}, which can lose data and needs a review", _APPROVAL_OF_PLAN)


def _describe_unseen_losses(planned: Planned, permission: Permission) -> str:
    """Describe the losses of data that no shown plan has, or return ""."""
    if not permission.losses_need_showing or permission.is_approved_by_person(planned):
        return ""
    shown = permission.shown
    if any(seen.digest == planned.digest for seen in shown):
        return ""
    if planned.resources is None:
        return _describe_losses(planned)
    shown_changes = (change for seen in shown for change in seen.resources)
    return describe_extra_changes(losses_among(permission.losses, planned.resources), shown_changes)


def _losses_without_digest(planned: Planned, permission: Permission) -> Iterator[Stop]:
    """Yield the stops for changes that can lose data or a newer deployment. Only the plan's digest avoids them."""
    guard = permission.loss_guard
    if guard and (volumes := permission.guarded_volumes(planned)):
        yield Stop(guard.cause, f"it would {loss_text(volumes)}", _APPROVAL_OF_PLAN)
    if doubtful := _describe_changes_to_unknown_state(planned, permission):
        yield Stop(Cause.OUTDATED_CLONE, f"it would {doubtful}, and {_UNKNOWN_STATE}", _APPROVAL_OF_PLAN)
    if guard and permission.losses is Losses.RESOURCES and (lost := _describe_losses(planned)):
        why = "and the run has --no-destroy" if guard.is_from_option else "which can lose data"
        yield Stop(guard.cause, f"it would {lost}, {why}", _APPROVAL_OF_PLAN)


def _describe_changes_to_unknown_state(planned: Planned, permission: Permission) -> str:
    """Describe the changes with which a --local run may undo a deployment that its clone has not seen, or return ""."""
    if not _has_unknown_state(planned, permission):
        return ""
    losses = lost_resources(planned.resources or ())
    if not _stops_any_change(planned, permission):
        return enumerated(losses)
    # Losses come first, because a long list is shortened.
    return enumerated(dict.fromkeys((*losses, *(planned.resources or ()))))


def stop_if_changed(planned: Planned, permission: Permission | None) -> Stop | None:
    """Return the stop that any resource change would meet, for a provisional plan whose inputs may still change."""
    if permission is None or not _stops_any_change(planned, permission):
        return None
    why = f"any change to its resources waits for an approval, because {_UNKNOWN_STATE}"
    return Stop(Cause.OUTDATED_CLONE, why, _APPROVAL_OF_PLAN)


def _has_unknown_state(planned: Planned, permission: Permission) -> bool:
    return permission.known_states is not None and planned.state_version not in permission.known_states


def _stops_any_change(planned: Planned, permission: Permission) -> bool:
    # An empty state has no version, and shows that no one has deployed the unit.
    is_deployed = bool(planned.state_version)
    return permission.unknown_state_stops_all and is_deployed and _has_unknown_state(planned, permission)


def _describe_losses(planned: Planned) -> str:
    if unlisted := unlisted_losses(planned):
        return f"delete or replace {enumerated(unlisted)}"
    return enumerated(lost_resources(planned.resources or ()))


def plan_differs(digest: str) -> Stop:
    """Return the stop for a plan with another digest than the approved one."""
    return Stop(Cause.PLAN_DIFFERS, digest_mismatch_reason(digest), _APPROVAL_OF_PLAN, plan_may_vary=True)


def digest_mismatch_reason(digest: str) -> str:
    """Describe a mismatch between the planned and the approved change."""
    return with_new_digest("the planned change differs from the approved one", digest)


def with_new_digest(reason: str, digest: str) -> str:
    """Add the digest that would approve a stopped plan, as a clause that a report can omit."""
    return Clauses(reason, Sentence(NEW_DIGEST, digest))


def destruction_reason(planned: Planned) -> str:
    """Return why `approval.when: destructive` requires approval for a plan, or ""."""
    why = _destroyed_resources(planned)
    has_only_text = planned.resources is None and planned.destructions is None
    if has_only_text and planned.text.strip():
        why = "its plan does not list resource actions and may be destructive"
    return f"it needs an approval (when: destructive): {why}" if why else ""


def _destroyed_resources(planned: Planned) -> str:
    """Describe a plan's deletions and replacements. A driver that lists no `resources` may report `destructions`."""
    if planned.resources is None:
        return enumerated(planned.destructions or ())
    return enumerated(change for change in planned.resources if change.is_destructive)


def _with_waiver(stop: Stop | None, policies: Sequence[PolicyResult]) -> Stop | None:
    if not policies:
        return stop
    waiver = waiver_reason(policies)
    if stop is not None:
        return replace(stop, text=Clauses(stop.text, waiver))
    return Stop(Cause.POLICY_WAIVER, waiver, _APPROVAL_OF_PLAN) if waiver else None


def _may_be_due_to_unstable_value(planned: Planned, permission: Permission) -> bool:
    """Return whether a value that differs in every run, such as a timestamp, could explain why the plan stopped."""
    ceiling = permission.ceiling
    differs_from_approval = _approved_digest(planned, permission) not in (None, planned.digest)
    if differs_from_approval or differing_pointers_by_address(planned, ceiling, ceiling.values):
        return True
    # The digest also covers values that are not compared above, such as a timestamp in a script's plan or in a deleted
    # object. If the digest differs although the plan has no new action, such a value may have changed.
    has_other_digest = ceiling.digest not in (None, planned.digest)
    return has_other_digest and _actions(planned.resources).issubset(_actions(ceiling.resources))


def _actions(changes: Iterable[ResourceChange] | None) -> set[tuple[str, ResourceAction]]:
    return {change.as_displayed for change in changes or ()}


@dataclass(frozen=True)
class LimitExceeded(AwaitingApproval):
    """The outcome of an execution whose plan was stopped. It is returned, not raised, and carries the stop's fields."""

    reason: str
    planned: Planned | None = None
    cause: Cause = Cause.PLAN_DIFFERS
    plan_may_vary: bool = True
    """Whether a value that differs in each plan, such as a timestamp, could explain the stop."""
    outline_digest: str = ""
    differing_attributes: tuple[str, ...] = ()

    @property
    def stop(self) -> Stop:
        """The outcome as a `Stop`. Approving the plan lifts it, unless the cause is a newer commit."""
        lifted_by = None if self.cause is Cause.NEWER_COMMIT else _APPROVAL_OF_PLAN
        return self.with_outline(Stop(self.cause, self.reason, lifted_by))

    def with_outline(self, stop: Stop) -> Stop:
        """Copy the outline digest and the differing attributes to a stop, so that reports can offer that approval."""
        return replace(
            stop,
            plan_may_vary=self.plan_may_vary,
            outline_digest=self.outline_digest,
            differing_attributes=self.differing_attributes,
        )
