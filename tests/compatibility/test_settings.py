"""The settings that a release wrote for a new project keep their effect."""

from pathlib import Path

import pytest

from tests.compatibility.snapshot import FIXTURE, since
from tests.support.process.terminals import in_terminal
from tests.support.worlds.world import World


@pytest.mark.slow
@pytest.mark.parametrize("release", since("0.12.0"))
def test_a_terminal_asks_before_a_teardown(tmp_path: Path, release: str) -> None:
    world = World(tmp_path).write("nyl.toml", (FIXTURE / release / "new-project.toml").read_text())
    world.environment().unit("db", teardown=["./scripts/db.sh"]).initialise().reconcile()

    in_terminal(world, "teardown -e dev --all", "n\n", exits=2)

    assert world.ran() == ["db"]
