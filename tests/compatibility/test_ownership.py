"""Current code honours the claim and the former units that record_ownership.py left."""

import pytest

from tests.compatibility.snapshot import since
from tests.support.worlds.world import World

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("release", since("0.4.0"))]


@pytest.mark.parametrize(("environment", "unit"), [("claiming", "orders"), ("trimmed", "portal"), ("central", "dns")])
@pytest.mark.every_release
def test_an_upgrade_runs_no_unit(world: World, environment: str, unit: str) -> None:
    world.commit("Upgrade nyl")

    for _ in range(2):  # the second run reads the state that the first one wrote
        assert world.reconcile("-e", environment, "--allow-teardown").verdicts(environment) == {unit: "current"}
    assert world.ran() == []


def test_a_recorded_claim_stops_another_unit_until_its_owner_is_torn_down(world: World) -> None:
    world.remove("units/orders.yaml").unit("copy", labels={"in": "copying"}, claims=["db/orders"]).commit()
    assert "NYL-RESOURCE-CLAIMED" in world.reconcile("-e", "copying", exits=3).codes
    assert world.ran() == []

    world.remove("units/copy.yaml").commit()
    world.reconcile("-e", "copying")
    world.reconcile("-e", "claiming", "--allow-teardown")
    world.unit("copy", labels={"in": "copying"}, claims=["db/orders"]).commit()
    world.reconcile("-e", "copying")
    assert world.ran() == ["delete-orders", "copy"]


def test_a_hotfix_runs_neither_a_released_script_nor_a_moved_unit(world: World) -> None:
    world.reconcile("-e", "trimmed", "--source", "maintenance")

    assert world.ran() == ["portal"]
