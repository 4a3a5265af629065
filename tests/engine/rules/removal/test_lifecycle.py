"""The transitions of a unit's lifecycle, row by row."""

import pytest

from nyl.core.structs import replace
from nyl.engine.model.results import LeavingEffect
from nyl.engine.rules.executions.holds import apply_hold
from nyl.engine.rules.removal.lifecycle import (
    LifecycleChange,
    LifecycleTransition,
    decide_lifecycle,
    is_partly_removed,
    is_requested_or_started,
    is_tombstone,
    twin_of,
    with_twin,
    without_teardown,
    without_teardown_condition,
)
from nyl.state.model.documents import (
    DeletionReason,
    DesiredUnit,
    LifecycleState,
    TeardownProgress,
    TeardownWait,
    Work,
)
from tests.engine.builders import API, EARLIER, HOLD, NOW, desired, failed, observed, uncertain
from tests.engine.rules.tables import REQUEST, deleting, table

SAME = (API, "Command")
OTHER = (API, "Probe")
LATER = ("units.gitops.nyl/v9", "Command")

ACTIVE = desired()
WITHOUT_UID = replace(ACTIVE, unit=replace(ACTIVE.unit, uid=None))
RETAINED = replace(ACTIVE, lifecycle=LifecycleState.RETAINED)
HELD = replace(ACTIVE, lifecycle=LifecycleState.HELD, hold=HOLD)


OMITTED = deleting()
KIND_CHANGED = deleting(reason=DeletionReason.KIND_CHANGE)
STARTED = deleting(teardown=TeardownProgress.IN_PROGRESS)
REQUESTED = deleting(reason=DeletionReason.TEARDOWN, requested=REQUEST)
REPLACED = deleting(reason=DeletionReason.REPLACE, requested=REQUEST)


@pytest.mark.parametrize(
    ("document", "owned", "change", "after"),
    [
        (ACTIVE, SAME, LifecycleChange.KEPT, "active"),
        (ACTIVE, OTHER, LifecycleChange.KIND_CHANGED, "deleting"),
        (ACTIVE, LATER, LifecycleChange.KIND_CHANGED, "deleting"),
        (ACTIVE, None, LifecycleChange.LEFT, "deleting"),
        (WITHOUT_UID, SAME, LifecycleChange.KEPT, "active"),
        (WITHOUT_UID, OTHER, LifecycleChange.KEPT, "active"),
        (WITHOUT_UID, None, LifecycleChange.DROPPED, None),
        (OMITTED, SAME, LifecycleChange.RETURNED, "active"),
        (OMITTED, OTHER, LifecycleChange.KEPT, "deleting"),
        (OMITTED, None, LifecycleChange.KEPT, "deleting"),
        (KIND_CHANGED, SAME, LifecycleChange.RETURNED, "active"),
        (STARTED, SAME, LifecycleChange.KEPT, "deleting"),
        (REQUESTED, SAME, LifecycleChange.KEPT, "deleting"),
        (REPLACED, SAME, LifecycleChange.KEPT, "deleting"),
        (RETAINED, SAME, LifecycleChange.ADOPTED, "active"),
        (RETAINED, OTHER, LifecycleChange.RELEASED, None),
        (RETAINED, LATER, LifecycleChange.RELEASED, None),
        (RETAINED, None, LifecycleChange.KEPT, "retained"),
        (HELD, SAME, LifecycleChange.KEPT, "held"),
        (HELD, OTHER, LifecycleChange.KEPT, "held"),
        (HELD, None, LifecycleChange.KEPT, "held"),
    ],
)
def test_the_effect_of_source_on_an_incarnation(
    document: DesiredUnit, owned: tuple[str, str] | None, change: LifecycleChange, after: str | None
) -> None:
    move = decide_lifecycle(document, owned, LeavingEffect.TEARDOWN)
    assert move.change is change
    assert (move.document.lifecycle.value if move.document else None) == after


@pytest.mark.parametrize("document", [OMITTED, KIND_CHANGED, RETAINED])
def test_a_unit_that_returns_keeps_its_uid_and_has_no_deletion(document: DesiredUnit) -> None:
    assert decide_lifecycle(document, SAME, LeavingEffect.TEARDOWN).document == ACTIVE


@pytest.mark.parametrize(
    ("owned", "effect", "reason", "intent"),
    [
        (None, LeavingEffect.TEARDOWN, "omission", "teardown"),
        (None, LeavingEffect.RETAIN, "omission", "retain"),
        (None, LeavingEffect.RELEASE, "omission", "retain"),
        (OTHER, LeavingEffect.TEARDOWN, "kind-change", "teardown"),
    ],
)
def test_a_deletion_records_its_reason_and_the_fate_of_the_resources(
    owned: tuple[str, str] | None, effect: LeavingEffect, reason: str, intent: str
) -> None:
    document = decide_lifecycle(ACTIVE, owned, effect).document
    assert document is not None
    assert document.deletion is not None
    assert (document.deletion.reason.value, document.deletion.intent.value) == (reason, intent)
    assert document.deletion.teardown is TeardownProgress.PENDING


@pytest.mark.parametrize(
    ("document", "permitted"),
    [(OMITTED, False), (KIND_CHANGED, False), (STARTED, True), (REQUESTED, True), (REPLACED, True), (ACTIVE, False)],
)
def test_only_a_started_or_requested_teardown_needs_no_permission(document: DesiredUnit, *, permitted: bool) -> None:
    assert is_requested_or_started(document) is permitted


@table(
    "document, successor, change, protected",
    {
        "a twin appears": (OMITTED, "store", LifecycleChange.TWIN_CHANGED, "store"),
        "the twin remains": (deleting(successor="store"), "store", LifecycleChange.KEPT, "store"),
        "the twin is removed": (deleting(successor="store"), None, LifecycleChange.TWIN_CHANGED, None),
        "the teardown was requested": (REQUESTED, "store", LifecycleChange.KEPT, None),
        "the teardown has started": (STARTED, "store", LifecycleChange.KEPT, None),
        "the unit is active": (ACTIVE, "store", LifecycleChange.KEPT, None),
    },
)
def test_a_pending_teardown_waits_while_its_twin_remains(document, successor, change, protected):
    move = with_twin(LifecycleTransition(LifecycleChange.KEPT, document), successor)
    assert (move.change, twin_of(move.document)) == (change, protected)


@table(
    "document, expected",
    {
        "removed from source": (STARTED, OMITTED),
        "removed from source and requested": (deleting(requested=REQUEST, hold=True), OMITTED),
        "a replacement": (REPLACED, ACTIVE),
        "a tombstone": (REQUESTED, RETAINED),
        "a tombstone with --hold": (deleting(REQUESTED.deletion, hold=True), RETAINED),
        "teardown --all": (deleting(reason=DeletionReason.DECOMMISSION, hold=True), ACTIVE),
        "teardown --all of a tombstone": (deleting(reason=DeletionReason.DECOMMISSION), RETAINED),
        "held": (apply_hold(STARTED, HOLD), apply_hold(OMITTED, HOLD)),
    },
)
def test_an_abandoned_teardown_restores_the_earlier_lifecycle(document, expected):
    assert without_teardown(document) == expected


TEARDOWN_FAILED = observed(condition=replace(failed(), work=Work.TEARDOWN))


@table(
    "document, known, expected",
    {
        "the teardown failed": (STARTED, TEARDOWN_FAILED, True),
        "the teardown waits": (STARTED, observed(teardown=TeardownWait(EARLIER, NOW, "still there")), True),
        "the teardown is uncertain": (STARTED, observed(condition=replace(uncertain(), work=Work.TEARDOWN)), False),
        "only an execution failed": (STARTED, observed(condition=failed()), False),
        "no result": (STARTED, None, False),
        "not started": (OMITTED, TEARDOWN_FAILED, False),
    },
)
def test_a_unit_is_partly_removed_once_its_teardown_had_effects(document, known, expected):
    assert is_partly_removed(document, known) is expected


@table(
    "known, condition",
    {
        "a teardown's": (TEARDOWN_FAILED, None),
        "an execution's": (observed(condition=uncertain()), uncertain()),
        "none": (observed(), None),
    },
)
def test_a_returning_unit_loses_only_its_teardowns_condition(known, condition):
    assert without_teardown_condition(known).condition == condition


@table(
    "document, expected",
    {
        "active": (ACTIVE, False),
        "retained": (RETAINED, True),
        "held": (apply_hold(ACTIVE, HOLD), False),
        "retained, then held": (apply_hold(RETAINED, HOLD), True),
        "retained and held, with a teardown": (replace(apply_hold(RETAINED, HOLD), deletion=REQUESTED.deletion), False),
    },
)
def test_a_tombstone_is_a_retained_unit_without_a_teardown(document, expected):
    assert is_tombstone(document) is expected


@table("document", {"dropped": None, "held": replace(HELD, deletion=OMITTED.deletion)})
def test_only_a_deleting_unit_records_a_successor(document):
    move = LifecycleTransition(LifecycleChange.KEPT, document)
    assert with_twin(move, "store") == move


def test_a_unit_that_leaves_with_a_successor_is_still_reported_as_leaving():
    assert with_twin(LifecycleTransition(LifecycleChange.LEFT, OMITTED), "store").change is LifecycleChange.LEFT


def test_a_declaration_does_not_cancel_a_decommission():
    document = deleting(reason=DeletionReason.DECOMMISSION)
    assert decide_lifecycle(document, SAME, LeavingEffect.TEARDOWN).document == document
