"""Decisions under the recovery policy `inspect`."""

import pytest

from nyl.core.structs import replace
from nyl.engine.rules.executions.decision import DecisionStatus, decide
from nyl.state.model.documents import ObservedUnit
from nyl.units.driver import RecoveryPolicy
from nyl.units.outcomes import InspectOutcome, NotApplied, Succeeded, Unknown
from tests.engine.builders import KEY, OTHER_KEY, observed, receipt, uncertain

INSPECT = RecoveryPolicy.INSPECT
LEFT = observed(condition=uncertain())
FOUND = observed(receipt=receipt())


@pytest.mark.parametrize(
    ("known", "inspected", "status", "recovering"),
    [
        (LEFT, None, DecisionStatus.READY, False),
        (LEFT, NotApplied(), DecisionStatus.READY, True),
        (LEFT, Unknown("no network"), DecisionStatus.UNCERTAIN, False),
        (FOUND, Succeeded(), DecisionStatus.CURRENT, False),
        (replace(FOUND, receipt=receipt(OTHER_KEY)), Succeeded(), DecisionStatus.READY, True),
    ],
    ids=["not asked yet", "not applied", "unknown", "applied", "applied for former inputs"],
)
def test_the_inspection_result_decides_the_outcome_of_an_uncertain_unit(
    known: ObservedUnit, inspected: InspectOutcome | None, status: DecisionStatus, recovering: bool
) -> None:
    decision = decide(KEY, 1, known, INSPECT, inspected)
    assert (decision.status, decision.recovering) == (status, recovering)


def test_a_unit_is_inspected_only_once() -> None:
    assert decide(KEY, 1, LEFT, INSPECT).inspecting
    assert not decide(KEY, 1, LEFT, INSPECT, NotApplied()).inspecting
    assert not decide(KEY, 1, LEFT, INSPECT, Unknown("no network")).inspecting


def test_an_unknown_outcome_reports_both_reasons() -> None:
    reason = decide(KEY, 1, LEFT, INSPECT, Unknown("no network")).reason
    assert reason == "it was killed; an inspection could not determine its effects: no network"
