"""What a run makes of the drift that it keeps or reverts."""

import pytest

from nyl.core.codes import Code
from nyl.core.structs import replace
from nyl.engine.execution.reports.drift_reports import planned_revert_warnings
from nyl.engine.execution.reports.unit_reports import plan_row
from nyl.engine.rules.executions.run_rules import RunRules
from nyl.engine.run.pauses import outdated_units
from nyl.project.resources import DriftRepair
from nyl.state.model.documents import Observation, ObservationType
from tests.engine.builders import EARLIER, NOW, Estate, S, landed, unit

POOL = unit("pool", idempotent=True)
CHANGED = unit("pool", idempotent=True, command=["new"])
PRODUCTION = RunRules(drift_repair=DriftRepair.KEEP)


def drifted(pool=POOL) -> Estate:
    estate = Estate(pool)
    estate.run()
    observed = estate.state.observed["pool"]
    drift = Observation(observed.unit, ObservationType.DRIFT, "drifted", EARLIER, NOW, observed.receipt.execution_key)
    estate.state = replace(estate.state, observations={"pool": {drift.type: drift}})
    return estate


@pytest.mark.parametrize(
    ("deployed", "declared", "rules", "warns"),
    [
        pytest.param(POOL, POOL, PRODUCTION, False, id="kept"),
        pytest.param(POOL, CHANGED, PRODUCTION, True, id="release"),
        pytest.param(POOL, POOL, RunRules(), True, id="automatic repair"),
        pytest.param(unit("pool"), unit("pool"), RunRules(), False, id="repair that awaits approval"),
        pytest.param(POOL, POOL, replace(PRODUCTION, reapplied=frozenset({"pool"})), False, id="reapplied"),
    ],
)
def test_a_plan_warns_if_it_reverts_an_edit_unasked(deployed, declared, rules, warns):
    estate = drifted(deployed).declare(declared)
    resolver = estate.resolver(rules=rules)
    row = plan_row(estate.units["pool"], resolver.resolutions["pool"], resolver.ledger, S)
    assert any(planned_revert_warnings(resolver.resolutions, resolver.ledger, [row])) is warns


@pytest.mark.parametrize(("declared", "warns"), [(CHANGED, True), (POOL, False)], ids=["release", "repair"])
def test_a_run_warns_if_a_release_has_reverted_an_edit(declared, warns):
    diagnostics = drifted().declare(declared).run().section(landed(), ()).diagnostics
    assert any(each.code is Code.DRIFT_REVERTED for each in diagnostics) is warns


@pytest.mark.parametrize("repair", DriftRepair)
def test_drift_is_work_only_if_the_run_repairs_it(repair):
    resolver = drifted().resolver(rules=RunRules(drift_repair=repair))
    assert bool(outdated_units(resolver.resolutions, resolver.ledger)) is (repair is DriftRepair.CONVERGE)
