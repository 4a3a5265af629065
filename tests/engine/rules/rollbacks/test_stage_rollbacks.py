"""Which runs the rollback of an earlier stage stops. v2 has the bug, and each version follows the one before."""

from datetime import timedelta
from types import SimpleNamespace

import pytest

from nyl.engine.rules.rollbacks.pause_progress import is_waiting_to_start
from nyl.engine.rules.rollbacks.stage_rollbacks import (
    LaterStage,
    PausedStage,
    RolledBackUnit,
    paused_stage,
    rolled_back_units,
    stops_stage,
)
from nyl.state.model.documents import Hold, Pause, PendingChange
from tests.engine.builders import NOW, RUN, desired, observed, receipt, snapshot

ANCESTRY = SimpleNamespace(is_older=lambda commit, other: commit < other)
PAUSE = Pause(RUN, "operator", NOW, removed_commit="v2", restored_commit="v1")
HOLD = Hold("operator", NOW, "Bug", pending=PendingChange("v2"), restores="state")
PAUSED = PausedStage("staging", PAUSE, frozenset({"cart"}))
HELD = RolledBackUnit("staging", "cart", HOLD, "v2", "v1")
UNFINISHED = RolledBackUnit("staging", "cart", HOLD, "v3", None)
BEFORE, AFTER = (receipt(finished_at=NOW + timedelta(hours=hours)) for hours in (-1, 1))

CASES = {
    # The rollback, the run's commit, its edited units, the deployed commits of `cart` and `mail`, and whether it stops.
    "the release": (PAUSED, "v2", "cart", "v1 v1", True),
    "a later merge of another unit": (PAUSED, "v3", "mail", "v1 v1", True),
    "the restored commit": (PAUSED, "v1", "cart", "v0 v0", False),
    "no edit": (PAUSED, "v3", "", "v1 v1", False),
    "the release has run": (PAUSED, "v3", "cart mail", "v2 v1", False),
    "only another unit has run it": (PAUSED, "v3", "cart", "v1 v2", True),
    "the other unit continues": (PAUSED, "v3", "mail", "v1 v2", False),
    "the held unit": (HELD, "v3", "cart", "v1 v3", True),
    "another unit than the held one": (HELD, "v3", "mail", "v1 v1", False),
    "the held unit has run the release": (HELD, "v3", "cart", "v2 v1", False),
    "the held unit's restored commit": (HELD, "v1", "cart", "v0 v0", False),
    "a commit before the fix, while nothing is restored": (UNFINISHED, "v2", "cart", "v1 v1", True),
}


@pytest.mark.parametrize(("rollback", "commit", "edited", "deployed", "stops"), CASES.values(), ids=CASES)
def test_a_run_stops_if_it_could_deploy_the_release(rollback, commit, edited, deployed, stops):
    run = LaterStage(commit, set(edited.split()), dict(zip(("cart", "mail"), deployed.split(), strict=True)), None)
    assert stops_stage(rollback, run, ANCESTRY) is stops


@pytest.mark.parametrize(("own_release", "stops"), [("v1", True), ("v2", False), ("v3", False)])
def test_an_own_pause_covers_only_the_releases_that_it_undid(own_release, stops):
    own = Pause(RUN, "operator", NOW, removed_commit=own_release, restored_commit="v0")
    assert stops_stage(PAUSED, LaterStage("v4", {"cart"}, {"cart": "v0"}, own), ANCESTRY) is stops


def test_a_pause_concerns_the_restored_units_and_those_that_still_run_the_release():
    units = {"restored": ("v1", AFTER), "waiting": ("v2", BEFORE), "unchanged": ("v1", BEFORE)}
    state = snapshot(
        *((desired(name, source_commit=commit), observed(name, receipt=last)) for name, (commit, last) in units.items())
    )
    assert paused_stage("staging", PAUSE, state, ANCESTRY).units == {"restored", "waiting"}


@pytest.mark.parametrize(
    ("hold", "last", "restored"),
    [
        pytest.param(HOLD, AFTER, ["v1"], id="finished"),
        pytest.param(HOLD, BEFORE, [None], id="unfinished"),
        pytest.param(Hold("operator", NOW, "Bug", restores="state"), BEFORE, [None], id="unfinished, after a merge"),
        pytest.param(Hold("operator", NOW, "Bug", restores="state"), AFTER, [], id="reverted"),
        pytest.param(Hold("operator", NOW, "Debugging", pending=PendingChange("v2")), AFTER, [], id="a person's hold"),
        pytest.param(None, AFTER, [], id="no hold"),
    ],
)
def test_a_unit_counts_while_a_rollback_holds_back_its_change(hold, last, restored):
    state = snapshot((desired(source_commit="v1", hold=hold), observed(receipt=last)))
    assert [each.restored_commit for each in rolled_back_units("staging", state.desired, state.observed)] == restored


@pytest.mark.parametrize(
    ("commit", "spec", "other", "is_waiting"),
    [
        ("v2", {}, BEFORE, True),
        ("v2", {}, AFTER, False),
        ("v1", {}, BEFORE, False),
        ("v2", {"forwardOnly": True}, BEFORE, False),
    ],
)
def test_a_rollback_waits_to_start_until_it_has_restored_a_unit(commit, spec, other, is_waiting):
    db = (desired(source_commit=commit, spec=spec), observed(receipt=BEFORE))
    state = snapshot(db, (desired("app", source_commit="v1"), observed("app", receipt=other)))
    assert is_waiting_to_start(PAUSE, state, ANCESTRY) is is_waiting
