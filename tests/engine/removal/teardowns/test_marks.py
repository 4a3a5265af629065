"""The lifecycle of leaving units, and what is recorded about their teardowns."""

import dataclasses
from datetime import timedelta
from types import SimpleNamespace

import pytest

from nyl.core.structs import replace
from nyl.engine.execution.scheduling.agenda import Ended, Started
from nyl.engine.execution.scheduling.records import NO_SECRETS, RunFacts
from nyl.engine.removal.evidence.similar_units import SimilarUnit
from nyl.engine.removal.reports.leaving_reports import recorded_before
from nyl.engine.removal.teardowns.checkpoints import driver_options, reclassify_failed_plan, teardown_checkpoint
from nyl.engine.removal.teardowns.deletion_marks import (
    is_marked_for_deletion,
    keeps_only_receipt,
    keeps_resources,
    may_be_recreated,
)
from nyl.engine.removal.teardowns.marking import decide_marks, mark_for_request
from nyl.engine.removal.teardowns.record import remaining_resources
from nyl.engine.rules.removal.declarations import RecordedDrivers
from nyl.engine.rules.removal.lifecycle import LifecycleChange
from nyl.engine.rules.removal.requested_teardowns import TeardownOptions
from nyl.engine.rules.runs.ledger import Ledger
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import (
    Deletion,
    DeletionIntent,
    DeletionReason,
    DesiredUnit,
    LifecycleState,
    TeardownRequested,
    TeardownWait,
    Work,
)
from nyl.units.outcomes import FailureCategory, Removed, Waiting
from tests.engine.builders import (
    API,
    BREAKS,
    COMMAND,
    DESIRED,
    EARLIER,
    HOLD,
    NOW,
    RUN,
    S,
    desired,
    failed,
    observed,
    receipt,
    snapshot,
    unit,
)
from tests.engine.rules.tables import REQUEST, STARTED, deleting, table, with_spec

SAME = (API, "Command")
OTHER = (API, "Probe")
TOMB_HOLD = replace(HOLD, before=LifecycleState.RETAINED)
OMISSION = Deletion(DeletionReason.OMISSION, DeletionIntent.TEARDOWN)
ASKED = replace(OMISSION, reason=DeletionReason.REPLACE, requested=TeardownRequested("alice", NOW, "broken"))

ACTIVE = desired()
HELD = replace(ACTIVE, lifecycle=LifecycleState.HELD, hold=HOLD)
RETAINED = replace(ACTIVE, lifecycle=LifecycleState.RETAINED)
DELETING = replace(ACTIVE, lifecycle=LifecycleState.DELETING, deletion=OMISSION)


def without_incarnation(document: DesiredUnit) -> DesiredUnit:
    return replace(document, unit=replace(document.unit, uid=None))


@pytest.mark.parametrize(
    ("document", "owned", "outside"),
    [
        (ACTIVE, SAME, False),
        (RETAINED, None, False),
        (DELETING, None, True),
        (replace(DELETING, deletion=ASKED), SAME, True),
        # A hold pauses a deletion, and takes none back.
        (HELD, SAME, False),
        (HELD, None, True),
        (HELD, OTHER, True),
        (replace(HELD, deletion=OMISSION), None, True),
        (replace(HELD, deletion=ASKED), SAME, True),
        (replace(HELD, hold=TOMB_HOLD), None, False),
        (replace(HELD, hold=TOMB_HOLD, deletion=ASKED), None, True),
        (without_incarnation(HELD), None, False),
    ],
)
def test_an_incarnation_is_on_its_way_out_from_its_deletion_on_held_or_not(
    document: DesiredUnit, owned: tuple[str, str] | None, *, outside: bool
) -> None:
    assert is_marked_for_deletion(document, {document.unit.name: owned} if owned else {}) is outside


DRIVERS = RecordedDrivers(lambda _: COMMAND)
REMOVABLE = with_spec(ACTIVE, teardown=["./down.sh"])
APPLIED = observed(receipt=receipt())
DECOMMISSION = replace(OMISSION, reason=DeletionReason.DECOMMISSION)


def ledger_of(*documents, **fields):
    return Ledger(snapshot(*((each, observed(each.unit.name, receipt())) for each in documents)), dict, **fields)


def mark(ledger, owned, drivers, *, deletes, **similar_units):
    marks = decide_marks(ledger, owned, drivers, similar_units, deletes=deletes)
    ledger.apply(marks.edits)
    return marks


@table(
    "similar, successor",
    {"a twin": (SimilarUnit(unit("new"), True), "new"), "only similar": (SimilarUnit(unit("new"), False), None)},
)
def test_a_leaving_unit_records_the_unit_that_shares_its_resources(similar, successor):
    ledger = ledger_of(REMOVABLE)
    mark(ledger, {}, DRIVERS, deletes=True, db=similar)
    assert ledger.changed_documents["db"].deletion.successor == successor


@table(
    "document, owned, deletes, changed",
    {
        "a unit stays": (REMOVABLE, {"db": SAME}, True, False),
        "a unit leaves": (REMOVABLE, {}, True, True),
        "a unit leaves in a run with --unit": (REMOVABLE, {}, False, False),
        "a unit returns in a run with --unit": (DELETING, {"db": SAME}, False, True),
    },
)
def test_a_run_that_deletes_nothing_still_lets_units_return(document, owned, deletes, changed):
    marks = mark(ledger_of(document), owned, DRIVERS, deletes=deletes)
    assert bool(marks.transitions) is changed


def test_a_leaving_unit_without_an_incarnation_is_dropped():
    ledger = ledger_of(without_incarnation(ACTIVE), with_spec(desired("web"), teardown=["./down.sh"]))
    marks = mark(ledger, {}, DRIVERS, deletes=True)
    assert (ledger.dropped, marks.having(LifecycleChange.LEFT)) == ({"db"}, ("web",))
    assert recorded_before(ledger, marks) == ledger.snapshot.desired


@table(
    "document, owned, policy",
    {
        "a leaving unit": (REMOVABLE, {}, "Retain"),
        "a declared unit": (REMOVABLE, {"db": SAME}, None),
        "a held unit": (replace(REMOVABLE, lifecycle=LifecycleState.HELD, hold=HOLD), {}, None),
    },
)
def test_only_a_leaving_unit_takes_a_newer_deletion_policy(document, owned, policy):
    ledger = ledger_of(document)
    mark(ledger, owned, RecordedDrivers(lambda _: COMMAND, {"uid-db": DeletionPolicy.RETAIN}), deletes=True)
    assert ledger.desired_of("db").resolved_spec.get("deletionPolicy") == policy


@table(
    "twins, requested",
    {"without a twin": ({}, REQUEST), "with a twin": ({"db": SimilarUnit(unit("new"), True)}, None)},
)
def test_a_decommission_does_not_request_the_teardown_of_a_twin(twins, requested):
    document = mark_for_request(ledger_of(REMOVABLE), "db", TeardownOptions(REQUEST, True), DRIVERS, twins.get("db"))
    assert document.deletion.requested == requested


TOMBSTONE = replace(REMOVABLE, lifecycle=LifecycleState.RETAINED)


@table(
    "document, stored, expected",
    {
        "active": (deleting(DECOMMISSION), REMOVABLE, False),
        "not stored": (deleting(DECOMMISSION), None, False),
        "a tombstone": (deleting(DECOMMISSION), TOMBSTONE, True),
        "a tombstone that keeps only its receipt": (deleting(DECOMMISSION), RETAINED, False),
        "Retain": (with_spec(deleting(DECOMMISSION), deletionPolicy="Retain"), ACTIVE, True),
        "another deletion": (DELETING, TOMBSTONE, False),
        "no deletion": (ACTIVE, TOMBSTONE, False),
    },
)
def test_a_decommission_keeps_the_resources_of_retained_units(document, stored, expected):
    assert keeps_resources(document, stored, DRIVERS) is expected


@table(
    "document, expected",
    {
        "a tombstone without a teardown": (RETAINED, True),
        "with a teardown": (TOMBSTONE, False),
        "with Retain": (with_spec(RETAINED, deletionPolicy="Retain"), False),
        "an active unit": (ACTIVE, False),
    },
)
def test_a_tombstone_with_nothing_to_retain_keeps_only_its_receipt(document, expected):
    assert keeps_only_receipt(document, DRIVERS) is expected


@table(
    "document, owned, expected",
    {
        "a kind change": (deleting(reason=DeletionReason.KIND_CHANGE), {}, True),
        "still declared": (ACTIVE, {"db": SAME}, True),
        "no longer declared": (DELETING, {}, False),
        "decommissioned": (deleting(DECOMMISSION), {"db": SAME}, False),
    },
)
def test_a_declared_unit_is_recreated_after_its_teardown(document, owned, expected):
    assert may_be_recreated(document, owned) is expected


FACTS = RunFacts("dev", RUN, S, S, DESIRED, NO_SECRETS)
BEFORE = NOW + timedelta(hours=-1)
WAIT = TeardownWait(EARLIER, BEFORE, "pruning", {"left": 2})
WAITING = replace(APPLIED, teardown=WAIT)
UNSTARTED = dataclasses.replace(BREAKS, started=False)


def ended(outcome, document=DELETING, *, supports_policies=True):
    started = Started("dev", SimpleNamespace(supports_policies=supports_policies), document, None, dict)
    return Ended(started, outcome, NOW, NOW, 0)


@table(
    "outcome, known, wait",
    {
        "the first wait": (Waiting("pruning"), None, TeardownWait(RUN, NOW, "pruning")),
        "no progress": (Waiting("pruning", {"left": 2}), WAITING, WAIT),
        "progress": (Waiting("pruning", {"left": 1}), WAITING, TeardownWait(RUN, BEFORE, "pruning", {"left": 1})),
    },
)
def test_a_waiting_teardown_changes_its_record_only_with_progress(outcome, known, wait):
    recorded = teardown_checkpoint(FACTS, ended(outcome), known).observed
    assert (recorded.teardown, recorded.receipt) == (wait, known and known.receipt)


@table(
    "document, known, progress, confirmed",
    {
        "not leaving": (ACTIVE, None, None, ""),
        "requested": (deleting(ASKED), APPLIED, None, ""),
        "confirmed": (deleting(requested=replace(REQUEST, confirm_removed=True)), WAITING, WAIT.progress, "alice"),
    },
)
def test_a_teardown_receives_its_progress_and_the_operators_confirmation(document, known, progress, confirmed):
    order = driver_options(document, known, allow_incomplete=False)
    assert (order.progress, order.confirm_removed) == (progress, bool(confirmed))
    assert teardown_checkpoint(FACTS, ended(Removed(), document), known).confirmed.endswith(confirmed)


def test_a_completed_teardown_lists_why_it_may_be_incomplete():
    document = replace(DELETING, readiness=("no finalizer",))
    assert teardown_checkpoint(FACTS, ended(Removed(), document), None).incomplete == "no finalizer"


PARTLY_REMOVED = replace(APPLIED, condition=replace(failed(), work=Work.TEARDOWN))


@table(
    "result, known, category",
    {
        "the plan failed": (ended(UNSTARTED), APPLIED, FailureCategory.START),
        "the destruction failed": (ended(BREAKS), APPLIED, FailureCategory.EXECUTION),
        "the plan failed after an earlier destruction": (ended(UNSTARTED), PARTLY_REMOVED, FailureCategory.EXECUTION),
        "a kind without policies": (ended(UNSTARTED, supports_policies=False), APPLIED, FailureCategory.EXECUTION),
        "denied": (
            ended(dataclasses.replace(UNSTARTED, category=FailureCategory.POLICY)),
            None,
            FailureCategory.POLICY,
        ),
    },
)
def test_a_teardowns_failed_plan_is_not_recorded_as_a_failed_destruction(result, known, category):
    assert reclassify_failed_plan(result, deleting(STARTED), known).outcome.category is category


@table(
    "known, details",
    {
        "never ran": (None, {}),
        "no outputs": (APPLIED, {"run": EARLIER}),
        "outputs and artifacts": (
            observed(receipt=receipt(outputs={"id": 1}, artifacts={"image": "sha256:1"})),
            {"run": EARLIER, "outputs": {"id": 1}, "artifacts": ["image"]},
        ),
    },
)
def test_remaining_resources_are_described_by_the_receipt(known, details):
    assert remaining_resources(ACTIVE, known) == {"kind": "Command", "uid": "uid-db", **details}
