"""The receipts of 0.13.0 do not say whether a secret was merged. An upgrade must not restore a replaced one."""

import time
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from tests.compatibility.snapshot import released_code
from tests.support.worlds.passwords import FILE, ROTATED, deploy_by_hand, live, paste_fix, project, rotate, web
from tests.support.worlds.sops import set_secret
from tests.support.worlds.world import World

pytestmark = pytest.mark.tools

Released = Mapping[str, str]
REAPPLY = ("--unit", "db", "--unit", "web", "--reapply", "--reason", "Leak")


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Released:
    return released_code("0.13.0", tmp_path_factory.mktemp("released"))


@pytest.fixture
def world(tmp_path: Path, released: Released) -> World:
    world = project(tmp_path)
    world.commit()
    world.nyl("state", "init", "-e", "dev", environ=released)
    world.reconcile(environ=released)
    assert "mergedSecrets" not in world.stored("observed/units/db.yaml")["receipt"]
    return world


def from_uncommitted_file(world: World, released: Released) -> str:
    deploy_by_hand(world, environ=released)
    return "by-hand"


def from_unmerged_branch(world: World, released: Released) -> str:
    world.git("switch", "-qc", "leak")
    set_secret(world, FILE, "password", "by-hand")
    world.commit(branch="leak")
    world.reconcile("--source", "main", *REAPPLY, environ=released)
    world.git("switch", "-q", "main")
    return "by-hand"


def from_earlier_commit(world: World, released: Released) -> str:
    set_secret(world, FILE, "password", "wrong")
    world.environ["GIT_COMMITTER_DATE"] = f"{int(time.time()) - 60} +0000"  # Git's dates have whole seconds.
    world.commit()
    del world.environ["GIT_COMMITTER_DATE"]
    world.reconcile(*REAPPLY, environ=released)
    world.git("checkout", "HEAD^", FILE)
    world.reconcile(*REAPPLY, environ=released)
    world.git("checkout", "HEAD", FILE)
    return "old-password"


@pytest.mark.parametrize(
    "replace_password",
    [
        from_uncommitted_file,
        pytest.param(from_unmerged_branch, marks=pytest.mark.long),
        pytest.param(from_earlier_commit, marks=pytest.mark.long),
    ],
)
def test_an_upgrade_keeps_a_password_that_was_deployed_by_hand(
    world: World, released: Released, replace_password: Callable[[World, Released], str]
) -> None:
    password = replace_password(world, released)
    assert world.forget().reconcile().codes == {ROTATED}
    web(world, 2).commit()
    stopped = world.reconcile(cwd=world.clone("job", "--depth=1"), exits=2)
    assert (world.ran(), live(world)) == ([], (password, 1))

    paste_fix(world, stopped)
    assert (world.report("status").codes, world.ran()) == (set(), ["db", "web"])


@pytest.mark.long
def test_the_printed_commands_end_the_wait_after_the_password_is_set_again(world: World, released: Released) -> None:
    deploy_by_hand(world, environ=released)
    set_secret(world, FILE, "password", "by-hand")
    web(world, 2).commit()
    paste_fix(world, world.reconcile(exits=2))
    assert (world.report("status").codes, live(world)) == (set(), ("by-hand", 2))


@pytest.mark.long
def test_an_upgrade_deploys_a_merged_rotation_from_a_shallow_clone(world: World, released: Released) -> None:
    assert (world.forget().reconcile().codes, world.ran()) == (set(), [])
    rotate(world)
    for _ in range(40):
        world.git("commit", "-q", "--allow-empty", "-m", "Unrelated")
    world.commit()
    assert world.reconcile(cwd=world.clone("job", "--depth=1")).codes == set()
    assert (world.ran(), live(world)) == (["db", "web"], ("new-password", 1))
    world.nyl("state", "check", "-e", "dev", environ=released)
