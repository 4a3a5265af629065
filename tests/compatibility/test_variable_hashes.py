"""Current code compares a runner's variable with the hash in a receipt that record_outlines.py left."""

from pathlib import Path

import pytest

from tests.compatibility.record_outlines import declare_release
from tests.compatibility.snapshot import restore, since


@pytest.mark.slow
@pytest.mark.parametrize("release", since("0.14.0"))
@pytest.mark.every_release
def test_only_a_new_value_outdates_the_unit(tmp_path: Path, release: str) -> None:
    world = restore(tmp_path, f"{release}/outlines")
    declare_release(world, "v1").commit("Return to the deployed version")

    world.nyl("status", "-e", "tofu", environ={"TF_VAR_session": "first"})
    changed = world.nyl("status", "-e", "tofu", environ={"TF_VAR_session": "second"}, exits=2)

    assert "variable TF_VAR_session changed" in changed.stdout
