"""How holds change desired documents, and which source changes they record."""

import pytest

from nyl.core.structs import replace
from nyl.engine.rules.executions.holds import (
    DeclaredKinds,
    HeldDeclaration,
    apply_hold,
    held_without_incarnation,
    hold_unrecorded_unit,
    lift_hold,
    with_pending,
)
from nyl.state.model.documents import (
    DeletionReason,
    DesiredUnit,
    Hold,
    LifecycleState,
    PendingChange,
)
from tests.engine.builders import API, DESIRED, HOLD, KEY, NOW, OTHER_KEY, S, desired
from tests.engine.rules.tables import OMISSION, STARTED, deleting

COMMAND = (API, "Command")
OTHER_KIND = (API, "OpenTofu")
LATER = DESIRED

ACTIVE = desired()
PENDING_TEARDOWN = deleting()
TEARING_DOWN = deleting(STARTED)
TOMBSTONE = desired(lifecycle=LifecycleState.RETAINED)
EVERY_STATE = pytest.mark.parametrize("document", [ACTIVE, PENDING_TEARDOWN, TEARING_DOWN, TOMBSTONE])


@EVERY_STATE
def test_a_unit_in_any_state_is_held_where_it_is(document: DesiredUnit) -> None:
    after = apply_hold(document, HOLD)
    assert after.lifecycle is LifecycleState.HELD
    assert after.hold == replace(HOLD, before=document.lifecycle)
    assert replace(after, lifecycle=document.lifecycle, hold=None) == document


@EVERY_STATE
def test_a_resume_returns_a_unit_to_where_it_was(document: DesiredUnit) -> None:
    assert lift_hold(apply_hold(document, HOLD)) == document


@EVERY_STATE
def test_holding_again_and_resuming_what_is_not_held_change_nothing(document: DesiredUnit) -> None:
    once = apply_hold(document, HOLD)
    assert apply_hold(once, Hold("bob", NOW, "again")) is once
    assert lift_hold(document) is document


@pytest.mark.parametrize("document", [ACTIVE, TOMBSTONE])
def test_a_teardown_that_was_requested_in_the_meantime_continues_after_the_resume(document: DesiredUnit) -> None:
    after = lift_hold(replace(apply_hold(document, HOLD), deletion=OMISSION))
    assert (after.lifecycle, after.deletion, after.hold) == (LifecycleState.DELETING, OMISSION, None)


def test_a_unit_without_an_incarnation_is_held_without_uid_and_key() -> None:
    document = hold_unrecorded_unit("dev", "new", HOLD, DeclaredKinds(S, {"new": COMMAND}))
    assert (document.unit.uid, document.execution_key, document.lifecycle) == (None, "", LifecycleState.HELD)
    assert (document.unit.api_version, document.unit.kind) == COMMAND
    assert lift_hold(document).lifecycle is LifecycleState.ACTIVE


def test_the_kind_of_an_undeclared_unit_is_unknown() -> None:
    assert hold_unrecorded_unit("dev", "typo", HOLD, DeclaredKinds(S, {})).unit.kind == "Unknown"


HELD = apply_hold(ACTIVE, HOLD)
NOT_CREATED = held_without_incarnation(ACTIVE, HOLD)
WAITING = {
    "the same key": (HELD, HeldDeclaration(S, COMMAND, KEY), None),
    "another key": (HELD, HeldDeclaration(S, COMMAND, OTHER_KEY), PendingChange(S, OTHER_KEY)),
    "another kind": (
        HELD,
        HeldDeclaration(S, OTHER_KIND, OTHER_KEY),
        PendingChange(S, deletion=DeletionReason.KIND_CHANGE),
    ),
    "it left": (HELD, HeldDeclaration(S, None, None), PendingChange(S, deletion=DeletionReason.OMISSION)),
    "a tombstone that stays one": (apply_hold(TOMBSTONE, HOLD), HeldDeclaration(S, None, None), None),
    "a deletion that stays one": (apply_hold(PENDING_TEARDOWN, HOLD), HeldDeclaration(S, None, None), None),
    "an unknown key": (HELD, HeldDeclaration(S, COMMAND, None), None),
    "a creation": (NOT_CREATED, HeldDeclaration(S, COMMAND, KEY), PendingChange(S, KEY)),
    "a creation as another kind": (NOT_CREATED, HeldDeclaration(S, OTHER_KIND, KEY), PendingChange(S, KEY)),
    "a creation with an unknown key": (NOT_CREATED, HeldDeclaration(S, COMMAND, None), None),
    "no creation": (NOT_CREATED, HeldDeclaration(S, None, None), None),
    "a creation that was removed": (
        with_pending(NOT_CREATED, HeldDeclaration(S, COMMAND, KEY)),
        HeldDeclaration(S, None, None),
        None,
    ),
    "it returned with an unknown key": (
        with_pending(HELD, HeldDeclaration(S, None, None)),
        HeldDeclaration(S, COMMAND, None),
        None,
    ),
}


@pytest.mark.parametrize("case", WAITING)
def test_a_held_unit_records_what_source_would_change(case: str) -> None:
    document, wanted, pending = WAITING[case]
    after = with_pending(document, wanted)
    assert after.hold is not None
    assert after.hold.pending == pending
    assert replace(after, hold=document.hold) == document


@pytest.mark.parametrize("case", WAITING)
def test_the_same_change_at_a_later_commit_changes_nothing(case: str) -> None:
    document, wanted, _ = WAITING[case]
    once = with_pending(document, wanted)
    assert with_pending(once, replace(wanted, source_commit=LATER)) is once


def test_a_change_that_was_reverted_no_longer_waits() -> None:
    changed = with_pending(HELD, HeldDeclaration(S, COMMAND, OTHER_KEY))
    assert with_pending(changed, HeldDeclaration(LATER, COMMAND, KEY)) == HELD


def test_a_key_that_is_not_known_leaves_what_was_recorded() -> None:
    changed = with_pending(HELD, HeldDeclaration(S, COMMAND, OTHER_KEY))
    assert with_pending(changed, HeldDeclaration(LATER, COMMAND, None)) is changed


def test_nothing_is_recorded_of_a_unit_that_is_not_held() -> None:
    assert with_pending(ACTIVE, HeldDeclaration(S, None, None)) is ACTIVE
