"""Current code compares a chart with the digest in the tree that record_chart_digests.py left."""

from pathlib import Path

import pytest

from tests.compatibility.record_chart_digests import declare_release, served_chart
from tests.compatibility.record_release_records import SETTINGS
from tests.compatibility.snapshot import restore, since
from tests.support.kubernetes.tools import helm

pytestmark = [pytest.mark.tools, pytest.mark.every_release, pytest.mark.parametrize("release", since("0.15.0"))]


@pytest.mark.parametrize("is_replaced", [False, True], ids=["same", "replaced"])
def test_a_plan_warns_only_if_the_chart_was_replaced(tmp_path: Path, release: str, is_replaced: bool) -> None:
    helm()
    world = restore(tmp_path, f"{release}/chart-digests")
    declare_release(world, "v2").commit()

    with served_chart(world, f"{SETTINGS}  added: key\n" if is_replaced else SETTINGS):
        plan = world.plan()

    assert ("NYL-CHART-REPLACED" in plan.codes) == is_replaced
