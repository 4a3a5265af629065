"""Record a receipt that names the files outside a Command's `files`. See test_unlisted_reads.py."""

from tests.support.worlds.world import World

SCRIPT = "cat VERSION sql/*"


def record(world: World, release: str) -> None:
    """Deploy `app`, which reads one unlisted file and a directory, and `db`, which reads none."""
    world.write("VERSION", "1\n").write("sql/1.sql", "").write("sql/2.sql", "")
    world.environment().unit("app", script=SCRIPT).unit("db").initialise().reconcile()
