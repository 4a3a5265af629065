"""Consistency rules between state documents."""

import pytest

from nyl.core.structs import replace
from nyl.state.admin.relations import LocatedDocument, relation_problems
from nyl.state.model.documents import (
    Condition,
    ConditionState,
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    Hold,
    LifecycleState,
    Observation,
    ObservationType,
    ObservedUnit,
    TeardownWait,
    Work,
)
from nyl.state.storage.codec import Origin
from tests.state.worlds import KEY, START, desired, identity, observed

HOLD = Hold("bob", START, "incident")
DELETION = Deletion(DeletionReason.OMISSION, DeletionIntent.TEARDOWN)
ACTIVE = desired("a")
DELETING = replace(ACTIVE, lifecycle=LifecycleState.DELETING, deletion=DELETION)
HELD = replace(ACTIVE, lifecycle=LifecycleState.HELD, hold=HOLD)
NO_UID = replace(identity("a"), uid=None)
WAITS = replace(observed("a"), teardown=TeardownWait("01a1", START, "waits"))
TORN = replace(observed("a"), condition=Condition(ConditionState.FAILED, "01a1", START, "x", KEY, work=Work.TEARDOWN))
DRIFT = Observation(identity("a"), ObservationType.DRIFT, "drifted", "01a1", START, KEY)


def problems(wanted: DesiredUnit, found: ObservedUnit | None = None, seen: Observation | None = None) -> list[str]:
    documents = [wanted, found, seen]
    placed = [
        LocatedDocument("a", "drift", Origin("c0ffee", "a.yaml"), document)
        for document in documents
        if document is not None
    ]
    return [problem.diagnostic.message for problem in relation_problems(placed)]


@pytest.mark.parametrize(
    ("wanted", "found", "seen"),
    [
        (ACTIVE, None, None),
        (ACTIVE, observed("a"), DRIFT),
        (DELETING, WAITS, None),
        (DELETING, TORN, None),
        (replace(HELD, deletion=DELETION), WAITS, DRIFT),
        (replace(HELD, unit=NO_UID, execution_key=""), None, None),
        (replace(ACTIVE, unit=NO_UID), None, None),
        (replace(ACTIVE, lifecycle=LifecycleState.RETAINED), observed("a"), None),
    ],
)
def test_documents_that_match(wanted: DesiredUnit, found: ObservedUnit | None, seen: Observation | None) -> None:
    assert problems(wanted, found, seen) == []


@pytest.mark.parametrize(
    ("wanted", "found", "seen", "expected"),
    [
        (replace(ACTIVE, hold=HOLD), None, None, "`lifecycle.hold` must be set if and only if it is held"),
        (replace(HELD, hold=None), None, None, "`lifecycle.hold` must be set if and only if it is held"),
        (replace(ACTIVE, deletion=DELETION), None, None, "`lifecycle.deletion` is set"),
        (replace(DELETING, deletion=None), None, None, "`lifecycle.deletion` is missing"),
        (replace(DELETING, unit=NO_UID), None, None, "`unit.uid` is missing"),
        (replace(ACTIVE, execution_key=""), None, None, "no `executionKey`"),
        (replace(ACTIVE, unit=NO_UID), replace(observed("a"), unit=NO_UID), None, "a receipt but no `unit.uid`"),
        (ACTIVE, WAITS, None, "the unit is not being deleted"),
        (ACTIVE, TORN, None, "the unit is not being deleted"),
        (ACTIVE, None, DRIFT, "no receipt"),
        (ACTIVE, observed("a"), replace(DRIFT, type=ObservationType.HEALTH), "does not match its file name"),
        (ACTIVE, observed("a"), replace(DRIFT, unit=replace(identity("a"), uid="old")), "describes the uid old"),
        (ACTIVE, observed("a"), replace(DRIFT, execution_key=KEY[:-1] + "0"), "`executionKey` does not match"),
    ],
)
def test_documents_that_do_not_match(
    wanted: DesiredUnit, found: ObservedUnit | None, seen: Observation | None, expected: str
) -> None:
    assert any(expected in problem for problem in problems(wanted, found, seen))
