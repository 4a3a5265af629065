"""Whether a run tears down, retains or releases a removed unit, as a table of cases."""

import pytest

from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.stops import Cause, NeededOptions
from nyl.engine.model.teardown_blockers import Consumer
from nyl.engine.rules.plans.ceilings import Ceiling
from nyl.engine.rules.plans.permissions import Consent, Permission
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.engine.rules.removal.teardown import (
    TeardownDecision,
    TeardownFacts,
    TeardownStatus,
    block_for_dependents,
    decide_teardown,
    queued_deletions,
)
from nyl.engine.rules.removal.teardown_order import protecting_units
from nyl.project.units import ApprovalBinding, ApprovalPolicy
from nyl.state.model.documents import (
    Condition,
    Deletion,
    TeardownWait,
    Work,
)
from nyl.units.driver import RecoveryPolicy
from tests.engine.builders import EARLIER, KEY, NOW, OTHER_KEY, desired, observed, receipt, uncertain
from tests.engine.builders import failed as broken
from tests.engine.rules.tables import OMISSION, REPAIR, REQUESTED, STARTED, table

TWINNED = replace(OMISSION, successor="store")
BY_KEY = ApprovalPolicy()
REVIEWED = ApprovalPolicy(ApprovalBinding.PLAN, require_digest=True)
GIVEN = Consent(KEY, uid="uid-cache")
REPAIRED = observed("cache", receipt(), repair=REPAIR)
CONVERGE = RecoveryPolicy.CONVERGE
RETAIN, RELEASE = LeavingEffect.RETAIN, LeavingEffect.RELEASE
UNREVIEWED = ReviewDecision("not in the plan")
WEB = ("web",)


def facts(deletion: Deletion = OMISSION, condition: Condition | None = None, **fields: object) -> TeardownFacts:
    document = desired("cache", deletion=deletion)
    plain = TeardownFacts(
        document, observed("cache", receipt(), condition), LeavingEffect.TEARDOWN, review=ReviewDecision()
    )
    return replace(plain, **fields)  # type: ignore[arg-type]


def unready(deletion: Deletion, **fields: object) -> TeardownFacts:
    document = replace(desired("cache", deletion=deletion), readiness=("its group orphans workloads",))
    return facts(deletion, document=document, **fields)


FAILED = replace(broken(), work=Work.TEARDOWN)
RETRYABLE = replace(FAILED, retryable=True)
UNCERTAIN = replace(uncertain(), work=Work.TEARDOWN)


@table(
    "case, with_option, without_option",
    {
        "left the ownership set": (facts(), "ready", "unpermitted"),
        "started": (facts(STARTED), "ready", "ready"),
        "requested": (facts(REQUESTED), "ready", "ready"),
        "retained": (facts(effect=RETAIN), "retain", "retain"),
        "released": (facts(effect=RELEASE), "release", "release"),
        "held": (facts(held=True), "held", "held"),
        "held and requested": (facts(REQUESTED, held=True), "held", "held"),
        "held and started": (facts(STARTED, held=True), "held", "held"),
        "held and retained": (facts(effect=RETAIN, held=True), "held", "held"),
        "held with every other obstacle": (
            unready(OMISSION, held=True, approval_setting=BY_KEY, observed=REPAIRED),
            "held",
            "held",
        ),
        "a consumer is leaving": (facts(consumers=WEB), "behind", "unpermitted"),
        "a consumer's teardown waits": (facts(consumers=WEB, waiting=WEB), "waiting", "waiting"),
        "retained, and a consumer is leaving": (facts(effect=RETAIN, consumers=WEB), "behind", "behind"),
        "released, and a consumer is leaving": (facts(effect=RELEASE, consumers=WEB), "behind", "behind"),
        "a retained unit uses it": (
            facts(consumers=WEB, retained_consumers=("backup",)),
            "has-dependents",
            "has-dependents",
        ),
        "released, but it protects a producer": (
            facts(effect=RELEASE, protected_producers=("db",)),
            "has-producers",
            "has-producers",
        ),
        "it has a twin": (facts(TWINNED), "unrequested", "unrequested"),
        "it has a twin, requested": (facts(replace(REQUESTED, successor="store")), "ready", "ready"),
        "it has a twin, retained": (facts(TWINNED, effect=RETAIN), "retain", "retain"),
        "never succeeded": (facts(unproven=True), "unrequested", "unrequested"),
        "never succeeded, requested": (facts(REQUESTED, unproven=True), "ready", "ready"),
        "killed before its first result": (facts(observed=None, unproven=True), "unrequested", "unrequested"),
        "not in the reviewed plan": (facts(review=UNREVIEWED), "unapproved", "unapproved"),
        "not in the reviewed plan, started": (facts(STARTED, review=UNREVIEWED), "unapproved", "unapproved"),
        "not in the reviewed plan, released": (facts(effect=RELEASE, review=UNREVIEWED), "unapproved", "unapproved"),
        "its execution failed": (facts(condition=broken()), "ready", "unpermitted"),
        "its execution is uncertain": (facts(condition=uncertain()), "uncertain", "uncertain"),
        "its idempotent execution is uncertain": (
            facts(condition=uncertain(), recovery=CONVERGE),
            "ready",
            "unpermitted",
        ),
        "its execution is uncertain, requested": (facts(REQUESTED, uncertain()), "ready", "ready"),
        "its teardown failed": (facts(STARTED, FAILED), "failed", "failed"),
        "its teardown failed, retryable": (facts(STARTED, RETRYABLE), "ready", "ready"),
        "its idempotent teardown failed": (facts(STARTED, FAILED, teardown_recovery=CONVERGE), "ready", "ready"),
        "its teardown is uncertain": (facts(STARTED, UNCERTAIN), "uncertain", "uncertain"),
        "its idempotent teardown is uncertain": (
            facts(STARTED, UNCERTAIN, teardown_recovery=CONVERGE),
            "ready",
            "ready",
        ),
        "only its execution is idempotent": (facts(STARTED, UNCERTAIN, recovery=CONVERGE), "uncertain", "uncertain"),
        "manual approval": (facts(approval_setting=BY_KEY), "unapproved", "unpermitted"),
        "manual approval, requested": (facts(REQUESTED, approval_setting=BY_KEY), "unapproved", "unapproved"),
        "manual approval, and a consumer is leaving": (
            facts(approval_setting=BY_KEY, consumers=WEB),
            "unapproved",
            "unpermitted",
        ),
        "manual approval, started": (facts(STARTED, approval_setting=BY_KEY), "ready", "ready"),
        "manual approval, retried": (facts(STARTED, RETRYABLE, approval_setting=BY_KEY), "ready", "ready"),
        "manual approval, retained": (facts(approval_setting=BY_KEY, effect=RETAIN), "retain", "retain"),
        "its plan differs from the approved one": (facts(unapproved_digest=KEY), "unapproved", "unpermitted"),
        "repaired": (facts(observed=REPAIRED), "unapproved", "unpermitted"),
        "repaired, requested": (facts(REQUESTED, observed=REPAIRED), "unapproved", "unapproved"),
        "repaired, started": (facts(STARTED, observed=REPAIRED), "unapproved", "unapproved"),
        "repaired, retained": (facts(observed=REPAIRED, effect=RETAIN), "retain", "retain"),
        "repaired, released": (facts(observed=REPAIRED, effect=RELEASE), "release", "release"),
        "incomplete": (unready(OMISSION), "unready", "unpermitted"),
        "incomplete, requested": (unready(REQUESTED), "unready", "unready"),
        "incomplete, started": (unready(STARTED), "ready", "ready"),
        "incomplete, manual approval": (unready(OMISSION, approval_setting=BY_KEY), "unready", "unpermitted"),
        "incomplete, and a consumer is leaving": (unready(OMISSION, consumers=WEB), "unready", "unpermitted"),
        "incomplete, released": (unready(OMISSION, effect=RELEASE), "release", "release"),
    },
)
def test_a_leaving_units_status_with_and_without_allow_teardown(case, with_option, without_option):
    assert decide_teardown(case, allow_teardown=True).status.value == with_option
    assert decide_teardown(case, allow_teardown=False).status.value == without_option


@table("approval, recorded", {"this incarnation": (GIVEN, GIVEN), "another one": (replace(GIVEN, uid="old"), None)})
def test_a_teardown_starts_within_its_approval_and_reviewed_limit(approval, recorded):
    limit = Permission(Ceiling(KEY))
    decision = decide_teardown(facts(review=ReviewDecision(limit=limit)), allow_teardown=True, approval=approval)
    assert (decision.approval, decision.limit) == (recorded, limit)


@table(
    "keeping, protected",
    {
        "all are torn down": ("", {}),
        "a retained consumer": ("web", {"web": ("db",)}),
        "a chain of retained consumers": ("db web", {"db": ("net",), "web": ("db",)}),
        "the producers are released too": ("net db web", {}),
        "only the producer is retained": ("net", {}),
    },
)
def test_a_retained_unit_is_released_only_with_its_producers(keeping, protected):
    needs, kept = {"net": set(), "db": {"net"}, "web": {"db"}}, set(keeping.split())
    assert protecting_units(needs, needs, kept, needs.keys() - kept) == protected


def test_a_producer_in_another_environment_keeps_a_retained_unit_and_its_retained_consumers() -> None:
    needs = {"db": set(), "backup": {"db"}}
    protected = protecting_units(needs, needs, needs.keys(), set(), {"db": ("infra/key",)})
    assert protected == {"db": ("infra/key",), "backup": ("db",)}


def test_a_teardown_that_could_not_complete_starts_once_an_operator_accepts_that() -> None:
    case = unready(OMISSION)
    assert decide_teardown(case, allow_teardown=True, allow_incomplete=True).status is TeardownStatus.READY
    assert decide_teardown(case, allow_teardown=True).reason == (
        "its teardown would be incomplete: its group orphans workloads"
    )


@pytest.mark.parametrize(
    ("case", "approval", "status"),
    [
        (facts(approval_setting=BY_KEY), GIVEN, TeardownStatus.READY),
        (facts(approval_setting=BY_KEY), replace(GIVEN, uid="uid-before"), TeardownStatus.UNAPPROVED),
        (facts(approval_setting=BY_KEY), replace(GIVEN, key=OTHER_KEY), TeardownStatus.UNAPPROVED),
        (facts(approval_setting=REVIEWED), GIVEN, TeardownStatus.UNAPPROVED),
        (facts(approval_setting=REVIEWED), replace(GIVEN, digest=KEY), TeardownStatus.READY),
        (
            facts(approval_setting=REVIEWED, unapproved_digest=OTHER_KEY),
            replace(GIVEN, digest=KEY),
            TeardownStatus.UNAPPROVED,
        ),
        (facts(STARTED, approval_setting=REVIEWED), GIVEN, TeardownStatus.READY),
        (facts(observed=REPAIRED), GIVEN, TeardownStatus.UNAPPROVED),
        (facts(observed=REPAIRED), replace(GIVEN, digest=KEY), TeardownStatus.READY),
        (facts(STARTED, observed=REPAIRED), GIVEN, TeardownStatus.UNAPPROVED),
        (facts(STARTED, observed=REPAIRED), replace(GIVEN, digest=KEY), TeardownStatus.READY),
        (facts(observed=REPAIRED), replace(GIVEN, digest=KEY, uid="uid-before"), TeardownStatus.UNAPPROVED),
        (facts(), GIVEN, TeardownStatus.READY),
    ],
)
def test_a_teardown_starts_with_an_approval_of_its_incarnation(
    case: TeardownFacts, approval: Consent, status: TeardownStatus
) -> None:
    decision = decide_teardown(case, allow_teardown=True, approval=approval)
    assert decision.status is status
    assert (decision.cause is Cause.PLAN_DIFFERS) is (case.unapproved_digest is not None)
    if status is not TeardownStatus.READY:
        assert decision.reason


@pytest.mark.parametrize(
    ("decision", "deletion", "users", "status"),
    [
        (TeardownStatus.READY, OMISSION, (Consumer("worker"),), TeardownStatus.HAS_DEPENDENTS),
        (TeardownStatus.READY, REQUESTED, (Consumer("shop", "prod"),), TeardownStatus.HAS_DEPENDENTS),
        (TeardownStatus.READY, OMISSION, (), TeardownStatus.READY),
        (TeardownStatus.READY, STARTED, (Consumer("worker"),), TeardownStatus.READY),
        (TeardownStatus.UNAPPROVED, OMISSION, (Consumer("worker"),), TeardownStatus.HAS_DEPENDENTS),
        (TeardownStatus.AFTER_CONSUMERS, OMISSION, (Consumer("worker"),), TeardownStatus.AFTER_CONSUMERS),
    ],
)
def test_a_remaining_consumer_blocks_a_teardown(
    decision: TeardownStatus, deletion: Deletion, users: tuple[Consumer, ...], status: TeardownStatus
) -> None:
    document = desired("cache", deletion=deletion)
    assert block_for_dependents(TeardownDecision(decision), document, users).status is status


def test_a_teardown_that_waited_reports_that_it_continues() -> None:
    wait = TeardownWait(EARLIER, NOW, "the workloads are there")
    case = facts(STARTED, observed=observed("cache", receipt(), teardown=wait))
    assert decide_teardown(case, allow_teardown=False).reason == "its teardown continues: the workloads are there"


def test_units_that_wait_only_for_deleted_units_are_deleted_in_the_same_run() -> None:
    def behind(*others: str) -> TeardownDecision:
        return TeardownDecision(TeardownStatus.AFTER_CONSUMERS, others=others)

    decisions = {
        "top": TeardownDecision(TeardownStatus.READY),
        "kept": TeardownDecision(TeardownStatus.HELD),
        "middle": behind("top"),
        "below": behind("middle"),
        "stuck": behind("top", "kept"),
        "deeper": behind("stuck"),
    }
    assert queued_deletions(decisions) == {"middle", "below"}


@table(
    "case, needs_approvals, expected",
    {
        "automatic": (facts(), True, (False, False)),
        "manual": (facts(approval_setting=BY_KEY), True, (True, False)),
        "manual, in a preview": (facts(approval_setting=BY_KEY), False, (False, False)),
        "its driver plans": (facts(has_plan=True), True, (False, True)),
        "it was planned again": (facts(unapproved_digest=OTHER_KEY), True, (True, True)),
    },
)
def test_a_stop_tells_whether_the_teardown_needs_an_approval_and_has_a_plan(case, needs_approvals, expected):
    grant = decide_teardown(case, allow_teardown=False, needs_approvals=needs_approvals).stop.lifted_by
    assert (grant.approval, grant.has_plan) == expected


@table(
    "case, has_grant",
    {
        "unpermitted": (facts(), True),
        "unapproved": (facts(REQUESTED, approval_setting=BY_KEY), True),
        "behind a consumer": (facts(REQUESTED, consumers=WEB), False),
        "not in the reviewed plan": (facts(review=UNREVIEWED), False),
        "an approval overrides the reviewed plan": (
            facts(review=replace(UNREVIEWED, lifted_by=NeededOptions())),
            True,
        ),
    },
)
def test_a_stop_offers_options_only_if_they_would_start_the_teardown(case, has_grant):
    assert (decide_teardown(case, allow_teardown=False).stop.lifted_by is not None) is has_grant


@table("case, has_reason", {"automatic": (facts(), False), "manual": (facts(approval_setting=BY_KEY), True)})
def test_an_unpermitted_teardown_also_says_that_it_needs_an_approval(case, has_reason):
    assert bool(decide_teardown(case, allow_teardown=False).reason) is has_reason


def test_a_ready_teardown_has_no_stop():
    assert decide_teardown(facts(), allow_teardown=True).stop is None


def test_a_started_teardown_is_not_spared_for_a_retained_consumer():
    assert decide_teardown(facts(STARTED, retained_consumers=WEB), allow_teardown=False).status is TeardownStatus.READY
