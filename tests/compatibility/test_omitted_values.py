"""0.12.0, which requires every value of a path, opens a state with a promotion that omits one."""

from pathlib import Path

import pytest

from tests.compatibility.snapshot import released_code
from tests.support.worlds import shop
from tests.support.worlds.shop import PROD, Layout

pytestmark = [pytest.mark.slow, pytest.mark.long]


def test_the_release_deploys_a_promotion_that_omits_a_value_and_promotes_the_next(tmp_path: Path) -> None:
    released = released_code("0.12.0", tmp_path)
    before = Layout()
    after = Layout(services=("api", "mail"))
    world = shop.before_second_release(tmp_path / "shop", before)
    shop.declare(world, after, "v3").commit()
    assert "Cannot select value mail" in world.nyl("promote", "release", environ=released, exits=1).stderr
    assert "without the value mail" in world.nyl("promote", "release").stderr

    world.nyl("state", "check", *PROD, environ=released)
    world.reconcile(*PROD, environ=released)
    assert shop.live(world, before) == "v2"
    assert world.reconcile(*PROD).verdicts("prod") == {"api": "current"}

    shop.build(world, after)
    world.nyl("promote", "release", environ=released)
    world.reconcile(*PROD, environ=released)
    assert shop.live(world, after) == "v3"
