"""Taking the next environment's lease in the push that releases the current one."""

import pytest

from nyl.core.diagnostics import NylError
from nyl.core.structs import replace
from nyl.git.remote.remotes import Remote
from nyl.git.updates import PushResult, RefStatus
from nyl.project.resources import StateLocation
from nyl.state.leasing.acquire import RunRequest, prepare_lease
from nyl.state.leasing.grants import Handover
from tests.state.worlds import Runner, World


@pytest.fixture
def prod(world: World) -> Runner:
    return world.initialised().at(StateLocation.usual("prod"), "prod").init()


def hand_over(world: World, prod: Runner) -> RunRequest:
    dev, handover = world.runner(), Handover()
    request = prod.request(handover=handover)
    handover.prepare_next = lambda: prepare_lease(prod.store.access, request)
    assert dev.store.take(dev.request(handover=handover)).release().ended
    assert not [ref for ref in world.names() if ref.startswith("refs/nyl/dev/")]
    return request


@pytest.mark.slow
def test_a_busy_lease_does_not_prevent_the_release(world: World, prod: Runner) -> None:
    holder = prod.take()
    request = hand_over(world, prod)
    with pytest.raises(NylError, match=holder.run.run):
        prod.store.take(request)
    assert holder.release().ended


def test_the_lease_of_a_run_that_never_starts_is_withdrawn(world: World, prod: Runner) -> None:
    before = world.refs()
    request = hand_over(world, prod)
    assert prod.store.refs.lease in world.names()
    request.handover.withdraw()
    assert world.refs() == before


@pytest.mark.slow
def test_a_lost_response_still_hands_over(world: World, prod: Runner, monkeypatch: pytest.MonkeyPatch) -> None:
    push = Remote.push

    def unanswered(remote: Remote, updates) -> PushResult:
        result = push(remote, updates)
        return replace(result, statuses=dict.fromkeys(result.statuses, RefStatus.UNKNOWN), answered=False)

    before = world.refs()
    monkeypatch.setattr(Remote, "push", unanswered)
    prod.store.take(hand_over(world, prod)).release()
    assert world.refs() == before
