"""The checkout's SOPS file is compared with other commits. That needs neither sops nor a key."""

import pytest

from nyl.core.clock import SystemClock
from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.engine.prepare.secrets_files import SecretsFile
from nyl.engine.prepare.sources import Source
from nyl.engine.prepare.workspace import Workspace
from nyl.state.model.documents import ObservedUnit, UnitIdentity
from tests.state.worlds import receipt
from tests.support.worlds.world import World


@pytest.fixture
def world(tmp_path):
    return World(tmp_path, remote=False, folder="infra").environment()


def commit(world, version, file="../secrets.env"):
    world.write("nyl.toml", f'[secrets]\nprovider = "sops"\nfile = "{file}"\n')
    return world.write(file, f"token=ENC[AES256_GCM,data:x,iv:{version},tag:x,type:str]\n").commit()


def file_at(world, commit):
    world.git("switch", "-q", "--detach", commit)
    return SecretsFile(Workspace.open(world.project, world.environ, SystemClock(), lambda _: None), "dev")


def deployed(version):
    unit = UnitIdentity("dev", "app", None, "units.gitops.nyl/v1", "Command")
    return [ObservedUnit(unit, replace(receipt(), secret_versions={"token": version}))]


@pytest.mark.parametrize("file", ["../secrets.env", "moved.env"])
def test_source_commit_may_have_older_but_not_newer_secrets(world, file):
    old = commit(world, "AAAAAA")
    new = commit(world, "BBBBBB", file)
    file_at(world, new).check_source(Source(old), ["token"])
    with pytest.raises(NylError, match="SECRET-OUTDATED"):
        file_at(world, old).check_source(Source(new), ["token"])


def test_checkout_behind_a_rotation_stops_once_it_is_deployed(world):
    old = commit(world, "AAAAAA")
    commit(world, "BBBBBB")
    file = file_at(world, old)
    file.check_deployed(deployed("AAAAAA"), ["token"])
    with pytest.raises(NylError, match="SECRET-OUTDATED"):
        file.check_deployed(deployed("BBBBBB"), ["token"])


def test_release_branch_may_rotate_its_own_secrets(world):
    old = commit(world, "AAAAAA")
    commit(world, "BBBBBB")
    world.git("switch", "-qc", "release", old)
    file = file_at(world, commit(world, "CCCCCC"))
    file.check_deployed(deployed("AAAAAA"), ["token"])
    assert file.check_upstream(["token"], stops=True) == []


def test_newer_value_of_an_unused_key_does_not_stop_a_run(world):
    old = commit(world, "AAAAAA")
    new = commit(world, "BBBBBB")
    file = file_at(world, old)
    file.check_source(Source(new), ["other"])
    file.check_deployed(deployed("BBBBBB"), ["other"])
    assert file.replaced_keys(Source(new)) == {"token"}


def test_fix_does_not_overwrite_a_secret_that_the_branch_has_added(world):
    old = commit(world, "AAAAAA")
    commit(world, "BBBBBB")
    world.git("switch", "-qc", "hotfix", old)
    world.write("../secrets.env", (world.project / "../secrets.env").read_text() + "added=x\n")
    with pytest.raises(NylError) as stopped:
        file_at(world, world.commit()).check_deployed(deployed("BBBBBB"), ["token"])
    assert "`sops edit`" in str(stopped.value.diagnostic.fix)
