"""Record the hold that `nyl rollback --unit` leaves. See test_unit_rollback.py."""

from tests.compatibility.record_paused import declare_app
from tests.support.worlds.world import World


def record(world: World, _release: str) -> None:
    """Release v2 of `app` with a change to `db`, and restore only `app`. The branch still contains v2."""
    declare_app(world, "v1").unit("db").environment().initialise().reconcile()
    declare_app(world, "v2").unit("db", arguments=["larger"]).commit("Release v2")
    world.reconcile()
    world.nyl("rollback", "-e", "dev", "--unit", "app", "--reason", "Outage", "--yes")
