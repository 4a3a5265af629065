"""The hold that a failed plan offers lets other people's changes continue."""

import pytest

from tests.scenarios.team.texts import advice_in
from tests.support.actions.hosting import Hosting
from tests.support.servers.git_host import serve_git_host

pytestmark = pytest.mark.long

FAILS_IN_STAGING = ["sh", "-c", '[ "$0" != staging ]', "{{ environment.metadata.name }}"]


@pytest.fixture
def github(world):
    with serve_git_host(world) as host:
        yield Hosting(host)


def generate(world, *environments):
    for name in environments:
        world.environment(name)
    world.nyl("init", "--github")
    return world.initialise(*environments)


def comment(github):
    return github.api.comments[-1].body


@pytest.mark.parametrize("spec", [{}, {"env": {"passthrough": ["LOST_TOKEN"]}}], ids=["error", "credentials"])
def test_the_offered_hold_makes_the_check_of_another_change_pass(world, github, spec):
    generate(world.unit("a", plan=FAILS_IN_STAGING, **spec), "staging").unit("b")
    assert not github.propose()

    [hold] = advice_in(comment(github))
    assert github.dispatch(hold.workflow, **hold.form), github.log
    world.git("reset", "HEAD~")
    assert github.propose(), github.log


@pytest.mark.parametrize("separate", ["false", "true"])
def test_a_stopped_merge_lists_the_later_stages_of_its_run_and_offers_a_hold(world, github, separate):
    world.write("nyl.toml", f'[github]\nstages = ["staging", "*"]\nseparate_plans = {separate}\n')
    generate(world.unit("b"), "staging", "eu", "us").unit("a", plan=FAILS_IN_STAGING)
    assert (github.propose(), "operation: hold" in "".join(github.api.bodies)) == (False, False)
    assert not github.merge()
    assert "This run did not deploy `eu`, `us`," in comment(github)

    hold, deploy = advice_in(comment(github))
    assert github.dispatch(hold.workflow, **hold.form), github.log
    assert (github.dispatch(deploy.workflow, skip="eu"), world.ran()) == (False, ["b"])
    assert "This run did not deploy `us`," in comment(github)
