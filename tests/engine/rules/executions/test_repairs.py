"""When a unit's tool may start, and which approval a repair requires."""

from collections.abc import Callable

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.commands.recovery.changes import accept, retry
from nyl.engine.execution.scheduling.agenda import Ended, Started
from nyl.engine.execution.scheduling.records import NO_SECRETS, RunFacts, condition_checkpoint, receipt_checkpoint
from nyl.engine.model.stops import Cause
from nyl.engine.model.traits import presumed_traits
from nyl.engine.removal.teardowns.checkpoints import teardown_checkpoint
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.executions.exec_repairs import (
    describe_repair,
    effective_policy,
    repair_approval_reason,
    repair_of,
    require_repairable,
    same_configuration,
    stored_command,
    with_repair,
)
from nyl.engine.rules.executions.holds import describe_held_unit
from nyl.engine.rules.executions.run_rules import Candidate, RunRules, permit, permit_unevaluated
from nyl.engine.rules.plans.approvals import ApprovalSubject, approval_covers, approval_stop, missing_approval
from nyl.engine.rules.plans.permissions import Consent
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.project.resources import DriftRepair
from nyl.project.units import ApprovalBinding, ApprovalPolicy
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    LifecycleState,
    ObservedUnit,
    PendingChange,
    Repair,
    TeardownWait,
    Work,
)
from nyl.units.outcomes import Failed, FailureCategory, Succeeded, TeardownOutcome, Uncertain, Waiting
from tests.engine.builders import (
    DESIRED,
    EARLIER,
    HOLD,
    KEY,
    NOW,
    OTHER_KEY,
    RUN,
    Estate,
    S,
    check,
    checkpoint,
    desired,
    failed,
    observed,
    receipt,
    run_ref,
    snapshot,
    uncertain,
    unit,
)

REPAIR = Repair("alice", NOW, ("state", "rm", "x"), "INC-42")
REPAIRED = observed(receipt=receipt(), repair=REPAIR)
HELD = desired(lifecycle=LifecycleState.HELD, hold=HOLD)
UNBORN = replace(HELD, unit=replace(HELD.unit, uid=None))
DIGEST = "sha256:" + "d" * 64
BROKEN = Failed(FailureCategory.EXECUTION, False, "exit code 1")
VANISHED = Uncertain("it was killed")
FACTS = RunFacts("dev", RUN, S, S, DESIRED, NO_SECRETS)
OMISSION = Deletion(DeletionReason.OMISSION, DeletionIntent.TEARDOWN)


# Whether the tool may start


def able(_: DesiredUnit) -> bool:
    return True


@pytest.mark.parametrize(
    "held",
    [
        HELD,
        replace(HELD, hold=replace(HOLD, before=LifecycleState.RETAINED)),
        replace(HELD, deletion=OMISSION),
        replace(HELD, hold=replace(HOLD, pending=PendingChange(S, OTHER_KEY))),
    ],
    ids=["active", "tombstone", "deleting", "with a change that waits"],
)
def test_the_tool_of_any_held_unit_with_an_incarnation_may_start(held: DesiredUnit) -> None:
    assert require_repairable(snapshot((held, None)), "db", able) is held


@pytest.mark.parametrize(
    ("document", "runs_natively", "code", "said", "fix"),
    [
        (None, able, Code.UNIT_UNKNOWN, "Unit db was not found", "run `nyl status -e dev` to list the recorded units"),
        (desired(), able, Code.EXEC_REFUSED, "is not held", "`nyl hold -e dev --unit db --reason <text>`"),
        (desired(lifecycle=LifecycleState.DELETING, deletion=OMISSION), able, Code.EXEC_REFUSED, "not held", "hold"),
        (desired(lifecycle=LifecycleState.RETAINED), able, Code.EXEC_REFUSED, "is not held", "nyl hold"),
        (UNBORN, able, Code.EXEC_REFUSED, "is not deployed", "`nyl resume -e dev --unit db`"),
        (HELD, lambda _: False, Code.EXEC_REFUSED, "is a Command, which does not support `nyl exec`", "manually"),
    ],
    ids=["unknown", "active", "deleting", "tombstone", "no incarnation", "no tool"],
)
def test_any_other_unit_is_rejected_with_the_way_out(
    document: DesiredUnit | None, runs_natively: Callable[[DesiredUnit], bool], code: Code, said: str, fix: str
) -> None:
    with pytest.raises(NylError) as rejected:
        require_repairable(snapshot((document, None)), "db", runs_natively)
    found = rejected.value.diagnostic
    assert (found.code, found.environment, found.unit) == (code, "dev", "db")
    assert said in found.message
    assert fix in found.fix


def test_changes_outside_the_configuration_do_not_matter_while_the_tool_is_prepared() -> None:
    assert same_configuration(HELD, replace(HELD, hold=replace(HOLD, pending=PendingChange(S, OTHER_KEY))))
    assert same_configuration(HELD, replace(HELD, deletion=OMISSION))
    assert not same_configuration(HELD, replace(HELD, unit=replace(HELD.unit, uid="another")))
    assert not same_configuration(HELD, replace(HELD, resolved_spec={}))


# What is recorded


@pytest.mark.parametrize(
    "known", [REPAIRED, observed(condition=failed()), observed(receipt=receipt(), condition=uncertain())]
)
def test_a_repair_changes_nothing_else_of_what_is_known_and_the_last_one_counts(known: ObservedUnit) -> None:
    later = replace(REPAIR, command=("state", "mv", "x", "y"))
    after = with_repair(HELD, known, later)
    assert after.repair == later
    assert replace(after, repair=known.repair) == known


def test_of_a_unit_that_nothing_is_known_of_the_repair_is_all_that_is_known() -> None:
    assert with_repair(HELD, None, REPAIR) == ObservedUnit(HELD.unit, repair=REPAIR)


# What settles it


def test_a_receipt_settles_a_repair() -> None:
    units = check(unit("db"))
    assert receipt_checkpoint(FACTS, units["db"], desired(), Succeeded(), NOW, NOW).observed.repair is None


@pytest.mark.parametrize("outcome", [BROKEN, VANISHED])
@pytest.mark.parametrize("work", list(Work))
def test_an_execution_or_teardown_that_does_not_complete_keeps_it(outcome: Failed | Uncertain, work: Work) -> None:
    made = condition_checkpoint(FACTS, desired(), outcome, REPAIRED, NOW, work)
    assert made.observed.repair == REPAIR


@pytest.mark.parametrize(("outcome", "left"), [(Waiting("pods are there"), None), (BROKEN, REPAIR)])
def test_a_teardown_that_waits_was_approved_and_continues(outcome: TeardownOutcome, left: Repair | None) -> None:
    deleting = desired(lifecycle=LifecycleState.DELETING, deletion=OMISSION)
    started = Started("dev", check(unit("db"))["db"], deleting, Decision(DecisionStatus.READY), lambda: outcome)
    made = teardown_checkpoint(FACTS, Ended(started, outcome, NOW, NOW, 0.0), REPAIRED)
    assert made.observed.repair == left


def test_a_run_that_dies_leaves_it_next_to_the_uncertain_condition() -> None:
    estate = Estate(unit("db"), state=snapshot((desired(), REPAIRED))).died(run_ref(executing=["db"]))
    known = estate.ledger().observed_of("db")
    assert known is not None
    assert known.condition is not None
    assert known.repair == REPAIR


def test_allowing_a_retry_does_not_settle_a_unit() -> None:
    for known in (replace(REPAIRED, condition=failed()), observed(condition=failed(), repair=REPAIR)):
        after = retry(snapshot((HELD, known)), "db", "looked at it").transition.observed["db"]
        assert after == replace(known, condition=None)


def test_a_checkpoint_from_before_that_is_adopted_does_not_settle_it() -> None:
    left = {EARLIER: run_ref(left={"db": checkpoint(observed(receipt=receipt()))})}
    state = snapshot((desired(), observed(condition=uncertain(), repair=REPAIR)), evidence_refs=left)
    after = accept(state, "db", EARLIER, "it was applied").transition.observed["db"]
    assert after == REPAIRED


# What it asks for


CURRENT = Candidate(
    "db",
    KEY,
    Decision(DecisionStatus.CURRENT),
    safe=True,
    drift=None,
    keyed=True,
    repair=REPAIR,
    review=ReviewDecision(),
)
CHANGED = replace(CURRENT, decision=Decision(DecisionStatus.READY, "execution inputs changed"), keyed=False)
AGAIN = replace(CHANGED, decision=Decision(DecisionStatus.READY, "uncertain", recovering=True))
BLOCKED = Decision(DecisionStatus.BLOCKED, "net has no current receipt")
BY_NAME = RunRules(approved={"db": Consent(KEY)})
REVIEWED = RunRules(approved={"db": Consent(KEY, DIGEST)})
OUTDATED = RunRules(approved={"db": Consent(OTHER_KEY, DIGEST)})


@pytest.mark.parametrize("policy", [None, ApprovalPolicy(), ApprovalPolicy(ApprovalBinding.PLAN, True)])
@pytest.mark.parametrize("safe", [True, False])
@pytest.mark.parametrize("candidate", [CURRENT, CHANGED, AGAIN, replace(CURRENT, drift="gone")])
@pytest.mark.parametrize(
    ("rules", "status"),
    [
        (RunRules(), DecisionStatus.AWAITING_APPROVAL),
        (RunRules(local=True), DecisionStatus.AWAITING_APPROVAL),
        (RunRules(drift_repair=DriftRepair.MANUAL, repairs=False), DecisionStatus.AWAITING_APPROVAL),
        (BY_NAME, DecisionStatus.AWAITING_APPROVAL),
        (OUTDATED, DecisionStatus.AWAITING_APPROVAL),
        (REVIEWED, DecisionStatus.READY),
        (replace(REVIEWED, drift_repair=DriftRepair.MANUAL), DecisionStatus.READY),
        (replace(REVIEWED, local=True), DecisionStatus.READY),
    ],
)
def test_a_REPAIRED_executes_only_with_a_digest_whatever_it_declares(
    candidate: Candidate, rules: RunRules, status: DecisionStatus, safe: bool, policy: ApprovalPolicy | None
) -> None:
    decision = permit(replace(candidate, safe=safe, policy=policy), rules)
    assert decision.status is status
    assert ("repaired with nyl exec by alice" in decision.reason) is (status is DecisionStatus.AWAITING_APPROVAL)
    assert (decision.approval is not None) is (status is DecisionStatus.READY)


def test_a_REPAIRED_that_is_forced_needs_the_digest_too() -> None:
    forced = RunRules(only=frozenset({"db"}), reapplied=frozenset({"db"}), reason="rotate")
    assert permit(CURRENT, forced).status is DecisionStatus.AWAITING_APPROVAL
    assert permit(CURRENT, replace(forced, approved=REVIEWED.approved)).status is DecisionStatus.READY


def test_while_it_waits_consumers_read_the_receipt_if_that_is_current() -> None:
    assert permit(CURRENT, RunRules()).readable
    assert not permit(CURRENT, REVIEWED).readable  # it is to be executed again first
    assert not permit(CHANGED, RunRules()).readable


def test_a_change_that_is_another_by_now_waits_with_its_digest() -> None:
    decision = permit(replace(CURRENT, unapproved_digest=OTHER_KEY), REVIEWED)
    assert decision.status is DecisionStatus.AWAITING_APPROVAL
    assert f"new digest is {OTHER_KEY}" in decision.reason


@pytest.mark.parametrize(
    "status", [DecisionStatus.FAILED, DecisionStatus.UNCERTAIN, DecisionStatus.HELD, DecisionStatus.BLOCKED]
)
def test_a_unit_that_waits_for_something_else_keeps_waiting(status: DecisionStatus) -> None:
    stuck = Decision(status, "stuck")
    assert permit(replace(CURRENT, decision=stuck), REVIEWED) == stuck


def test_without_a_key_a_REPAIRED_waits_for_an_approval_too() -> None:
    ready = Decision(DecisionStatus.READY, "not evaluated")
    assert permit_unevaluated(ready, None) is ready
    assert permit_unevaluated(BLOCKED, REPAIR) is BLOCKED
    waiting = permit_unevaluated(ready, REPAIR)
    assert waiting.status is DecisionStatus.AWAITING_APPROVAL
    assert waiting.reason == f"not evaluated; {repair_approval_reason(REPAIR)}"


def test_an_approval_of_a_REPAIRED_counts_only_with_a_digest() -> None:
    subject = ApprovalSubject(KEY, repaired=True)
    assert not approval_covers(subject, Consent(KEY))
    assert approval_covers(subject, Consent(KEY, DIGEST))
    need = approval_stop(Cause.APPROVAL, repair_approval_reason(REPAIR))
    assert missing_approval(subject, Consent(OTHER_KEY, DIGEST), need)


def test_a_repair_overrules_what_the_unit_declares() -> None:
    assert effective_policy(None, REPAIRED) == ApprovalPolicy(ApprovalBinding.PLAN, require_digest=True)
    assert effective_policy(ApprovalPolicy(), REPAIRED) == effective_policy(None, REPAIRED)
    assert effective_policy(ApprovalPolicy(), observed()) == ApprovalPolicy()
    assert effective_policy(None, None) is None
    assert repair_of(None) is None


# Reporting


def test_the_report_shows_who_did_what_when_and_why() -> None:
    assert describe_repair(REPAIR) == f"repaired with nyl exec by alice at {NOW.iso_seconds()}: state rm x (INC-42)"
    assert describe_repair(replace(REPAIR, reason="")).endswith(": state rm x")
    assert describe_repair(replace(REPAIR, command=("import", "a b", ""))).endswith(": import 'a b' '' (INC-42)")
    assert describe_repair(replace(REPAIR, command=("x" * 1000,))).endswith(f": {'x' * 200}… (INC-42)")


def test_a_held_unit_reports_how_its_work_ended_and_of_its_repair_next_to_what_waits() -> None:
    assert describe_held_unit(HELD, None) == describe_held_unit(HELD, observed()) == ""
    assert describe_held_unit(HELD, REPAIRED, "blocked") == describe_repair(REPAIR)
    waiting = replace(HELD, hold=replace(HOLD, pending=PendingChange(S, OTHER_KEY)))
    assert describe_held_unit(waiting, REPAIRED) == f"a change is pending at {S}; {describe_repair(REPAIR)}"
    unknown = observed(condition=uncertain())
    assert describe_held_unit(waiting, unknown) == f"uncertain: {uncertain().reason}; a change is pending at {S}"


def test_a_teardown_that_waits_is_not_a_repair() -> None:
    assert repair_of(observed(teardown=TeardownWait(EARLIER, NOW, "pods"))) is None


@pytest.mark.parametrize(
    ("kind", "arguments", "stored"),
    [
        ("OpenTofu", "import random_id.key c2VjcmV0", "import random_id.key <id>"),
        ("Terraform", "import -lock=false random_id.key -2VjcmV0", "import random_id.key <id>"),
        ("OpenTofu", "import random_id.key c2VjcmV0 -no-color", "import random_id.key <id>"),
        ("OpenTofu", "import c2VjcmV0 random_id.key", "import random_id.key <id>"),
        ("OpenTofu", "import random_id.key c2_Vj.cmV0", "import random_id.key <id>"),
        ("OpenTofu", "-chdir=db import -var pin=4711 random_id.key c2VjcmV0", "import random_id.key <id>"),
        ("OpenTofu", 'import module.a["b"].random_id.key[0] c2VjcmV0', 'import module.a["b"].random_id.key[0] <id>'),
        ("OpenTofu", "import c2VjcmV0", "import <address> <id>"),
        ("OpenTofu", "import -2VjcmV0", "import <address> <id>"),
        ("OpenTofu", "state import random_id.key c2VjcmV0", "import random_id.key <id>"),
        ("OpenTofu", "output import", "output import"),
        ("Terraform", "import -help", "import -help"),
        ("Terraform", "state rm random_id.key", "state rm random_id.key"),
        ("Gadget", "import rows.csv", "import rows.csv"),
        ("OpenTofu", "plan -var pin=4711 -var=a-b=c=d", "plan -var pin=<value> -var=a-b=<value>"),
        ("OpenTofu", "plan --var=pin=4711 -var-file=a.tfvars", "plan --var=pin=<value> -var-file=a.tfvars"),
        ("Terraform", "init -backend-config=password=4711", "init -backend-config=password=<value>"),
        ("Terraform", "init -backend-config password=4711", "init -backend-config password=<value>"),
        ("Terraform", "init -backend-config=dev.hcl", "init -backend-config=dev.hcl"),
        ("Terraform", 'apply -replace=a.b["c=d"] -lock=false', 'apply -replace=a.b["c=d"] -lock=false'),
        ("Terraform", 'state rm a.b["c=d"]', 'state rm a.b["c=d"]'),
    ],
)
def test_a_repair_is_stored_without_values_and_ids(kind, arguments, stored):
    assert " ".join(stored_command(presumed_traits(kind), tuple(arguments.split()))) == stored


def test_an_import_that_is_quoted_as_one_argument_is_stored_without_its_id():
    assert stored_command(presumed_traits("OpenTofu"), ("import random_id.key c2VjcmV0",)) == (
        "import",
        "random_id.key",
        "<id>",
    )
    assert stored_command(presumed_traits("OpenTofu"), ("state list",)) == ("state list",)


@pytest.mark.parametrize("start", ["plan -var pin=", "plan -var 'pin=", 'plan -var="pin =', "pin="])
def test_a_value_with_spaces_or_lines_is_hidden_to_the_end_of_its_argument(start):
    assert stored_command(presumed_traits("OpenTofu"), (f"{start}47 11\n42",)) == (f"{start}<value>",)
