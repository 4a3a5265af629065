"""Record a teardown that was cancelled. See test_interrupted_teardown.py."""

from tests.support.worlds.world import World

TEARDOWN = """\
echo delete-db >> "$HOME/../ran.log"
if [ -e "$HOME/cancel" ]; then kill -TERM $PPID; exec sleep 60; fi
"""


def record(world: World, _release: str) -> None:
    """Remove `db` and cancel its teardown, which is idempotent. A job would repeat it after an ordinary failure."""
    world.environment().unit("app").unit("db", teardown={"command": TEARDOWN, "idempotent": True})
    world.initialise().reconcile()
    world.remove("units/db.yaml").commit("Remove the database")
    (world.tmp / "home/cancel").touch()
    world.reconcile("--allow-teardown", exits=None)
    # This run imports the cancelled one, and stores the interruption.
    assert world.reconcile(exits=2).unit("db")["cause"] == "interrupted"
