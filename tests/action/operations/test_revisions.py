"""The commits that the operation `deploy` accepts."""

from contextlib import chdir

import pytest

from nyl.action.operations.revisions import checked_commit
from nyl.core.clock import SystemClock
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from tests.support.worlds.world import World


def test_a_job_rejects_an_unprotected_commit_even_if_workstations_may_deploy_it(world: World) -> None:
    protected = world.environment(allowUnprotectedSource=True).commit()
    world.commit("Try a feature", branch="feature")
    process = Surroundings(world.environ, world.root, SystemClock())

    with chdir(world.root):
        assert checked_commit("dev", protected, process) == protected
        with pytest.raises(NylError) as raised:
            checked_commit("dev", "feature", process)

    assert raised.value.diagnostic.code is Code.SOURCE_UNREACHABLE
