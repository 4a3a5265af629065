"""Which reconciles a promotion lets pass a freeze, and how a running one keeps a new freeze."""

import pytest

from nyl.core.clock import Instant
from nyl.core.structs import replace
from nyl.engine.rules.rollbacks.freezes import added_freeze, deploys_passed_promotion, with_freeze
from nyl.state.model.documents import EnvironmentRecord, Freeze
from nyl.state.model.snapshot import Transition

FREEZE = Freeze("Test", Instant(0), "Audit", promotion_sequence=1)
RECORD = EnvironmentRecord("prod", "a", (), {})
FROZEN = replace(RECORD, freeze=FREEZE)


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


@pytest.mark.parametrize(
    ("before", "after", "added"),
    [
        pytest.param(RECORD, FROZEN, FREEZE, id="a new freeze"),
        pytest.param(replace(RECORD, freeze=replace(FREEZE, reason="Old")), FROZEN, FREEZE, id="a second freeze"),
        pytest.param(RECORD, replace(FROZEN, source_commit="b"), None, id="another edit too"),
        pytest.param(FROZEN, FROZEN, None, id="an edit of a comment"),
        pytest.param(FROZEN, RECORD, None, id="a deleted freeze"),
        pytest.param(None, FROZEN, None, id="a new record"),
        pytest.param(FROZEN, None, None, id="a deleted record"),
    ],
)
def test_a_run_accepts_only_a_freeze_from_another_writer(before, after, added):
    assert added_freeze(before, after) == added


@pytest.mark.parametrize(("written", "kept"), [(RECORD, FROZEN), (None, None)])
def test_a_transition_does_not_overwrite_the_freeze(written, kept):
    assert with_freeze(Transition("", {}, {}, environment=written), FREEZE).environment == kept
