"""Current code continues from the image with `earlierTags` that record_earlier_tags.py left."""

from pathlib import Path

import pytest

from tests.compatibility.record_earlier_tags import proxied_registry
from tests.compatibility.snapshot import FIXTURE, restore, since, use_fixed_url
from tests.support.worlds.world import World

pytestmark = pytest.mark.parametrize("release", since("0.8.0"))

ARTIFACT = "observed/units/web/artifacts/image.yaml"


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/earlier-tags")


@pytest.mark.every_release
def test_an_upgrade_runs_no_unit_and_keeps_the_earlier_tags(world: World) -> None:
    world.git("revert", "--no-commit", "HEAD")
    world.commit("Return to the deployed version")

    assert world.reconcile().verdicts() == {"web": "current", "deploy": "current"}
    assert world.stored(ARTIFACT)["earlierTags"] == ["1.1"]


@pytest.mark.tools
def test_a_plan_file_moves_an_earlier_tag(world: World, release: str) -> None:
    registry = proxied_registry(world)
    # The fixture has no images, so restore the tags that the release gave to 1.1.0.
    reverted = registry.put("web", "1.1.0")
    for tag in ("1.1", f"nyl-{reverted.replace(':', '-')}"):
        registry.retag("web", tag, reverted)
    use_fixed_url(world)

    ended = world.reconcile("--plan", FIXTURE / release / "earlier-tags/plan.json")

    assert ended.verdicts() == {"web": "executed", "deploy": "executed"}
    assert registry.files("web", "1.1") == {"version": b"1.1.1"}
    assert world.stored(ARTIFACT)["earlierTags"] == ["1.0"]
