"""Finding the state of an undeclared environment."""

import pytest

from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.engine.commands.recovery.lease import recorded_store
from tests.engine.projects import workspace
from tests.support.worlds.world import World


def test_a_mistyped_environment_is_reported_as_such_though_the_remote_does_not_answer(world: World) -> None:
    world.environment("dev").git("remote", "set-url", "origin", str(world.tmp / "gone.git"))
    with pytest.raises(NylError) as caught:
        recorded_store(workspace(world), "dve")
    found = caught.value.diagnostic
    assert found.code is Code.ENVIRONMENT_UNKNOWN
    assert "dev" in found.fix
    assert "Cannot access" in found.message
    assert "gone.git" in found.message
