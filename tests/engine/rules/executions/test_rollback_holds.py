"""The holds of `nyl rollback --unit` end together, and show whether their rollback has finished."""

from datetime import timedelta

import pytest

from nyl.engine.model.requests import Restoration
from nyl.engine.rules.executions.holds import apply_hold
from nyl.engine.rules.executions.rollback_holds import held_together, new_holds, rollback_hold
from nyl.state.model.documents import Hold
from tests.engine.builders import KEY, NOW, desired, failed, observed, receipt, snapshot

HOLD = Hold("Ann", NOW, "Broken")
UNITS = {
    "mailer": desired("mailer"),
    "portal": desired("portal"),
    "migrate": desired("migrate", spec={"forwardOnly": True}),
}
HELD = UNITS | new_holds(UNITS, Restoration("state-1", ("mailer",), forward_only=("migrate",)), HOLD)


def test_the_undone_version_is_the_pending_change():
    assert HELD["mailer"].hold.pending.execution_key == KEY


def test_a_migration_is_resumed_with_its_service_but_a_persons_hold_is_not():
    assert held_together(HELD | {"portal": apply_hold(UNITS["portal"], HOLD)}, ["mailer"]) == ["mailer", "migrate"]


def test_a_migration_stays_with_a_rollback_that_goes_further_back():
    further = HELD | new_holds(HELD, Restoration("state-0", ("mailer",)), HOLD)
    assert held_together(further, ["mailer"]) == ["mailer", "migrate"]


def test_a_rollback_keeps_a_persons_hold_of_a_migration():
    recorded = UNITS | {"migrate": apply_hold(UNITS["migrate"], HOLD)}
    assert new_holds(recorded, Restoration("state-1", ("mailer",), forward_only=("migrate",)), HOLD).keys() == {
        "mailer"
    }


@pytest.mark.parametrize(
    ("seconds", "condition", "expected"), [(1, None, True), (-1, None, False), (1, failed(), False)]
)
def test_a_rollback_has_finished_once_its_unit_succeeds(seconds, condition, expected):
    result = observed("mailer", receipt(finished_at=NOW + timedelta(seconds=seconds)), condition)
    state = snapshot((HELD["mailer"], result), (HELD["migrate"], None))
    assert rollback_hold(state, "migrate").is_finished is expected
