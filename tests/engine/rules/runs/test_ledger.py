"""What is known of every unit while a run works."""

from nyl.core.structs import replace
from nyl.engine.rules.executions.holds import DeclaredKinds, apply_hold
from nyl.engine.rules.resources.attempts import with_attempts, without_start
from nyl.engine.rules.runs.ledger import Edits, Ledger
from nyl.engine.rules.runs.ledger_changes import written_documents
from nyl.state.model.documents import Data, LifecycleState, Provenance
from nyl.state.model.snapshot import StateSnapshot
from tests.engine.builders import (
    HOLD,
    KEY,
    OBSERVED,
    OTHER_KEY,
    RUN,
    S,
    checkpoint,
    desired,
    failed,
    observed,
    receipt,
    snapshot,
)
from tests.engine.rules.tables import REQUEST, deleting, table

STORED = observed(receipt=receipt(artifacts={"plan": KEY}))
FRESH = observed(receipt=receipt(OTHER_KEY, run=RUN))


def stored(state: StateSnapshot, unit: str, name: str) -> Data:
    return {"of": unit, "name": name, "at": state.observed_commit}


def ledger() -> Ledger:
    return Ledger(snapshot((desired(), STORED)), stored)


def test_results_of_the_run_come_before_what_was_read() -> None:
    known = ledger()
    assert (known.desired_of("db"), known.observed_of("db")) == (desired(), STORED)
    known.apply(Edits({"db": desired(key=OTHER_KEY)}, {"db": checkpoint(FRESH)}))
    assert (known.desired_of("db"), known.observed_of("db")) == (desired(key=OTHER_KEY), FRESH)
    assert known.snapshot.observed["db"] == STORED


def test_of_an_unknown_unit_nothing_is_known() -> None:
    known = ledger()
    assert (known.desired_of("x"), known.observed_of("x"), known.provenance_of("x")) == (None, None, None)
    assert not known.is_held("x")


def test_provenance_is_the_state_that_was_read_or_else_this_run() -> None:
    known = ledger()
    assert known.provenance_of("db") == Provenance("db", "uid-db", KEY, observed_commit=OBSERVED)
    known.apply(Edits(results={"db": checkpoint(FRESH)}))
    assert known.provenance_of("db") == Provenance("db", "uid-db", OTHER_KEY, run=RUN)


def test_an_artifact_of_this_run_comes_before_the_stored_one() -> None:
    known = ledger()
    assert known.artifact("db", "plan") == {"of": "db", "name": "plan", "at": OBSERVED}
    known.apply(Edits(results={"db": checkpoint(FRESH, plan={"new": 1})}))
    assert known.artifact("db", "plan") == {"new": 1}


@table(
    "document, fields, held",
    {
        "active": (desired(), {}, False),
        "leaving": (deleting(), {}, False),
        "a recorded hold": (apply_hold(desired(), HOLD), {}, True),
        "a hold sent to the run": (desired(), {"holds": {"db": HOLD}}, True),
        "a hold sent for its former name": (desired(), {"holds": {"old": HOLD}, "renames": {"old": "db"}}, True),
        "a hold sent for another unit": (desired(), {"holds": {"web": HOLD}}, False),
    },
)
def test_a_hold_applies_whether_it_was_recorded_or_sent(document, fields, held):
    known = Ledger(snapshot((document, STORED)), stored, renames=fields.get("renames", {}))
    known.receive_holds(fields.get("holds", {}))
    assert known.is_held("db") is held


@table("replaced, held", {"held": (apply_hold(desired(), HOLD), True), "active": (desired(), False)})
def test_a_renamed_unit_inherits_the_hold_of_the_record_that_it_replaces(replaced, held):
    state = snapshot((desired("old"), None), (replaced, None))
    assert Ledger(state, stored).with_new_names({"old": "db", "a": "b"}).is_held("db") is held


CHANGED = with_attempts(desired(key=OTHER_KEY), None, None)


@table(
    "replaced, attempted",
    {
        "no record": (None, False),
        "started with other inputs": (CHANGED, True),
        "started with the receipt's inputs": (with_attempts(desired(), None, None), False),
        "stopped before its first effect": (without_start(CHANGED, None, None), False),
    },
)
def test_an_attempt_under_the_new_name_outdates_a_renamed_units_receipt(replaced, attempted):
    state = snapshot((desired("old"), observed("old", receipt())), (replaced, None))
    assert Ledger(state, stored).with_new_names({"old": "db"}).has_attempt("db") is attempted


@table(
    "document, holds, is_held",
    {
        "removed": (deleting(), {}, False),
        "removed with --hold": (deleting(requested=REQUEST, hold=True), {}, True),
        "held before the removal was imported": (apply_hold(deleting(), HOLD), {}, True),
        "held during the run that removed it": (deleting(), {"db": HOLD}, True),
    },
)
def test_a_removed_unit_keeps_only_a_held_document_without_an_incarnation(document, holds, is_held):
    known = Ledger(snapshot((document, STORED)), stored)
    known.receive_holds(holds)
    known.finish_removal("db")
    known.write_holds(DeclaredKinds(S, {}))
    wanted, seen = written_documents(known)
    kept = wanted["db"] and (wanted["db"].lifecycle, wanted["db"].unit.uid, wanted["db"].spec)
    assert kept == ((LifecycleState.HELD, None, document.spec) if is_held else None)
    assert (seen, known.observed_of("db")) == ({"db": None}, None)


def test_a_hold_for_an_unrecorded_unit_prevents_its_creation():
    known = Ledger(snapshot(), stored)
    known.receive_holds({"db": HOLD})
    known.write_holds(DeclaredKinds(S, {}))
    assert known.desired_of("db").lifecycle is LifecycleState.HELD


def test_clearing_a_condition_keeps_the_newest_receipt():
    known = Ledger(snapshot((desired(), replace(STORED, condition=failed()))), stored)
    known.clear_condition("db")
    assert known.observed_of("db") == STORED
    known.apply(Edits(results={"db": checkpoint(replace(FRESH, condition=failed()))}))
    known.clear_condition("db")
    assert known.observed_of("db") == FRESH


def test_a_withdrawn_teardown_request_restores_the_earlier_document():
    known, changed = ledger(), desired("web", OTHER_KEY)
    known.apply(Edits({"db": deleting(), "web": deleting(name="web")}))
    known.reset_document("db", None)
    known.reset_document("web", changed)
    assert known.documents == {"db": desired(), "web": changed}


def test_only_documents_that_differ_are_written() -> None:
    known = ledger()
    known.apply(Edits({"db": desired(), "web": desired("web")}))
    known.apply(Edits(results={"web": checkpoint(observed("web", receipt()))}))
    wanted, seen = written_documents(known)
    assert (set(wanted), set(seen)) == ({"web"}, {"web"})


def test_a_condition_keeps_the_provenance_of_the_receipt_next_to_it() -> None:
    known = Ledger(snapshot((desired(), observed("db", receipt(), failed()))), stored)
    found = known.provenance_of("db")
    assert found is not None
    assert found.execution_key == KEY
