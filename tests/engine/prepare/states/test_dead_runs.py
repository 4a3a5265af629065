"""Which unimported runs count as an environment's latest deployment, and what a saved run adds to them."""

from nyl.core.structs import replace
from nyl.engine.prepare.states.dead_runs import interrupted_reconciles
from nyl.engine.resolution.restored_runs import _merged_with_remote
from nyl.state.model.coordination import Checkpoint, RunState
from tests.engine.builders import EARLIER, NOW, RUN, desired, observed, receipt, run_ref, snapshot
from tests.engine.rules.tables import table

LATE = {"read_observed": "older"}
OFFLINE_ROLLBACK = LATE | {"local": True, "chosen_by": "alice"}


@table(
    "run, fields, recorded, counts",
    {
        "it read the current state": (RUN, {}, receipt(), True),
        "only a freeze has followed": (RUN, {"read_observed": "before the freeze"}, receipt(), True),
        "it lost its lease": (RUN, LATE | {"chosen_by": "alice"}, receipt(), False),
        "an offline fix": (RUN, LATE | {"local": True}, receipt(), False),
        "an offline rollback": (RUN, OFFLINE_ROLLBACK, receipt(), True),
        "an offline rollback of a unit without a receipt": (RUN, OFFLINE_ROLLBACK, None, True),
        "an offline rollback before a fix": (EARLIER, OFFLINE_ROLLBACK, receipt(run=RUN), False),
    },
)
def test_a_run_counts_until_a_later_one_replaces_it(run, fields, recorded, counts):
    ref = run_ref(run, left={"db": Checkpoint(observed())}, state=RunState.FINISHED)
    ref = replace(ref, record=replace(ref.record, **fields))
    state = snapshot((desired(), observed(receipt=recorded)), runs={run: ref})
    state = replace(state, commits_with_same_results=frozenset({"before the freeze"}))
    assert interrupted_reconciles(state, NOW) == ([ref.record] if counts else [])


def test_a_saved_run_adds_only_the_results_of_units_that_are_still_executing():
    started = {name: desired(name) for name in ("db", "app", "web")}
    result = Checkpoint(observed(receipt=receipt()))
    saved = run_ref(started=started, left={"db": result, "web": result})
    remote = run_ref(started=started, executing=["db", "app"])
    assert _merged_with_remote(saved, remote) == run_ref(started=started, left={"db": result}, executing=["app"])
