"""The scripts that would run again after a rollback."""

from nyl.core.structs import replace
from nyl.engine.model.results import Action, UnitReport
from nyl.engine.rules.removal.former_units import rerun_warnings
from tests.engine.builders import desired, identity, observed, receipt, snapshot
from tests.engine.rules.tables import table


@table(
    "kind, action, spec, result, warns",
    {
        "a one-off script": ("Command", Action.RELEASE, {}, receipt(), True),
        "an idempotent script": ("Command", Action.RELEASE, {"idempotent": True}, receipt(), False),
        "a script that never ran": ("Command", Action.RELEASE, {}, None, False),
        "a retained script": ("Command", Action.RETAIN, {}, receipt(), False),
        "an image": ("OciImage", Action.RELEASE, {}, receipt(), False),
    },
)
def test_a_plan_warns_if_a_one_off_script_loses_its_receipt(kind, action, spec, result, warns):
    document = desired(unit=replace(identity("db"), kind=kind), resolved_spec=spec)
    state = snapshot((document, observed(receipt=result)))
    assert any(rerun_warnings(state, [UnitReport(document.unit.name, kind, action)])) is warns
