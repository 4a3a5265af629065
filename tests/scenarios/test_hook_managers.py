"""Pushes through real husky and lefthook."""

import subprocess

import pytest

from tests.support.tools import tool
from tests.support.worlds.world import World

NO_REFS = "received no refs"


def push(world: World, refspec: str = "main") -> tuple[bool, str]:
    command = ["git", "push", "origin", refspec]
    result = subprocess.run(command, cwd=world.root, env=world.environ, capture_output=True, text=True)
    return result.returncode == 0, result.stdout + result.stderr


def assert_pushes_are_checked(world: World, has_input: bool) -> None:
    assert world.report("hooks", "install").json["details"]["state"] == "called"
    world.unit("migrate", dependsOn=["unknown"]).commit(push=False)
    accepted, output = push(world)
    assert not accepted
    assert "NYL-DEPENDENCY-UNKNOWN" in output
    assert (NO_REFS not in output) is has_input
    world.pair().commit(push=False)
    assert push(world)[0]
    if has_input:
        accepted, output = push(world, "main:nyl/dev/observed")
        assert not accepted, output


@pytest.mark.tools
@pytest.mark.parametrize("has_input", [True, False])
def test_husky_rejects_invalid_commits(world: World, has_input: bool) -> None:
    world.pair().commit()
    subprocess.run([tool("node", "install Node.js"), tool("husky")], cwd=world.root, env=world.environ, check=True)
    line = world.nyl("hooks", "install", exits=1).stderr.partition(".husky/pre-push: ")[2].splitlines()[0]
    world.write(".husky/pre-push", line if has_input else f"cat >/dev/null\n{line}")
    assert_pushes_are_checked(world, has_input)


@pytest.mark.tools
@pytest.mark.parametrize("has_input", [True, False])
def test_lefthook_rejects_invalid_commits(world: World, has_input: bool) -> None:
    world.pair().write("lefthook.yml", "").commit()
    world.git("branch", "--set-upstream-to=origin/main")
    script, entry = world.nyl("hooks", "install", exits=1).stderr.split("`")[1:4:2]
    world.write(".lefthook/pre-push/nyl.sh", script, 0o755)
    entry = entry.replace("use_stdin: true", f"use_stdin: {str(has_input).lower()}")
    world.write("lefthook.yml", f"pre-push:\n  scripts:\n    {entry}\n")
    subprocess.run([tool("lefthook"), "install"], cwd=world.root, env=world.environ, check=True)
    assert_pushes_are_checked(world, has_input)


def test_the_installed_hook_ignores_head_if_there_is_nothing_to_push(world: World) -> None:
    pushed = world.pair().commit()
    world.nyl("hooks", "install")
    world.unit("migrate", dependsOn=["unknown"]).commit(push=False)
    accepted, output = push(world, f"{pushed}:main")
    assert accepted
    assert NO_REFS not in output
