"""How an explicit teardown request changes the recorded units."""

import pytest

from nyl.core.structs import replace
from nyl.engine.model.results import Action, LeavingEffect, UnitReport
from nyl.engine.model.stops import Cause, NeededOptions, Stop
from nyl.engine.removal.teardowns.marking import mark_for_request
from nyl.engine.rules.advice.next_steps import allowing_command
from nyl.engine.rules.executions.holds import apply_hold
from nyl.engine.rules.plans.confirmations import may_be_torn_down
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.lifecycle import after_removal, declared_kinds_in, is_requested_or_started
from nyl.engine.rules.removal.requested_teardowns import (
    TeardownOptions,
    rejected_teardowns,
    with_teardown_request,
    without_unproven_request,
)
from nyl.engine.rules.removal.teardown import TeardownDecision, TeardownFacts, TeardownStatus, decide_teardown
from nyl.engine.rules.resources.attempts import with_attempts, without_start
from nyl.engine.rules.runs.ledger import Ledger
from nyl.state.model.documents import (
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    LifecycleState,
    PendingChange,
    TeardownRequested,
)
from tests.engine.builders import HOLD, NOW, S, desired, observed, receipt, snapshot, uncertain
from tests.engine.rules.tables import OMISSION, deleting, table, with_identity, with_spec

ASKED = TeardownRequested("alice", NOW, "broken")
NAMED, HELD_AFTER, ALL = (
    TeardownOptions(ASKED),
    TeardownOptions(ASKED, hold=True),
    TeardownOptions(ASKED, everything=True),
)

ACTIVE = desired()
HELD = replace(ACTIVE, lifecycle=LifecycleState.HELD, hold=HOLD)
RETAINED = replace(ACTIVE, lifecycle=LifecycleState.RETAINED)
LEFT = replace(ACTIVE, lifecycle=LifecycleState.DELETING, deletion=OMISSION)
KEPT = replace(LEFT, deletion=replace(OMISSION, intent=DeletionIntent.RETAIN))
LEAVING = replace(HELD, hold=replace(HOLD, pending=PendingChange(S, deletion=DeletionReason.OMISSION)))

TEARDOWN, RETAIN = LeavingEffect.TEARDOWN, LeavingEffect.RETAIN


@pytest.mark.parametrize(
    ("document", "wish", "effect", "expected"),
    [
        (ACTIVE, NAMED, TEARDOWN, ("deleting", "replace", "teardown", False)),
        (ACTIVE, NAMED, RETAIN, ("deleting", "replace", "teardown", False)),
        (ACTIVE, HELD_AFTER, TEARDOWN, ("deleting", "replace", "teardown", True)),
        (ACTIVE, ALL, TEARDOWN, ("deleting", "decommission", "teardown", True)),
        (ACTIVE, ALL, RETAIN, ("deleting", "decommission", "retain", True)),
        (RETAINED, NAMED, RETAIN, ("deleting", "teardown", "teardown", False)),
        (RETAINED, ALL, RETAIN, ("deleting", "decommission", "retain", False)),
        (LEFT, NAMED, TEARDOWN, ("deleting", "omission", "teardown", False)),
        (LEFT, ALL, TEARDOWN, ("deleting", "omission", "teardown", False)),
        (KEPT, NAMED, RETAIN, ("deleting", "teardown", "teardown", False)),
        (
            replace(LEFT, deletion=replace(OMISSION, hold=True)),
            NAMED,
            TEARDOWN,
            ("deleting", "omission", "teardown", True),
        ),
        (deleting(reason=DeletionReason.KIND_CHANGE), ALL, TEARDOWN, ("deleting", "kind-change", "teardown", True)),
        (HELD, NAMED, TEARDOWN, ("held", "replace", "teardown", False)),
        (LEAVING, NAMED, TEARDOWN, ("held", "teardown", "teardown", False)),
    ],
)
def test_a_request_reports_why_and_how_a_unit_is_deleted(
    document: DesiredUnit, wish: TeardownOptions, effect: LeavingEffect, expected: tuple[str, str, str, bool]
) -> None:
    after = with_teardown_request(document, wish, effect)
    assert after.deletion is not None
    assert after.deletion.requested == ASKED
    found = (str(after.lifecycle), str(after.deletion.reason), str(after.deletion.intent), after.deletion.hold)
    assert found == expected
    assert after.hold == document.hold


def test_asking_again_does_not_begin_a_teardown_again() -> None:
    from nyl.engine.rules.removal.lifecycle import is_in_progress, mark_in_progress

    assert is_in_progress(with_teardown_request(mark_in_progress(LEFT), NAMED, TEARDOWN))


def test_the_first_requester_and_the_reason_of_a_hold_stay_on_record() -> None:
    again = TeardownRequested("bob", NOW, "looked", confirm_removed=True)
    first = with_teardown_request(ACTIVE, HELD_AFTER, TEARDOWN)
    after = after_removal(with_teardown_request(first, TeardownOptions(again, hold=True), TEARDOWN))
    assert after is not None
    assert after.hold is not None
    assert (after.hold.by, after.hold.reason) == (ASKED.by, ASKED.reason)
    newly = after_removal(
        with_teardown_request(
            with_teardown_request(ACTIVE, NAMED, TEARDOWN), TeardownOptions(again, hold=True), TEARDOWN
        )
    )
    assert newly is not None
    assert newly.hold is not None
    assert (newly.hold.by, newly.hold.reason) == ("bob", "looked")


def test_an_observed_removal_stays_recorded_when_a_teardown_is_requested_again() -> None:
    seen = with_teardown_request(LEFT, TeardownOptions(replace(ASKED, confirm_removed=True)), TEARDOWN)
    again = with_teardown_request(seen, NAMED, TEARDOWN).deletion
    assert again is not None
    assert again.requested == replace(ASKED, confirm_removed=True)


@pytest.mark.parametrize(("wish", "state"), [(NAMED, "active"), (HELD_AFTER, "held"), (ALL, "held")])
def test_a_unit_without_an_incarnation_can_only_be_held(wish: TeardownOptions, state: str) -> None:
    document = replace(ACTIVE, unit=replace(ACTIVE.unit, uid=None))
    assert with_teardown_request(document, wish, TEARDOWN).lifecycle.value == state


@table(
    "document, owned",
    {
        "active": (ACTIVE, True),
        "held": (HELD, True),
        "held with a pending change": (replace(HELD, hold=replace(HOLD, pending=PendingChange(S))), True),
        "held with a pending deletion": (LEAVING, False),
        "leaving": (LEFT, False),
        "being replaced": (deleting(reason=DeletionReason.REPLACE), True),
        "held after its teardown": (deleting(reason=DeletionReason.DECOMMISSION, hold=True), True),
        "a tombstone": (RETAINED, False),
        "a held tombstone": (apply_hold(RETAINED, HOLD), False),
    },
)
def test_documents_record_whether_their_unit_is_in_the_ownership_set(document: DesiredUnit, *, owned: bool) -> None:
    assert ("db" in declared_kinds_in({"db": document})) is owned


def test_once_it_is_deleted_a_unit_that_is_to_be_held_has_a_held_file_without_an_incarnation() -> None:
    left = after_removal(with_teardown_request(ACTIVE, HELD_AFTER, TEARDOWN))
    assert left is not None
    assert (left.lifecycle, left.unit.uid, left.deletion) == (LifecycleState.HELD, None, None)
    assert left.hold is not None
    assert (left.hold.by, left.hold.reason) == ("alice", "broken")
    assert after_removal(with_teardown_request(ACTIVE, NAMED, TEARDOWN)) is None


def test_a_unit_that_waits_for_a_rejected_unit_is_rejected_with_it() -> None:
    decisions = {
        "top": TeardownDecision(TeardownStatus.HAS_DEPENDENTS, others=("prod/shop",)),
        "middle": TeardownDecision(TeardownStatus.AFTER_CONSUMERS, others=("top",)),
        "base": TeardownDecision(TeardownStatus.AFTER_CONSUMERS, others=("middle",)),
        "lost": TeardownDecision(TeardownStatus.BROKEN),
        "free": TeardownDecision(TeardownStatus.READY),
        "unready": TeardownDecision(TeardownStatus.HAS_OBSTACLES),
        "later": TeardownDecision(TeardownStatus.AFTER_UNFINISHED_TEARDOWN, others=("site",)),
        "twin": TeardownDecision(TeardownStatus.UNREQUESTED),
        "twin's producer": TeardownDecision(TeardownStatus.AFTER_CONSUMERS, others=("twin",)),
        "retained": TeardownDecision(TeardownStatus.PROTECTS_PRODUCERS),
        "denied": TeardownDecision(TeardownStatus.READY),
    }
    assert decisions.keys() - rejected_teardowns(decisions, ["denied"]) == {"free", "later", "twin"}


def test_a_second_request_does_not_replace_the_first_requester():
    first = with_teardown_request(ACTIVE, NAMED, TEARDOWN)
    again = TeardownOptions(replace(ASKED, by="bob"))
    assert with_teardown_request(first, again, TEARDOWN).deletion.requested == ASKED


def test_a_request_keeps_the_hold_of_a_unit_that_is_already_torn_down():
    document = replace(HELD, unit=replace(HELD.unit, uid=None))
    assert with_teardown_request(document, HELD_AFTER, TEARDOWN) == document


def test_a_repeated_request_keeps_an_earlier_confirmation():
    confirmed = with_teardown_request(ACTIVE, TeardownOptions(replace(ASKED, confirm_removed=True)), TEARDOWN)
    unconfirmed = with_teardown_request(ACTIVE, NAMED, TEARDOWN)
    assert with_teardown_request(confirmed, NAMED, TEARDOWN).deletion.requested.confirm_removed
    assert not with_teardown_request(unconfirmed, NAMED, TEARDOWN).deletion.requested.confirm_removed


@table("document", {"no document": None, "no request": deleting(hold=True)})
def test_only_a_requested_hold_outlasts_a_teardown(document):
    assert after_removal(document) is None


@table(
    "grant, any_teardown_has_plan, is_allowed",
    {
        "no teardown has a plan": (NeededOptions(teardown=True), False, True),
        "the step reviews the plan": (NeededOptions(teardown=True, has_plan=True), True, True),
        "another teardown has a plan": (NeededOptions(teardown=True), True, False),
        "no grant": (None, True, False),
    },
)
def test_a_suggested_reconcile_allows_no_teardown_with_an_unreviewed_plan(grant, any_teardown_has_plan, is_allowed):
    line = allowing_command("dev", grant, any_teardown_has_plan=any_teardown_has_plan)
    assert ("--allow-teardown" in str(line)) is is_allowed


FAILED_SCRIPT = with_attempts(ACTIVE, None, None)


@table(
    "document, known, effect, is_requested",
    {
        "never succeeded": (FAILED_SCRIPT, None, TEARDOWN, False),
        "succeeded": (ACTIVE, observed(receipt=receipt()), TEARDOWN, True),
        "never started": (without_start(FAILED_SCRIPT, None, None), None, TEARDOWN, True),
        "keeps its resources": (FAILED_SCRIPT, None, RETAIN, True),
        "is not a script": (with_identity(FAILED_SCRIPT, kind="Terraform"), None, TEARDOWN, True),
        "was named before": (with_teardown_request(FAILED_SCRIPT, NAMED, TEARDOWN), None, TEARDOWN, True),
    },
)
def test_all_does_not_request_the_teardown_of_a_script_that_never_succeeded(document, known, effect, is_requested):
    marked = without_unproven_request(document, with_teardown_request(document, ALL, effect), known)
    assert (marked.lifecycle, is_requested_or_started(marked)) == (LifecycleState.DELETING, is_requested)


@table(
    "options, preview, is_requested",
    {"--all": (ALL, None, False), "--unit": (NAMED, None, True), "--all in a preview": (ALL, object(), True)},
)
def test_such_a_script_needs_no_other_request_if_it_is_named_or_in_a_preview(options, preview, is_requested):
    script = with_spec(FAILED_SCRIPT, teardown=["true"])
    state = snapshot((script, None))
    ledger = Ledger(replace(state, record=replace(state.record, preview=preview)), lambda *_: {})
    marked = mark_for_request(ledger, "db", options, RecordedDrivers(lambda _: None), twin=None)
    assert is_requested_or_started(marked) is is_requested


SKIPPED = without_unproven_request(FAILED_SCRIPT, with_teardown_request(FAILED_SCRIPT, ALL, TEARDOWN), None)


def test_a_skipped_script_waits_to_be_named_even_if_it_is_uncertain():
    facts = TeardownFacts(SKIPPED, observed(condition=uncertain()), TEARDOWN, unproven=True, review=ReviewDecision())
    assert decide_teardown(facts, allow_teardown=True).cause is Cause.NEVER_SUCCEEDED


def test_a_terminal_does_not_list_a_skipped_script_as_a_loss():
    assert not may_be_torn_down(UnitReport("db", "Command", Action.TEARDOWN, stop=Stop(Cause.NEVER_SUCCEEDED)))
