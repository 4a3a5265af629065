"""A release's review of a generated ConfigMap's new hash still covers the update."""

import json
from pathlib import Path

import pytest

from tests.compatibility.recording import deploy_merge
from tests.compatibility.snapshot import FIXTURE, restore, since, use_fixed_url
from tests.support.tools import tool
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.parametrize("release", since("0.13.0"))]


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    tool("kustomize")
    world = restore(tmp_path, f"{release}/generator")
    use_fixed_url(world)
    return world


def published_level(world: World) -> str:
    return world.git("grep", "-h", "LEVEL", "deploy/dev", cwd=world.origin).strip()


def test_a_pending_plan_and_comment_deploy(world: World, release: str) -> None:
    fixture = FIXTURE / release / "generator"

    log = deploy_merge(world, "dev", fixture / "comment.md", fixture / "plan.json")

    assert published_level(world) == "LEVEL: debug", log


def test_a_pending_comment_deploys_with_a_new_plan(world: World, release: str) -> None:
    plan = world.tmp / "plan.json"
    plan.write_text(world.plan().stdout)

    log = deploy_merge(world, "dev", FIXTURE / release / "generator/comment.md", plan)

    assert published_level(world) == "LEVEL: debug", log


def test_an_approved_digest_deploys(world: World, release: str) -> None:
    plan = json.loads((FIXTURE / release / "generator/plan.json").read_text())
    digest = plan["environments"]["dev"]["units"]["kubernetes"]["changeDigest"]

    world.reconcile("--approve", f"kubernetes={digest}")

    assert published_level(world) == "LEVEL: debug"
