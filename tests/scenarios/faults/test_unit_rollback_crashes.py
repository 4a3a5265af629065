"""A rollback of one unit that is killed at any step can be repeated, and leaves the other units alone."""

import shutil

import pytest

from tests.scenarios.faults.local_work import Local
from tests.support.printed_commands import commands, paste
from tests.support.process.warm import warm_forks
from tests.support.worlds.rollbacks import MAILER, Services

ROLLBACK = ("rollback", "-e", "prod", *MAILER, "--yes")


def repeat(world):
    """Repeat the rollback as its messages advise, once the dead run's lease is broken."""
    world.nyl("lease", "break", "-e", "prod", "--reason", "The runner was killed", exits=None)
    repeated = world.report(*ROLLBACK, exits=None)
    if repeated.code != 0:
        [recover] = (line for line in commands(repeated.diagnostics[-1]["fix"]) if line.startswith("nyl recover"))
        paste(world, recover, f"nyl {' '.join(ROLLBACK)}")


@pytest.mark.long
@pytest.mark.parametrize("has_hotfix", [False, True])
def test_a_killed_rollback_is_repeated(tmp_path, has_hotfix):
    world = Services(tmp_path).services(mailer="v0", portal="v0").declare()
    world.services(mailer="v1", portal="v1").release()
    world.services(mailer="v2", portal="v2").release(*(["--source", "main"] if has_hotfix else []))
    record = world.stored("desired/environment.yaml", "desired", "prod")
    saved = tmp_path / "saved"
    for directory in (world.root, world.origin):
        shutil.copytree(directory, saved / directory.name, symlinks=True)

    for point in Local(world.forget(), warm_forks()).deaths(saved, *ROLLBACK):
        repeat(world)

        assert (world.both(), set(world.ran())) == ("v1 v2", {"mailer"}), point
        assert world.stored("desired/environment.yaml", "desired", "prod") == record, point
        assert world.stored("desired/units/mailer.yaml", "desired", "prod")["lifecycle"]["hold"]["restores"], point
        (tmp_path / "mailer-prod").write_text("v2")
