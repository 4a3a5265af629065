"""What becomes of what dead runs left, as tables of cases."""

import pytest

from nyl.core.structs import replace
from nyl.engine.rules.executions.holds import apply_hold
from nyl.engine.rules.recovery.dead_run_entries import DeadRunCause, DeadRunEntry, inherited_entries
from nyl.engine.rules.recovery.import_decisions import ImportDecision, ImportOutcome, decide_import, runs_needed
from nyl.engine.rules.recovery.takeover import take_over
from nyl.engine.rules.resources.attempts import has_attempt, last_success, producers_of, with_attempts
from nyl.state.model.coordination import Break, Checkpoint, RunState
from nyl.state.model.documents import Condition, LifecycleState, TeardownWait, Work
from tests.engine.builders import (
    EARLIER,
    HOLD,
    KEY,
    NOW,
    OTHER_KEY,
    RUN,
    checkpoint,
    desired,
    failed,
    observed,
    receipt,
    run_ref,
    snapshot,
    uncertain,
)
from tests.engine.rules.tables import REQUESTED, STARTED, UNSTARTED, deleting, table, with_identity, with_spec

DELETING = replace(desired(), lifecycle=LifecycleState.DELETING)
COMPLETED = checkpoint(observed(receipt=receipt()))
HARMLESS = replace(COMPLETED, effects=False)
BROKE = checkpoint(observed(condition=failed()))
BROKE_FOR_NOW = checkpoint(observed(condition=failed(retryable=True)))
VANISHED = checkpoint(observed(condition=uncertain()))
TORN_DOWN = Checkpoint(observed(), work=Work.TEARDOWN, removed=True)
WAITS = Checkpoint(observed(teardown=TeardownWait(EARLIER, NOW, "still there")), work=Work.TEARDOWN)
NOT_TORN_DOWN = Checkpoint(observed(condition=replace(failed(), work=Work.TEARDOWN)), work=Work.TEARDOWN)
HALF_TORN_DOWN = Checkpoint(observed(condition=replace(uncertain(), work=Work.TEARDOWN)), work=Work.TEARDOWN)
UNSTARTED_TEARDOWN = replace(COMPLETED, work=Work.TEARDOWN, effects=False)
WITH_OTHER_INPUTS = f"run {EARLIER} executed it with inputs that have since changed"
UNKNOWN = observed(condition=uncertain())


def entry(left: Checkpoint | None = None, ending: DeadRunCause = DeadRunCause.BROKEN, **fields: object) -> DeadRunEntry:
    """What run EARLIER left of the unit db, which it started with KEY."""
    return replace(DeadRunEntry("db", EARLIER, ending, KEY, desired(), left), **fields)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("left", "key", "verdict"),
    [
        pytest.param(COMPLETED, KEY, ImportDecision(ImportOutcome.IMPORTED), id="a receipt for the key of now"),
        pytest.param(
            COMPLETED, None, ImportDecision(ImportOutcome.IMPORTED), id="a receipt of a unit that has no key now"
        ),
        pytest.param(
            COMPLETED,
            OTHER_KEY,
            ImportDecision(ImportOutcome.UNCERTAIN, WITH_OTHER_INPUTS, superseded=True),
            id="a receipt for another key: real effects",
        ),
        pytest.param(
            HARMLESS,
            OTHER_KEY,
            ImportDecision(ImportOutcome.DROPPED, superseded=True),
            id="a receipt for another key: no effects",
        ),
        pytest.param(BROKE, KEY, ImportDecision(ImportOutcome.FAILED), id="a failure"),
        pytest.param(
            BROKE, OTHER_KEY, ImportDecision(ImportOutcome.FAILED), id="a failure that waits, for another key"
        ),
        pytest.param(BROKE_FOR_NOW, KEY, ImportDecision(ImportOutcome.FAILED), id="a failure to be retried"),
        pytest.param(
            BROKE_FOR_NOW, None, ImportDecision(ImportOutcome.FAILED), id="a failure to be retried, without a key"
        ),
        pytest.param(
            BROKE_FOR_NOW,
            OTHER_KEY,
            ImportDecision(ImportOutcome.FAILED, superseded=True),
            id="a failure to be retried, for another key",
        ),
        pytest.param(VANISHED, KEY, ImportDecision(ImportOutcome.UNCERTAIN), id="an uncertain outcome"),
        pytest.param(
            VANISHED, OTHER_KEY, ImportDecision(ImportOutcome.UNCERTAIN), id="an uncertain outcome, for another key"
        ),
        pytest.param(TORN_DOWN, None, ImportDecision(ImportOutcome.REMOVED), id="a complete teardown"),
        pytest.param(WAITS, None, ImportDecision(ImportOutcome.TEARING_DOWN), id="an unfinished teardown"),
        pytest.param(UNSTARTED_TEARDOWN, None, ImportDecision(ImportOutcome.PENDING), id="a teardown without effects"),
        pytest.param(NOT_TORN_DOWN, None, ImportDecision(ImportOutcome.FAILED), id="a teardown that failed"),
        pytest.param(
            HALF_TORN_DOWN, None, ImportDecision(ImportOutcome.UNCERTAIN), id="a teardown with an uncertain outcome"
        ),
    ],
)
def test_the_checkpoints_of_a_dead_run(left: Checkpoint, key: str | None, verdict: ImportDecision) -> None:
    assert decide_import(entry(left), key, None, is_outdated=False) == verdict


@pytest.mark.parametrize(
    ("ending", "document", "reason"),
    [
        (DeadRunCause.BROKEN, desired(), f"run {EARLIER} was executing it when its lease was broken"),
        (DeadRunCause.EXPIRED, desired(), f"run {EARLIER} was executing it when its lease expired"),
        (DeadRunCause.CANCELLED, desired(), f"run {EARLIER} was executing it when it was cancelled"),
        (DeadRunCause.BROKEN, DELETING, f"run {EARLIER} was tearing it down when its lease was broken"),
        (DeadRunCause.BROKEN, None, f"run {EARLIER} was executing it when its lease was broken"),
    ],
)
def test_the_work_in_progress_of_a_dead_run(ending: DeadRunCause, document: object, reason: str) -> None:
    left = entry(None, ending, document=document)
    assert decide_import(left, KEY, None, is_outdated=False) == ImportDecision(ImportOutcome.UNCERTAIN, reason)


@pytest.mark.parametrize(
    ("left", "recorded", "fate"),
    [
        pytest.param(COMPLETED, UNKNOWN, ImportOutcome.LATE, id="a receipt of a unit that is uncertain meanwhile"),
        pytest.param(COMPLETED, observed(receipt=receipt()), ImportOutcome.DROPPED, id="a receipt beside a newer one"),
        pytest.param(COMPLETED, None, ImportOutcome.DROPPED, id="a receipt of a unit that was removed meanwhile"),
        pytest.param(
            COMPLETED, HALF_TORN_DOWN.observed, ImportOutcome.DROPPED, id="a receipt of a unit in its teardown"
        ),
        pytest.param(BROKE, UNKNOWN, ImportOutcome.LATE, id="a failure of a unit that is uncertain meanwhile"),
        pytest.param(TORN_DOWN, HALF_TORN_DOWN.observed, ImportOutcome.LATE, id="a removal of a unit in its teardown"),
        pytest.param(HALF_TORN_DOWN, HALF_TORN_DOWN.observed, ImportOutcome.DROPPED, id="an uncertain teardown"),
        pytest.param(VANISHED, UNKNOWN, ImportOutcome.DROPPED, id="an uncertain outcome"),
        pytest.param(None, UNKNOWN, ImportOutcome.DROPPED, id="an execution without a checkpoint"),
        pytest.param(TORN_DOWN, UNKNOWN, ImportOutcome.DROPPED, id="a teardown"),
    ],
)
def test_a_newer_result_is_never_overwritten(left: Checkpoint | None, recorded: object, fate: ImportOutcome) -> None:
    assert decide_import(entry(left), KEY, recorded, is_outdated=True) == ImportDecision(fate)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("left", "waits"),
    [(COMPLETED, True), (BROKE_FOR_NOW, True), (BROKE, False), (VANISHED, False), (TORN_DOWN, False), (None, False)],
)
def test_only_receipts_and_retryable_failures_wait_for_a_key(left: Checkpoint | None, waits: bool) -> None:
    assert entry(left).is_superseded_by_new_inputs is waits


def test_an_entry_reports_how_its_run_ended() -> None:
    found = {
        "broken": inherited_entries({EARLIER: run_ref(executing=("db",))}, [Break(EARLIER, "alice", NOW, "killed")]),
        "expired": inherited_entries({EARLIER: run_ref(executing=("db",))}, []),
        "cancelled": inherited_entries({EARLIER: run_ref(executing=("db",), state=RunState.FINISHED)}, []),
    }
    assert {name: each["db"][0].ending for name, each in found.items()} == {
        "broken": DeadRunCause.BROKEN,
        "expired": DeadRunCause.EXPIRED,
        "cancelled": DeadRunCause.CANCELLED,
    }


def test_a_unit_that_was_recorded_and_never_started_leaves_nothing() -> None:
    assert inherited_entries(
        {EARLIER: run_ref(started={"db": desired(), "app": desired("app")}, executing=("db",))}, []
    ).keys() == {"db"}


def test_of_several_runs_the_one_that_took_over_from_the_others_counts() -> None:
    runs = {
        RUN: run_ref(RUN, executing=("db", "app"), started={"db": desired(), "app": desired("app")}),
        EARLIER: run_ref(EARLIER, after=(RUN,), left={"db": COMPLETED}),
    }
    found = inherited_entries(runs, [])
    assert {unit: [each.run for each in left] for unit, left in found.items()} == {"db": [EARLIER, RUN], "app": [RUN]}


def test_a_unit_that_runs_again_in_a_run_counts_as_executing() -> None:
    found = inherited_entries({EARLIER: run_ref(executing=("db",), left={"db": COMPLETED})}, [])
    assert found["db"][0].checkpoint is None


@pytest.mark.parametrize(
    ("left", "condition", "needed"),
    [
        (COMPLETED, uncertain(), True),
        (COMPLETED, failed(), False),
        (COMPLETED, None, False),
        (COMPLETED, replace(uncertain(), work=Work.TEARDOWN), False),
        (BROKE, uncertain(), True),
        (TORN_DOWN, replace(uncertain(), work=Work.TEARDOWN), True),
        (TORN_DOWN, uncertain(), False),
        (VANISHED, uncertain(), False),
    ],
)
def test_evidence_of_an_uncertain_units_outcome_is_needed(
    left: Checkpoint, condition: Condition | None, needed: bool
) -> None:
    found = runs_needed({EARLIER: run_ref(left={"db": left})}, {"db": observed(condition=condition)})
    assert found == ({EARLIER} if needed else frozenset())


def test_nothing_is_needed_for_a_unit_that_is_deleted() -> None:
    assert runs_needed({EARLIER: run_ref(left={"db": COMPLETED})}, {"db": None}) == frozenset()


V1, APPLIED = with_spec(desired(), dependsOn=["one"]), COMPLETED.observed
V2 = with_attempts(with_spec(desired(key=OTHER_KEY), dependsOn=["two"]), V1, APPLIED)
FAILED = checkpoint(replace(APPLIED, condition=failed(retryable=True, key=OTHER_KEY)))
STOPPED = checkpoint(replace(APPLIED, condition=UNSTARTED))
UPDATED = checkpoint(observed(receipt=receipt(OTHER_KEY, run=RUN)))


def version_3(after):
    """Return the start record that follows version 2 and its result."""
    return with_attempts(with_spec(desired(key="third"), dependsOn=["three"]), V2, after.observed)


def imported(*runs, stored=V1, recorded=APPLIED, key=KEY, newer=()):
    """Return the documents after importing dead runs, oldest first. Each is a start record and its checkpoint."""
    refs = {}
    for number, (document, left) in enumerate(runs):
        ended = {"left": {"db": left}} if left else {"executing": ["db"]}
        refs[f"run-{number}"] = run_ref(f"run-{number}", started={"db": document}, after=list(refs), **ended)
    state = snapshot((stored, recorded))
    settled = take_over(state, refs, (), {run: {"db"} for run in newer}, NOW).import_result("db", key, state)
    if settled is None:
        return stored, recorded
    return settled.document, settled.checkpoint.observed if settled.checkpoint else recorded


@table(
    "runs, attempted, producers",
    {
        "killed": ([(V2, None)], True, "one two"),
        "failed": ([(V2, FAILED)], True, "one two"),
        "timed out": ([(V2, checkpoint(replace(APPLIED, condition=uncertain(OTHER_KEY))))], True, "one two"),
        "stopped before its first effect": ([(V2, STOPPED)], False, "one"),
        "succeeded with reverted inputs": ([(V2, UPDATED)], True, "one two"),
        "succeeded without effects": ([(V2, replace(UPDATED, effects=False))], False, "one"),
        "failed, then stopped": ([(V2, FAILED), (version_3(FAILED), STOPPED)], True, "one two"),
        "killed, then stopped": ([(V2, None), (version_3(FAILED), STOPPED)], True, "one two"),
        "stopped twice": ([(V2, STOPPED), (version_3(FAILED), STOPPED)], False, "one"),
        "succeeded, then killed": ([(V2, UPDATED), (version_3(UPDATED), None)], True, "one three two"),
    },
)
def test_a_dead_runs_attempts_survive_a_revert(runs, attempted, producers):
    documents = imported(*runs)
    assert (has_attempt(*documents), last_success(*documents).execution_key) == (attempted, KEY)
    assert sorted(each.unit for each in producers_of(*documents)) == producers.split()


def test_an_unstarted_attempt_keeps_an_earlier_dead_runs_success():
    stopped = checkpoint(replace(UPDATED.observed, condition=UNSTARTED))
    documents = imported((V2, UPDATED), (version_3(UPDATED), stopped))
    assert (has_attempt(*documents), last_success(*documents).execution_key) == (False, OTHER_KEY)


def test_an_outdated_dead_run_leaves_no_attempt():
    assert not has_attempt(*imported((V2, FAILED), (version_3(FAILED), STOPPED), newer=["run-0"]))


@table(
    "document, left, deletion, is_uncertain",
    {
        "killed during the teardown": (deleting(STARTED), None, replace(STARTED, interrupted=True), True),
        "killed during a requested teardown": (deleting(REQUESTED), None, REQUESTED, True),
        "killed while it only planned": (deleting(), None, None, False),
        "failed before its first effect": (
            deleting(STARTED),
            UNSTARTED_TEARDOWN,
            deleting(interrupted=True).deletion,
            False,
        ),
    },
)
def test_a_dead_runs_teardown_is_imported_only_if_it_had_started(document, left, deletion, is_uncertain):
    after, known = imported((document, left))
    assert (after.deletion, known.condition is not None) == (deletion, is_uncertain)


@table("stored", {"not recorded": None, "recorded without an incarnation": with_identity(V1, uid=None)})
def test_a_new_unit_keeps_its_uid_if_its_result_is_dropped(stored):
    document, known = imported((V1, HARMLESS), stored=stored, recorded=None, key=OTHER_KEY)
    assert (document.unit.uid, known) == (V1.unit.uid, None)


@table("stored, lifecycle", {"held": (apply_hold(V1, HOLD), "held"), "active": (V1, "active")})
def test_an_import_keeps_a_stored_hold(stored, lifecycle):
    document, _ = imported((V2, None), stored=stored)
    assert (document.lifecycle, document.hold) == (lifecycle, stored.hold)


def test_an_uncertain_unit_keeps_its_claims_and_teardown_wait():
    recorded = replace(WAITS.observed, claims={"state": "one"})
    _, known = imported((deleting(STARTED), None), recorded=recorded)
    assert replace(known, condition=None) == recorded
