"""A workflow that lacks a guard stops before any effect, until `nyl update github --force` replaces it."""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.compatibility.snapshot import FIXTURE
from tests.support.actions.hosting import Hosting
from tests.support.actions.runner import ACTION
from tests.support.servers.git_host import serve_git_host
from tests.support.worlds.world import World

pytestmark = pytest.mark.slow

CODE = "NYL-WORKFLOW-UNSUPPORTED"


@pytest.fixture
def world(tmp_path: Path) -> World:
    return World(tmp_path).environment().unit("app").initialise()


@pytest.fixture
def github(world: World) -> Iterator[Hosting]:
    with serve_git_host(world) as host:
        yield Hosting(host, actions={"nyl-dev/nyl": ACTION})


def commit_workflows(world: World, release: str) -> str:
    shutil.copytree(FIXTURE / release / "workflows", world.root / ".github/workflows", dirs_exist_ok=True)
    return world.commit(f"Use the workflows of {release}")


@pytest.mark.parametrize("release", ["0.1.0+4db1baa", "0.2.0"])
def test_a_merge_stops_until_the_printed_fix_is_merged(world: World, github: Hosting, release: str) -> None:
    commit_workflows(world, release)
    assert (github.merge(), github.gates, world.ran()) == (False, [], [])
    [error] = [line for line in github.log.splitlines() if line.startswith("::error")]
    assert CODE in error
    assert "file=.github/workflows/nyl-" in error

    world.nyl(*re.findall("`nyl (update .*?)`", error)[0].split())

    assert "nyl-dev/nyl" not in (world.root / ".github/workflows/nyl-reconcile.yml").read_text()
    assert github.propose(), github.log
    assert (github.merge(), world.ran()) == (True, ["app"]), github.log


def test_a_pull_request_that_only_updates_the_action_fails(world: World, github: Hosting) -> None:
    commit_workflows(world, "0.2.0")
    world.write("README.md", "Shop")

    assert not github.propose()
    assert CODE in github.log


def test_a_headerless_workflow_is_only_compared_without_force(world: World) -> None:
    commit_workflows(world, "0.1.0+4db1baa")

    refused = world.nyl("update", "github", exits=1)

    assert "-  PROJECT: ." in refused.stdout
    assert world.git("status", "--porcelain") == ""


def test_a_script_that_runs_nyl_stops_too(world: World, github: Hosting) -> None:
    commit_workflows(world, "0.2.0")
    world.reconcile()
    before = world.state_refs()

    assert not github.dispatch("nyl-operate", operation="hold", environment="dev", unit="app", reason="Test")

    assert CODE in "".join(github.jobs[-1].step("operate").lines)
    assert world.state_refs() == before


def test_the_running_commit_counts_instead_of_the_checkout(world: World) -> None:
    old = commit_workflows(world, "0.2.0")
    new = commit_workflows(world, "0.13.0")
    running = {"GITHUB_WORKFLOW_REF": "acme/shop/.github/workflows/nyl-operate.yml@refs/heads/main"}
    assert CODE in world.nyl("validate", environ=running | {"GITHUB_WORKFLOW_SHA": old}, exits=1).stderr

    world.git("checkout", "--detach", old)

    world.nyl("validate", environ=running | {"GITHUB_WORKFLOW_SHA": new})
    world.nyl("validate", environ=running | {"GITHUB_WORKFLOW_SHA": "1" * 40})
