"""The permissions that a run needs to execute or repair a unit."""

from typing import Any

import pytest

from nyl.core.structs import replace
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.executions.run_rules import Candidate, RunRules, permit
from nyl.engine.rules.plans.ceilings import Ceiling
from nyl.engine.rules.plans.permissions import Consent, Permission
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.project.resources import DriftRepair
from nyl.project.units import ApprovalBinding, ApprovalPolicy
from tests.engine.builders import KEY, OTHER_KEY
from tests.engine.rules.tables import REPAIR, table

CURRENT, READY, DRIFTED = (
    Decision(DecisionStatus.CURRENT),
    Decision(DecisionStatus.READY, "no receipt"),
    DecisionStatus.DRIFTED,
)
AWAITING = DecisionStatus.AWAITING_APPROVAL
AGAIN = Decision(DecisionStatus.READY, "uncertain", recovering=True)
RETRY = Decision(DecisionStatus.READY, "the last execution failed and may be retried")
PLAIN = Candidate("db", KEY, CURRENT, safe=True, drift=None, keyed=True, review=ReviewDecision())
UNSAFE = replace(PLAIN, safe=False)
GONE = "the table is gone"
DIGEST = "sha256:" + "d" * 64
REPAIRS_NOTHING = RunRules(drift_repair=DriftRepair.MANUAL)
PRODUCTION = RunRules(drift_repair=DriftRepair.KEEP)
APPROVED = RunRules(approved={"db": Consent(KEY)})
OUTDATED = RunRules(approved={"db": Consent(OTHER_KEY)})
REPAIRS_APPROVED = replace(REPAIRS_NOTHING, approved=APPROVED.approved)
REVIEWED = RunRules(approved={"db": Consent(KEY, DIGEST)})
FORCED = RunRules(only=frozenset({"db"}), reapplied=frozenset({"db"}), reason="rotate")


MANUAL = replace(PLAIN, decision=READY, keyed=False, policy=ApprovalPolicy())
STRICT = replace(MANUAL, policy=ApprovalPolicy(ApprovalBinding.PLAN, require_digest=True))
CHANGED = replace(PLAIN, decision=READY, keyed=False)
AUTOMATIC = replace(CHANGED, unapproved_digest=DIGEST)
WHEN_DESTRUCTIVE = replace(CHANGED, policy=ApprovalPolicy(destructive_only=True))
OFFLINE = RunRules(local=True, may_undo_deployments=True)
UNREVIEWED = replace(CHANGED, review=ReviewDecision("not in the plan"))


def drifted(candidate: Candidate = PLAIN, **fields: Any) -> Candidate:
    return replace(candidate, drift=GONE, **fields)


CASES: list[tuple[str, Candidate, RunRules, DecisionStatus, str]] = [
    ("current and clean", PLAIN, RunRules(), DecisionStatus.CURRENT, ""),
    ("drifted, safe", drifted(), RunRules(), DecisionStatus.READY, "drifted: the table is gone"),
    ("drifted, not safe", drifted(UNSAFE), RunRules(), AWAITING, "not safe to run again"),
    ("drifted, not safe, approved", drifted(UNSAFE), APPROVED, DecisionStatus.READY, "drifted: the table is gone"),
    (
        "approved for another key",
        drifted(UNSAFE),
        OUTDATED,
        AWAITING,
        "not safe",
    ),
    ("another unit approved", drifted(UNSAFE), RunRules(approved={"web": Consent(KEY)}), AWAITING, "not safe"),
    ("drifted, manual repair", drifted(), REPAIRS_NOTHING, DRIFTED, "driftRepair: manual"),
    (
        "drifted, manual repair, approved",
        drifted(),
        REPAIRS_APPROVED,
        DRIFTED,
        "driftRepair",
    ),
    ("drifted in production", drifted(), PRODUCTION, DecisionStatus.CURRENT, ""),
    ("drifted in production, named", drifted(), replace(PRODUCTION, named=frozenset({"db"})), DRIFTED, "converge"),
    ("status of drift in production", drifted(), replace(PRODUCTION, repairs=False), DRIFTED, "converge"),
    ("changed in production", drifted(CHANGED), PRODUCTION, DecisionStatus.READY, "no receipt"),
    ("forced in production", drifted(), replace(FORCED, drift_repair=DriftRepair.KEEP), DecisionStatus.READY, "rotate"),
    ("drifted, named", drifted(), RunRules(only=frozenset({"db"})), DecisionStatus.READY, "drifted"),
    ("drifted, not named", drifted(), RunRules(only=frozenset({"web"})), DRIFTED, "drifted: the table is gone"),
    ("drifted, not safe, not named", drifted(UNSAFE), RunRules(only=frozenset({"web"})), DRIFTED, "drifted"),
    ("forced", PLAIN, FORCED, DecisionStatus.READY, "forced with --reapply: rotate"),
    ("forced and drifted", drifted(), FORCED, DecisionStatus.READY, "forced with --reapply"),
    (
        "forced against manual repair",
        drifted(),
        replace(FORCED, drift_repair=DriftRepair.MANUAL),
        DecisionStatus.READY,
        "",
    ),
    ("forced, not safe", UNSAFE, FORCED, AWAITING, "not safe to run again"),
    ("forced, not safe, approved", UNSAFE, replace(FORCED, approved=APPROVED.approved), DecisionStatus.READY, "rotate"),
    ("forced once already", replace(PLAIN, fresh=True), FORCED, DecisionStatus.CURRENT, ""),
    ("changed", replace(PLAIN, decision=READY, keyed=False), RunRules(), DecisionStatus.READY, "no receipt"),
    ("changed, not safe", replace(UNSAFE, decision=READY, keyed=False), RunRules(), DecisionStatus.READY, "no receipt"),
    ("changed and forced", replace(PLAIN, decision=READY, keyed=False), FORCED, DecisionStatus.READY, "no receipt"),
    ("local and safe", replace(PLAIN, decision=READY), RunRules(local=True), DecisionStatus.READY, "no receipt"),
    ("offline", CHANGED, OFFLINE, AWAITING, "could undo a deployment"),
    ("offline, not safe", replace(CHANGED, safe=False), OFFLINE, AWAITING, "could undo a deployment"),
    ("offline module", replace(CHANGED, has_terraform_state=True), OFFLINE, DecisionStatus.READY, "no receipt"),
    ("offline, approved", CHANGED, replace(OFFLINE, approved=APPROVED.approved), DecisionStatus.READY, "no receipt"),
    ("offline, forced", PLAIN, replace(FORCED, may_undo_deployments=True), AWAITING, "could undo a deployment"),
    ("offline, forced, not safe", UNSAFE, replace(FORCED, may_undo_deployments=True), AWAITING, "not safe to run"),
    ("local, not safe", replace(UNSAFE, decision=READY), RunRules(local=True), AWAITING, "--local run"),
    (
        "local, approved",
        replace(UNSAFE, decision=READY),
        replace(APPROVED, local=True),
        DecisionStatus.READY,
        "no receipt",
    ),
    ("local and current", UNSAFE, RunRules(local=True), DecisionStatus.CURRENT, ""),
    ("another try of a repair", drifted(UNSAFE, decision=RETRY), RunRules(), AWAITING, "not safe to run again"),
    ("an approved try", drifted(UNSAFE, decision=RETRY), APPROVED, DecisionStatus.READY, "may be retried"),
    (
        "another try of a change",
        drifted(UNSAFE, decision=RETRY, keyed=False),
        RunRules(),
        DecisionStatus.READY,
        "retried",
    ),
    ("manual", MANUAL, RunRules(), AWAITING, "no receipt; it needs an approval (approval: manual)"),
    ("manual, approved", MANUAL, APPROVED, DecisionStatus.READY, "no receipt"),
    (
        "manual, approved for another key",
        MANUAL,
        OUTDATED,
        AWAITING,
        "key changed",
    ),
    ("manual and current", replace(MANUAL, decision=CURRENT), APPROVED, DecisionStatus.CURRENT, ""),
    ("manual and drifted", drifted(MANUAL, decision=CURRENT), RunRules(), AWAITING, "drifted: the table is gone"),
    ("manual, not safe, local", replace(MANUAL, safe=False), replace(APPROVED, local=True), DecisionStatus.READY, ""),
    ("manual and forced", replace(MANUAL, decision=CURRENT), FORCED, AWAITING, "rotate; it needs an approval"),
    ("manual and retried", replace(MANUAL, decision=RETRY), RunRules(), AWAITING, "may be retried; it needs"),
    ("manual and recovering", replace(MANUAL, decision=AGAIN), RunRules(), AWAITING, "uncertain; it needs"),
    ("digest required", STRICT, RunRules(), AWAITING, "it needs an approval"),
    ("digest required, none named", STRICT, APPROVED, AWAITING, "must include the digest"),
    ("digest required and named", STRICT, REVIEWED, DecisionStatus.READY, "no receipt"),
    (
        "change found to be another",
        replace(STRICT, unapproved_digest=DIGEST),
        REVIEWED,
        AWAITING,
        f"new digest is {DIGEST}",
    ),
    ("automatic, one change approved", CHANGED, REVIEWED, DecisionStatus.READY, "no receipt"),
    ("automatic, change found to be another", AUTOMATIC, REVIEWED, AWAITING, f"new digest is {DIGEST}"),
    (
        "automatic, approved for another key",
        CHANGED,
        OUTDATED,
        DecisionStatus.READY,
        "",
    ),
    ("approval only when destructive", WHEN_DESTRUCTIVE, RunRules(), DecisionStatus.READY, ""),
    ("not in the reviewed plan", UNREVIEWED, RunRules(), AWAITING, ""),
    ("not in the reviewed plan, approved", UNREVIEWED, REVIEWED, AWAITING, ""),
    ("drifted, in a command that repairs no drift", drifted(), RunRules(repairs=False), DRIFTED, ""),
    ("another try that is safe", drifted(decision=RETRY), RunRules(), DecisionStatus.READY, "may be retried"),
]


@pytest.mark.parametrize(
    ("candidate", "rules", "status", "reason"), [each[1:] for each in CASES], ids=[each[0] for each in CASES]
)
def test_drift_rules_and_approvals_decide(
    candidate: Candidate, rules: RunRules, status: DecisionStatus, reason: str
) -> None:
    decision = permit(candidate, rules)
    assert decision.status is status
    assert reason in decision.reason


@pytest.mark.parametrize(
    "status", [DecisionStatus.BLOCKED, DecisionStatus.FAILED, DecisionStatus.UNCERTAIN, DecisionStatus.HELD]
)
def test_neither_force_nor_approval_removes_a_blocker(status: DecisionStatus) -> None:
    decision = Decision(status, "why")
    rules = replace(FORCED, approved=APPROVED.approved)
    assert permit(drifted(decision=decision), rules) == decision


@table(
    "candidate, rules, readable",
    {
        "drifted, awaiting approval": (drifted(UNSAFE), RunRules(), True),
        "drifted, manual repair": (drifted(), REPAIRS_NOTHING, True),
        "drifted, repaired first": (drifted(), RunRules(), False),
        "forced, awaiting approval": (UNSAFE, FORCED, True),
        "changed, awaiting approval": (drifted(UNSAFE, decision=READY, keyed=False), RunRules(local=True), False),
        "a failed repair, awaiting approval": (drifted(UNSAFE, decision=RETRY), RunRules(), False),
        "manual and forced after a failure": (replace(MANUAL, decision=RETRY), FORCED, False),
    },
)
def test_consumers_read_only_a_current_receipt(candidate, rules, readable):
    assert permit(candidate, rules).readable is readable


LIMIT = Permission(Ceiling(DIGEST))


@table(
    "candidate, rules, limit",
    {
        "no policy or plan": (CHANGED, RunRules(), None),
        "a reviewed plan": (replace(CHANGED, review=ReviewDecision(limit=LIMIT)), RunRules(), LIMIT),
        "a reviewed plan, approved": (replace(MANUAL, review=ReviewDecision(limit=LIMIT)), APPROVED, LIMIT),
        "when destructive": (WHEN_DESTRUCTIVE, RunRules(), Permission(destruction_needs_approval=True)),
        "when destructive, approved": (WHEN_DESTRUCTIVE, APPROVED, None),
        "when destructive, approved for another key": (
            WHEN_DESTRUCTIVE,
            OUTDATED,
            Permission(destruction_needs_approval=True),
        ),
        "when destructive, with a reviewed plan": (
            replace(WHEN_DESTRUCTIVE, review=ReviewDecision(limit=LIMIT)),
            RunRules(),
            replace(LIMIT, destruction_needs_approval=True),
        ),
    },
)
def test_a_unit_starts_with_the_limits_of_its_plan_and_approval_policy(candidate, rules, limit):
    assert permit(candidate, rules).limit == limit


@table(
    "candidate, unsafe",
    {
        "idempotent": (PLAIN, False),
        "not idempotent": (UNSAFE, True),
        "manual approval": (replace(PLAIN, policy=ApprovalPolicy()), True),
        "repaired": (replace(PLAIN, repair=REPAIR), True),
        "manual approval, to be inspected": (replace(MANUAL, decision=replace(READY, inspecting=True)), True),
        "when destructive, to be inspected": (
            replace(WHEN_DESTRUCTIVE, decision=replace(READY, inspecting=True)),
            True,
        ),
    },
)
def test_a_decision_reports_whether_a_rerun_needs_approval(candidate, unsafe):
    assert permit(candidate, RunRules()).unsafe is unsafe


def test_an_inspection_has_no_effect_and_needs_no_approval() -> None:
    asking = Decision(DecisionStatus.READY, "uncertain", inspecting=True)
    assert permit(replace(UNSAFE, decision=asking), RunRules()) == asking
    assert permit(replace(UNSAFE, decision=asking), RunRules(local=True)) == replace(asking, unsafe=True)


def test_a_unit_that_an_inspection_cleared_runs_again_without_an_approval() -> None:
    assert permit(drifted(UNSAFE, decision=AGAIN), RunRules()).status is DecisionStatus.READY


def test_a_decision_reports_why_its_unit_runs() -> None:
    assert permit(drifted(), RunRules()).drifted
    assert permit(drifted(UNSAFE), APPROVED).approval == Consent(KEY)
    assert permit(PLAIN, FORCED).forced
    assert not permit(PLAIN, FORCED).drifted


@table(
    "candidate, rules, restores",
    {
        "changed": (CHANGED, RunRules(), False),
        "changed and forced": (CHANGED, FORCED, True),
        "changed and drifted": (drifted(CHANGED), RunRules(), True),
        "changed and drifted, manual repair": (drifted(CHANGED), REPAIRS_NOTHING, False),
        "drifted": (drifted(), RunRules(), True),
        "forced": (PLAIN, FORCED, True),
        "a retried repair, manual repair": (drifted(decision=RETRY), REPAIRS_NOTHING, True),
    },
)
def test_manual_changes_are_reverted_only_by_a_drift_repair_or_reapply(candidate, rules, restores):
    assert permit(candidate, rules).restores is restores


@pytest.mark.parametrize(
    ("candidate", "rules", "awaits"),
    [
        pytest.param(drifted(UNSAFE), RunRules(), True, id="not safe"),
        pytest.param(drifted(policy=ApprovalPolicy()), RunRules(), True, id="manual approval"),
        pytest.param(drifted(review=UNREVIEWED.review), RunRules(), True, id="not reviewed"),
        pytest.param(drifted(), REPAIRS_NOTHING, True, id="manual repair"),
        pytest.param(drifted(), RunRules(), False, id="repair starts"),
        pytest.param(drifted(MANUAL), RunRules(), False, id="own change"),
        pytest.param(drifted(MANUAL, keyed=True), RunRules(), False, id="rerun or rotation"),
        pytest.param(drifted(UNSAFE, decision=RETRY), RunRules(), False, id="failed repair"),
        pytest.param(drifted(UNSAFE), FORCED, False, id="reapplied"),
        pytest.param(drifted(repair=REPAIR), RunRules(), False, id="after nyl exec"),
    ],
)
def test_only_a_unit_without_other_work_awaits_a_drift_repair(
    candidate: Candidate, rules: RunRules, awaits: bool
) -> None:
    assert permit(candidate, rules).awaits_drift_repair is awaits


def test_a_later_pass_does_not_retry_a_failed_unit():
    retry = replace(PLAIN, decision=Decision(DecisionStatus.READY))
    assert permit(retry, RunRules(unretried=frozenset({"db"}))).status is DecisionStatus.FAILED
    assert permit(retry, RunRules(unretried=frozenset({"web"}))).status is DecisionStatus.READY
