"""A commit with the same inputs replaces a recorded commit that no longer exists, except in a script's teardown."""

from pathlib import Path

import pytest

from tests.support import tools
from tests.support.worlds.declarations import resource
from tests.support.worlds.world import World

CHECK = ["./unlisted.sh"]


def deploy(world: World, **spec: object) -> World:
    world.environment(**spec).unit("web").initialise()
    world.write("unlisted.sh", "#!/bin/sh\n").unit("db", verify=CHECK, teardown=CHECK).commit()
    world.reconcile()
    return world


def amend(world: World, branch: str = "main") -> None:
    world.git("commit", "-qa", "--amend", "-m", "Amended")
    world.git("push", "-qf", "origin", "HEAD~:refs/heads/main")
    world.git("push", "-qf", "origin", f"HEAD:refs/heads/{branch}")
    world.git("gc", "-q", "--prune=now", cwd=world.origin)


def verify(world: World, clone: Path, exits: int = 0) -> set[str]:
    return set(world.report("verify", "-e", "dev", cwd=clone, exits=exits).codes)


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--depth=1",)])
def test_an_amended_commit_does_not_block_verify(world: World, options: tuple[str, ...]) -> None:
    amend(deploy(world))
    assert verify(world, world.clone("verify", *options)) == set()


@pytest.mark.slow
def test_a_scripts_teardown_never_uses_another_commit_unasked(world: World) -> None:
    amend(deploy(world).write("unlisted.sh", f"#!/bin/sh\ntouch {world.tmp}/deleted\n"))
    world.remove("units/db.yaml").commit()
    clone = world.clone("teardown")
    teardown = ("teardown", "-e", "dev", "--unit", "db")
    for arguments in (("reconcile", "-e", "dev", "--allow-teardown"), teardown):
        assert "--unit db --source <revision>" in world.nyl(*arguments, cwd=clone, exits=1).stderr
    assert not (world.tmp / "deleted").exists()
    assert world.report(*teardown, "--source", "HEAD~", cwd=clone).verdicts() == {"db": "removed"}


@pytest.mark.tools
def test_a_module_is_torn_down_with_a_commit_that_has_its_files(world: World) -> None:
    tools.tofu()
    spec = {"source": {"path": "disk"}, "backend": {"path": str(world.tmp / "disk.tfstate")}}
    world.environment().unit("web").initialise().write("disk/main.tf", 'terraform {\n  backend "local" {}\n}\n')
    world.write("units/disk.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "disk", spec)).commit()
    world.reconcile()
    amend(world)
    world.remove("units/disk.yaml").remove("disk").commit()
    assert world.reconcile("--allow-teardown", cwd=world.clone("ci", "--depth=1")).verdicts()["disk"] == "removed"


def test_a_commit_with_other_files_is_no_substitute(world: World) -> None:
    amend(deploy(world).write("scripts/db.sh", "changed"))
    assert verify(world, world.clone("ci"), exits=1) == {"NYL-SOURCE-MISSING"}


@pytest.mark.slow
@pytest.mark.parametrize("is_allowed", [False, True])
def test_a_substitute_must_be_a_commit_that_the_environment_may_run(world: World, is_allowed: bool) -> None:
    amend(deploy(world, allowUnprotectedSource=is_allowed), "feature")
    clone = world.clone("ci", "--depth=1", "--branch=main" if is_allowed else "--branch=feature")
    assert ("NYL-SOURCE-MISSING" in verify(world, clone, exits=0 if is_allowed else 1)) is not is_allowed


@pytest.mark.tools
def test_a_source_field_follows_its_rewritten_revision(world: World) -> None:
    tools.tofu()
    spec = {"source": {"path": "disk", "revision": "modules"}, "backend": {"path": str(world.tmp / "disk.tfstate")}}
    world.environment().write("units/disk.yaml", resource("units.gitops.nyl/v1", "OpenTofu", "disk", spec)).initialise()
    world.git("switch", "-qc", "modules")
    world.write("disk/main.tf", 'terraform {\n  backend "local" {}\n}\n').commit(branch="modules")
    world.reconcile(cwd=world.clone("deploy"))
    amend(world, "modules")
    assert verify(world, world.clone("ci", "--depth=1")) == set()
