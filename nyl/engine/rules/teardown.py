"""Decide whether teardowns may start and in which order, and record `nyl teardown` requests in desired documents.

Suppose that `app` uses `db`, and a commit removes both. Each is now "leaving", and its desired state, or "document",
gets a `Deletion`. That ends with a `LeavingEffect`: the unit is torn down, retained as a tombstone, or released. `db`
waits until its consumer `app` is gone. If `app` stayed instead, it would be a "dependent", and block the teardown.

* `decide_teardown` returns the `TeardownStatus` of one leaving unit. `block_for_dependents` then checks for dependents.
* `teardown_order` and `LeavingGraph` put consumers before their producers.
* `with_teardown_request` records `nyl teardown` in a document. `rejected_teardowns` finds the requests that must not be
  recorded.
* `protecting_units` and `needed_producers` keep `nyl teardown --all` from destroying what a retained unit uses.

See docs/operations/teardown.md.
"""

from collections.abc import Iterable, Mapping, Sequence, Set
from enum import Enum

from msgspec import Struct

from nyl.core.sentences import Clauses, Phrase, Sentence, command
from nyl.core.structs import replace
from nyl.engine.model.references import Dependent, cycle_of, dependents_of, reachable
from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.stops import Cause, GrantedOptions, Stop
from nyl.engine.rules.approvals import (
    MANUAL_APPROVAL,
    ApprovalSubject,
    approval_covers,
    approval_stop,
    missing_approval,
)
from nyl.engine.rules.attempts import why_unproven
from nyl.engine.rules.holds import effective_policy, repair_approval_reason, repair_of
from nyl.engine.rules.lifecycle import Kind, abandon_command, is_in_progress, is_permitted, successor_of
from nyl.engine.rules.permissions import Consent, Permission
from nyl.engine.rules.reviewed_plan import ReviewDecision, ReviewedPlan, incarnation_digest
from nyl.project.units import ApprovalPolicy
from nyl.state.model.documents import (
    ConditionState,
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    Hold,
    LifecycleState,
    ObservedUnit,
    TeardownRequested,
    Work,
)
from nyl.units.driver import RecoveryPolicy

Needs = Mapping[str, frozenset[str]]
"""Unit -> the units of its environment that it depends on."""


class TeardownStatus(Enum):
    """The status of a leaving unit. Its deletion proceeds if it is READY, RETAIN or RELEASE, and otherwise waits."""

    READY = "ready"
    """The teardown may start or continue."""
    RETAIN = "retain"
    """Its document becomes a tombstone now."""
    RELEASE = "release"
    """nyl forgets the unit, and its resources are kept."""
    UNPERMITTED = "unpermitted"
    """It waits for --allow-teardown."""
    UNREQUESTED = "unrequested"
    """It needs `nyl teardown --unit`: it is a Command that never succeeded, or may share another unit's resources."""
    HAS_PRODUCERS = "has-producers"
    """It keeps its resources, and stays in the state so that the units that it uses are not torn down."""
    BEHIND = "behind"
    """Its leaving consumers must go first. Unlike with WAITING, they may finish in this run."""
    WAITING = "waiting"
    """A consumer's teardown has started, and continues in a later run. It may wait for Argo CD, for example."""
    UNAPPROVED = "unapproved"
    """It waits for an approval."""
    UNREADY = "unready"
    """It needs --allow-incomplete, because its driver has listed obstacles to a complete teardown in `readiness`."""
    HAS_DEPENDENTS = "has-dependents"
    """A unit that stays, or keeps its resources, depends on it."""
    HELD = "held"
    FAILED = "failed"
    UNCERTAIN = "uncertain"
    BROKEN = "broken"
    """Its driver or files are missing, its claims are refused, or Terragrunt excludes it."""


READY_OR_UNAPPROVED = (TeardownStatus.READY, TeardownStatus.UNAPPROVED)
"""Teardowns that can start, apart from approval and checks that have not run yet."""

_PROCEEDS = (TeardownStatus.READY, TeardownStatus.RETAIN, TeardownStatus.RELEASE)
_TRIGGERS = {
    DeletionReason.OMISSION: "removed from the source",
    DeletionReason.TEARDOWN: "its teardown was requested",
    DeletionReason.REPLACE: "its teardown was requested",
    DeletionReason.KIND_CHANGE: "its kind changed",
    DeletionReason.DECOMMISSION: "the environment's teardown was requested",
}
_CAUSES = {
    TeardownStatus.UNPERMITTED: Cause.TEARDOWN_NOT_ALLOWED,
    TeardownStatus.BEHIND: Cause.LEAVING_CONSUMER,
    TeardownStatus.WAITING: Cause.TEARDOWN_WAIT,
    TeardownStatus.UNREADY: Cause.INCOMPLETE_TEARDOWN,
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
    approval: Consent | None = None
    limit: Permission | None = None
    """What the teardown's plan may do, from `TeardownFacts.review`."""
    dependents: tuple[Dependent, ...] = ()
    """For HAS_DEPENDENTS, the same units as `others`, as structured values."""
    cause: Cause | None = None
    """Set if the status alone does not determine the cause."""
    grant: GrantedOptions | None = None
    """The options that the teardown needs, such as --allow-teardown, or None if no option can start it."""

    @property
    def stop(self) -> Stop | None:
        """Why the deletion does not proceed, if it does not."""
        cause = self.cause or _CAUSES.get(self.status)
        awaits_options = self.status in (TeardownStatus.UNPERMITTED, TeardownStatus.UNAPPROVED)
        return Stop(cause, self.reason, self.grant if awaits_options else None) if cause else None


class TeardownFacts(Struct, frozen=True):
    """The inputs of `decide_teardown`."""

    document: DesiredUnit
    observed: ObservedUnit | None
    effect: LeavingEffect
    teardown_recovery: RecoveryPolicy = RecoveryPolicy.MANUAL
    """CONVERGE if its teardown is safe to repeat."""
    recovery: RecoveryPolicy = RecoveryPolicy.MANUAL
    """CONVERGE if its execution is safe to repeat."""
    held: bool = False
    consumers: tuple[str, ...] = ()
    """Its consumers that are leaving but not yet removed."""
    waiting: tuple[str, ...] = ()
    """Its direct or indirect consumers whose teardown continues in a later run."""
    policy: ApprovalPolicy | None = None
    """The recorded spec's approval policy."""
    replanned: str | None = None
    """The planned teardown's digest, if it differs from the approved one."""
    review: ReviewDecision = ReviewDecision()
    """The result of comparing the deletion with --plan, --shown and newer commits: a `stop`, or a `limit`."""
    declared: bool = False
    """Whether the ownership set has a unit of the same name and kind."""
    unproven: bool = False
    """Whether it is a Command for which no spec is known to have succeeded."""
    protects: tuple[str, ...] = ()
    """For `nyl teardown --all`: its producers, which are not torn down because this unit keeps its resources."""
    needed_by: tuple[str, ...] = ()
    """The inverse of `protects`: the direct or indirect consumers that prevent this unit's teardown."""
    has_plan: bool = False
    """Whether its driver reports change digests."""


class Permissions(Struct, frozen=True):
    """The teardown options of an invocation.

    With `stops_at_waits` (--fail-fast), no more teardowns start once one awaits approval.
    """

    allow_teardown: bool = False
    allow_dependents: bool = False
    allow_incomplete: bool = False
    approved: Mapping[str, Consent] = {}
    stops_at_waits: bool = False
    allow_teardown_of: frozenset[str] = frozenset()
    """Units that may be torn down without `allow_teardown`."""
    plan: ReviewedPlan | None = None
    """The plan that deletions are limited to."""
    needs_approvals: bool = True
    """False for the removal of a preview."""


_REJECTED = (
    TeardownStatus.HAS_DEPENDENTS,
    TeardownStatus.HAS_PRODUCERS,
    TeardownStatus.UNREADY,
    TeardownStatus.BROKEN,
)
"""The statuses for which a request from `nyl teardown` is not recorded."""
_WAITS_FOR_CONSUMERS = (TeardownStatus.BEHIND, TeardownStatus.WAITING)


class TeardownIntent(Struct, frozen=True):
    """The options of one `nyl teardown`. `everything` is --all, a "decommission", and `hold` is --hold.

    This class is unrelated to `DeletionIntent`, which records in a document whether the unit keeps its resources.
    """

    requested: TeardownRequested
    everything: bool = False
    hold: bool = False


def decide_teardown(
    facts: TeardownFacts,
    *,
    allow_teardown: bool,
    allow_incomplete: bool = False,
    approval: Consent | None = None,
    needs_approvals: bool = True,
) -> TeardownDecision:
    """Return whether a leaving unit's deletion may proceed, or else the first thing that it waits for."""
    if facts.held:
        return TeardownDecision(TeardownStatus.HELD)
    if facts.protects:
        reason = f"it stays in the state because it uses {', '.join(facts.protects)}; --allow-dependents releases it"
        return TeardownDecision(TeardownStatus.HAS_PRODUCERS, reason, facts.protects)
    if facts.effect is not LeavingEffect.TEARDOWN:
        return _decide_without_teardown(facts)
    # Neither --allow-teardown nor an approval overcomes these.
    obstacle = _needs_recovery(facts) or _needs_request(facts) or _used_by_retained_unit(facts)
    if obstacle:
        return obstacle

    # A decision reports only the first obstacle, but its `grant` has both the approval and --allow-teardown if needed.
    document = facts.document
    subject = _approval_subject(facts)
    approval_wait = missing_approval(subject, approval, _approval_requirement(facts)) if needs_approvals else None
    # A teardown is "permitted" once it was requested or has started. Any other needs --allow-teardown, because a
    # mistyped selector removes units too.
    needs_allow_teardown = not is_permitted(document)
    needed_options = GrantedOptions(
        approval=approval_wait is not None,
        teardown=needs_allow_teardown,
        has_plan=facts.has_plan or facts.replanned is not None,
        inputs=incarnation_digest(document),
    )
    if refusal := facts.review.stop:
        options_can_help = refusal.lifted_by is not None
        return replace(_unapproved(refusal), grant=needed_options if options_can_help else None)

    # A teardown that has started continues even if it will be incomplete.
    may_be_incomplete = allow_incomplete or is_in_progress(document)
    if needs_allow_teardown and not allow_teardown:
        reason = approval_wait.text if approval_wait else ""
        decision = _wait_for_started_teardown(facts) or TeardownDecision(TeardownStatus.UNPERMITTED, reason)
    elif document.readiness and not may_be_incomplete:
        decision = _unready(document)
    elif approval_wait is not None:
        decision = _unapproved(approval_wait)
    else:
        valid_approval = approval if approval_covers(subject, approval) else None
        decision = _wait_for_consumers(facts) or _ready(facts, valid_approval)
    return replace(decision, limit=facts.review.limit, grant=needed_options)


def how_to_keep(document: DesiredUnit) -> str:
    """Explain how to stop the started or requested teardown of a declared unit."""
    return Sentence("to keep the declared unit, run ", abandon_command(document.unit))


def teardown_trigger(reason: DeletionReason) -> Phrase:
    """Return the clause that says why a teardown starts."""
    return Phrase(f"teardown ({reason})", _TRIGGERS[reason])


def block_for_dependents(
    decision: TeardownDecision, document: DesiredUnit, users: Sequence[Dependent]
) -> TeardownDecision:
    """Block a teardown that has not started if the remaining units in `users` depend on it."""
    if decision.status not in READY_OR_UNAPPROVED or is_in_progress(document) or not users:
        return decision
    return replace(_used_by(users), grant=decision.grant)


def protecting_units(
    needs: Mapping[str, Set[str]],
    order: Iterable[str],
    keeping: Set[str],
    torn_down: Set[str],
    foreign: Mapping[str, Sequence[str]] | None = None,
) -> dict[str, tuple[str, ...]]:
    """Map each unit that must stay in the state to the producers that it protects from a teardown.

    Suppose that `nyl teardown --all` keeps the resources of `db`, which uses `net`. A released unit leaves no record of
    its producers, so a repeated command would destroy `net`. The result is `{"db": ("net",)}`, and `db` stays recorded.

    Here, `keeping` has `db`, and `torn_down` has `net`. `order` lists producers first, and `foreign` has each unit's
    producers in other environments.
    """
    protects: dict[str, tuple[str, ...]] = {}
    for unit in order:
        producers = sorted(need for need in needs[unit] if need in torn_down or need in protects)
        producers += (foreign or {}).get(unit, ())
        if unit in keeping and producers:
            protects[unit] = tuple(producers)
    return protects


def queued_deletions(decisions: Mapping[str, TeardownDecision]) -> frozenset[str]:
    """Return the units that only wait for deletions in the same run. `decisions` must list consumers first."""
    proceeding: set[str] = set()
    queued: set[str] = set()
    for unit, decision in decisions.items():
        if decision.status is TeardownStatus.BEHIND and proceeding.issuperset(decision.others):
            queued.add(unit)
        if decision.status in _PROCEEDS or unit in queued:
            proceeding.add(unit)
    return frozenset(queued)


def with_teardown_request(document: DesiredUnit, wish: TeardownIntent, effect: LeavingEffect) -> DesiredUnit:
    """Return the document with the teardown request. A held unit stays held.

    `wish` has the command's options. `effect` is the unit's deletion policy, which only `nyl teardown --all` obeys.
    A repeated request keeps the original author, time and reason unless it adds a hold.
    """
    if document.unit.uid is None:
        return _with_hold_only(document, wish)
    lifecycle = LifecycleState.HELD if document.lifecycle is LifecycleState.HELD else LifecycleState.DELETING
    return replace(document, lifecycle=lifecycle, deletion=_requested_deletion(document, wish, effect))


def is_owned(document: DesiredUnit) -> bool:
    """Return whether a document records the unit as one that the environment still declares."""
    hold = document.hold
    deletion = document.deletion
    lifecycle_before_hold = hold.before if hold is not None else None
    is_held_tombstone = lifecycle_before_hold is LifecycleState.RETAINED
    if document.lifecycle is LifecycleState.RETAINED or is_held_tombstone:
        return False
    # The source has removed the unit, and only the hold delays its deletion.
    delayed_change = hold.pending if hold is not None else None
    if delayed_change is not None and delayed_change.deletion is DeletionReason.OMISSION:
        return False
    if deletion is None:
        return True
    # After `nyl teardown` of a declared unit, the next run creates it again (REPLACE), or it stays recorded as held.
    return deletion.reason is DeletionReason.REPLACE or deletion.hold


def rejected_teardowns(decisions: Mapping[str, TeardownDecision], denied: Iterable[str] = ()) -> frozenset[str]:
    """Return the units whose teardown cannot start or was `denied` by a policy, and the units that wait for them.

    Their requests must not be recorded, or a rejected teardown would start automatically once it is unblocked.

    The units that wait for an UNREQUESTED unit are returned, but not that unit itself. It has no request to drop, and
    stays marked as leaving so that nyl can forget it.
    """
    unrequested = {name for name, decision in decisions.items() if decision.status is TeardownStatus.UNREQUESTED}
    blocked = {name for name, decision in decisions.items() if decision.status in _REJECTED}
    blocked.update(denied, unrequested)
    while True:
        waiting = {
            name
            for name, decision in decisions.items()
            if decision.status in _WAITS_FOR_CONSUMERS and blocked.intersection(decision.others)
        }
        if waiting <= blocked:
            return frozenset(blocked - unrequested)
        blocked |= waiting


def owned_kinds(recorded: Mapping[str, DesiredUnit]) -> dict[str, Kind]:
    """Derive the ownership set and its kinds from recorded documents."""
    return {name: (doc.unit.api_version, doc.unit.kind) for name, doc in recorded.items() if is_owned(doc)}


def unknown_units(named: Set[str], recorded: Mapping[str, DesiredUnit]) -> tuple[str, ...]:
    """Return the sorted names that are not in the state."""
    return tuple(sorted(named - recorded.keys()))


def _decide_without_teardown(facts: TeardownFacts) -> TeardownDecision:
    """Retain or release a unit. That destroys nothing, so it needs no --allow-teardown."""
    if facts.review.stop is not None:
        return _unapproved(facts.review.stop)
    status = TeardownStatus.RETAIN if facts.effect is LeavingEffect.RETAIN else TeardownStatus.RELEASE
    return _wait_for_consumers(facts) or TeardownDecision(status)


def _approval_subject(facts: TeardownFacts) -> ApprovalSubject:
    document = facts.document
    policy = effective_policy(facts.policy, facts.observed)
    is_repaired = repair_of(facts.observed) is not None
    return ApprovalSubject(document.execution_key, document.unit.uid, policy, facts.replanned, is_repaired)


def _unapproved(stop: Stop) -> TeardownDecision:
    return TeardownDecision(TeardownStatus.UNAPPROVED, stop.text, cause=stop.cause)


def _needs_request(facts: TeardownFacts) -> TeardownDecision | None:
    """Return UNREQUESTED if the teardown may delete resources that are not the unit's own."""
    if successor := successor_of(facts.document):  # such as the same unit under a new name
        reason = f"{successor} appears to manage the same resources"
        return TeardownDecision(TeardownStatus.UNREQUESTED, reason, cause=Cause.SHARED_RESOURCES)
    is_requested_or_started = is_permitted(facts.document)
    if facts.unproven and not is_requested_or_started:
        unit = facts.document.unit
        request = command("teardown", unit.environment, unit=unit.name)
        reason = Sentence(why_unproven(facts.observed), ", so it waits for ", request)
        return TeardownDecision(TeardownStatus.UNREQUESTED, reason, cause=Cause.NEVER_SUCCEEDED)
    return None


def _used_by_retained_unit(facts: TeardownFacts) -> TeardownDecision | None:
    if not facts.needed_by or is_in_progress(facts.document):
        return None
    return _used_by([Dependent(name) for name in facts.needed_by])


def _used_by(users: Sequence[Dependent]) -> TeardownDecision:
    names = tuple(map(str, users))
    return TeardownDecision(
        TeardownStatus.HAS_DEPENDENTS, f"used by {', '.join(names)}", names, dependents=tuple(users)
    )


def _wait_for_consumers(facts: TeardownFacts) -> TeardownDecision | None:
    if facts.waiting:
        return _wait_for_started_teardown(facts)
    if not facts.consumers:
        return None
    return TeardownDecision(TeardownStatus.BEHIND, f"waits for {', '.join(facts.consumers)}", facts.consumers)


def _wait_for_started_teardown(facts: TeardownFacts) -> TeardownDecision | None:
    if not facts.waiting:
        return None
    named = ", ".join(facts.waiting)
    return TeardownDecision(TeardownStatus.WAITING, f"waits for the teardown of {named}", facts.waiting)


def _needs_recovery(facts: TeardownFacts) -> TeardownDecision | None:
    """Return FAILED or UNCERTAIN if an operator must first look at the unit's last execution or teardown."""
    condition = facts.observed.condition if facts.observed else None
    if condition is None:
        return None
    has_failed = condition.state is ConditionState.FAILED
    if condition.work is Work.EXECUTION:
        # A failed execution is no obstacle: a script is torn down with the spec of its last success.
        if has_failed:
            return None
        is_requested = facts.document.deletion is not None and facts.document.deletion.requested is not None
        if is_requested or facts.recovery is RecoveryPolicy.CONVERGE:
            return None
        return TeardownDecision(TeardownStatus.UNCERTAIN, condition.reason)
    if condition.retryable or facts.teardown_recovery is RecoveryPolicy.CONVERGE:
        return None
    return TeardownDecision(TeardownStatus.FAILED if has_failed else TeardownStatus.UNCERTAIN, condition.reason)


def _approval_requirement(facts: TeardownFacts) -> Stop | None:
    """Return why the teardown needs an approval. A started one needs none, unless `nyl exec` has changed the unit."""
    if repair := repair_of(facts.observed):
        return approval_stop(Cause.REPAIRED, repair_approval_reason(repair))
    return MANUAL_APPROVAL if facts.policy is not None and not is_in_progress(facts.document) else None


def _unready(document: DesiredUnit) -> TeardownDecision:
    return TeardownDecision(
        TeardownStatus.UNREADY, f"its teardown would be incomplete: {'; '.join(document.readiness)}"
    )


def _ready(facts: TeardownFacts, approval: Consent | None) -> TeardownDecision:
    reason = Clauses(_waiting_reason(facts), _advice_if_declared(facts))
    return TeardownDecision(TeardownStatus.READY, reason, approval=approval)


def _waiting_reason(facts: TeardownFacts) -> str:
    """Return the `reason` of a READY teardown, which says whether it is retried, continues, or starts."""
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
    deletion = facts.document.deletion
    if not facts.declared or deletion is None or deletion.requested is not None:
        return ""
    return how_to_keep(facts.document)


def _with_hold_only(document: DesiredUnit, options: TeardownIntent) -> DesiredUnit:
    """Apply --hold or --all to a unit without a uid, which has nothing to tear down."""
    if not (options.hold or options.everything) or document.lifecycle is LifecycleState.HELD:
        return document
    request = options.requested
    return replace(document, lifecycle=LifecycleState.HELD, hold=Hold(request.by, request.at, request.reason))


def _requested_deletion(document: DesiredUnit, options: TeardownIntent, effect: LeavingEffect) -> Deletion:
    previous = document.deletion
    owned = is_owned(document)
    kind_changed = previous is not None and previous.reason is DeletionReason.KIND_CHANGE
    is_declared = owned or kind_changed
    had_hold = previous is not None and previous.hold
    # `hold` keeps later runs from creating the unit again. --all sets it for every unit that is still declared.
    hold = (options.everything and is_declared) or options.hold or had_hold

    if previous is not None and previous.intent is DeletionIntent.TEARDOWN:
        return _with_repeated_request(previous, options.requested, hold=hold)
    keeps_resources = options.everything and effect is not LeavingEffect.TEARDOWN
    intent = DeletionIntent.RETAIN if keeps_resources else DeletionIntent.TEARDOWN
    return Deletion(_deletion_reason(options, owned=owned), intent, requested=options.requested, hold=hold)


def _with_repeated_request(deletion: Deletion, new: TeardownRequested, *, hold: bool) -> Deletion:
    """Add a request to a deletion that is already a teardown. --confirm-removed counts from either request."""
    first = deletion.requested
    adds_hold = hold and not deletion.hold
    # A hold takes its author and reason from the request, so a request that adds the hold replaces the first one.
    kept = new if first is None or adds_hold else first
    confirm_removed = new.confirm_removed or (first is not None and first.confirm_removed)
    return replace(deletion, requested=replace(kept, confirm_removed=confirm_removed), hold=hold)


def _deletion_reason(options: TeardownIntent, *, owned: bool) -> DeletionReason:
    if options.everything:
        return DeletionReason.DECOMMISSION
    return DeletionReason.REPLACE if owned else DeletionReason.TEARDOWN


class LeavingGraph:
    """Tracks which leaving units wait for which while their deletions complete."""

    def __init__(self, needs: Needs, leaving: Set[str]) -> None:
        self.leaving = set(leaving)
        self.consumers = dependents_of(needs)
        # `waits_for` uses `needs` only to find cycles. If there are none, an empty mapping saves that search.
        self._cyclic_needs = needs if cycle_of(needs) else {}
        self._awaited: dict[str, set[str]] = {}  # unit -> the consumers that it waits for
        self._waiters: dict[str, set[str]] = {}  # the inverse

    def wait(self, unit: str) -> frozenset[str]:
        """Record and return the leaving units that `unit` waits for."""
        consumers = waits_for(unit, self._cyclic_needs, self.consumers, self.leaving)
        self._awaited[unit] = set(consumers)
        for consumer in consumers:
            self._waiters.setdefault(consumer, set()).add(unit)
        return consumers

    def complete(self, unit: str, *, removed: bool) -> list[str]:
        """Record that a unit was removed or retained, and return the units that waited only for it."""
        self.leaving.discard(unit)
        # A retained unit still connects its consumers to its producers.
        if removed:
            self.consumers[unit] = set()
        waiters = sorted(self._waiters.pop(unit, ()))
        for waiter in waiters:
            self._awaited[waiter].discard(unit)
        return [waiter for waiter in waiters if not self._awaited[waiter]]


def waits_for(unit: str, needs: Needs, consumers: Mapping[str, Set[str]], leaving: Set[str]) -> frozenset[str]:
    """Return the leaving units that depend on `unit`, directly or through remaining units.

    `consumers` is the inverse of `needs`. Changed dependencies can leave cycles in the records; units in a cycle do not
    wait for each other.
    """
    found = set[str]()
    seen = {unit}
    pending = [unit]
    while pending:
        producer = pending.pop()
        users = consumers.get(producer, frozenset[str]()) - seen
        seen |= users
        found |= users & leaving
        pending += users - leaving
    if not found:
        return frozenset()
    return frozenset(found - reachable(unit, lambda name: needs.get(name, ())))


def teardown_order(needs: Needs) -> tuple[str, ...]:
    """Sort consumers before producers, then by name. A cycle is broken at its alphabetically first unit."""
    consumers = dependents_of(needs)
    remaining = set(needs)
    order = list[str]()
    candidates = set(needs)
    while remaining:
        unused = sorted(name for name in candidates & remaining if not consumers[name])
        if not unused:
            unused = [min(remaining)]
        order += unused
        remaining.difference_update(unused)
        # Only the producers of these units can have become unused.
        candidates = {need for name in unused for need in needs[name]}
        for name in unused:
            for need in needs[name]:
                consumers[need].remove(name)
    return tuple(order)


def needed_producers(needs: Needs, protects: Mapping[str, Iterable[str]]) -> dict[str, tuple[str, ...]]:
    """Map each direct or indirect producer to the units that protect it.

    `protects` maps each protecting unit to its direct producers, so `{"db": ("net",)}` becomes `{"net": ("db",)}`.
    """
    needed_by: dict[str, tuple[str, ...]] = {}
    for unit, producers in sorted(protects.items()):
        used = {each for producer in producers for each in reachable(producer, lambda name: needs.get(name, ()))}
        for name in used:
            needed_by[name] = (*needed_by.get(name, ()), unit)
    return needed_by
