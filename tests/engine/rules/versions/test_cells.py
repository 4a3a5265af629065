"""The marks that one environment's state gives to a unit."""

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.model.versions import Mark
from nyl.engine.rules.versions.cells import cells_of
from nyl.engine.rules.versions.marks import first_mark
from nyl.state.model.coordination import RunState
from nyl.state.model.documents import Attempts, EnvironmentRecord, Hold, LifecycleState, Observation, ObservationType
from tests.engine.builders import (
    EARLIER,
    KEY,
    NOW,
    S,
    desired,
    failed,
    identity,
    observed,
    receipt,
    run_ref,
    snapshot,
    uncertain,
)
from tests.engine.rules.tables import deleting, table

RECORD = EnvironmentRecord("dev", S, ("db",), {})
HOLD = Hold("alice", NOW, "incident")
ROLLBACK = replace(HOLD, restores=S)
OLDER = receipt(finished_at=Instant(0))
DRIFT = {
    "db": {ObservationType.DRIFT: Observation(identity("db"), ObservationType.DRIFT, "drifted", EARLIER, NOW, KEY)}
}


def state(document=None, result=None, condition=None, **fields):
    unit = document or desired(), observed("db", result or receipt(), condition)
    return snapshot(unit, environment_record=RECORD, **fields)


def cell(state, current=frozenset({"db"}), lagging=frozenset()):
    [found] = cells_of(state, current, lagging, NOW)
    return found


@table(
    "state, mark",
    {
        "nothing to say": (state(), None),
        "a killed run": (state(runs={EARLIER: run_ref(executing=["db"], state=RunState.FINISHED)}), Mark.UNCERTAIN),
        "an uncertain result": (state(condition=uncertain()), Mark.UNCERTAIN),
        "a failure": (state(condition=failed()), Mark.FAILED),
        "drift": (state(observations=DRIFT), Mark.DRIFTED),
        "drift of a held unit": (state(desired(hold=HOLD), observations=DRIFT), Mark.DRIFTED),
        "a hold": (state(desired(hold=HOLD)), Mark.HELD),
        "a rollback": (state(desired(hold=ROLLBACK)), Mark.ROLLED_BACK),
        "a rollback that has not run": (state(desired(hold=ROLLBACK), OLDER), Mark.ROLLBACK_UNFINISHED),
        "a rollback that has failed": (state(desired(hold=ROLLBACK), OLDER, failed()), Mark.ROLLBACK_UNFINISHED),
        "a removal": (state(deleting()), Mark.LEAVING),
    },
)
def test_a_cell_shows_its_most_urgent_mark(state, mark):
    assert first_mark(cell(state).marks) is mark


def test_a_unit_that_the_last_run_left_out_of_date_waits():
    assert cell(state(), current=set(), lagging={"db"}).marks == {Mark.WAITING}


def test_a_unit_is_current_only_with_a_result_of_the_last_run_and_without_a_hold():
    assert cell(state()).current_at == S
    assert cell(state(), current=set()).current_at is None
    assert cell(state(desired(hold=HOLD))).current_at is None


def test_a_failed_update_leaves_the_last_success():
    update = desired(key="sha256:new", attempts=Attempts(True, EARLIER, KEY, succeeded=desired()))
    assert cell(state(update, condition=failed(key="sha256:new"))).success == desired()


def test_a_retained_unit_has_no_cell():
    assert list(cells_of(state(desired(lifecycle=LifecycleState.RETAINED)), set(), set(), NOW)) == []
