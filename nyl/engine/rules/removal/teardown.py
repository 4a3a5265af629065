"""Decide whether the deletion of a unit that leaves its environment may proceed.

Suppose that `app` uses `db`, and a commit removes both. Until a run has --allow-teardown, `decide_teardown` returns
UNPERMITTED for both. It then returns READY for `app`, and AFTER_CONSUMERS for `db`, which must go last.

If `app` stays instead, it is a *dependent*: a consumer that keeps its resources. Finding dependents needs a fetch, so
that is a second step. `block_for_dependents` then changes the decision on `db` from READY to HAS_DEPENDENTS.

A teardown is *requested* if a person has run `nyl teardown` for the unit. It then needs no --allow-teardown.

The engine acts on a decision's `status`. Reports show its `stop`, which combines a `Cause` for programs, the `reason`
for people, and the options that would end the wait.
"""

from collections.abc import Mapping, Sequence
from enum import Enum

from msgspec import Struct

from nyl.core.sentences import Clauses, Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.model.teardown_blockers import Consumer
from nyl.engine.rules.executions.exec_repairs import effective_policy, repair_approval_reason, repair_of
from nyl.engine.rules.plans.approvals import (
    MANUAL_APPROVAL,
    ApprovalSubject,
    approval_covers,
    approval_stop,
    missing_approval,
)
from nyl.engine.rules.plans.permissions import Consent, Permission
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision, incarnation_digest
from nyl.engine.rules.removal.lifecycle import (
    abandon_command,
    is_decommissioned,
    is_in_progress,
    is_interrupted,
    is_requested_or_started,
    twin_of,
    was_removed_by_source,
)
from nyl.engine.rules.resources.attempts import why_unproven
from nyl.project.units import ApprovalPolicy
from nyl.state.model.documents import ConditionState, DeletionReason, DesiredUnit, ObservedUnit, Work
from nyl.units.driver import RecoveryPolicy


class TeardownStatus(Enum):
    """The status of a leaving unit."""

    READY = "ready"
    """The teardown may start or continue."""
    RETAIN = "retain"
    """nyl records a tombstone for the unit, and its resources are kept."""
    RELEASE = "release"
    """nyl forgets the unit, and its resources are kept."""

    UNPERMITTED = "unpermitted"
    """The teardown needs --allow-teardown."""
    UNAPPROVED = "unapproved"
    """The deletion needs --approve, or a new review of its plan."""
    HAS_OBSTACLES = "unready"
    """The teardown needs --allow-incomplete, because the driver has listed obstacles to a complete teardown."""
    UNREQUESTED = "unrequested"
    """The teardown needs `nyl teardown --unit`, because it was interrupted or may delete someone else's resources."""

    AFTER_CONSUMERS = "behind"
    """The unit's leaving consumers must be removed first, which can still happen in this run."""
    AFTER_UNFINISHED_TEARDOWN = "waiting"
    """A consumer's teardown has started but cannot finish in this run, for example because it waits for Argo CD."""
    HAS_DEPENDENTS = "has-dependents"
    """A consumer that keeps its resources still uses the unit."""
    PROTECTS_PRODUCERS = "has-producers"
    """The unit keeps its resources, and stays in the state so that its producers are not torn down."""

    HELD = "held"
    FAILED = "failed"
    """The last teardown failed, and is not safe to repeat without `nyl recover`."""
    UNCERTAIN = "uncertain"
    """The last execution or teardown has unknown effects, and needs `nyl recover`."""
    BROKEN = "broken"
    """The unit's driver or files are missing, another unit claims its resources, or Terragrunt excludes it."""


READY_OR_UNAPPROVED = (TeardownStatus.READY, TeardownStatus.UNAPPROVED)
"""The statuses of a teardown that lacks at most an approval."""

_PROCEEDS = (TeardownStatus.READY, TeardownStatus.RETAIN, TeardownStatus.RELEASE)
_WHY_BY_DELETION_REASON = {
    DeletionReason.OMISSION: "removed from the source",
    DeletionReason.TEARDOWN: "its teardown was requested",
    DeletionReason.REPLACE: "its teardown was requested",
    DeletionReason.KIND_CHANGE: "its kind changed",
    DeletionReason.DECOMMISSION: "the environment's teardown was requested",
}
_CAUSE_BY_STATUS = {
    TeardownStatus.UNPERMITTED: Cause.TEARDOWN_NOT_ALLOWED,
    TeardownStatus.AFTER_CONSUMERS: Cause.LEAVING_CONSUMER,
    TeardownStatus.AFTER_UNFINISHED_TEARDOWN: Cause.TEARDOWN_WAIT,
    TeardownStatus.HAS_OBSTACLES: Cause.INCOMPLETE_TEARDOWN,
    TeardownStatus.HAS_DEPENDENTS: Cause.IN_USE,
    TeardownStatus.HELD: Cause.HELD,
    TeardownStatus.FAILED: Cause.FAILED,
    TeardownStatus.UNCERTAIN: Cause.UNCERTAIN,
    TeardownStatus.BROKEN: Cause.ERROR,
}


class TeardownDecision(Struct, frozen=True):
    """Whether a unit's teardown may start. `others` are the units or environments that it waits for."""

    status: TeardownStatus
    reason: str = ""
    others: tuple[str, ...] = ()
    approval: Consent | None = None  # the --approve option that covers this teardown
    limit: Permission | None = None
    """The changes that the teardown's plan may contain, or None for any changes."""
    dependents: tuple[Consumer, ...] = ()
    """For HAS_DEPENDENTS, the same units as `others`, as structured values."""
    cause: Cause | None = None
    """Set if the status alone does not determine the cause."""
    needed_options: NeededOptions | None = None
    """The options for the suggested command, such as --allow-teardown, or None if no option can start the teardown."""

    @property
    def needs_retry(self) -> bool:
        """Whether the teardown waits for `nyl recover --retry`, even if a person runs `nyl teardown`."""
        return self.status in (TeardownStatus.FAILED, TeardownStatus.UNCERTAIN)

    @property
    def stop(self) -> Stop | None:
        """Why the deletion does not proceed, or None if it does."""
        cause = self.cause or _CAUSE_BY_STATUS.get(self.status)
        if cause is None:
            return None
        awaits_options = self.status in (TeardownStatus.UNPERMITTED, TeardownStatus.UNAPPROVED)
        return Stop(cause, self.reason, self.needed_options if awaits_options else None)


class TeardownFacts(Struct, frozen=True):
    """What is known about one leaving unit."""

    document: DesiredUnit  # the unit's desired record in nyl's state
    observed: ObservedUnit | None
    effect: LeavingEffect
    """Whether the unit is to be torn down, retained or released."""
    review: ReviewDecision
    """The result of checking the deletion against the plan that a person reviewed, and against newer commits."""
    teardown_recovery: RecoveryPolicy = RecoveryPolicy.MANUAL  # CONVERGE if the teardown is safe to repeat
    recovery: RecoveryPolicy = RecoveryPolicy.MANUAL  # CONVERGE if the execution is safe to repeat
    held: bool = False
    consumers: tuple[str, ...] = ()
    """The consumers that are leaving too, but are not yet removed."""
    waiting: tuple[str, ...] = ()
    """The direct or indirect consumers whose teardown continues in a later run."""
    approval_setting: ApprovalPolicy | None = None
    """The unit's recorded `approval`. A teardown is destructive, so every setting requires an approval for it."""
    unapproved_digest: str | None = None
    """The new change digest, if this run has planned the teardown and the digest differs from the approved one."""
    declared: bool = False
    """Whether the environment selects a unit of the same name and kind."""
    unproven: bool = False
    """Whether the unit is a Command that is not known to have succeeded, so its resources may be someone else's."""
    protected_producers: tuple[str, ...] = ()
    """The unit's producers, if `nyl teardown --all` keeps the unit's resources and must therefore keep theirs too."""
    retained_consumers: tuple[str, ...] = ()
    """The direct or indirect consumers whose resources `nyl teardown --all` keeps."""
    has_plan: bool = False
    """Whether the unit's driver can plan the teardown, and report a change digest."""


class TeardownPermissions(Struct, frozen=True):
    """A command's teardown options, for all of its units."""

    allow_teardown: bool = False
    allow_dependents: bool = False
    allow_incomplete: bool = False
    approved: Mapping[str, Consent] = {}
    fail_fast: bool = False
    """Whether a missing approval stops later teardowns."""
    allow_teardown_of: frozenset[str] = frozenset()
    """Units that may be torn down without `allow_teardown`."""
    needs_approvals: bool = True
    """False for the removal of a preview."""


def decide_teardown(
    facts: TeardownFacts,
    *,
    allow_teardown: bool,
    allow_incomplete: bool = False,
    approval: Consent | None = None,
    needs_approvals: bool = True,
) -> TeardownDecision:
    """Decide whether a leaving unit's deletion may proceed. If several checks fail, report only the first.

    `approval` is the --approve option that names the unit. `needs_approvals` is false for the removal of a preview.
    """
    if facts.held:
        return TeardownDecision(TeardownStatus.HELD)
    if facts.protected_producers:
        producers = ", ".join(facts.protected_producers)
        reason = f"it stays in the state because it uses {producers}; --allow-dependents releases it"
        return TeardownDecision(TeardownStatus.PROTECTS_PRODUCERS, reason, facts.protected_producers)
    if facts.effect is not LeavingEffect.TEARDOWN:
        return _decide_without_teardown(facts)
    # Report these three cases first, because neither --allow-teardown nor an approval would start the teardown.
    blocked = _needs_recovery(facts) or _needs_request(facts) or _used_by_retained_unit(facts)
    if blocked:
        return blocked
    return _decide_from_options(
        facts,
        allow_teardown=allow_teardown,
        allow_incomplete=allow_incomplete,
        approval=approval,
        needs_approvals=needs_approvals,
    )


def _decide_from_options(
    facts: TeardownFacts,
    *,
    allow_teardown: bool,
    allow_incomplete: bool,
    approval: Consent | None,
    needs_approvals: bool,
) -> TeardownDecision:
    """Decide on a teardown that the command's options may allow. Only these decisions have `needed_options`."""
    document = facts.document
    subject = _approval_subject(facts)
    approval_missing = None
    if needs_approvals:
        approval_missing = missing_approval(subject, approval, _approval_requirement(facts))
    needed_options = _needed_options(facts, needs_approval=approval_missing is not None)

    # The deletion may be outside the reviewed plan, or a newer commit may still need the unit.
    if review_stop := facts.review.stop:
        options_can_help = review_stop.lifted_by is not None
        return replace(_unapproved(review_stop), needed_options=needed_options if options_can_help else None)

    # Check --allow-teardown, --allow-incomplete and --approve in this order, and finally the consumers.
    may_be_incomplete = allow_incomplete or is_in_progress(document)  # Obstacles do not stop a started teardown.
    obstacles = document.readiness  # the driver's reasons why the teardown would be incomplete
    if needed_options.teardown and not allow_teardown:
        reason = approval_missing.text if approval_missing else ""
        # If a consumer's teardown continues in a later run, report that wait, because --allow-teardown would not help.
        decision = _wait_for_later_run(facts) or TeardownDecision(TeardownStatus.UNPERMITTED, reason)
    elif obstacles and not may_be_incomplete:
        decision = TeardownDecision(
            TeardownStatus.HAS_OBSTACLES, f"its teardown would be incomplete: {'; '.join(obstacles)}"
        )
    elif approval_missing is not None:
        decision = _unapproved(approval_missing)
    else:
        valid_approval = approval if approval_covers(subject, approval) else None
        decision = _wait_for_consumers(facts) or _ready(facts, valid_approval)
    return replace(decision, limit=facts.review.limit, needed_options=needed_options)


def block_for_dependents(
    decision: TeardownDecision, document: DesiredUnit, consumers: Sequence[Consumer]
) -> TeardownDecision:
    """Change the decision to HAS_DEPENDENTS if the teardown is about to start. `consumers` are the dependents."""
    if decision.status not in READY_OR_UNAPPROVED or is_in_progress(document) or not consumers:
        return decision
    return replace(_used_by(consumers), needed_options=decision.needed_options)


def how_to_keep(document: DesiredUnit) -> str:
    """Explain how to cancel the teardown of a unit that the source declares."""
    return Sentence("to keep the declared unit, run ", abandon_command(document.unit))


def cancel_step(document: DesiredUnit, *, is_declared: bool) -> str:
    """Return the step that cancels a unit's teardown."""
    if not is_requested_or_started(document):
        return "restore it in source"
    abandon = Sentence("run ", abandon_command(document.unit))
    if was_removed_by_source(document) and not is_declared:
        # Abandoning only makes the teardown pending again, so the next --allow-teardown would destroy the unit.
        return Sentence("first restore its declaration in source, and then ", abandon)
    return abandon


def teardown_trigger(reason: DeletionReason) -> Phrase:
    """Return why a teardown starts, in one wording for JSON and nyl's state, and in another for people."""
    return Phrase(f"teardown ({reason})", for_people=_WHY_BY_DELETION_REASON[reason])


def queued_deletions(decisions: Mapping[str, TeardownDecision]) -> frozenset[str]:
    """Return the units that only wait for deletions in the same run. `decisions` must list consumers first."""
    proceeding: set[str] = set()
    queued: set[str] = set()
    for unit, decision in decisions.items():
        if decision.status is TeardownStatus.AFTER_CONSUMERS and proceeding.issuperset(decision.others):
            queued.add(unit)
        if decision.status in _PROCEEDS or unit in queued:
            proceeding.add(unit)
    return frozenset(queued)


def _decide_without_teardown(facts: TeardownFacts) -> TeardownDecision:
    """Retain or release a unit. That destroys nothing, so it needs no --allow-teardown."""
    if facts.review.stop is not None:
        return _unapproved(facts.review.stop)
    status = TeardownStatus.RETAIN if facts.effect is LeavingEffect.RETAIN else TeardownStatus.RELEASE
    return _wait_for_consumers(facts) or TeardownDecision(status)


def _needed_options(facts: TeardownFacts, *, needs_approval: bool) -> NeededOptions:
    return NeededOptions(
        approval=needs_approval,
        # A removal needs --allow-teardown, because a typo in an environment's selector can remove units too.
        teardown=not is_requested_or_started(facts.document),
        has_plan=facts.has_plan or facts.unapproved_digest is not None,
        # Without a plan there is no change digest, so a workflow approves a digest of the recorded inputs instead.
        inputs_digest=incarnation_digest(facts.document),
    )


def _approval_subject(facts: TeardownFacts) -> ApprovalSubject:
    document = facts.document
    # If someone has changed the unit with `nyl exec`, the approval must include a digest, whatever the unit declares.
    setting = effective_policy(facts.approval_setting, facts.observed)
    changed_with_exec = repair_of(facts.observed) is not None
    return ApprovalSubject(
        document.execution_key, document.unit.uid, setting, facts.unapproved_digest, changed_with_exec
    )


def _unapproved(stop: Stop) -> TeardownDecision:
    return TeardownDecision(TeardownStatus.UNAPPROVED, stop.text, cause=stop.cause)


def _needs_request(facts: TeardownFacts) -> TeardownDecision | None:
    """Return UNREQUESTED if the teardown may delete resources that are not the unit's own, or was interrupted."""
    if twin := twin_of(facts.document):  # such as the same unit under a new name
        reason = f"{twin} appears to manage the same resources"
        return TeardownDecision(TeardownStatus.UNREQUESTED, reason, cause=Cause.SHARED_RESOURCES)
    unit = facts.document.unit
    request = command("teardown", unit.environment, unit=unit.name)
    if facts.unproven and not is_requested_or_started(facts.document):
        reason = Sentence(why_unproven(facts.observed), ", so it waits for ", request)
        return TeardownDecision(TeardownStatus.UNREQUESTED, reason, cause=Cause.NEVER_SUCCEEDED)
    if is_interrupted(facts.document):
        reason = Sentence("its teardown was interrupted, so it waits for ", request)
        return TeardownDecision(TeardownStatus.UNREQUESTED, reason, cause=Cause.INTERRUPTED)
    return None


def _used_by_retained_unit(facts: TeardownFacts) -> TeardownDecision | None:
    if not facts.retained_consumers or is_in_progress(facts.document):
        return None
    return _used_by([Consumer(name) for name in facts.retained_consumers])


def _used_by(consumers: Sequence[Consumer]) -> TeardownDecision:
    names = tuple(map(str, consumers))
    return TeardownDecision(
        TeardownStatus.HAS_DEPENDENTS, f"used by {', '.join(names)}", names, dependents=tuple(consumers)
    )


def _wait_for_consumers(facts: TeardownFacts) -> TeardownDecision | None:
    if facts.waiting:
        return _wait_for_later_run(facts)
    if not facts.consumers:
        return None
    return TeardownDecision(TeardownStatus.AFTER_CONSUMERS, f"waits for {', '.join(facts.consumers)}", facts.consumers)


def _wait_for_later_run(facts: TeardownFacts) -> TeardownDecision | None:
    if not facts.waiting:
        return None
    named = ", ".join(facts.waiting)
    return TeardownDecision(
        TeardownStatus.AFTER_UNFINISHED_TEARDOWN, f"waits for the teardown of {named}", facts.waiting
    )


def _needs_recovery(facts: TeardownFacts) -> TeardownDecision | None:
    """Return FAILED or UNCERTAIN if an operator must first look at the unit's last execution or teardown."""
    condition = facts.observed.condition if facts.observed else None
    if condition is None:
        return None
    has_failed = condition.state is ConditionState.FAILED
    if condition.work is Work.EXECUTION:
        # If `db` failed to deploy, its teardown is still well defined. A Command is torn down with the spec of its
        # last success, and other kinds, such as Terraform, keep their own record of their resources.
        if has_failed:
            return None
        # An uncertain execution needs no recovery if it is safe to repeat, or a person has run `nyl teardown`.
        is_requested = facts.document.deletion is not None and facts.document.deletion.requested is not None
        has_person_decided = is_requested or is_decommissioned(facts.document)
        if has_person_decided or facts.recovery is RecoveryPolicy.CONVERGE:
            return None
        return TeardownDecision(TeardownStatus.UNCERTAIN, condition.reason)
    # The condition is that of an earlier teardown.
    if condition.retryable or facts.teardown_recovery is RecoveryPolicy.CONVERGE:
        return None
    return TeardownDecision(TeardownStatus.FAILED if has_failed else TeardownStatus.UNCERTAIN, condition.reason)


def _approval_requirement(facts: TeardownFacts) -> Stop | None:
    """Return why the teardown needs an approval: a change with `nyl exec` or, until it starts, `approval`."""
    if repair := repair_of(facts.observed):
        return approval_stop(Cause.REPAIRED, repair_approval_reason(repair))
    if facts.approval_setting is None or is_in_progress(facts.document):
        return None
    return MANUAL_APPROVAL


def _ready(facts: TeardownFacts, approval: Consent | None) -> TeardownDecision:
    reason = Clauses(_ready_reason(facts), _advice_if_declared(facts))
    return TeardownDecision(TeardownStatus.READY, reason, approval=approval)


def _ready_reason(facts: TeardownFacts) -> str:
    observed = facts.observed
    deletion = facts.document.deletion
    condition = observed.condition if observed else None
    if condition is not None and condition.work is Work.TEARDOWN:
        how = "failed" if condition.state is ConditionState.FAILED else "is uncertain"
        return f"the last teardown {how} and may run again: {condition.reason}"
    if observed is not None and observed.teardown is not None:
        return f"its teardown continues: {observed.teardown.reason}"
    return Clauses(teardown_trigger(deletion.reason)) if deletion else "teardown"


def _advice_if_declared(facts: TeardownFacts) -> str:
    """Explain how to keep a unit that was removed and then declared again after its teardown had started."""
    deletion = facts.document.deletion
    if not facts.declared or deletion is None or deletion.requested is not None:
        return ""
    return how_to_keep(facts.document)
