"""0.7.0 dropped a source comment from the trees of record_source_comments.py. Current code renders it."""

from pathlib import Path

import pytest

from tests.compatibility.snapshot import restore
from tests.support.kubernetes.tools import helm
from tests.support.worlds.world import World

pytestmark = pytest.mark.tools


@pytest.fixture
def world(tmp_path: Path) -> World:
    helm()
    world = restore(tmp_path, "0.7.0/source-comments")
    world.commit("Upgrade nyl")
    return world


def test_a_missing_comment_runs_no_unit_and_is_no_drift(world: World) -> None:
    published = world.refs()["refs/heads/dev"]

    assert world.reconcile().verdicts() == {"tree": "current"}
    assert "clean" in world.nyl("verify", "-e", "dev").stdout
    assert world.refs()["refs/heads/dev"] == published


def test_a_tree_differs_until_it_is_written_again(world: World) -> None:
    output = world.tmp / "rendered"
    world.git("clone", "-q", "--branch", "static", str(world.origin), str(output))
    render = ("render-tree", "--target", "static", "--output-dir", output)
    diff = ("diff-tree", "--target", "static", "--detailed-exitcode")
    world.nyl(*render, "--check", exits=2)
    assert "+# Source: web/templates/config.yaml" in world.nyl(*diff, exits=2).stdout

    world.nyl(*render)
    world.nyl("publish-tree", "--target", "static")

    world.nyl(*render, "--check")
    world.nyl(*diff)
