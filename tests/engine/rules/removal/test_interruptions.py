"""Which teardowns count as interrupted, and what lets them continue."""

from nyl.core.structs import replace
from nyl.engine.commands.recovery.changes import retry
from nyl.engine.model.results import LeavingEffect
from nyl.engine.model.stops import Cause
from nyl.engine.rules.plans.reviewed_plan import ReviewDecision
from nyl.engine.rules.recovery.takeover import take_over
from nyl.engine.rules.removal.lifecycle import is_interrupted, without_teardown
from nyl.engine.rules.removal.requested_teardowns import TeardownOptions, with_teardown_request
from nyl.engine.rules.removal.teardown import TeardownFacts, decide_teardown
from nyl.state.model.coordination import Checkpoint
from nyl.state.model.documents import TeardownRequested, TeardownWait, Work
from tests.engine.builders import EARLIER, NOW, desired, observed, receipt, run_ref, snapshot, uncertain
from tests.engine.rules.tables import OMISSION, REQUESTED, STARTED, deleting, table

DEPLOYED = observed(receipt=receipt())
UNCERTAIN = replace(DEPLOYED, condition=replace(uncertain(), work=Work.TEARDOWN))
WAITING = replace(DEPLOYED, teardown=TeardownWait(EARLIER, NOW, "Argo CD has not pruned it", {}))
UNSTARTED = Checkpoint(DEPLOYED, effects=False, work=Work.TEARDOWN)


def is_interrupted_after_import(state, started, result):
    left = {"db": result} if result else {}
    run = run_ref(started={"db": started}, left=left, executing=[] if result else ["db"])
    return is_interrupted(take_over(state, {EARLIER: run}, (), {}, NOW).import_result("db", None, state).document)


@table(
    "stored, deletion, result, expected",
    {
        "killed": (DEPLOYED, STARTED, None, True),
        "cancelled": (DEPLOYED, STARTED, Checkpoint(UNCERTAIN, work=Work.TEARDOWN), True),
        "cancelled before it destroyed anything": (DEPLOYED, STARTED, UNSTARTED, True),
        "cancelled while it could only plan": (DEPLOYED, OMISSION, UNSTARTED, False),
        "finished": (DEPLOYED, STARTED, Checkpoint(DEPLOYED, work=Work.TEARDOWN, removed=True), False),
        "began to wait": (DEPLOYED, STARTED, Checkpoint(WAITING, work=Work.TEARDOWN), False),
        "killed while it checked on its wait": (WAITING, STARTED, None, False),
    },
)
def test_a_dead_runs_teardown_is_interrupted_unless_it_finished_or_waits(stored, deletion, result, expected):
    assert is_interrupted_after_import(snapshot((desired(), stored)), deleting(deletion), result) is expected


def test_a_previews_teardown_is_never_interrupted():
    state = snapshot((desired(), DEPLOYED))
    preview = replace(state, record=replace(state.record, preview=object()))
    assert not is_interrupted_after_import(preview, deleting(STARTED), None)


@table("deletion", {"pending": OMISSION, "requested": REQUESTED, "started": STARTED})
def test_an_interrupted_teardown_waits_despite_allow_teardown(deletion):
    facts = TeardownFacts(
        deleting(deletion, interrupted=True), DEPLOYED, LeavingEffect.TEARDOWN, review=ReviewDecision()
    )
    assert decide_teardown(facts, allow_teardown=True).cause is Cause.INTERRUPTED


@table("deletion, stored", {"started": (STARTED, UNCERTAIN), "without a condition": (REQUESTED, DEPLOYED)})
def test_a_retry_ends_the_interruption(deletion, stored):
    change = retry(snapshot((deleting(deletion, interrupted=True), stored)), "db", "checked")
    assert change.transition.desired["db"].deletion == deletion


def test_a_request_ends_the_interruption():
    options = TeardownOptions(TeardownRequested("alice", NOW, "finish"))
    assert not is_interrupted(with_teardown_request(deleting(interrupted=True), options, LeavingEffect.TEARDOWN))


def test_an_abandoned_teardown_is_no_longer_interrupted():
    assert without_teardown(deleting(STARTED, interrupted=True)).deletion == OMISSION
