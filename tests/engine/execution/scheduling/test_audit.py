"""Transition commits: approved, driftRepaired, reapplied and approvals, each only when it is not empty."""

from typing import Any

from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import AnyOutcome, Ended, Started
from nyl.engine.execution.scheduling.audit import audit_details, drift_repaired
from nyl.engine.execution.scheduling.records import NO_SECRETS, RunFacts
from nyl.engine.rules.executions.decision import Decision, DecisionStatus
from nyl.engine.rules.plans.approvers import Approver, ApproverIdentity
from nyl.engine.rules.plans.permissions import Consent
from nyl.units.outcomes import Succeeded
from tests.engine.builders import BREAKS, DESIRED, KEY, NOW, RUN, S, check, desired, unit

ALICE = Approver(("alice",), "https://ci/7", ApproverIdentity.LOCAL)
FACTS = RunFacts("dev", RUN, S, S, DESIRED, NO_SECRETS, approver=ALICE, reapply={"by": "alice", "reason": "rotate"})
UNITS = check(unit("a"), unit("b"))


def ended(name: str, outcome: AnyOutcome | None = None, **decision: Any) -> dict[str, Ended]:
    executed = outcome or Succeeded()
    decided = Decision(DecisionStatus.READY, "why", **decision)
    started = Started("dev", UNITS[name], desired(name), decided, lambda: executed)
    return {name: Ended(started, executed, NOW, NOW, 1.0)}


def test_an_ordinary_run_has_no_audit_entries() -> None:
    assert audit_details(FACTS, ended("a"), {}) == {}


def test_the_reviewers_of_a_job_are_recorded_although_no_unit_needed_them() -> None:
    reviewed = replace(FACTS, approver=replace(ALICE, identity=ApproverIdentity.VERIFIED))
    approved = {"by": ["alice"], "source": "https://ci/7", "identity": "verified"}
    assert audit_details(reviewed, ended("a"), {}) == {"approved": approved}


def test_repaired_units_are_those_that_ran_well_because_they_drifted() -> None:
    assert drift_repaired(ended("b", drifted=True) | ended("a", drifted=True)) == ("a", "b")
    assert drift_repaired(ended("a", BREAKS, drifted=True)) == ()
    assert audit_details(FACTS, ended("a", drifted=True), {}) == {"driftRepaired": ["a"]}


def test_a_forced_unit_was_not_repaired() -> None:
    reported = audit_details(FACTS, ended("a", drifted=True, forced=True), {})
    assert reported == {"reapplied": {"units": ["a"], "by": "alice", "reason": "rotate"}}


def test_forced_and_approved_units_are_reported_however_they_ended() -> None:
    reported = audit_details(FACTS, ended("a", BREAKS, forced=True, approval=Consent(KEY, KEY)), {})
    assert reported == {
        "reapplied": {"units": ["a"], "by": "alice", "reason": "rotate"},
        "approvals": {
            "a": {"by": ["alice"], "source": "https://ci/7", "identity": "local", "digest": KEY, "reviewed": True}
        },
    }
