"""Current code does not repeat the apply that record_rejected_state.py cancelled, which would create a second `db`."""

from pathlib import Path

import pytest

from tests.compatibility.proxied_states import proxied_states
from tests.compatibility.snapshot import restore, since


@pytest.mark.slow
@pytest.mark.parametrize("release", since("0.9.0"))
@pytest.mark.every_release
def test_the_unit_still_waits_for_an_import(tmp_path: Path, release: str) -> None:
    world = restore(tmp_path, f"{release}/rejected-state")
    world.environ["NYL_SECRET_DIRECTORY"] = str(world.tmp)

    with proxied_states(world) as states:
        ended = world.reconcile(exits=4)

    assert "-- import" in ended.stdout
    assert states.requests == []
