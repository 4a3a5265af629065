"""Current code continues from the tree with Release records that record_release_records.py left."""

import json
from pathlib import Path

import pytest

from nyl import __version__
from tests.compatibility.record_release_records import declare_release
from tests.compatibility.snapshot import FIXTURE, approval, restore, since, use_fixed_url
from tests.support.kubernetes.tools import helm
from tests.support.worlds.world import World

pytestmark = [pytest.mark.tools, pytest.mark.parametrize("release", since("0.8.0"))]

INDEX = "dev/_nyl/index.json"


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    helm()
    world = restore(tmp_path, f"{release}/release-records")
    use_fixed_url(world)
    return world


def recorded_versions(world: World) -> dict[str, str]:
    """Return the version of nyl in each published Release record."""
    index = json.loads(world.git("show", f"deploy:{INDEX}", cwd=world.origin))
    return {name: record["versions"]["nyl"] for name, record in index["releases"].items()}


@pytest.mark.every_release
def test_an_upgrade_runs_no_unit_and_is_no_drift(world: World, release: str) -> None:
    declare_release(world, "web", "v1").commit("Return to the deployed version")

    assert world.reconcile().verdicts() == {"tree": "current"}
    assert "clean" in world.nyl("verify", "-e", "dev").stdout
    assert recorded_versions(world) == {"shop/api": release, "shop/web": release}


def test_a_plan_file_and_its_digest_publish_one_release_and_renew_all_records(world: World, release: str) -> None:
    plan = FIXTURE / release / "release-records/plan.json"

    world.reconcile("--plan", plan, "--approve", approval(plan, "dev", "tree"))

    changed = world.git("diff", "--name-only", "deploy^", "deploy", cwd=world.origin).split()
    assert changed == [INDEX, "dev/shop/web/configmap/web/settings.yaml"]
    assert recorded_versions(world) == {"shop/api": __version__, "shop/web": __version__}
