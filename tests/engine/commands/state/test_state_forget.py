"""The units that `nyl state forget` removes or rejects."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.commands.state.deletion import _deletion_change
from nyl.engine.commands.state.forget_units import forget_change
from nyl.engine.rules.executions.holds import apply_hold
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    LifecycleState,
    TeardownProgress,
)
from tests.engine.builders import HOLD, RUN, checkpoint, desired, observed, receipt, run_ref, snapshot, uncertain
from tests.engine.projects import refusal


def deleting(reason: DeletionReason, progress: TeardownProgress = TeardownProgress.PENDING) -> DesiredUnit:
    deletion = Deletion(reason, DeletionIntent.TEARDOWN, progress)
    return desired(lifecycle=LifecycleState.DELETING, deletion=deletion)


TOMBSTONE = desired(lifecycle=LifecycleState.RETAINED)
DROPPED = {
    "a tombstone": TOMBSTONE,
    "a pending teardown": deleting(DeletionReason.OMISSION),
    "the old incarnation of a kind change": deleting(DeletionReason.KIND_CHANGE),
    "a teardown that an operator asked for": deleting(DeletionReason.TEARDOWN),
}
KEPT = {
    "active": (desired(), "nyl teardown -e dev --unit db"),
    "held": (apply_hold(TOMBSTONE, HOLD), "nyl resume -e dev --unit db"),
    "tearing down": (
        deleting(DeletionReason.OMISSION, TeardownProgress.IN_PROGRESS),
        "nyl recover -e dev --unit db --retry",
    ),
}


@pytest.mark.parametrize("case", DROPPED)
def test_all_files_of_these_units_are_removed_and_their_resources_are_listed(case: str) -> None:
    change = forget_change(snapshot((DROPPED[case], observed(receipt=receipt()))), ["db"])
    assert (change.transition.desired, change.transition.observed) == ({"db": None}, {"db": None})
    assert [(diagnostic.code, diagnostic.unit) for diagnostic in change.diagnostics] == [(Code.UNIT_RELEASED, "db")]


@pytest.mark.parametrize("case", KEPT)
def test_any_other_unit_is_rejected_with_a_next_step(case: str) -> None:
    document, way = KEPT[case]
    state = snapshot((document, observed(receipt=receipt())))
    message = refusal(lambda: forget_change(state, ["db"]), Code.STATE_IN_USE)
    assert "Unit db of dev is " in message
    with pytest.raises(Exception) as caught:
        forget_change(state, ["db"])
    assert way in caught.value.diagnostic.fix  # type: ignore[attr-defined]


def test_nothing_is_dropped_when_one_of_several_units_stays() -> None:
    other = replace(desired("other"), lifecycle=LifecycleState.ACTIVE)
    state = snapshot((TOMBSTONE, None), (other, observed("other")))
    refusal(lambda: forget_change(state, ["db", "other"]), Code.STATE_IN_USE)


def test_a_unit_without_an_observed_document_is_removed_too() -> None:
    assert forget_change(snapshot((TOMBSTONE, None)), ["db"]).transition.observed == {}


def test_an_unknown_unit_is_rejected() -> None:
    assert "Unit d was not found" in refusal(
        lambda: forget_change(snapshot((TOMBSTONE, None)), ["d"]), Code.UNIT_UNKNOWN
    )


def test_evidence_that_only_a_forgotten_unit_needed_is_removed_with_it() -> None:
    late = run_ref(left={"db": checkpoint(observed(receipt=receipt()))})
    document = DROPPED["a pending teardown"]
    state = snapshot((document, observed(condition=uncertain())), evidence_refs={RUN: late})
    assert forget_change(state, ["db"]).transition.consumes.evidence == {RUN}


def test_a_state_with_tombstones_is_not_deleted_until_they_are_forgotten() -> None:
    state = snapshot(*((desired(name, lifecycle=LifecycleState.RETAINED), None) for name in "abcdefghij"))
    with pytest.raises(NylError) as caught:
        _deletion_change(state)
    error = caught.value.diagnostic
    assert error.message == "The state of dev still has 10 units: a, b, c, d, e, f, g, h and 2 more."
    assert error.fix.endswith("or drop the tombstone a with `nyl state forget -e dev --unit a`")
