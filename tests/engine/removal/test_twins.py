"""The twins whose resources `nyl teardown --all` must leave in place."""

from nyl.engine.removal.twins import TwinSearch
from nyl.engine.rules.declarations import RecordedKinds
from nyl.engine.rules.ledger import Ledger, LookAlike
from nyl.project.units import DeletionPolicy
from nyl.state.model.documents import LifecycleState
from tests.engine.builders import S, desired, observed, receipt, snapshot, unit
from tests.engine.projects import workspace
from tests.engine.rules.tables import table

TWIN = LookAlike(unit("db"), True)
DB, USES_DB = desired("db"), {"dependsOn": ["db"]}
RETAIN = {"deletionPolicy": "Retain"}
HELD, RETAINED = LifecycleState.HELD, LifecycleState.RETAINED


@table(
    ("twin", "recorded", "survives"),
    {
        "recorded": (TWIN, [DB], False),
        "held": (TWIN, [desired("db", lifecycle=HELD)], True),
        "retained": (TWIN, [desired("db", resolved_spec=RETAIN)], True),
        "in another environment": (LookAlike(unit("db"), True, "prod"), [DB], True),
        "used by a leaving unit": (TWIN, [DB, desired("app", spec=USES_DB)], False),
        "used by a held unit": (TWIN, [DB, desired("app", spec=USES_DB, lifecycle=HELD)], True),
        "used by a retained unit": (TWIN, [DB, desired("app", spec=USES_DB, resolved_spec=RETAIN)], True),
        "used by a tombstone": (TWIN, [DB, desired("app", spec=USES_DB, lifecycle=RETAINED)], True),
        "only declared": (TWIN, [], False),
        "only declared, with Retain": (LookAlike(unit("db", deletion_policy=DeletionPolicy.RETAIN), True), [], True),
    },
)
def test_a_twin_survives_a_decommission_unless_it_is_torn_down_too(alone, twin, recorded, survives):
    state = snapshot(*((document, observed(document.unit.name, receipt())) for document in recorded))
    ledger = Ledger(state, stored_artifact=lambda *_: {})
    search = TwinSearch(workspace(alone.environment()), ledger, RecordedKinds(lambda _unit: None), S)
    assert search.survives_decommission(twin) is survives
