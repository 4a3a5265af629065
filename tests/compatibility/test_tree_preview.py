"""Current code updates and removes the preview that record_tree_preview.py left."""

from pathlib import Path

import pytest
import yaml

from tests.compatibility.record_tree_preview import declare_release
from tests.compatibility.snapshot import restore, since
from tests.support.worlds.previews import down, preview_refs, up
from tests.support.worlds.world import World

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("release", since("0.5.0"))]

EMPTY_CLUSTER = """#!/bin/sh\necho '{"kind": "List", "items": []}'\n"""


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    """The recorded project, with a kubectl that reports an empty cluster."""
    world = restore(tmp_path, f"{release}/tree-preview").write("../bin/kubectl", EMPTY_CLUSTER, 0o755)
    world.environ["PATH"] = f"{tmp_path / 'bin'}:{world.environ['PATH']}"
    return world


@pytest.mark.every_release
def test_a_tree_is_published_again_only_after_a_change(world: World) -> None:
    world.commit("Upgrade nyl")
    assert up(world).verdicts("pr-7") == {"tree": "current"}

    declare_release(world, "2").commit()
    up(world)

    config_map = world.git("show", "previews:pr-7/review/web/configmap/web-pr-7/web.yaml", cwd=world.origin)
    assert yaml.safe_load(config_map)["data"] == {"version": "2"}


def test_a_tree_stays_on_its_recorded_branch_until_it_is_removed(world: World) -> None:
    target = "kubernetes/DeploymentTarget.yaml"
    world.write(target, (world.project / target).read_text().replace("previews", "other")).commit()
    assert "changes the branch of preview pr-7" in up(world, exits=1).stdout

    down(world)

    assert world.git("ls-tree", "-r", "previews", cwd=world.origin) == ""
    assert preview_refs(world) == []
