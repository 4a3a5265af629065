"""Decide whether a unit runs.

If you edit one of a unit's files, its execution key no longer matches its receipt, and `decide` makes it ready. It
does the same after a retryable failure, or an interrupted execution that is safe to repeat. After any other failure or
interruption, the unit waits for `nyl recover`, even if a later commit changes its key.

`engine/resolution/resolver.py` calls these rules in order. Steps 2 to 5 can run a unit whose receipt is current:

1. `decide` compares the key with the receipt, and handles failures and interruptions.
2. `decide_rerun` runs the unit after a dependency with `rerun: true`.
3. `decide_rotation` runs it for a rotated secret.
4. `permit` runs it for --reapply, for drift or after `nyl exec`, and decides whether any execution needs an approval.
5. `retests.py` runs it to repeat an outdated test.

Some changes do not run a unit:

* A rollback skips a *forward-only* unit, such as a migration with `forwardOnly: true`. `forward_only_commit` returns
  the commit that it must not go behind, and `decide_kept` keeps it there.
* Marking a recorded output as sensitive does not rerun a unit that is unsafe to repeat; see `key_for_receipt`.
  `without_sensitive_values` removes the value from its receipt instead.

"Repair" has two meanings. A *drift repair* runs a unit to undo its drift. The type `Repair` and the fields `repair` and
`repaired` instead record that a person changed a unit manually with `nyl exec`.

A *fingerprint* is the part of an execution key that takes a command or a rendering to compute. Without it, the key is
unknown, and `decide_unevaluated` and `permit_unevaluated` apply instead of `decide` and `permit`.

See docs/concepts/how-nyl-works.md, docs/guide/approvals.md and docs/operations/drift.md.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import Enum
from itertools import combinations, islice
from typing import Any

from msgspec import Struct

from nyl.core.codes import Code
from nyl.core.diagnostics import Diagnostic, Severity
from nyl.core.manual import IF_REWRITTEN
from nyl.core.sentences import REASON, Clauses, Phrase, Sentence, command, phrased
from nyl.core.structs import replace
from nyl.core.text import enumerated
from nyl.engine.model.stops import DRIFT, INPUTS_CHANGED, NO_RECEIPT, NOT_EVALUATED, Cause, GrantedOptions, Stop
from nyl.engine.rules.approvals import (
    MANUAL_APPROVAL,
    ApprovalSubject,
    approval_covers,
    approval_stop,
    missing_approval,
)
from nyl.engine.rules.execution_key import defines_field, differs_only_in_unused_files, execution_key, rerun_reason
from nyl.engine.rules.holds import repair_approval_reason
from nyl.engine.rules.permissions import Consent, Permission
from nyl.engine.rules.reviewed_plan import ReviewDecision
from nyl.project.resources import DriftRepair
from nyl.project.units import ApprovalPolicy, is_forward_only
from nyl.state.model.documents import (
    Condition,
    ConditionState,
    DesiredUnit,
    InputRecord,
    ObservedUnit,
    Receipt,
    Repair,
    Work,
)
from nyl.units.driver import Driver, RecoveryPolicy
from nyl.units.outcomes import FailureCategory, InspectOutcome, NotApplied, Succeeded, Unknown

_MAX_SUBSETS = 256
"""Enough for every combination of eight sensitive outputs."""
_CHANGED_WITH_EXEC = Phrase("its receipt predates a repair", "changed with `nyl exec` since its last run")


class DecisionStatus(Enum):
    """A unit's status for its current execution key."""

    CURRENT = "current"
    READY = "ready"
    BLOCKED = "blocked"
    FAILED = "failed"
    UNCERTAIN = "uncertain"
    HELD = "held"
    DRIFTED = "drifted"
    AWAITING_APPROVAL = "awaiting-approval"


class Decision(Struct, frozen=True):
    """A unit's status and the reason for it.

    `decide` sets `recovering` and `inspecting` for an uncertain unit. `permit` adds the other flags. For example,
    --reapply makes a current unit `READY`, with `forced` and `restores`. If the unit needs an approval, it is
    `AWAITING_APPROVAL` instead, and also has a `stop`.
    """

    status: DecisionStatus
    reason: str = ""
    recovering: bool = False
    """Whether an uncertain unit runs again without `nyl recover`."""
    inspecting: bool = False
    """Whether the driver must first inspect the effects of an uncertain execution."""
    drifted: bool = False
    """Whether the latest verification of the unit's receipt found drift.

    It is false while the retry of a failed drift repair awaits approval, so that the unit is not `readable`.
    """
    repaired: bool = False
    """Whether the receipt is current but `nyl exec` has changed the unit since."""
    forced: bool = False
    """Whether only --reapply makes the unit run."""
    restores: bool = False
    """Whether the driver is asked to revert manual changes too, because of drift or --reapply."""
    unsafe: bool = False
    """Whether a later execution may need an approval, such as a repeated test or the retry after an inspection.

    It is set only for a current or `inspecting` unit. Unlike `Candidate.safe`, it also considers `spec.approval` and
    `nyl exec`.
    """
    approval: Consent | None = None
    """The --approve option that covers this execution, if any."""
    limit: Permission | None = None
    """What the execution may change. The plan that its driver submits is checked against it."""
    stop: Stop | None = None
    """Why the unit does not run although it has work. Its `lifted_by` has the options that would let it run."""

    @property
    def awaits_drift_repair(self) -> bool:
        """Whether the unit's only work is a drift repair, and this run does not start that repair."""
        if self.forced or self.repaired:
            return False
        return self.drifted and self.status in (DecisionStatus.DRIFTED, DecisionStatus.AWAITING_APPROVAL)

    @property
    def readable(self) -> bool:
        """Whether the receipt is current, so that consumers may read it even if the unit has pending work."""
        if self.status is DecisionStatus.AWAITING_APPROVAL:
            return self.drifted or self.repaired or self.forced
        return self.status in (DecisionStatus.CURRENT, DecisionStatus.HELD, DecisionStatus.DRIFTED)


class RunRules(Struct, frozen=True):
    """The options and environment settings that control which units run."""

    run: str | None = None
    """The current run, whose receipts satisfy --reapply; None for read-only commands."""
    drift_repair: DriftRepair = DriftRepair.CONVERGE
    """The Environment's `driftRepair`. With `converge`, a reconcile repairs drift automatically."""
    only: frozenset[str] | None = None
    """The units selected with --unit in a run. A plan sets `planned` instead."""
    reapplied: frozenset[str] = frozenset()
    """The units that --reapply executes although they are current."""
    reason: str = ""
    """The --reason for --reapply."""
    approved: Mapping[str, Consent] = {}
    """The approvals from --approve, by unit."""
    local: bool = False
    """Whether this is a --local run, which requires approval for units that are unsafe to rerun."""
    repairs: bool = True
    """Whether drifted units may run. If false, drift is only reported, whatever `drift_repair` says."""
    retries: bool = False
    """Whether failed and uncertain units run again without `nyl recover`, as in a preview environment."""
    retested: frozenset[str] | None = frozenset()
    """The units that may repeat an outdated test, or None for all."""
    planned: frozenset[str] | None = None
    """The units selected with --unit in a plan."""

    @property
    def selected(self) -> frozenset[str] | None:
        """The units that --unit selects for a run or a plan, or None for all."""
        return self.planned if self.only is None else self.only

    def may_retest(self, unit: str) -> bool:
        """Return whether a unit may repeat an outdated test."""
        return self.retested is None or unit in self.retested


class Candidate(Struct, frozen=True):
    """A unit's preliminary decision and the facts that `permit` needs."""

    unit: str
    key: str
    decision: Decision
    safe: bool
    """Whether the unit is safe to repeat, which its driver reports as `RecoveryPolicy.CONVERGE`."""
    drift: str | None
    """A description of the unit's drift, if any."""
    keyed: bool = False
    """Whether the receipt has the current execution key, even if a later execution has failed or is uncertain."""
    fresh: bool = False
    """Whether this run wrote the receipt, which satisfies --reapply."""
    policy: ApprovalPolicy | None = None
    """The unit's `spec.approval`. It is unrelated to `RecoveryPolicy`, and to the policies that check plans."""
    replanned: str | None = None
    """The digest of the change planned in this run, if it differs from the approved one."""
    repair: Repair | None = None
    """The `nyl exec` repair since the last execution, if any."""
    review: ReviewDecision = ReviewDecision()
    """The effect of --plan, --no-destroy and similar options. They `stop` the unit, or `limit` what it may change."""
    has_plan: bool = False
    """Whether its driver reports change digests."""

    @property
    def current(self) -> bool:
        """Whether the receipt is current."""
        return self.decision.status is DecisionStatus.CURRENT


# Whether a unit has work


def decide(
    key: str,
    behavior_version: int,
    observed: ObservedUnit | None,
    policy: RecoveryPolicy,
    inspected: InspectOutcome | None = None,
    *,
    attempted: bool = False,
    retries: bool = False,
) -> Decision:
    """Decide whether a resolved unit runs, is current, or needs an operator.

    A condition takes precedence over the execution key. A failed unit reruns only if the failure is retryable. For an
    uncertain unit, the driver's recovery `policy` decides: run it again (`CONVERGE`), let the driver inspect its
    effects first (`INSPECT`), or wait (`MANUAL`). `inspected` is the result of such an inspection.

    `attempted` is whether an unsuccessful execution may have changed the resources since the receipt. With `retries`,
    as in a preview, every failed or uncertain unit runs again. For `behavior_version`, see `outdated_reason`.
    """
    condition = observed.condition if observed else None
    receipt = observed.receipt if observed else None
    if condition is not None and retries:
        retryable = replace(condition, retryable=True, needs_operator=False)
        return _decide_condition(retryable, RecoveryPolicy.CONVERGE, inspected=None, key=key)
    if condition is not None:
        return _decide_condition(condition, policy, inspected, key=key)
    if receipt is None:
        return Decision(DecisionStatus.READY, Clauses(NO_RECEIPT))
    if receipt.execution_key != key:
        reason = outdated_reason(receipt, behavior_version)
        # If an inspection found that an interrupted execution succeeded, the receipt is from that execution. The inputs
        # have changed since, so the formerly uncertain unit runs again.
        was_uncertain = isinstance(inspected, Succeeded)
        return Decision(DecisionStatus.READY, reason, recovering=was_uncertain)
    # After the revert of a half-applied change, the key matches again, but the resources may not.
    if attempted:
        return Decision(DecisionStatus.READY, "an unfinished attempt may have changed it since its last success")
    return Decision(DecisionStatus.CURRENT)


def outdated_reason(receipt: Receipt, behavior_version: int) -> str:
    """Explain why a receipt's execution key no longer matches."""
    # The behavior version is part of every key. A driver increases it to run all its units again.
    if receipt.behavior_version != behavior_version:
        return f"driver behavior version changed from {receipt.behavior_version} to {behavior_version}"
    return Clauses(INPUTS_CHANGED)


def decide_rerun(decision: Decision, inputs: InputRecord | None, observed: ObservedUnit | None) -> Decision:
    """Make a current unit run again if a dependency with `rerun: true` has executed since its receipt."""
    if decision.status is not DecisionStatus.CURRENT:
        return decision
    if inputs is None or observed is None:
        return decision
    reason = rerun_reason(inputs, observed.receipt)
    return Decision(DecisionStatus.READY, reason) if reason else decision


def decide_rotation(decision: Decision, keys: Sequence[str]) -> Decision:
    """Make a current unit run again if `secrets.redeploy` deploys a new value of these secrets to it."""
    if decision.status is DecisionStatus.CURRENT and keys:
        return Decision(DecisionStatus.READY, rotation_reason(keys))
    return decision


def rotation_reason(keys: Sequence[str]) -> str:
    """Explain why a unit runs for rotated secrets."""
    return f"{'secret' if len(keys) == 1 else 'secrets'} {enumerated(keys)} changed"


def decide_unevaluated(observed: ObservedUnit | None, policy: RecoveryPolicy) -> Decision:
    """Decide for a unit whose execution key is unknown, because its fingerprint was not evaluated."""
    if observed is not None and observed.condition is not None:
        return _decide_condition(observed.condition, policy, inspected=None, key=None)
    if observed is None or observed.receipt is None:
        return Decision(DecisionStatus.READY, Clauses(NO_RECEIPT))
    return Decision(DecisionStatus.READY, Clauses(NOT_EVALUATED))


def decide_blocked(why: str, observed: ObservedUnit | None, cause: Cause = Cause.PRODUCER) -> Decision:
    """Decide for a unit whose producers are not ready. Uncertain takes precedence over blocked."""
    condition = observed.condition if observed else None
    if condition is None:
        return blocked(cause, why)
    # "Blocked" would hide that an interrupted execution may have had effects.
    if condition.state is ConditionState.UNCERTAIN and condition.work is Work.EXECUTION:
        return _uncertain(condition.reason)
    return blocked(cause, why)


def blocked(cause: Cause, why: str) -> Decision:
    """Return the decision for a unit that cannot be resolved or started."""
    return Decision(DecisionStatus.BLOCKED, why, stop=Stop(cause, why))


def is_reverted_failure(key: str, observed: ObservedUnit | None, *, attempted: bool) -> bool:
    """Return whether a unit is back at its receipt's inputs after other inputs failed without any effect."""
    if attempted or observed is None:
        return False
    if observed.condition is None or observed.receipt is None:
        return False
    # `unstarted` marks an execution that failed before its first effect.
    other_inputs_failed = observed.condition.unstarted and observed.condition.execution_key != key
    return other_inputs_failed and observed.receipt.execution_key == key


def needs_retry(observed: ObservedUnit) -> bool:
    """Return whether a unit has a failure that only `nyl recover` clears."""
    condition = observed.condition
    if condition is None:
        return False
    return condition.state is ConditionState.FAILED and not condition.retryable


def is_uncertain(observed: ObservedUnit | None) -> bool:
    """Return whether the unit has an uncertain condition."""
    condition = observed.condition if observed else None
    return condition is not None and condition.state is ConditionState.UNCERTAIN


def failure_stop(reason: str, category: str | None, *, retryable: bool | None) -> Stop:
    """Return the stop for a failed execution or teardown. Unless it is retryable, it needs `nyl recover`."""
    cause = Cause.POLICY_DENIED if category == FailureCategory.POLICY else Cause.FAILED
    # Empty options mean that a plain reconcile retries the unit, and None that no reconcile does.
    lifted_by = GrantedOptions() if retryable else None
    return with_category(Stop(cause, reason, lifted_by), category)


def with_category(stop: Stop, category: str | None) -> Stop:
    """Mark the two Terraform failures after which a person must act before the retry.

    If the backend rejected the new state, a retry would create the new resources again. If an `action` block did not
    finish, a retry would skip that action.
    """
    return replace(
        stop,
        has_rejected_state=category == FailureCategory.BACKEND,
        has_unfinished_actions=category == FailureCategory.ACTION,
    )


def _decide_condition(
    condition: Condition, policy: RecoveryPolicy, inspected: InspectOutcome | None, *, key: str | None
) -> Decision:
    """Decide whether a failed or uncertain unit runs again without an operator. `key` is None if it is unknown."""
    if condition.state is ConditionState.FAILED:
        if condition.retryable:
            return Decision(DecisionStatus.READY, _retry_reason(condition, key))
        stop = failure_stop(condition.reason, condition.category, retryable=False)
        return Decision(DecisionStatus.FAILED, condition.reason, stop=stop)
    # The execution may have had effects. It runs again only if that is harmless, or an inspection found none.
    if condition.needs_operator:
        return _uncertain(condition.reason)
    if policy is RecoveryPolicy.CONVERGE:
        return Decision(DecisionStatus.READY, f"uncertain, but safe to run again: {condition.reason}", recovering=True)
    if isinstance(inspected, NotApplied):
        reason = f"uncertain, but an inspection found no effects: {condition.reason}"
        return Decision(DecisionStatus.READY, reason, recovering=True)
    if isinstance(inspected, Unknown):
        reason = f"{condition.reason}; an inspection could not determine its effects: {inspected.reason}"
        return _uncertain(reason)
    if policy is RecoveryPolicy.INSPECT:
        reason = f"uncertain, to be inspected first: {condition.reason}"
        return Decision(DecisionStatus.READY, reason, inspecting=True)
    return _uncertain(condition.reason)


def _retry_reason(condition: Condition, key: str | None) -> str:
    reason = f"the last execution failed and may be retried: {condition.reason}"
    if key is not None and key != condition.execution_key:
        # The error is about earlier inputs. People get the second wording, or they would think that their fix failed.
        return Clauses(Phrase(reason, "its inputs changed after the last execution failed"))
    if condition.category == FailureCategory.POLICY:
        return Clauses(Phrase(reason, f"{condition.reason} in the last run"))
    return reason


def _uncertain(reason: str) -> Decision:
    return Decision(DecisionStatus.UNCERTAIN, reason, stop=Stop(Cause.UNCERTAIN, reason))


# Whether this run may start that work


def permit(candidate: Candidate, rules: RunRules) -> Decision:
    """Apply drift repair, --reapply and approval rules to a decision.

    For example, a current unit that has drifted becomes ready. If it is unsafe to rerun, it awaits approval instead.
    """
    decision = candidate.decision
    if candidate.current:
        reruns_without_approval = candidate.safe and candidate.policy is None and candidate.repair is None
        permitted = _permit_current(candidate, rules)
        return replace(permitted, unsafe=not reruns_without_approval, restores=permitted.drifted or permitted.forced)
    if decision.status is not DecisionStatus.READY:
        return decision
    # An inspection changes nothing, so only the execution that may follow it needs the approval.
    if decision.inspecting:
        needs_approval = candidate.policy is not None or _approval_requirement(candidate, rules, decision) is not None
        return replace(decision, unsafe=needs_approval)
    return _permit_ready(candidate, rules)


def permit_unevaluated(decision: Decision, repair: Repair | None) -> Decision:
    """Require approval for a repaired unit whose execution key is unknown."""
    if repair is None or decision.status is not DecisionStatus.READY:
        return decision
    stop = Stop(Cause.REPAIRED, repair_approval_reason(repair), GrantedOptions(approval=True, has_plan=True))
    return _awaiting(decision, stop)


def _permit_current(candidate: Candidate, rules: RunRules) -> Decision:
    """Run a unit with a current receipt for --reapply, after `nyl exec`, or to repair its drift."""
    is_drifted = candidate.drift is not None
    # The unit is resolved again after its execution, and --reapply must not then run it a second time.
    if candidate.unit in rules.reapplied and not candidate.fresh:
        reason = f"forced with --reapply: {rules.reason}" if rules.reason else "forced with --reapply"
        forced = Decision(DecisionStatus.READY, reason, drifted=is_drifted, forced=True)
        return _apply_approval(candidate, rules, forced)
    # After `nyl exec`, the receipt may no longer describe the resources.
    if candidate.repair is not None:
        repaired = Decision(DecisionStatus.READY, Clauses(_CHANGED_WITH_EXEC), drifted=is_drifted, repaired=True)
        return _apply_approval(candidate, rules, repaired)
    if is_drifted:
        return _permit_drift_repair(candidate, rules)
    return candidate.decision


def _permit_ready(candidate: Candidate, rules: RunRules) -> Decision:
    """Check the approval of a unit that has to run, and decide whether its execution also undoes drift."""
    decision = candidate.decision
    has_drift = candidate.drift is not None
    # The receipt has the current key, so the work is to retry a failed drift repair. That must not bypass its approval.
    retries_drift_repair = has_drift and candidate.keyed
    if retries_drift_repair:
        decision = replace(decision, drifted=True)
    repairs_drift = decision.drifted or (has_drift and rules.drift_repair is DriftRepair.CONVERGE)
    if repairs_drift or candidate.unit in rules.reapplied:
        decision = replace(decision, restores=True)
    return _apply_approval(candidate, rules, decision)


def _permit_drift_repair(candidate: Candidate, rules: RunRules) -> Decision:
    """Run a current unit that has drifted, or report the drift if this run does not repair it."""
    details = "" if candidate.drift == DRIFT.text else f": {candidate.drift}"
    reason = Sentence(DRIFT, details)
    repair_decision = _apply_approval(candidate, rules, Decision(DecisionStatus.READY, reason, drifted=True))
    needs_approval = repair_decision.stop is not None
    reapply_options = _options_for_unit(candidate, GrantedOptions(approval=needs_approval), reapply=True)
    # --unit excludes the repair. The receipt stays readable, so that the drift does not block a selected consumer.
    if rules.only is not None and candidate.unit not in rules.only:
        return _drifted(reason, reapply_options)
    if rules.drift_repair is DriftRepair.MANUAL:
        return _drifted(Clauses(reason, "automatic repair is disabled (driftRepair: manual)"), reapply_options)
    if not rules.repairs:
        return replace(repair_decision, status=DecisionStatus.DRIFTED)
    return repair_decision


def _apply_approval(candidate: Candidate, rules: RunRules, decision: Decision) -> Decision:
    """Attach the unit's approval and permission to the decision, or make the unit await approval."""
    subject = ApprovalSubject(
        candidate.key,
        policy=candidate.policy,
        replanned=candidate.replanned,
        repaired=candidate.repair is not None,
    )
    approval = rules.approved.get(candidate.unit)
    decision = replace(decision, limit=candidate.review.limit)
    stop = candidate.review.stop
    if stop is None:
        stop = missing_approval(subject, approval, need=_approval_requirement(candidate, rules, decision))
    if stop is not None:
        return _stopped(candidate, decision, stop)
    if approval_covers(subject, approval):
        return replace(decision, approval=approval)
    # Only `when: destructive` lets a unit with a policy start unapproved. It stops if its plan would destroy something.
    if candidate.policy is not None:
        limit = replace(decision.limit or Permission(), destruction_needs_approval=True)
        return replace(decision, limit=limit)
    return decision


def _approval_requirement(candidate: Candidate, rules: RunRules, decision: Decision) -> Stop | None:
    """Return why the unit requires approval, if it does."""
    # The execution could undo an operator's `nyl exec`. The approval must include the change digest.
    if candidate.repair is not None:
        return approval_stop(Cause.REPAIRED, repair_approval_reason(candidate.repair))
    if candidate.policy is not None and not candidate.policy.destructive_only:
        return MANUAL_APPROVAL
    if candidate.safe:
        return None
    # Other clones cannot see a --local run, so CI could repeat the execution.
    if rules.local and not candidate.current:
        return approval_stop(Cause.LOCAL_RUN, "it requires --approve in a --local run")
    # The unit is unsafe to repeat. If its inputs are unchanged, as with --reapply or drift, running it could repeat a
    # one-time script. `recovering` exempts an interrupted drift repair that `decide` has found safe to retry.
    runs_only_for_drift = decision.drifted and not decision.recovering
    if candidate.current or runs_only_for_drift:
        return approval_stop(Cause.UNSAFE_RERUN, "it is not safe to run again without an approval")
    return None


def _stopped(candidate: Candidate, decision: Decision, stop: Stop) -> Decision:
    """Make a ready unit await approval, and record the options that would let it run."""
    if stop.lifted_by is not None:
        stop = replace(stop, lifted_by=_options_for_unit(candidate, stop.lifted_by, reapply=decision.forced))
    # `drifted` lets consumers read a waiting unit's outputs. They must not do so after its drift repair has failed.
    if not candidate.current:
        decision = replace(decision, drifted=False)
    return _awaiting(decision, stop)


def _options_for_unit(candidate: Candidate, grant: GrantedOptions, *, reapply: bool) -> GrantedOptions:
    """Complete the options that a message advises for a stopped unit, with --reapply and the digest to approve."""
    return replace(grant, reapply=reapply, has_plan=grant.has_plan or candidate.has_plan, inputs=candidate.key)


def _drifted(reason: str, grant: GrantedOptions) -> Decision:
    return Decision(DecisionStatus.DRIFTED, reason, drifted=True, stop=Stop(Cause.DRIFTED, reason, grant))


def _awaiting(decision: Decision, stop: Stop) -> Decision:
    reason = Clauses(decision.reason, stop.text)
    return replace(decision, status=DecisionStatus.AWAITING_APPROVAL, reason=reason, stop=stop)


# Forward-only units


def forward_only_commit(
    spec: Mapping[str, Any], recorded: DesiredUnit | None, observed: ObservedUnit | None, driver: Driver | None = None
) -> str | None:
    """Return the source commit of a forward-only unit's receipt, or None for any other unit."""
    receipt = observed.receipt if observed else None
    if recorded is None or receipt is None:
        return None
    # Suppose that the unit succeeded at commit A, never ran at B, and failed at C. `source_commit` is then C, but a
    # rollback to B must still run the unit. So return A, which a forward-only unit keeps in `previous_commit`.
    if recorded.previous_commit and receipt.execution_key != recorded.execution_key:
        return recorded.previous_commit
    # The recorded declaration counts too, because a rollback may go to a commit from before the field was added.
    if not is_forward_only(spec) and not is_forward_only(recorded.spec):
        return None
    # A driver may have defined `forwardOnly` before nyl did. The field then keeps the driver's meaning.
    if defines_field(driver, "forwardOnly"):
        return None
    return recorded.source_commit


def decide_kept(decision: Decision, commit: str, observed: ObservedUnit | None, drift: str | None) -> Decision:
    """Decide for a forward-only unit that a rollback skips. It never becomes ready.

    The unit counts as current even after a failed execution, whose effects are known, unlike an uncertain one's.
    Consumers can therefore read its receipt. The failure stays recorded for its next execution.
    """
    if decision.inspecting or decision.status is DecisionStatus.UNCERTAIN:
        return decision
    reason = kept_reason(commit)
    if observed is not None and observed.condition is not None:
        if is_uncertain(observed):
            return _uncertain(observed.condition.reason)
        reason = Clauses(reason, f"a later execution failed: {observed.condition.reason}")
    if drift is not None:
        return _drifted(Clauses(DRIFT, reason), GrantedOptions(reapply=True))
    return Decision(DecisionStatus.CURRENT, reason)


def kept_reason(commit: str) -> str:
    """Explain why a forward-only unit does not run."""
    return phrased(
        f"forward-only; keeps its receipt from {commit[:12]}", f"forward-only; stays at commit {commit[:12]}"
    )


def lost_history_reason(commit: str) -> str:
    """Explain why a forward-only unit can be neither skipped nor run."""
    deployed = Phrase("its receipt's commit", "its deployed commit")
    return Sentence("it is forward-only, and the history of ", deployed, f" {commit[:12]} was not found")


def lost_history_warning(environment: str, unit: str, commit: str, source: str) -> Diagnostic:
    """Build the warning for a forward-only unit whose receipt's commit is gone, as after a force push."""
    run = command("reconcile", environment)
    fix = Sentence(
        f"push a branch that contains commit {commit[:12]}; or, to run the version of commit {source[:12]} although "
        "it may be older, run ",
        run.with_options(unit=unit, reapply=True, reason=REASON),
        ", then ",
        run,
        "; or, to skip it and deploy the other units, run ",
        command("hold", environment, unit=unit, reason=REASON),
        " and reconcile again",
        IF_REWRITTEN,
    )
    message = Sentence(f"unit {unit} is blocked: ", lost_history_reason(commit))
    return Diagnostic(Code.SOURCE_MISSING, message, fix, Severity.WARNING, environment, unit)


# Changes that keep a receipt current


def key_for_receipt(
    driver: Driver,
    spec: Mapping[str, Any],
    inputs: InputRecord,
    receipt: Receipt | None,
    recorded: DesiredUnit | None = None,
) -> str:
    """Return the execution key, or the receipt's key if only unused files or `sensitive` marks differ.

    Marking an output as `sensitive` changes the key, and leaving the mark out of the hash would invalidate existing
    receipts. Instead, this tries the keys that the spec may have had without some of its marks. A unit that is safe to
    repeat just runs.
    """
    key = execution_key(driver, spec, inputs)
    if receipt is None or receipt.execution_key == key:
        return key
    # Earlier releases hashed files that the unit does not use. An upgrade alone must not run it again.
    if differs_only_in_unused_files(driver, spec, inputs, receipt, recorded):
        return receipt.execution_key
    if not _sensitive_outputs(spec) or driver.recovery(spec) is RecoveryPolicy.CONVERGE:
        return key
    # Hiding a leaked value must not run a one-time script again.
    for outputs in _outputs_before_marks(spec):
        if execution_key(driver, {**spec, "outputs": outputs}, inputs) == receipt.execution_key:
            return receipt.execution_key
    return key


def without_sensitive_values(
    desired: Mapping[str, DesiredUnit | None], observed: Mapping[str, ObservedUnit | None]
) -> dict[str, ObservedUnit]:
    """Remove the values of the outputs that `desired` marks as sensitive, and return only the changed documents."""
    cleaned = {}
    for name, document in desired.items():
        stored = observed.get(name)
        sensitive = _sensitive_outputs(document.resolved_spec) if document else []
        if stored is None or stored.receipt is None:
            continue
        if stored.receipt.outputs.keys() & sensitive:
            outputs = {output: value for output, value in stored.receipt.outputs.items() if output not in sensitive}
            cleaned[name] = replace(stored, receipt=replace(stored.receipt, outputs=outputs))
    return cleaned


def _sensitive_outputs(spec: Mapping[str, Any]) -> list[str]:
    return sorted(name for name, declaration in spec.get("outputs", {}).items() if declaration.get("sensitive"))


def _outputs_before_marks(spec: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the output declarations with some of the `sensitive` marks omitted or false."""
    outputs = spec["outputs"]
    for names in islice(_subsets(_sensitive_outputs(spec)), _MAX_SUBSETS):
        omitted = dict(outputs)
        set_to_false = dict(outputs)
        for name in names:
            omitted[name] = {field: value for field, value in outputs[name].items() if field != "sensitive"}
            set_to_false[name] = {**outputs[name], "sensitive": False}
        yield omitted
        yield set_to_false


def _subsets(names: list[str]) -> Iterator[tuple[str, ...]]:
    """Yield all the names first, and then each smaller selection, starting with single names."""
    yield tuple(names)
    for size in range(1, len(names)):
        yield from combinations(names, size)
