"""The commits that the operation `deploy` accepts."""

from contextlib import chdir, nullcontext

import pytest

from nyl.action.operations.revisions import checked_commit
from nyl.core.clock import SystemClock
from nyl.core.codes import Code
from nyl.core.diagnostics import NylError
from nyl.core.system import Surroundings
from tests.support.worlds.world import World

NOT_REACHED = pytest.raises(NylError, match="has not reached prod yet")


def test_a_job_rejects_an_unprotected_commit_even_if_workstations_may_deploy_it(world: World) -> None:
    protected = world.environment(allowUnprotectedSource=True).commit()
    world.commit("Try a feature", branch="feature")
    process = Surroundings(world.environ, world.root, SystemClock())

    with chdir(world.root):
        assert checked_commit("dev", protected, process) == protected
        with pytest.raises(NylError) as raised:
            checked_commit("dev", "feature", process)

    assert raised.value.diagnostic.code is Code.SOURCE_UNREACHABLE


@pytest.mark.parametrize(
    ("is_frozen", "has_passed_dev", "expectation"),
    [(True, True, nullcontext()), (True, False, NOT_REACHED), (False, True, NOT_REACHED)],
)
def test_a_frozen_stage_accepts_a_commit_that_the_earlier_stages_have_deployed(
    world, is_frozen, has_passed_dev, expectation
) -> None:
    world.environment().environment("prod").unit("app").initialise("dev", "prod").reconcile("-e", "dev", "-e", "prod")
    urgent = world.unit("app", script="true").commit()
    if is_frozen:
        world.nyl("freeze", "-e", "prod", "--reason", "Audit")
    if has_passed_dev:
        world.reconcile("-e", "dev")

    with chdir(world.root), expectation:
        assert checked_commit("prod", urgent, Surroundings(world.environ, world.root, SystemClock())) == urgent
