"""0.14.0 and the current code share a state whose commits say why each unit ran."""

from pathlib import Path

import pytest

from tests.compatibility.snapshot import released_code
from tests.support.worlds.world import World

pytestmark = [pytest.mark.slow, pytest.mark.long]


def test_its_past_is_explained_and_it_runs_no_unit_after_a_stored_cause(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    released = released_code("0.14.0", tmp_path_factory.mktemp("released"))
    world = World(tmp_path).environment().unit("api", script="exit 7", idempotent=True).initialise()
    world.reconcile(environ=released, exits=3)
    world.remove("units/api.yaml").unit("shop", idempotent=True, movedFrom="api").commit()
    world.reconcile(environ=released)
    world.unit("shop", idempotent=True, env={"values": {"IMAGE": "2"}}).commit()
    world.reconcile()

    rows = world.nyl("history", "-e", "dev", "--unit", "shop").stdout.splitlines()[1:]
    assert [row.rpartition("  ")[2] for row in rows] == [
        "executed; spec.env added",
        "executed; renamed from api to shop",
        "failed; ./scripts/api.sh exited with code 7",
    ]
    world.forget().reconcile(environ=released)
    world.nyl("state", "check", "-e", "dev", environ=released)
    assert "executed" in world.nyl("history", "-e", "dev", "--unit", "shop", environ=released).stdout
    assert world.ran() == []
