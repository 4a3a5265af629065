import pytest

from tests.support.worlds.world import World


@pytest.mark.slow
def test_retry_clears_all_units_in_one_commit_or_none(world: World) -> None:
    world.environment().unit("good")
    for name in ("a", "b"):
        world.unit(name, script="exit 3", idempotent=False)
    world.initialise().reconcile(exits=3)
    before = world.state()
    recover = ("recover", "--unit", "a", "--unit", "b", "--reason", "fixed")
    assert "exactly one --unit" in world.nyl(*recover, "--accept", "run", exits=1).stderr
    assert "NYL-RECOVER-REFUSED" in world.nyl(*recover, "--unit", "good", "--retry", exits=1).stderr
    assert world.state() == before

    world.nyl(*recover, "--retry")
    assert "2 retry" in world.message()
    assert "failed" not in world.nyl("status", "-e", "dev", exits=2).stdout
    world.nyl("state", "check")
