"""Which units a rollback to v2 has yet to restore."""

from types import SimpleNamespace

from nyl.core.structs import replace
from nyl.engine.rules.rollbacks.unrestored_units import is_unrestored
from nyl.state.model.documents import Attempts, LifecycleState
from tests.engine.builders import EARLIER, HOLD, KEY, OTHER_KEY, Estate, desired, observed, receipt, snapshot, unit
from tests.engine.rules.tables import UNSTARTED, table

ANCESTRY = SimpleNamespace(is_older=lambda commit, other: commit < other)
DEPLOYED = observed(receipt=receipt())
ATTEMPTED = Attempts(started=True, receipt_run=EARLIER, receipt_key=KEY)
V1, V2, V3 = (desired(source_commit=commit) for commit in ("v1", "v2", "v3"))


@table(
    ("wanted", "known", "key", "expected"),
    {
        "it runs the newer version": (V3, DEPLOYED, OTHER_KEY, True),
        "it is blocked at the newer version": (V3, DEPLOYED, None, True),
        "it failed before it started": (V2, observed(receipt=receipt(), condition=UNSTARTED), OTHER_KEY, True),
        "it is recorded but has not run": (desired(key=OTHER_KEY, source_commit="v2"), DEPLOYED, OTHER_KEY, True),
        "the newer version started": (desired(attempts=ATTEMPTED), DEPLOYED, KEY, True),
        "the newer version removed it": (None, None, KEY, True),
        "it has never succeeded": (V2, observed(), KEY, True),
        "both versions are equal": (V3, DEPLOYED, KEY, False),
        "it is held": (replace(V3, lifecycle=LifecycleState.HELD, hold=HOLD), DEPLOYED, OTHER_KEY, False),
        "a value changed after the rollback": (V2, DEPLOYED, OTHER_KEY, False),
        "a value changed in a unit that neither release changed": (V1, DEPLOYED, OTHER_KEY, False),
    },
)
def test_a_unit_is_unrestored_until_it_has_run_the_restored_version(wanted, known, key, expected) -> None:
    ledger = Estate(unit("db"), state=snapshot((wanted, known))).ledger()
    assert is_unrestored("db", key, ledger, "v2", ANCESTRY) == expected
