"""Current code obeys a receipt's `unlistedReads`, and shares such a state with 0.12.0, which lacks the field."""

from pathlib import Path

import pytest

from tests.compatibility.record_unlisted_reads import SCRIPT
from tests.compatibility.snapshot import released_code, restore, since
from tests.support.worlds.world import World

CODE = "NYL-INPUT-UNLISTED"
NAMES = ["VERSION", "sql/*"]

pytestmark = pytest.mark.parametrize("release", since("0.13.0"))


@pytest.fixture
def world(tmp_path: Path, release: str) -> World:
    return restore(tmp_path, f"{release}/unlisted-reads")


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    return released_code("0.12.0", tmp_path_factory.mktemp("released"))


def recorded_names(world: World) -> list[str] | None:
    return world.stored("observed/units/app.yaml")["receipt"].get("unlistedReads")


def test_an_upgrade_runs_no_unit_and_repeats_no_name(world: World) -> None:
    world.nyl("state", "check", "-e", "dev")
    assert world.reconcile().verdicts() == {"app": "current", "db": "current"}

    world.unit("app", script=f"{SCRIPT}; true").commit()

    assert world.reconcile().diagnostics == []
    assert (world.ran(), recorded_names(world)) == (["app"], NAMES)


@pytest.mark.long
def test_0_12_finds_the_units_current_and_keeps_the_names(world: World, released: dict[str, str]) -> None:
    assert "0.12.0" in world.nyl("--version", environ=released).stdout
    world.nyl("state", "check", "-e", "dev", environ=released)
    assert world.reconcile(environ=released).verdicts() == {"app": "current", "db": "current"}

    world.unit("db", script="true").commit()
    world.reconcile(environ=released)

    assert (world.ran(), recorded_names(world)) == (["db"], NAMES)


@pytest.mark.long
@pytest.mark.linux
def test_a_unit_that_0_12_ran_is_current_and_warns_at_its_next_run(world: World, released: dict[str, str]) -> None:
    world.unit("app", script=f"{SCRIPT}; true").commit()
    world.reconcile(environ=released)
    assert world.reconcile().verdicts() == {"app": "current", "db": "current"}

    world.unit("app", script=SCRIPT).commit()

    assert world.reconcile().codes == {CODE}
    assert recorded_names(world) == NAMES
