"""Git LFS, pre-commit and nyl share the pre-push hook, in whichever order they are installed."""

import subprocess
from itertools import product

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


@pytest.mark.parametrize(
    ("commands", "hooks"),
    [
        (["nyl hooks uninstall"], [LFS, PRE_COMMIT]),
        pytest.param(["pre-commit uninstall -t pre-push"], [LFS, NYL], marks=pytest.mark.long),
        pytest.param([f"{PRE_COMMIT} -f", NYL], [LFS, PRE_COMMIT, NYL], marks=pytest.mark.long),
        pytest.param([f"{LFS} --force", PRE_COMMIT, NYL], [LFS, PRE_COMMIT, NYL], marks=pytest.mark.long),
        pytest.param([f"{LFS} --force", NYL, PRE_COMMIT], [LFS, PRE_COMMIT, NYL], marks=pytest.mark.long),
    ],
)
def test_removing_or_forcing_one_hook_keeps_the_others(world, commands, hooks):
    run(world, LFS, PRE_COMMIT, NYL, *commands)
    assert hooks_of_a_push(world) == hooks
