"""When a settled state ends."""

import pytest

from tests.support.worlds.world import World


@pytest.mark.parametrize(
    ("unit", "script", "has_ended"),
    [("web", "exit 1", True), ("web", "true", True), ("docs", "exit 1", True), ("docs", "true", False)],
    ids=["a failure", "a new receipt", "a failure of a new unit", "a receipt of a new unit"],
)
def test_a_state_ends_with_a_failure_or_a_change_of_its_receipts(world: World, unit, script, has_ended):
    world.environment(attestations=["qa"], allowUnprotectedSource=True).unit("web").initialise().reconcile()
    world.unit(unit, script=script, arguments=["2"]).commit()
    world.reconcile(exits=(0, 3))
    oldest = world.report("get", "states", "-e", "dev").json["details"]["states"][-1]
    assert bool(oldest["endedAt"]) is has_ended
