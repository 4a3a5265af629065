"""Git LFS, pre-commit and nyl share the pre-push hook, in whichever order they are installed."""

import re
import subprocess
from itertools import product
from pathlib import Path

import pytest

from tests.support import tools
from tests.support.worlds.world import World

pytestmark = pytest.mark.tools

LFS = "git lfs install"
PRE_COMMIT = "pre-commit install -t pre-push"
NYL = "nyl hooks install"
TRACES = {LFS: "run_command: git-lfs pre-push", PRE_COMMIT: "Passed", NYL: "for refs/heads/main: valid"}
ORDERS = [order for order in product(TRACES, repeat=4) if len(set(order)) == len(TRACES)]
CHECK = "{id: check, name: check, entry: 'true', language: system, always_run: true}"
RELEASED_HOOK = Path(__file__).parents[1] / "compatibility/fixture/0.13.0/pre-push"


@pytest.fixture
def world(tmp_path):
    tools.tool("git-lfs")
    world = World(tmp_path)
    world.pair().commit()
    world.write(".pre-commit-config.yaml", f"repos: [{{repo: local, hooks: [{CHECK}]}}]\n").commit(push=False)
    return world


def shell(world, command):
    result = subprocess.run(["sh", "-c", command], cwd=world.root, env=world.environ, capture_output=True, text=True)
    return result.returncode, result.stdout + result.stderr


def run(world, *commands):
    for command in commands:
        code, output = shell(world, command)
        assert code == 0 or (command == LFS and "Hook already exists" in output), output


def hooks_of_a_push(world):
    code, output = shell(world, "GIT_TRACE=1 git push origin main")
    assert code == 0, output
    return [hook for hook, trace in TRACES.items() for _ in range(output.count(trace))]


@pytest.mark.long
@pytest.mark.parametrize("order", ORDERS, ids=", ".join)
def test_each_hook_runs_once_in_any_order_with_a_repetition(world, order):
    run(world, *order)
    # Git LFS refuses to install its hook after any other.
    assert hooks_of_a_push(world) == ([LFS, PRE_COMMIT, NYL] if order[0] == LFS else [PRE_COMMIT, NYL])


@pytest.mark.long
@pytest.mark.parametrize(
    ("commands", "hooks"),
    [
        (["nyl hooks uninstall"], [LFS, PRE_COMMIT]),
        (["pre-commit uninstall -t pre-push"], [LFS, NYL]),
        ([f"{PRE_COMMIT} -f", NYL], [LFS, PRE_COMMIT, NYL]),
        ([f"{LFS} --force", PRE_COMMIT, NYL], [LFS, PRE_COMMIT, NYL]),
        ([f"{LFS} --force", NYL, PRE_COMMIT], [LFS, PRE_COMMIT, NYL]),
    ],
)
def test_removing_or_forcing_one_hook_keeps_the_others(world, commands, hooks):
    run(world, LFS, PRE_COMMIT, NYL, *commands)
    assert hooks_of_a_push(world) == hooks


def install_with_earlier_release(world):
    run(world, LFS, PRE_COMMIT)
    hook = world.root / ".git/hooks/pre-push"
    hook.rename(hook.with_suffix(".before-nyl"))
    hook.write_bytes(RELEASED_HOOK.read_bytes())
    hook.chmod(0o755)


def test_after_an_upgrade_pre_commit_can_be_installed_again(world):
    install_with_earlier_release(world)
    assert not world.nyl("hooks", "install").stderr
    run(world, PRE_COMMIT)
    assert hooks_of_a_push(world) == [LFS, PRE_COMMIT, NYL]


@pytest.mark.long
def test_a_repair_explains_how_to_restore_the_overwritten_hook(world):
    install_with_earlier_release(world)
    run(world, PRE_COMMIT)
    assert "installed in migration mode" in shell(world, "git push origin main")[1]
    [fix] = re.findall("`(git lfs install.*)`", world.nyl("hooks", "install").stderr)
    assert hooks_of_a_push(world) == [PRE_COMMIT, NYL]
    run(world, fix)
    world.unit("other").commit(push=False)
    assert hooks_of_a_push(world) == [LFS, PRE_COMMIT, NYL]
