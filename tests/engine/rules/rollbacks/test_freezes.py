"""Which reconciles a promotion lets pass a freeze."""

import pytest

from nyl.core.clock import Instant
from nyl.engine.rules.rollbacks.freezes import deploys_passed_promotion
from nyl.state.model.documents import EnvironmentRecord, Freeze

FREEZE = Freeze("Test", Instant(0), "Audit", promotion_sequence=1)


@pytest.mark.parametrize(
    ("sequence", "applied", "commit", "outdated", "passes"),
    [
        pytest.param(None, None, "b", {"app"}, False, id="no promotion"),
        pytest.param(1, None, "b", {"app"}, False, id="promoted before the freeze"),
        pytest.param(2, 1, "b", {"app", "db"}, True, id="promoted during it"),
        pytest.param(2, 2, "a", {"app"}, True, id="the rest of that promotion"),
        pytest.param(2, 2, "a", {"app", "db"}, False, id="a repair of a deployed unit"),
        pytest.param(2, 2, "b", {"app"}, False, id="a later merge"),
    ],
)
def test_a_promotion_passes_only_until_it_is_deployed(sequence, applied, commit, outdated, passes):
    record = EnvironmentRecord("prod", "a", (), {}, applied_promotion_sequence=applied, undeployed_units=("app",))
    assert deploys_passed_promotion(FREEZE, record, sequence, commit, outdated) is passes
