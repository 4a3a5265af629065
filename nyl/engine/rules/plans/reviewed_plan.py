"""Compare a unit with the plan that was reviewed, before the unit starts.

Suppose that a person reviews a plan file in which `db` updates one resource, and passes it to `nyl reconcile --plan`.
If the files of `db` have changed since, it is refused. Otherwise it starts with a `Permission`, against which
`stops.py` checks the driver's fresh plan. The permission's `Ceiling` is the most that the plan may do, here that
one update. Each of its `consents` is a change that a person was shown or has approved.

`run/reviews.py` builds each unit's `ReviewDecision` in this order:

1. `review_execution` or `review_deletion` refuses the unit, or sets the ceiling from its entry in the plan file.
2. For an execution, `allow_updates_after_producers` and then `allow_other_values` may raise that ceiling.
3. The decision's own methods, or `limit_teardown_to_shown`, add the limits of other options, such as --shown.

A unit's "own inputs" are its spec and files, without the values from its producers. The plan file sets a ceiling only
if the driver can plan the execution (`has_plan`), or reports the digest of a teardown's plan (`reports_digest`).
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Annotated, Any

import msgspec
from msgspec import Struct

from nyl.core.canonical import digest
from nyl.core.sentences import REASON, Phrase, Sentence, command, phrased
from nyl.core.structs import replace
from nyl.engine.model.results import Action, LeavingEffect, UnitReport
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.model.traits import Losses
from nyl.engine.rules.keys.dependency_runs import outputs_run
from nyl.engine.rules.plans.ceilings import Ceiling, destructions_and_invocations
from nyl.engine.rules.plans.permissions import LossGuard, Permission, SeenPlan
from nyl.engine.rules.plans.stops import NOT_REVIEWED, UNSEEN_TEARDOWN
from nyl.project.units import UnitAddress
from nyl.state.model.documents import DesiredUnit, Receipt
from nyl.units.outcomes import ResourceChange, ResourceValues

Sha256Digest = Annotated[str, msgspec.Meta(pattern=r"^sha256:[0-9a-f]{64}\Z")]

_HashOwnInputs = Callable[[Mapping[str, Any] | None], str | None]
"""Returns the digest of a unit's own inputs, or None if that fails.

A unit may have a "fingerprint", a program whose output is one of its own inputs. Pass the producers' values, by JSON
pointer, to run that program with them. With None, it does not run, and the commit's tree ID stands in for its output.
"""


class _Preview(Struct, frozen=True, rename="camel"):
    """What a unit's provisional plan assumed about its producers. A pointer locates a reference in the spec."""

    fingerprint_values: Mapping[str, Any] | None = None
    """The values, by pointer, that the unit's fingerprint ran with."""
    provisional_values: Mapping[str, str | None] = {}
    """The digest of each assumed value, or None for an unknown one, by pointer."""
    outputs_runs: Mapping[str, str | None] = {}
    """For each Terraform producer that may run first, the run that last changed its outputs, or None if it is new."""


class ReviewedUnit(Struct, frozen=True, rename="camel"):
    """A unit's entry in a plan file."""

    kind: str
    action: Action
    execution_key: Sha256Digest | None = None
    change_digest: Sha256Digest | None = None
    inputs_digest: Sha256Digest | None = None
    """A digest that must still match, or the unit is refused. What it covers depends on the entry:

    * For a unit with `may_run`, its own inputs (`_review_provisional`).
    * For any other execution, its spec (`review_execution`).
    * For a deletion, its incarnation and execution key (`review_deletion`).
    """
    resources: tuple[ResourceChange, ...] | None = None
    may_run: bool = False
    """Whether the unit waited for producers that the same run executes. Its plan, if any, is provisional."""
    preview: _Preview = _Preview()
    plan_error: str | None = None
    own_inputs_digest: Sha256Digest | None = None
    """An execution's own inputs. If they still match, only the producers' values can have changed its key."""
    resource_values: ResourceValues | None = None


class ReviewedPlan(Struct, frozen=True):
    """One environment's part of a plan file, and the digest of the whole file."""

    digest: str
    units: Mapping[str, ReviewedUnit]
    removes_hotfix: bool = False
    """Whether the plan warned with NYL-SOURCE-OVERRIDE-ENDED."""
    replaces: str | None = None
    """The commit that was deployed when the plan was made. None without a recorded override or --source."""
    is_unattended: bool = False
    """Whether it is known that no person saw the plan."""


class ShownUnit(Struct, frozen=True, omit_defaults=True, rename="camel"):
    """The destructive part of a unit's plan that a person saw, as in a pull request. --shown reads this format."""

    action: str = Action.EXECUTE.value
    resources: tuple[ResourceChange, ...] = ()
    change_digest: Sha256Digest | None = None
    """Identifies a destructive plan that does not list its resources."""

    @classmethod
    def of(cls, unit: UnitReport) -> ShownUnit:
        """Return all destructive changes of a planned unit."""
        action = Action.TEARDOWN if unit.verdict is Action.TEARDOWN else Action.EXECUTE
        destroys_without_addresses = bool(unit.destructions) and unit.resources is None
        return cls(
            action=action.value,
            resources=destructions_and_invocations(unit.resources or ()),
            change_digest=unit.change_digest if destroys_without_addresses else None,
        )

    @property
    def consent(self) -> SeenPlan:
        """What a person accepts by seeing these changes."""
        return SeenPlan(digest=self.change_digest, resources=self.resources, teardown=self.action == Action.TEARDOWN)

    def __or__(self, other: ShownUnit) -> ShownUnit:
        """Combine the changes of both. A teardown outranks an execution, and only the first digest is kept."""
        return ShownUnit(
            self.action if self.action == Action.TEARDOWN else other.action,
            tuple(dict.fromkeys((*self.resources, *other.resources))),
            self.change_digest or other.change_digest,
        )

    def covers(self, other: ShownUnit) -> bool:
        """Return whether this includes every change of `other`."""
        combined = self | other
        # The combination drops a second digest, so compare that separately.
        return combined == self and other.change_digest in (None, self.change_digest)


class ReviewDecision(Struct, frozen=True):
    """The reason that a unit must not start, or else the permission for its plan."""

    refusal: str = ""
    limit: Permission | None = None
    """None permits any plan."""
    cause: Cause = Cause.OUTSIDE_PLAN
    lifted_by: NeededOptions | None = None
    """The options with which another reconcile can overcome the refusal, or None if none can."""

    @classmethod
    def of(cls, stop: Stop) -> ReviewDecision:
        """Return the decision that stops a unit."""
        return cls(refusal=stop.text, cause=stop.cause, lifted_by=stop.lifted_by)

    @property
    def stop(self) -> Stop | None:
        """The refusal, if any."""
        if not self.refusal:
            return None
        return Stop(self.cause, self.refusal, self.lifted_by)

    def limited_to_shown(self, shown: Sequence[SeenPlan], *, is_teardown: bool = False) -> ReviewDecision:
        """For --shown: permit only the destructive changes that a person saw."""
        limit = self.limit or Permission()
        limit = replace(limit, consents=tuple(shown), destruction_needs_showing=True, is_teardown=is_teardown)
        return replace(self, limit=limit)

    def with_seen_losses(self, shown: Sequence[SeenPlan], losses: Losses) -> ReviewDecision:
        """For the GitHub Action: permit a change that can lose data only if a person saw it."""
        limit = replace(self.limit or Permission(), consents=tuple(shown), losses_need_showing=True, losses=losses)
        return replace(self, limit=limit)

    def guarding(self, guard: LossGuard, losses: Losses) -> ReviewDecision:
        """For --no-destroy, a rollback or `confirm`: permit one of the `losses` only if its digest is approved."""
        limit = replace(self.limit or Permission(), loss_guard=guard, losses=losses)
        return replace(self, limit=limit)

    def with_known_states(self, versions: frozenset[str], *, stops_all: bool = False) -> ReviewDecision:
        """For --local: require a digest for deletions unless Terraform's state is one of the `versions`.

        With `stops_all`, every other change to a resource needs it too.
        """
        limit = replace(self.limit or Permission(), known_states=versions, unknown_state_stops_all=stops_all)
        return replace(self, limit=limit)

    def without_destruction(self, explanation: str) -> ReviewDecision:
        """For a run that is behind its branch: forbid destroying a resource, which the newer commit may still need."""
        limit = self.limit or Permission()
        return replace(self, limit=replace(limit, ceiling=replace(limit.ceiling, newer_commit_message=explanation)))


def review_execution(
    entry: ReviewedUnit | None,
    kind: str,
    key: str,
    own_inputs: _HashOwnInputs,
    *,
    has_plan: bool,
    spec_digest: str | None = None,
    references: Mapping[str, Any] | None = None,
    accepts_key: bool = False,
) -> ReviewDecision:
    """Compare an execution with its plan entry. `kind`, `key` and `spec_digest` describe the unit as it is now.

    `references` has the producers' current values by pointer. `accepts_key` is for a Command whose plan may print
    different text each time. It may then run with another change digest, if its execution key is the reviewed one.
    """
    if entry is None or entry.kind != kind:
        return _refuse("the unit is not in the plan")
    if entry.may_run:
        return _review_provisional(entry, own_inputs, references or {}, has_plan=has_plan)
    if entry.action not in (Action.EXECUTE, Action.AWAIT_APPROVAL):
        return _refuse(f"its planned action was {entry.action}")
    # The execution key does not cover the approval policy, the deletion policy or the timeout.
    planned_spec_digest = entry.inputs_digest
    if planned_spec_digest is not None and planned_spec_digest != spec_digest:
        return _refuse("its spec changed after the plan")
    if entry.execution_key != key:
        # The key may differ because a producer's value has changed. The unit may then start if its own inputs are the
        # same, and its fresh plan can be compared with the reviewed one.
        can_compare_plans = has_plan and entry.change_digest and entry.own_inputs_digest
        if not can_compare_plans:
            changed = f"its execution key changed from {entry.execution_key} to {key}"
            return _refuse(phrased(changed, "its inputs changed after the plan"))
        if entry.own_inputs_digest != own_inputs(None):
            return _refuse("its own inputs changed after the plan")
    return _allow_up_to(_planned_ceiling(entry, accepts_key=accepts_key) if has_plan else None)


def allow_updates_after_producers(
    review: ReviewDecision, entry: ReviewedUnit | None, producers: Mapping[UnitAddress, Receipt]
) -> ReviewDecision:
    """Raise the ceiling to any creation or update, if a Terraform state that the unit reads has new outputs.

    The unit's provisional plan could only read the old outputs. `producers` has the producers' latest receipts.
    """
    if entry is None or review.limit is None:
        return review
    changed = _producers_with_new_outputs(entry, producers)
    # If an output was removed, Terraform's `try()` would apply a fallback that no one has seen.
    if not changed or any(receipt.removed_output for receipt in changed):
        return review
    ceiling = replace(review.limit.ceiling, ignores_updates=True)
    return replace(review, limit=replace(review.limit, ceiling=ceiling))


def allow_other_values(
    review: ReviewDecision,
    entry: ReviewedUnit | None,
    key: str,
    producers: Mapping[UnitAddress, Receipt],
    *,
    binds_plan: bool,
) -> ReviewDecision:
    """Raise the ceiling of a Terraform plan that no person saw, so that the fresh plan only needs the same outline.

    Suppose that a CI job plans `db`, and copies the change digest to --approve. The fresh plan sets the same attributes
    to other values, so its digest differs. It is still permitted, unless the unit's approval requires the exact digest
    with `bind: plan` (`binds_plan`).
    """
    if entry is None or review.limit is None:
        return review
    # If the execution key has changed, only a plan with the same values shows that the change is harmless.
    if not entry.may_run and entry.execution_key != key:
        return review
    # A different value could be the fallback of Terraform's `try()` for a removed output.
    if any(receipt.removed_output for receipt in _producers_with_new_outputs(entry, producers)):
        return review
    ceiling = replace(review.limit.ceiling, ignores_values=True, ignores_copied_digest=not binds_plan)
    return replace(review, limit=replace(review.limit, ceiling=ceiling))


def review_deletion(
    entry: ReviewedUnit | None, document: DesiredUnit, effect: LeavingEffect, *, reports_digest: bool
) -> ReviewDecision:
    """Compare a removed unit with its plan entry. `effect` says whether it is torn down, retained or released."""
    if entry is None or entry.action.value != effect.value:
        return _refuse(f"the plan does not list the action {effect} for this unit")
    if entry.inputs_digest != incarnation_digest(document):
        return _refuse("the unit was changed or recreated after the plan")
    return _allow_up_to(_planned_ceiling(entry) if reports_digest else None)


def limit_teardown_to_shown(
    review: ReviewDecision, shown: Sequence[SeenPlan], *, reports_digest: bool
) -> ReviewDecision:
    """Allow a teardown only if a person saw it. With digests, it still starts, in order to report its plan."""
    if reports_digest:
        return review.limited_to_shown(shown, is_teardown=True)
    if review.refusal or any(consent.teardown for consent in shown):
        return review
    no_further_option = NeededOptions()  # Without a plan, there is no digest for --approve.
    return ReviewDecision.of(Stop(Cause.UNSEEN, f"{NOT_REVIEWED}: {UNSEEN_TEARDOWN}", lifted_by=no_further_option))


def incarnation_digest(document: DesiredUnit) -> str:
    """Identify the incarnation and the recorded inputs that a deletion applies to."""
    return digest([document.unit.uid, document.execution_key])


def new_plan_fix(environment: str, reapplied: str | None = None) -> str:
    """Return the fix for a unit that --plan stopped. `reapplied` is its name, if --reapply selected it."""
    plan = command("plan", environment, preview=True)
    run = command("reconcile", environment)
    if reapplied:
        # A plain deployment would not repeat the unit, and would remove a hotfix.
        plan = command("plan", environment, unit=reapplied, reapply=True)
        run = run.with_options(unit=reapplied, reapply=True, reason=REASON)
    fix = Sentence("review a new plan from ", replace(plan, argument="-o json"), " and pass it to --plan")
    return Sentence(Phrase(fix, in_workflow=Sentence("run ", run, " to plan again")))


def _review_provisional(
    entry: ReviewedUnit, own_inputs: _HashOwnInputs, references: Mapping[str, Any], *, has_plan: bool
) -> ReviewDecision:
    """Review a unit that waited for its producers in the plan. Their values may differ, but its own inputs must not."""
    fingerprint_values = entry.preview.fingerprint_values
    if fingerprint_values is not None:
        # A plan file omits the values that contain a secret, so the current ones fill the gaps.
        fingerprint_values = {**references, **fingerprint_values}
    planned_own_inputs = entry.inputs_digest
    if planned_own_inputs is None or planned_own_inputs != own_inputs(fingerprint_values):
        return _refuse("its own inputs changed after the plan")
    return _allow_up_to(_provisional_ceiling(entry, references) if has_plan else None)


def _producers_with_new_outputs(entry: ReviewedUnit, producers: Mapping[UnitAddress, Receipt]) -> list[Receipt]:
    """Return the receipts of the Terraform producers whose outputs may have changed since the provisional plan."""
    planned_runs = entry.preview.outputs_runs
    return [
        receipt
        for address, receipt in producers.items()
        if str(address) in planned_runs and planned_runs[str(address)] != outputs_run(receipt)
    ]


def _refuse(why: str) -> ReviewDecision:
    return ReviewDecision(Sentence(f"{NOT_REVIEWED}: ", why))


def _allow_up_to(ceiling: Ceiling | None) -> ReviewDecision:
    return ReviewDecision(limit=Permission(ceiling) if ceiling else None)


def _provisional_ceiling(entry: ReviewedUnit, references: Mapping[str, Any]) -> Ceiling:
    """Return the actions of a provisional plan. If it assumed a wrong value, permit any creation or update too."""
    assumptions = entry.preview.provisional_values.items()
    has_wrong_assumption = any(assumed != digest(references.get(pointer)) for pointer, assumed in assumptions)
    return Ceiling(
        resources=entry.resources,
        is_unplanned=entry.resources is None,
        ignores_updates=has_wrong_assumption,
        values=entry.resource_values,
    )


def _planned_ceiling(entry: ReviewedUnit, *, accepts_key: bool = False) -> Ceiling | None:
    if entry.change_digest is None:
        # If planning failed, `is_unplanned` makes the destructive changes wait. Otherwise, there is no limit.
        return None if entry.plan_error is None else Ceiling(is_unplanned=True)
    return Ceiling(
        digest=entry.change_digest,
        resources=entry.resources,
        values=entry.resource_values,
        key=entry.execution_key or "",
        accepts_key=accepts_key,
    )
